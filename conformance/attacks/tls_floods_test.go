package attacks

import (
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"quorate.test/conformance/certs"
	"quorate.test/conformance/process"
)

// handshakeFlood attacks one port until the context ends. It calls atFullSize once, when it has made
// enough connections for the measurement to count.
type handshakeFlood func(ctx context.Context, cluster *process.TLSCluster, url string, atFullSize func())

// TestTLSStalledHandshakes holds a thousand unfinished handshakes at each port of the leader.
func TestTLSStalledHandshakes(t *testing.T) {
	const each = 250
	hello := clientHello(t, certs.Client(nil))
	// The first 48,000 bytes of a ClientHello of 60,000.
	large := slices.Repeat(record(handshakeRecord, append([]byte{1, 0, 0xea, 0x60}, make([]byte, 15_996)...)), 3)
	flood := func(ctx context.Context, _ *process.TLSCluster, url string, atFullSize func()) {
		var holding sync.WaitGroup
		defer holding.Wait()
		for _, first := range [][]byte{nil, hello[:len(hello)/2], hello, large} {
			strangers := &crowd{count: each, first: string(first)}
			holding.Go(func() { strangers.hold(ctx, url) })
			process.Every(ctx, time.Millisecond, func() bool { return strangers.begun.Load() < each })
		}
		atFullSize()
	}
	judge(t, func(binary process.Binary) toll { return endureHandshakes(t, binary, flood) })
}

// TestTLSFloodOfHandshakes makes whole handshakes at each port of the leader, as fast as it takes them.
func TestTLSFloodOfHandshakes(t *testing.T) {
	if testing.Short() {
		t.Skip("no server has failed under this flood yet")
	}
	flood := func(ctx context.Context, cluster *process.TLSCluster, url string, atFullSize func()) {
		stranger := certs.Client(certs.NewCA("CA").Issue("client"), cluster.CA)
		var handshakes atomic.Int64
		var flooding sync.WaitGroup
		defer flooding.Wait()
		for _, config := range []*tls.Config{cluster.TLS, stranger} {
			for _, version := range process.TLSVersions {
				flooding.Go(func() {
					for ctx.Err() == nil {
						// From another address, so that the normal client does not run out of ports.
						process.ProbeFrom("127.0.0.2", url, process.WithVersion(config, version))
						if handshakes.Add(1) == 100 {
							atFullSize()
						}
					}
				})
			}
		}
	}
	judge(t, func(binary process.Binary) toll { return endureHandshakes(t, binary, flood) })
}

// endureHandshakes measures a flood at all ports of a leader. The normal client makes a new
// connection for each round.
func endureHandshakes(t *testing.T, binary process.Binary, flood handshakeFlood) toll {
	t.Helper()
	length := 8 * time.Second
	if testing.Short() {
		length = time.Second
	}
	cluster := process.NewTLSCluster(t, 3)
	cluster.Start(binary)
	for _, member := range cluster.Members {
		defer member.Kill()
	}
	i := leader(t, cluster.Members)
	server := cluster.Members[i]
	termBefore, memoryBefore := raftTerm(t, server), ownMemory(t, server)

	var flooding, growing sync.WaitGroup
	defer flooding.Wait()
	ctx, end := context.WithCancel(t.Context())
	defer end()
	for _, url := range cluster.Ports(i) {
		growing.Add(1)
		flooding.Go(func() { flood(ctx, cluster, url, growing.Done) })
	}
	waiting, grown := context.WithTimeout(ctx, patience)
	go func() { growing.Wait(); grown() }()
	if <-waiting.Done(); waiting.Err() == context.DeadlineExceeded {
		t.Fatal("the server does not take the connections of the flood")
	}
	// When a port answers, it has accepted all earlier connections. Only then are the rounds timed.
	for port, url := range cluster.Ports(i) {
		if outcome := process.Probe(url, cluster.TLS); outcome.Err != nil {
			t.Fatalf("a normal client at the %s port: %v", port, outcome)
		}
	}
	var cost toll
	begun, rounds := time.Now(), 0
	for ; rounds < 10 || time.Since(begun) < length; rounds++ {
		mustServe(t, server)
		cost.memory = max(cost.memory, ownMemory(t, server)-memoryBefore)
	}
	cost.round = time.Since(begun) / time.Duration(rounds)
	end()
	flooding.Wait()
	cost.lostLead = raftTerm(t, server) != termBefore
	mustAgree(t, cluster.Members)
	return cost
}

func raftTerm(t *testing.T, server *process.Server) uint64 {
	t.Helper()
	client := server.Connect()
	defer client.Close()
	status, err := client.Status(process.Context(t), server.URL)
	must(t, err)
	return status.RaftTerm
}

// TestTLSHandshakeTimeout sends a ClientHello so slowly that it would take minutes. The server closes
// that connection, but not an older one whose handshake is done.
func TestTLSHandshakeTimeout(t *testing.T) {
	if testing.Short() {
		t.Skip("takes ten seconds")
	}
	cluster, server := startTLS(t)
	established := dialTLS(t, server)
	hello := clientHello(t, cluster.TLS)
	var sockets []net.Conn
	for port, url := range cluster.Ports(0) {
		if port == "peer" && process.IsEtcd(t, process.Tested) {
			// etcd's peer port extends the deadline with each byte.
			continue
		}
		socket := openSocket(t, url)
		sockets = append(sockets, socket)
		go func() {
			for i := range hello {
				if _, err := socket.Write(hello[i:][:1]); err != nil {
					return
				}
				pause(t.Context(), 200*time.Millisecond)
			}
		}()
	}
	for _, socket := range sockets {
		readUntilClosed(t, socket)
	}
	stream, err := established.call(rangePath, everything)
	must(t, err)
	must(t, established.Flush())
	if outcome, err := established.outcome(stream); outcome != "status 0" {
		t.Fatalf("the older connection: %s, %v", outcome, err)
	}
}

// TestTLSLimitOfHandshakes begins more handshakes than quorate keeps. etcd has no limit.
func TestTLSLimitOfHandshakes(t *testing.T) {
	if testing.Short() || process.IsEtcd(t, process.Tested) {
		t.Skip("only for quorate, and takes 12,000 connections")
	}
	const limit, batch, batches = 8192, 1000, 12
	_, server := startTLS(t)
	for range batches {
		for range batch {
			_, err := io.WriteString(openSocket(t, server.URL), "\x16\x03\x01")
			must(t, err)
		}
		mustServe(t, server)
		files, err := os.ReadDir(fmt.Sprintf("/proc/%d/fd", server.Pid()))
		must(t, err)
		// The server has other files too, and may still be closing connections for the last batch.
		if len(files) > limit+2*batch {
			t.Fatalf("the server has %d open files", len(files))
		}
	}
}

// TestTLSRefusalsInTheLog checks that refusals are logged, by quorate at most 20 times a second.
func TestTLSRefusalsInTheLog(t *testing.T) {
	for _, port := range []string{"client", "peer"} {
		begun := time.Now()
		cluster, server := startTLS(t)
		for range 200 {
			process.Probe(cluster.Ports(0)[port], certs.Client(nil, cluster.CA))
		}
		server.WaitLogged("rejected connection on " + port + " endpoint")
		server.Kill()
		// The first and the last second may be incomplete.
		lines, seconds := server.Logged("rejected connection on"), int(time.Since(begun).Seconds())+2
		if lines > 20*seconds && !process.IsEtcd(t, process.Tested) {
			t.Errorf("%s port: %d lines in at most %d seconds", port, lines, seconds)
		}
	}
}
