package attacks

import (
	"crypto/tls"
	"crypto/x509"
	"net"
	"slices"
	"testing"
	"time"

	"quorate.test/conformance/certs"
	"quorate.test/conformance/process"
)

const badCertificate = "alert: bad certificate"

// startTLS starts one member with mutual TLS on all ports.
func startTLS(t *testing.T) (*process.TLSCluster, *process.Server) {
	t.Helper()
	cluster := process.NewTLSCluster(t, 1)
	cluster.Start(process.Tested)
	return cluster, cluster.Members[0]
}

// clientCertificate is shown at every port, in both versions of TLS.
type clientCertificate struct {
	name string
	pair *certs.Pair
	// servedAt names the ports that accept it. The other ports must refuse it as the real etcd does.
	servedAt []string
	// quorateRefusal replaces the comparison with etcd where quorate differs on purpose.
	quorateRefusal func(process.Outcome) bool
}

var allPorts = []string{"client", "peer", "metrics"}

func TestTLSBadCertificates(t *testing.T) {
	ca := certs.NewCA("CA")
	issue := func(options ...certs.Option) *certs.Pair { return ca.Issue("client", options...) }
	expired := certs.Valid(-2*certs.Day, -certs.Day)
	revoked, revokedCA := issue(), ca.Issue("revoked CA", certs.AsCA)
	stolen, truncated, longChain := issue(), issue(), issue()
	stolen.Key = issue().Key
	truncated.Raw = truncated.Raw[:100]
	longChain.Intermediates = slices.Repeat([][]byte{ca.Raw}, 2000)
	otherCA := certs.NewCA("other CA")
	withOwnRoot := otherCA.Issue("client")
	withOwnRoot.Intermediates = [][]byte{otherCA.Raw}
	// etcd finishes the handshake with a revoked certificate, and then closes the connection.
	inHandshake := func(outcome process.Outcome) bool { return outcome.String() == badCertificate }
	// The limits on a handshake message differ, and so do the alerts.
	anyRefusal := process.Outcome.Refused

	compareRefusals(t, ca, ca.RevocationList(revoked, revokedCA), nil, []clientCertificate{
		{name: "Valid", pair: issue(), servedAt: allPorts},
		{name: "None"},
		{name: "Expired", pair: issue(expired)},
		{name: "NotYetValid", pair: issue(certs.Valid(certs.Day, 2*certs.Day))},
		{name: "ExpiredIntermediate", pair: ca.Issue("expired CA", certs.AsCA, expired).Issue("client")},
		{name: "Revoked", pair: revoked, quorateRefusal: inHandshake},
		{name: "RevokedIntermediate", pair: revokedCA.Issue("client"), quorateRefusal: inHandshake},
		{name: "AnotherCA", pair: otherCA.Issue("client")},
		{name: "AnotherCASentAlong", pair: withOwnRoot},
		{name: "AnotherCAWithTheSameName", pair: certs.NewCA("CA").Issue("client")},
		{name: "SelfSigned", pair: certs.SelfSigned("client")},
		{name: "SelfSignedCA", pair: certs.SelfSigned("client", certs.AsCA)},
		{name: "IssuedByAClient", pair: issue().Issue("forged")},
		{name: "WithoutItsKey", pair: stolen},
		{name: "Truncated", pair: truncated, quorateRefusal: inHandshake},
		{name: "OnlyForServers", pair: issue(certs.Usage(x509.ExtKeyUsageServerAuth))},
		{name: "UnknownCriticalExtension", pair: issue(certs.UnknownExtension(1, true))},
		{name: "AnotherAddress", pair: issue(certs.Hosts("127.0.0.9")), servedAt: []string{"client"}},
		{name: "AnotherDNSName", pair: issue(certs.Hosts("other.invalid")), servedAt: []string{"client"}},
		{name: "Size50KB", pair: issue(certs.UnknownExtension(50_000, false)), servedAt: allPorts},
		{name: "Size1MB", pair: issue(certs.UnknownExtension(1_000_000, false)), quorateRefusal: anyRefusal},
		{name: "ChainOf2000", pair: longChain, quorateRefusal: anyRefusal},
	})
}

func TestTLSNamesThatAreNotAllowed(t *testing.T) {
	ca := certs.NewCA("CA")
	issue := func(name, host string) *certs.Pair { return ca.Issue(name, certs.Hosts("127.0.0.1", host)) }
	flags := []string{"--peer-cert-allowed-cn=other,member", "--client-cert-allowed-hostname=" + allowedHost}
	compareRefusals(t, ca, ca.RevocationList(), flags, []clientCertificate{
		{name: "Both", pair: issue("member", allowedHost), servedAt: allPorts},
		{name: "CommonName", pair: issue("member", "b.cluster.test"), servedAt: []string{"peer"}},
		{name: "Wildcard", pair: issue("*", "*.cluster.test"), servedAt: []string{"client", "metrics"}},
		{name: "UpperCase", pair: issue("MEMBER", "A.CLUSTER.TEST"), servedAt: []string{"client", "metrics"}},
		{name: "Longer", pair: issue("member2", allowedHost+".invalid")},
		{name: "ZeroByte", pair: issue("member\x00x", "cluster.test")},
		{name: "Swapped", pair: issue(allowedHost, "member")},
	})
}

// allowedHost is in the certificate of the members that compareRefusals starts.
const allowedHost = "a.cluster.test"

