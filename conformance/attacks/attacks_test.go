// Package attacks holds a server against clients and strangers that mean it ill, or that are broken:
// nothing from outside may end a member, hold up another client, or take memory without bound.
//
// Whatever is demanded is demanded of the real etcd as well. What an attack may cost others is judged
// beside the real etcd under the same attack in the same run, never by the clock alone.
package attacks

import (
	"context"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"quorate.test/conformance/process"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"
)

// mustLive fails the test if a server has ended.
func mustLive(t *testing.T, servers ...*process.Server) {
	t.Helper()
	for _, server := range servers {
		if server.Ended() {
			t.Fatalf("the server has ended:\n%s", server.Log())
		}
	}
}

// mustServe fails the test unless a normal client can write and read.
func mustServe(t *testing.T, servers ...*process.Server) {
	t.Helper()
	for _, server := range servers {
		if err := served(server); err != nil {
			mustLive(t, servers...)
			t.Fatalf("a normal client is not served: %v\n%s", err, server.Log())
		}
	}
}

// served has a normal client, with a connection of its own, write and read.
func served(server *process.Server) error {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	client, err := clientv3.New(clientv3.Config{Endpoints: []string{server.URL}, TLS: server.TLS, Context: ctx})
	if err != nil {
		return err
	}
	defer client.Close()
	value := fmt.Sprint(time.Now().UnixNano())
	// Right after a restart there may be no leader yet.
	for {
		_, err := client.Put(ctx, "a normal client", value)
		if err == nil {
			break
		}
		if ctx.Err() != nil || server.Ended() {
			return err
		}
	}
	response, err := client.Get(ctx, "a normal client")
	if err != nil {
		return err
	}
	if len(response.Kvs) != 1 || string(response.Kvs[0].Value) != value {
		return fmt.Errorf("put %s, got %v", value, response.Kvs)
	}
	return nil
}

// state is what a member holds at a revision.
type state struct {
	revision, compacted int64
	hash                uint32
}

// mustAgree fails the test unless all members hold the same at the newest revision, and gives it.
func mustAgree(t *testing.T, servers []*process.Server) state {
	t.Helper()
	mustServe(t, servers[0])
	var first state
	for i, server := range servers {
		got := stateAt(t, server, first.revision)
		if i == 0 {
			first = got
		} else if got != first {
			t.Fatalf("member %d holds %+v, the first one %+v", i, got, first)
		}
	}
	return first
}

// stateAt gives what a member holds at a revision, or at the newest one where that is 0.
func stateAt(t *testing.T, server *process.Server, revision int64) state {
	t.Helper()
	client := server.Connect()
	defer client.Close()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	// After a linearizable read the member has applied all that was answered before.
	read, err := client.Get(ctx, "a")
	if err != nil {
		t.Fatalf("get: %v\n%s", err, server.Log())
	}
	if revision == 0 {
		revision = read.Header.Revision
	}
	hash, err := client.HashKV(ctx, server.URL, revision)
	if err != nil {
		t.Fatalf("HashKV at %d: %v\n%s", revision, err, server.Log())
	}
	return state{revision: revision, compacted: hash.CompactRevision, hash: hash.Hash}
}

// disarm takes back all alarms: those that were asked for are no fault.
func disarm(t *testing.T, server *process.Server) {
	t.Helper()
	client := server.Connect()
	defer client.Close()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	list, err := client.AlarmList(ctx)
	if err != nil {
		mustLive(t, server)
		t.Fatalf("alarms: %v\n%s", err, server.Log())
	}
	for _, alarm := range list.Alarms {
		if alarm.Alarm == pb.AlarmType_NONE {
			continue
		}
		if _, err := client.AlarmDisarm(ctx, (*clientv3.AlarmMember)(alarm)); err != nil {
			t.Fatalf("disarm %v: %v", alarm, err)
		}
	}
}

// ownMemory gives the bytes of a process that are its own, without those of mapped files.
func ownMemory(t *testing.T, server *process.Server) int64 {
	t.Helper()
	status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", server.Pid()))
	if err != nil {
		mustLive(t, server)
		t.Fatal(err)
	}
	for line := range strings.Lines(string(status)) {
		var kib int64
		if _, err := fmt.Sscanf(line, "RssAnon: %d kB", &kib); err == nil {
			return kib << 10
		}
	}
	// A process that has just ended has no memory.
	mustLive(t, server)
	t.Fatalf("no memory in %s", status)
	return 0
}
