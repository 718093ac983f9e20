package attacks

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"crypto/hmac"
	"crypto/sha256"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"quorate.test/conformance/process"

	"golang.org/x/net/http2"
)

// The types of TLS records, and the length of their header.
const (
	alertRecord       = 21
	handshakeRecord   = 22
	dataRecord        = 23
	recordHeaderBytes = 5
)

func record(recordType byte, content []byte) []byte {
	return append(binary.BigEndian.AppendUint16([]byte{recordType, 3, 3}, uint16(len(content))), content...)
}

// openSocket gives a TCP connection that has a deadline and is closed with the test.
func openSocket(t *testing.T, url string) *net.TCPConn {
	t.Helper()
	socket, err := net.DialTimeout("tcp", process.Address(url), patience)
	must(t, err)
	t.Cleanup(func() { socket.Close() })
	must(t, socket.SetDeadline(time.Now().Add(patience)))
	return socket.(*net.TCPConn)
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// readUntilClosed gives all that the server sends. A reset counts as a close.
func readUntilClosed(t *testing.T, socket net.Conn) []byte {
	t.Helper()
	answer, err := io.ReadAll(socket)
	if errors.Is(err, os.ErrDeadlineExceeded) {
		t.Fatalf("the server keeps the connection open after sending %q", answer)
	}
	return answer
}

// clientHello gives the first record that a client sends.
func clientHello(t *testing.T, config *tls.Config) []byte {
	t.Helper()
	client, server := net.Pipe()
	defer server.Close()
	go tls.Client(client, config).Handshake()
	hello := make([]byte, 16<<10)
	length, err := server.Read(hello)
	must(t, err)
	return hello[:length]
}

// TestTLSPortsGetPlainBytes expects a closed connection: without an answer for HTTP, and with at
// most an alert for broken TLS.
func TestTLSPortsGetPlainBytes(t *testing.T) {
	cluster, server := startTLS(t)
	padding := strings.Repeat("\xff", 100) + "\n"
	for _, sent := range []struct {
		name, bytes string
		mayAlert    bool
	}{
		{"HTTP/1.1", process.ProbeRequest, false},
		{"HTTP/2", http2.ClientPreface + "\x00\x00\x00\x04\x00\x00\x00\x00\x00", false},
		{"rubbish", padding, true},
		{"SSL 2", "\x80\x2e\x01\x00\x02" + padding, true},
		{"data before the handshake", string(record(dataRecord, []byte(process.ProbeRequest))), true},
		{"an oversized record", "\x16\x03\x01\xff\xff" + padding, true},
		{"a ClientHello of 16 MiB", string(record(handshakeRecord, []byte("\x01"+padding))), true},
		{"a malformed ClientHello", string(record(handshakeRecord, []byte("\x01\x00\x00\x65"+padding))), true},
	} {
		for port, url := range cluster.Ports(0) {
			socket := openSocket(t, url)
			_, err := io.WriteString(socket, sent.bytes)
			must(t, err)
			answer := readUntilClosed(t, socket)
			isAlert := len(answer) == recordHeaderBytes+2 && answer[0] == alertRecord
			if len(answer) > 0 && !(sent.mayAlert && isAlert) {
				t.Errorf("%s at the %s port is answered with %q", sent.name, port, answer)
			}
		}
	}
	mustServe(t, server)
}

// TestTLSAtPlainPorts expects the handshake to fail without the client having to time out.
func TestTLSAtPlainPorts(t *testing.T) {
	urls := process.FreeURLs(t, 3)
	server := process.Spawn(t, process.Tested, t.TempDir()+"/data",
		"--listen-client-urls="+urls[0], "--listen-peer-urls="+urls[1], "--listen-metrics-urls="+urls[2])
	server.URL = urls[0]
	server.WaitReady()
	for i, url := range urls {
		for _, version := range process.TLSVersions {
			outcome := process.Probe(url, process.WithVersion(&tls.Config{ServerName: "localhost"}, version))
			if !outcome.Refused() && !errors.As(outcome.Err, &tls.RecordHeaderError{}) {
				t.Errorf("%s port, %s: %v", allPorts[i], tls.VersionName(version), outcome)
			}
		}
	}
	mustServe(t, server)
}

// TestTLSRenegotiation sends a second ClientHello on a connection with TLS 1.2.
func TestTLSRenegotiation(t *testing.T) {
	cluster, server := startTLS(t)
	hello := clientHello(t, process.WithVersion(cluster.TLS, tls.VersionTLS12))[recordHeaderBytes:]
	for port, url := range cluster.Ports(0) {
		t.Logf("%s port", port)
		// The request proves that the test encrypts its records correctly.
		if got := answerToRecord(t, url, cluster.TLS, dataRecord, []byte(process.ProbeRequest)); got != dataRecord {
			t.Fatalf("a request is answered with a record of type %d", got)
		}
		if got := answerToRecord(t, url, cluster.TLS, handshakeRecord, hello); got != alertRecord {
			t.Errorf("a second ClientHello is answered with a record of type %d", got)
		}
	}
	mustServe(t, server)
}

// answerToRecord finishes a TLS 1.2 handshake, sends one record, and gives the type of the server's
// next record. Go's client never begins a renegotiation, so the record is encrypted here (RFC 5288).
func answerToRecord(t *testing.T, url string, config *tls.Config, recordType byte, content []byte) byte {
	t.Helper()
	var keyLog bytes.Buffer
	config = process.WithVersion(config, tls.VersionTLS12)
	config.CipherSuites = []uint16{tls.TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256}
	config.KeyLogWriter = &keyLog
	socket := &recordingSocket{Conn: openSocket(t, url)}
	must(t, tls.Client(socket, config).Handshake())

	var clientRandom, secret []byte
	_, err := fmt.Sscanf(keyLog.String(), "CLIENT_RANDOM %x %x", &clientRandom, &secret)
	must(t, err)
	// The ServerHello has its type, length and version before the random bytes.
	serverRandom := socket.received[recordHeaderBytes+6:][:32]
	key, salt := clientWriteKey(secret, clientRandom, serverRandom)
	block, err := aes.NewCipher(key)
	must(t, err)
	gcm, err := cipher.NewGCM(block)
	must(t, err)
	// The client's Finished had the sequence number 0.
	sequence := binary.BigEndian.AppendUint64(nil, 1)
	header := record(recordType, content)[:recordHeaderBytes]
	sealed := gcm.Seal(nil, slices.Concat(salt, sequence), content, slices.Concat(sequence, header))
	_, err = socket.Write(record(recordType, slices.Concat(sequence, sealed)))
	must(t, err)

	var answer [1]byte
	if _, err := io.ReadFull(socket, answer[:]); err != nil {
		t.Fatalf("no answer to a record of type %d: %v", recordType, err)
	}
	return answer[0]
}

// clientWriteKey derives the client's key for AES-128-GCM (RFC 5246, sections 5 and 6.3).
func clientWriteKey(secret, clientRandom, serverRandom []byte) (key, salt []byte) {
	sum := func(parts ...[]byte) []byte {
		mac := hmac.New(sha256.New, secret)
		mac.Write(slices.Concat(parts...))
		return mac.Sum(nil)
	}
	seed := slices.Concat([]byte("key expansion"), serverRandom, clientRandom)
	return sum(sum(seed), seed)[:16], sum(sum(sum(seed)), seed)[:4]
}

// recordingSocket keeps the bytes that were read.
type recordingSocket struct {
	net.Conn
	received []byte
}

func (s *recordingSocket) Read(into []byte) (int, error) {
	length, err := s.Conn.Read(into)
	s.received = append(s.received, into[:length]...)
	return length, err
}