// compareRefusals shows each certificate to the server under test and to the real etcd.
func compareRefusals(t *testing.T, ca *certs.Pair, crl []byte, flags []string, certificates []clientCertificate) {
	start := func(binary process.Binary) *process.TLSCluster {
		cluster := process.NewTLSCluster(t, 1, flags...)
		files, pair := cluster.Files[0], ca.Issue("member", certs.Hosts("127.0.0.1", allowedHost))
		files.SetPair(pair)
		files.SetCAs(ca)
		files.Write(files.CRL, crl)
		cluster.TLS = certs.Client(pair, ca)
		// WaitReady would use the JSON gateway, which in etcd fails if only some host names are allowed.
		server := cluster.Spawn(0, binary)
		process.Every(process.Context(t), 10*time.Millisecond, func() bool {
			return !server.Ended() && process.Probe(cluster.Ports(0)["metrics"], cluster.TLS).Err != nil
		})
		mustServe(t, server)
		return cluster
	}
	tested, real, isEtcd := start(process.Tested), start(process.Real), process.IsEtcd(t, process.Tested)
	for _, c := range certificates {
		t.Run(c.name, func(t *testing.T) {
			for _, version := range process.TLSVersions {
				config := process.WithVersion(certs.Client(c.pair, ca), version)
				for _, port := range allPorts {
					got, etcd := process.Probe(tested.Ports(0)[port], config), process.Probe(real.Ports(0)[port], config)
					ok := got.Refused() && got.String() == etcd.String()
					if slices.Contains(c.servedAt, port) {
						ok = got.Err == nil
					} else if c.quorateRefusal != nil && !isEtcd {
						ok = c.quorateRefusal(got)
					}
					if !ok {
						t.Errorf("%s port, %s: %v; the real etcd: %v", port, tls.VersionName(version), got, etcd)
					}
				}
			}
		})
	}
	mustServe(t, tested.Members...)
}

// TestTLSImpostorAtAPeerURL listens where a member expects another member. The member dials again
// and again, and must finish the handshake only if it is shown a valid certificate.
func TestTLSImpostorAtAPeerURL(t *testing.T) {
	cluster := process.NewTLSCluster(t, 2, "--peer-cert-allowed-cn=member")
	ca := cluster.CA
	listener, err := net.Listen("tcp", process.Address(cluster.PeerURLs()[1]))
	must(t, err)
	defer listener.Close()
	dialling, stolen := ca.Issue("member", certs.Usage(x509.ExtKeyUsageClientAuth)), ca.Issue("member")
	stolen.Key = dialling.Key
	files := certs.NewFiles(t, dialling, ca)
	server := cluster.Spawn(0, process.Tested, "--peer-client-cert-file="+files.Cert, "--peer-client-key-file="+files.Key)
	for name, pair := range map[string]*certs.Pair{
		"valid":               ca.Issue("intermediate", certs.AsCA).Issue("member"),
		"expired":             ca.Issue("member", certs.Valid(-2*certs.Day, -certs.Day)),
		"another CA":          certs.NewCA("CA").Issue("member"),
		"another address":     ca.Issue("member", certs.Hosts("127.0.0.9")),
		"another common name": ca.Issue("stranger"),
		"only for clients":    dialling,
		"without its key":     stolen,
	} {
		for _, version := range process.TLSVersions {
			config := &tls.Config{
				Certificates: []tls.Certificate{*pair.TLS()}, ClientAuth: tls.RequireAnyClientCert,
				NextProtos: []string{"h2"}, SessionTicketsDisabled: true,
			}
			outcome := acceptHandshake(t, listener.(*net.TCPListener), process.WithVersion(config, version))
			ok := outcome.Err != nil
			if name == "valid" {
				ok = outcome.Shows(dialling) && outcome.NegotiatedProtocol == ""
			}
			if !ok {
				t.Errorf("%s, %s: %v, protocol %q", name, tls.VersionName(version), outcome, outcome.NegotiatedProtocol)
			}
		}
	}
	mustLive(t, server)
}

// acceptHandshake gives the next handshake that succeeds or ends with an alert. It skips those that
// the member has given up because they took too long.
func acceptHandshake(t *testing.T, listener *net.TCPListener, config *tls.Config) process.Outcome {
	t.Helper()
	deadline := time.Now().Add(patience)
	must(t, listener.SetDeadline(deadline))
	for {
		socket, err := listener.Accept()
		must(t, err)
		must(t, socket.SetDeadline(deadline))
		connection := tls.Server(socket, config)
		err = connection.Handshake()
		socket.Close()
		outcome := process.Outcome{ConnectionState: connection.ConnectionState(), Err: err}
		if outcome.String() != "closed" {
			return outcome
		}
	}
}

// TestTLSResumption has a client keep its session, and come back when its certificate is no longer valid.
func TestTLSResumption(t *testing.T) {
	cluster, _ := startTLS(t)
	files, isEtcd := cluster.Files[0], process.IsEtcd(t, process.Tested)
	pair := cluster.CA.Issue("client")
	changes := map[string]func(){"revoked": func() { files.Write(files.CRL, cluster.CA.RevocationList(pair)) }}
	if !isEtcd {
		changes["CA removed"] = func() { files.SetCAs(certs.NewCA("new CA")) }
	}
	for name, change := range changes {
		for port, url := range cluster.Ports(0) {
			for _, version := range process.TLSVersions {
				files.SetCAs(cluster.CA)
				files.Write(files.CRL, cluster.CA.RevocationList())
				config := process.WithVersion(certs.Client(pair, cluster.CA), version)
				config.ClientSessionCache = tls.NewLRUClientSessionCache(1)
				where := port + " port, " + tls.VersionName(version)
				// Quorate never resumes a session.
				first, second := process.Probe(url, config), process.Probe(url, config)
				if first.Err != nil || second.Err != nil || second.DidResume != isEtcd {
					t.Fatalf("%s: %v, then %v; resumed: %v", where, first, second, second.DidResume)
				}
				change()
				if outcome := process.Probe(url, config); !outcome.Refused() {
					t.Errorf("%s, %s: %v", where, name, outcome)
				}
			}
		}
	}
}
