package process

import (
	"bufio"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/http"
	"strings"
	"syscall"
	"testing"
	"time"

	"quorate.test/conformance/certs"
)

// TLSCluster is a cluster with mutual TLS on its client, peer and metrics ports.
type TLSCluster struct {
	*Cluster
	// CA has issued the first certificates of the members and of the test's clients. Their common
	// name is "member" and "client".
	CA *certs.Pair
	// Files has each member's files, which it uses for all of its ports.
	Files []certs.Files

	metrics []string
}

// NewTLSCluster gives a cluster with no member started. All of its servers get the flags.
func NewTLSCluster(t testing.TB, size int, flags ...string) *TLSCluster {
	t.Helper()
	urls := FreeURLs(t, 3*size)
	c := &TLSCluster{Cluster: newCluster(t, urls[:size], urls[size:2*size], flags), CA: certs.NewCA("CA")}
	c.UseTLS(certs.Client(c.CA.Issue("client"), c.CA))
	for i, url := range urls[2*size:] {
		files := certs.NewFiles(t, c.CA.Issue("member"), c.CA)
		c.Files, c.metrics = append(c.Files, files), append(c.metrics, HTTPS(url))
		c.memberFlags[i] = append(append(files.ClientFlags(), files.PeerFlags()...), "--listen-metrics-urls="+HTTPS(url))
	}
	return c
}

// Ports gives a member's URLs by the names "client", "peer" and "metrics".
func (c *TLSCluster) Ports(i int) map[string]string {
	return map[string]string{"client": c.clients[i], "peer": c.peers[i], "metrics": c.metrics[i]}
}

// UseTLS changes the client and peer URLs to https. Call it before the first member starts.
func (c *Cluster) UseTLS(client *tls.Config) {
	c.TLS = client
	for i := range c.Members {
		c.clients[i], c.peers[i] = HTTPS(c.clients[i]), HTTPS(c.peers[i])
	}
}

// Address gives a URL without its scheme.
func Address(url string) string {
	_, address, _ := strings.Cut(url, "://")
	return address
}

// HTTPS gives a URL with the scheme https.
func HTTPS(url string) string { return "https://" + Address(url) }

// TLSVersions are the versions that a server speaks by default.
var TLSVersions = []uint16{tls.VersionTLS12, tls.VersionTLS13}

// WithVersion gives a copy of a client's settings that allows only one version.
func WithVersion(config *tls.Config, version uint16) *tls.Config {
	config = config.Clone()
	config.MinVersion, config.MaxVersion = version, version
	return config
}

// Outcome is how a server treated a new TLS connection.
type Outcome struct {
	tls.ConnectionState
	// Err is nil if the server has answered a request.
	Err error
}

// String gives "served", "closed", "alert: " with the server's alert, or "failed: " with any other error.
func (o Outcome) String() string {
	var operation *net.OpError
	switch {
	case o.Err == nil:
		return "served"
	case errors.As(o.Err, &operation) && operation.Op == "remote error":
		return "alert: " + strings.TrimPrefix(operation.Err.Error(), "tls: ")
	case errors.Is(o.Err, io.EOF), errors.Is(o.Err, io.ErrUnexpectedEOF),
		errors.Is(o.Err, syscall.ECONNRESET), errors.Is(o.Err, syscall.EPIPE):
		return "closed"
	default:
		return "failed: " + o.Err.Error()
	}
}

// Refused says whether the server ended the connection, with or without an alert.
func (o Outcome) Refused() bool {
	return o.String() == "closed" || strings.HasPrefix(o.String(), "alert: ")
}

// Shows says whether the server answered and showed this certificate.
func (o Outcome) Shows(pair *certs.Pair) bool {
	return o.Err == nil && o.PeerCertificates[0].Equal(pair.Certificate)
}

// ProbeRequest is answered at every port, at the metrics port with status 404.
const ProbeRequest = "GET /version HTTP/1.1\r\nHost: localhost\r\n\r\n"

// Probe sends one HTTP/1.1 request on a new TLS connection. The handshake alone would not show a
// refusal: in TLS 1.3 the client finishes before the server has seen its certificate.
func Probe(url string, config *tls.Config) Outcome { return ProbeFrom("127.0.0.1", url, config) }

// ProbeFrom is Probe from another loopback address.
func ProbeFrom(source, url string, config *tls.Config) Outcome {
	dialer := net.Dialer{Timeout: readyWithin, LocalAddr: &net.TCPAddr{IP: net.ParseIP(source)}}
	socket, err := dialer.Dial("tcp", Address(url))
	if err != nil {
		return Outcome{Err: err}
	}
	connection := tls.Client(ignoreWriteErrors{socket}, config)
	defer connection.Close()
	err = connection.SetDeadline(time.Now().Add(readyWithin))
	if err == nil {
		_, err = io.WriteString(connection, ProbeRequest)
	}
	if err == nil {
		_, err = http.ReadResponse(bufio.NewReader(connection), nil)
	}
	return Outcome{ConnectionState: connection.ConnectionState(), Err: err}
}

// ignoreWriteErrors lets a client read the alert of a server that has already closed the connection.
type ignoreWriteErrors struct{ net.Conn }

func (c ignoreWriteErrors) Write(bytes []byte) (int, error) {
	_, _ = c.Conn.Write(bytes)
	return len(bytes), nil
}
