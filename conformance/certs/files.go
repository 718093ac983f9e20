package certs

import (
	"crypto/x509"
	"encoding/pem"
	"os"
	"testing"
)

// Files has the paths of a member's TLS files.
type Files struct {
	Cert, Key, CA, CRL string

	t testing.TB
}

// NewFiles writes a pair, a CA and an empty revocation list into a folder of the test.
func NewFiles(t testing.TB, pair, ca *Pair) Files {
	t.Helper()
	dir := t.TempDir()
	f := Files{Cert: dir + "/cert.pem", Key: dir + "/key.pem", CA: dir + "/ca.pem", CRL: dir + "/revoked.crl", t: t}
	f.SetPair(pair)
	f.SetCAs(ca)
	f.Write(f.CRL, ca.RevocationList())
	return f
}

// ClientFlags gives the flags for mutual TLS on the client port and the metrics port.
func (f Files) ClientFlags() []string {
	return []string{
		"--cert-file=" + f.Cert, "--key-file=" + f.Key, "--trusted-ca-file=" + f.CA,
		"--client-crl-file=" + f.CRL, "--client-cert-auth",
	}
}

// PeerFlags gives the flags for mutual TLS between the members.
func (f Files) PeerFlags() []string {
	return []string{
		"--peer-cert-file=" + f.Cert, "--peer-key-file=" + f.Key, "--peer-trusted-ca-file=" + f.CA,
		"--peer-crl-file=" + f.CRL, "--peer-client-cert-auth",
	}
}

// SetPair replaces the certificate and then the key. In between, the two files do not match.
func (f Files) SetPair(pair *Pair) {
	f.t.Helper()
	f.Write(f.Cert, PEM("CERTIFICATE", pair.TLS().Certificate...))
	f.Write(f.Key, PEM("PRIVATE KEY", must(x509.MarshalPKCS8PrivateKey(pair.Key))))
}

// SetCAs replaces the CA bundle.
func (f Files) SetCAs(cas ...*Pair) {
	f.t.Helper()
	var bundle []byte
	for _, ca := range cas {
		bundle = append(bundle, PEM("CERTIFICATE", ca.Raw)...)
	}
	f.Write(f.CA, bundle)
}

// Write replaces one of the files atomically.
func (f Files) Write(path string, content []byte) {
	f.t.Helper()
	if err := os.WriteFile(path+".new", content, 0o600); err != nil {
		f.t.Fatal(err)
	}
	if err := os.Rename(path+".new", path); err != nil {
		f.t.Fatal(err)
	}
}

// PEM encodes blocks of one type.
func PEM(blockType string, blocks ...[]byte) []byte {
	var text []byte
	for _, block := range blocks {
		text = append(text, pem.EncodeToMemory(&pem.Block{Type: blockType, Bytes: block})...)
	}
	return text
}
