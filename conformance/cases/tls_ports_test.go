package cases

import (
	"context"
	"crypto/tls"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"quorate.test/conformance/certs"
	"quorate.test/conformance/process"

	"golang.org/x/net/http2"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// startTLS starts one member with mutual TLS on all ports.
func startTLS(t *testing.T, flags ...string) *process.TLSCluster {
	t.Helper()
	cluster := process.NewTLSCluster(t, 1, flags...)
	cluster.Start(process.Tested)
	return cluster
}

// at gives the same server with another client URL.
func at(server *process.Server, url string, config *tls.Config) *process.Server {
	other := *server
	other.URL, other.TLS = url, config
	return &other
}

// handshake opens a TLS connection that offers these protocols and is closed with the test.
func handshake(t *testing.T, url string, config *tls.Config, protocols ...string) (*tls.Conn, error) {
	config = config.Clone()
	config.NextProtos = protocols
	connection, err := tls.DialWithDialer(&net.Dialer{Timeout: time.Minute}, "tcp", process.Address(url), config)
	if err != nil {
		return nil, err
	}
	t.Cleanup(func() { connection.Close() })
	return connection, connection.SetDeadline(time.Now().Add(time.Minute))
}

// TestTLSAndPlainOnOneAddress also checks that --host-whitelist applies only to the plain connections.
func TestTLSAndPlainOnOneAddress(t *testing.T) {
	cluster := process.NewTLSCluster(t, 1, "--host-whitelist=127.0.0.1")
	url := cluster.URLs()[0]
	plainURL := "http://" + process.Address(url)
	cluster.Start(process.Tested, "--listen-client-urls="+plainURL+","+url)
	secure, plain := of(cluster.Members[0]), of(at(cluster.Members[0], plainURL, nil))
	for _, m := range []*member{secure, plain} {
		m.put(t, "k", "v")
		equal(t, "JSON at "+m.URL, m.ask(t, "POST", "/v3/kv/put", "127.0.0.1", putA), 200)
	}
	equal(t, "another host without TLS", plain.ask(t, "POST", "/v3/kv/put", "evil.example", putA), 421)
	equal(t, "another host with TLS", secure.ask(t, "POST", "/v3/kv/put", "evil.example", putA), 200)
	equal(t, "no certificate", process.Probe(url, certs.Client(nil, cluster.CA)).String(), "alert: certificate required")
}

func TestTLSOnAUnixSocket(t *testing.T) {
	// A socket's path has a short limit, so it is relative.
	t.Chdir(t.TempDir())
	const path = "127.0.0.1:2379"
	cluster := process.NewTLSCluster(t, 1)
	cluster.Start(process.Tested, "--listen-client-urls="+cluster.URLs()[0]+",unixs://"+path)
	of(at(cluster.Members[0], "unixs://"+path, cluster.TLS)).put(t, "k", "v")
	answers := func(scheme string, config *tls.Config) bool {
		client := http.Client{Timeout: time.Minute, Transport: &http.Transport{
			TLSClientConfig: config,
			DialContext:     func(context.Context, string, string) (net.Conn, error) { return net.Dial("unix", path) },
		}}
		response, err := client.Get(scheme + "://localhost/version")
		if err == nil {
			response.Body.Close()
		}
		return err == nil
	}
	equal(t, "answered with a certificate", answers("https", cluster.TLS), true)
	equal(t, "answered without a certificate", answers("https", certs.Client(nil, cluster.CA)), false)
	equal(t, "answered without TLS", answers("http", nil), false)
}

func TestTLSWithASeparateHTTPPort(t *testing.T) {
	cluster := process.NewTLSCluster(t, 1)
	grpcURL := cluster.URLs()[0]
	// The same port on another address cannot collide with the cluster's ports.
	httpURL := strings.Replace(grpcURL, "127.0.0.1", "127.0.0.2", 1)
	server := cluster.Spawn(0, process.Tested, "--listen-client-http-urls="+httpURL)
	at(server, httpURL, cluster.TLS).WaitReady()
	of(server).put(t, "k", "v")

	equal(t, "gRPC at the gRPC port", servesGRPC(grpcURL, cluster.TLS), true)
	equal(t, "gRPC at the HTTP port", servesGRPC(httpURL, cluster.TLS), false)
	if response, err := server.HTTPClient(time.Minute).Get(grpcURL + "/version"); err == nil {
		response.Body.Close()
		// etcd sends no HTTP at all; quorate says why it serves none.
		equal(t, "HTTP/1.1 at the gRPC port", response.StatusCode, 415)
	}
	revoked, files := cluster.CA.Issue("revoked"), cluster.Files[0]
	files.Write(files.CRL, cluster.CA.RevocationList(revoked))
	for name, pair := range map[string]*certs.Pair{"no certificate": nil, "a revoked certificate": revoked} {
		config := certs.Client(pair, cluster.CA)
		equal(t, "gRPC with "+name, servesGRPC(grpcURL, config), false)
		equal(t, "HTTP refused with "+name, process.Probe(httpURL, config).Refused(), true)
	}
	equal(t, "GOAWAY at the gRPC port", goAwayAfterPings(t, grpcURL, cluster.TLS), "too_many_pings")
	equal(t, "GOAWAY at the HTTP port", goAwayAfterPings(t, httpURL, cluster.TLS), "none")
}

// servesGRPC makes one call. Unlike etcd's client, it does not try again after a refusal.
func servesGRPC(url string, config *tls.Config) bool {
	client := http.Client{Timeout: time.Minute, Transport: &http2.Transport{TLSClientConfig: config}}
	defer client.CloseIdleConnections()
	empty := strings.NewReader("\x00\x00\x00\x00\x00")
	response, err := client.Post(url+"/etcdserverpb.Maintenance/Status", "application/grpc", empty)
	if err != nil {
		return false
	}
	defer response.Body.Close()
	_, err = io.Copy(io.Discard, response.Body)
	return err == nil && response.Trailer.Get("grpc-status") == "0"
}

func TestTLSPortWithHTTPAllowsPings(t *testing.T) {
	cluster := startTLS(t)
	equal(t, "GOAWAY", goAwayAfterPings(t, cluster.URLs()[0], cluster.TLS), "none")
}

// goAwayAfterPings sends 50 pings, one at a time. It gives the text of the server's GOAWAY, or "none".
func goAwayAfterPings(t *testing.T, url string, config *tls.Config) string {
	t.Helper()
	connection, err := handshake(t, url, config, "h2")
	must(t, err)
	_, err = io.WriteString(connection, http2.ClientPreface)
	must(t, err)
	framer := http2.NewFramer(connection, connection)
	must(t, framer.WriteSettings())
	for range 50 {
		// If the server has closed the connection, its GOAWAY can still be read.
		_ = framer.WritePing(false, [8]byte{})
		for answered := false; !answered; {
			frame, err := framer.ReadFrame()
			must(t, err)
			switch frame := frame.(type) {
			case *http2.GoAwayFrame:
				return string(frame.DebugData())
			case *http2.PingFrame:
				answered = frame.IsAck()
			}
		}
	}
	return "none"
}

func TestTLSProtocolNames(t *testing.T) {
	cluster, isEtcd := startTLS(t), process.IsEtcd(t, process.Tested)
	const refusal = "alert: no application protocol"
	for _, c := range []struct{ port, offered, etcd, quorate string }{
		{"client", "", "", ""},
		{"client", "h2", "h2", "h2"},
		{"client", "http/1.1 h2", "h2", "h2"},
		{"client", "http/1.1", "", "http/1.1"},
		{"client", "spdy/3", refusal, refusal},
		{"metrics", "", "", ""},
		{"metrics", "http/1.1", "", "http/1.1"},
		{"peer", "", "", ""},
		{"peer", "http/1.1", "", ""},
		{"peer", "h2 http/1.1", "h2", ""},
	} {
		url, what, want := cluster.Ports(0)[c.port], c.port+" port, offered "+c.offered, c.quorate
		if isEtcd {
			want = c.etcd
		}
		config := cluster.TLS.Clone()
		config.NextProtos = strings.Fields(c.offered)
		outcome := process.Probe(url, config)
		got := outcome.NegotiatedProtocol
		// The probe speaks HTTP/1.1, which must work unless h2 was chosen.
		if got != "h2" && outcome.Err != nil {
			got = outcome.String()
		}
		equal(t, what, got, want)
	}
	// curl and Prometheus offer both protocols, and speak the one that is chosen.
	client := http.Client{
		Timeout:   time.Minute,
		Transport: &http.Transport{TLSClientConfig: cluster.TLS.Clone(), ForceAttemptHTTP2: true},
	}
	for _, port := range []string{"client", "metrics"} {
		response, err := client.Get(cluster.Ports(0)[port] + "/metrics")
		must(t, err)
		response.Body.Close()
		equal(t, "/metrics at the "+port+" port", response.StatusCode, 200)
	}
}

// expectAtAllPorts fails the test unless a new connection to each port has this outcome.
func expectAtAllPorts(t *testing.T, cluster *process.TLSCluster, what string, config *tls.Config, want string) {
	t.Helper()
	for port, url := range cluster.Ports(0) {
		if got := process.Probe(url, config); got.String() != want {
			t.Errorf("%s, %s port: %v, want %s", what, port, got, want)
		}
	}
}

func TestTLSVersions(t *testing.T) {
	for flag, allowed := range map[string]struct{ min, max uint16 }{
		"--tls-min-version=":       {tls.VersionTLS12, tls.VersionTLS13},
		"--tls-min-version=TLS1.3": {tls.VersionTLS13, tls.VersionTLS13},
		"--tls-max-version=TLS1.2": {tls.VersionTLS12, tls.VersionTLS12},
	} {
		cluster := startTLS(t, flag)
		for version := uint16(tls.VersionTLS10); version <= tls.VersionTLS13; version++ {
			want := "served"
			if version < allowed.min || version > allowed.max {
				want = "alert: protocol version not supported"
			}
			if version < tls.VersionTLS12 && !process.IsEtcd(t, process.Tested) {
				// rustls misses an extension of TLS 1.2 before it looks at the version.
				want = "alert: handshake failure"
			}
			expectAtAllPorts(t, cluster, flag+" with "+tls.VersionName(version), process.WithVersion(cluster.TLS, version), want)
		}
	}
}

func TestTLSCipherSuites(t *testing.T) {
	const refusal = "alert: handshake failure"
	expect := func(cluster *process.TLSCluster, suite uint16, want string) {
		t.Helper()
		config := process.WithVersion(cluster.TLS, tls.VersionTLS12)
		config.CipherSuites = []uint16{suite}
		expectAtAllPorts(t, cluster, tls.CipherSuiteName(suite), config, want)
	}
	all := startTLS(t)
	expect(all, tls.TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384, "served")
	expect(all, tls.TLS_ECDHE_ECDSA_WITH_RC4_128_SHA, refusal)
	if !process.IsEtcd(t, process.Tested) {
		expect(all, tls.TLS_ECDHE_ECDSA_WITH_AES_128_CBC_SHA, refusal)
	}
	// The second name is the old one, without _SHA256. Common hardening guides list suites like the third.
	listed := startTLS(t, "--cipher-suites=TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256,"+
		"TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305,TLS_RSA_WITH_AES_256_GCM_SHA384")
	expect(listed, tls.TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256, "served")
	expect(listed, tls.TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256, "served")
	expect(listed, tls.TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384, refusal)
	expectAtAllPorts(t, listed, "TLS 1.3", process.WithVersion(listed.TLS, tls.VersionTLS13), "served")
}
