package rolling

import (
	"context"
	"crypto/tls"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"quorate.test/conformance/certs"
	"quorate.test/conformance/process"
)

// TestTLSRolling goes from etcd to quorate and back with mutual TLS on all ports. In each direction,
// the first member that changes gets its database from a leader of the other kind.
func TestTLSRolling(t *testing.T) {
	r := start(t, process.NewTLSCluster(t, members, flags...).Cluster, process.Real)
	for _, binary := range []process.Binary{process.Tested, process.Real} {
		for step, i := range r.random.Perm(members) {
			t.Logf("member %d becomes %s", i, binary)
			if step == 0 {
				r.restartFromSnapshot(i, binary)
				r.lead(i)
			} else {
				r.killAsFollower(i)
				r.cluster.Spawn(i, binary).WaitReady()
			}
			r.proceed()
			r.sameHash()
		}
	}
	r.check()
}

// killAsFollower takes a member down quickly: no election follows, and a kill avoids the seven
// seconds that etcd waits for watchers at a TLS port when it is stopped.
func (r *roll) killAsFollower(i int) {
	r.lead((i + 1) % members)
	r.cluster.Members[i].Kill()
}

// restartFromSnapshot keeps a member down until the leader has to dial it and send it the database.
func (r *roll) restartFromSnapshot(i int, binary process.Binary) {
	r.t.Helper()
	const writers, entriesEach = 25, 30
	r.until("sending a database", func(context.Context) error {
		r.killAsFollower(i)
		var writing sync.WaitGroup
		for range writers {
			writing.Go(func() {
				for range entriesEach {
					// This adds an entry to the log, but no revision to the history. If too many
					// requests fail, no database is sent, and all is tried again.
					ctx, cancel := context.WithTimeout(r.t.Context(), patience)
					_, _ = r.pinned[(i+1)%members].Delete(ctx, "missing")
					cancel()
				}
			})
		}
		writing.Wait()
		member := r.cluster.Spawn(i, binary)
		member.WaitReady()
		if member.Logged("receiving database snapshot") == 0 {
			return errors.New("the member has caught up from the log")
		}
		return nil
	})
}

// TestTLSRotationMemberByMember replaces the CA in three passes over the members: they trust both
// CAs, then get new pairs, then trust the new CA alone.
func TestTLSRotationMemberByMember(t *testing.T) {
	r := startRotation(t)
	for i, files := range r.files {
		files.SetCAs(r.oldCA, r.newCA)
		r.restartIfEtcd(i)
		r.proceed()
	}
	r.loadPair.Store(r.newCA.Issue("client"))
	for i, files := range r.files {
		files.SetPair(r.newPairs[i])
		r.mustShowNewPair(i, r.oldClient)
		r.mustShowNewPair(i, r.newClient)
		r.proceed()
	}
	for i, files := range r.files {
		files.SetCAs(r.newCA)
		r.restartIfEtcd(i)
		r.proceed()
	}
	r.finish()
}

// TestTLSRotationAllAtOnce replaces the pairs and the CA of all members. No member ever trusts both CAs.
func TestTLSRotationAllAtOnce(t *testing.T) {
	r := startRotation(t)
	for i, files := range r.files {
		files.SetPair(r.newPairs[i])
		files.SetCAs(r.newCA)
	}
	r.loadPair.Store(r.newCA.Issue("client"))
	r.restartIfEtcd(0, 1, 2)
	r.proceed()
	r.finish()
}

// rotation is a cluster under load whose CA is replaced. All clients trust both CAs.
type rotation struct {
	*roll
	isEtcd bool
	files  []certs.Files
	ports  func(member int) map[string]string

	oldCA, newCA         *certs.Pair
	oldClient, newClient *tls.Config
	newPairs             []*certs.Pair
	// loadPair is shown by the clients of the load when they connect.
	loadPair    atomic.Pointer[certs.Pair]
	stopProbing func()
}

func startRotation(t *testing.T) *rotation {
	cluster := process.NewTLSCluster(t, members, flags...)
	r := &rotation{
		isEtcd: process.IsEtcd(t, process.Tested), files: cluster.Files, ports: cluster.Ports,
		oldCA: cluster.CA, newCA: certs.NewCA("new CA"),
	}
	r.oldClient = certs.Client(r.oldCA.Issue("client"), r.oldCA, r.newCA)
	r.newClient = certs.Client(r.newCA.Issue("client"), r.oldCA, r.newCA)
	for range members {
		r.newPairs = append(r.newPairs, r.newCA.Issue("member"))
	}
	r.loadPair.Store(r.oldCA.Issue("client"))
	cluster.TLS = r.oldClient.Clone()
	cluster.TLS.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
		return r.loadPair.Load().TLS(), nil
	}
	r.roll = start(t, cluster.Cluster, process.Tested)

	ctx, cancel := context.WithCancel(t.Context())
	var probing sync.WaitGroup
	r.stopProbing = func() { cancel(); probing.Wait() }
	t.Cleanup(r.stopProbing)
	if !r.isEtcd {
		probing.Go(func() { process.Every(ctx, 50*time.Millisecond, r.allPortsServe) })
	}
	return r
}

// allPortsServe checks that a new connection needs at most one retry, with a certificate of the new CA.
func (r *rotation) allPortsServe() bool {
	for i := range members {
		for port, url := range r.ports(i) {
			first := process.Probe(url, r.oldClient)
			if first.Err == nil {
				continue
			}
			if retry := process.Probe(url, r.newClient); first.String() != unknownCA || retry.Err != nil {
				r.t.Errorf("%s port of member %d: with the old CA %v, with the new CA %v", port, i, first, retry)
				return false
			}
		}
	}
	return true
}

const unknownCA = "alert: unknown certificate authority"

// restartIfEtcd restarts members of the real etcd, which reads its CA bundle only at the start.
func (r *rotation) restartIfEtcd(changed ...int) {
	if !r.isEtcd {
		return
	}
	for _, i := range changed {
		r.cluster.Members[i].Kill()
		r.cluster.Spawn(i, process.Tested)
	}
	for _, i := range changed {
		r.cluster.Members[i].WaitReady()
	}
}

func (r *rotation) mustShowNewPair(i int, client *tls.Config) {
	r.t.Helper()
	for port, url := range r.ports(i) {
		if outcome := process.Probe(url, client); !outcome.Shows(r.newPairs[i]) {
			r.t.Fatalf("the %s port of member %d does not show the new certificate: %v", port, i, outcome)
		}
	}
}

// finish checks that the members use only the new files, for accepting and for dialling.
func (r *rotation) finish() {
	r.stopProbing()
	for i := range members {
		r.mustShowNewPair(i, r.newClient)
		for port, url := range r.ports(i) {
			if outcome := process.Probe(url, r.oldClient); outcome.String() != unknownCA {
				r.t.Errorf("a client of the old CA at the %s port of member %d: %v", port, i, outcome)
			}
		}
	}
	r.restartFromSnapshot(r.random.IntN(members), process.Tested)
	r.proceed()
	r.sameHash()
	r.check()
}
