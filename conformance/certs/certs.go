// Package certs makes the CAs, certificates and revocation lists of a test, and their files.
package certs

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"math/big"
	"net"
	"time"
)

// Day is the unit in which lifetimes are given.
const Day = 24 * time.Hour

// Pair is a certificate with its key.
type Pair struct {
	*x509.Certificate
	Key crypto.Signer
	// Intermediates are sent after the certificate, its issuer first.
	Intermediates [][]byte
}

// Option changes a pair before its certificate is signed. Without options, a certificate has a key
// on P-256 and is valid for a year, for 127.0.0.1, as a server and as a client.
type Option func(*Pair)

// Hosts replaces the IP addresses and DNS names.
func Hosts(hosts ...string) Option {
	return func(p *Pair) {
		p.IPAddresses, p.DNSNames = nil, nil
		for _, host := range hosts {
			if address := net.ParseIP(host); address != nil {
				p.IPAddresses = append(p.IPAddresses, address)
			} else {
				p.DNSNames = append(p.DNSNames, host)
			}
		}
	}
}

// Valid sets the lifetime, relative to now.
func Valid(from, to time.Duration) Option {
	return func(p *Pair) { p.NotBefore, p.NotAfter = time.Now().Add(from), time.Now().Add(to) }
}

// Usage replaces the extended key usages.
func Usage(usages ...x509.ExtKeyUsage) Option {
	return func(p *Pair) { p.ExtKeyUsage = usages }
}

// Key replaces the key.
func Key(key crypto.Signer) Option {
	return func(p *Pair) { p.Key = key }
}

// UnknownExtension adds an extension that no server knows.
func UnknownExtension(bytes int, critical bool) Option {
	// RFC 5612 reserves the enterprise number 32473 for examples.
	extension := pkix.Extension{Id: []int{1, 3, 6, 1, 4, 1, 32473, 1}, Critical: critical, Value: make([]byte, bytes)}
	return func(p *Pair) { p.ExtraExtensions = append(p.ExtraExtensions, extension) }
}

// AsCA allows the pair to sign certificates and revocation lists.
func AsCA(p *Pair) {
	p.IsCA = true
	p.KeyUsage |= x509.KeyUsageCertSign | x509.KeyUsageCRLSign
}

// NewCA makes a root CA.
func NewCA(name string, options ...Option) *Pair {
	return SelfSigned(name, append([]Option{AsCA, Hosts(), Usage()}, options...)...)
}

// SelfSigned makes a certificate that is signed with its own key.
func SelfSigned(name string, options ...Option) *Pair {
	pair := unsigned(name, options)
	pair.sign(pair)
	return pair
}

// Issue makes a certificate that is signed by p.
func (p *Pair) Issue(name string, options ...Option) *Pair {
	pair := unsigned(name, options)
	p.sign(pair)
	if p.Issuer.CommonName != p.Subject.CommonName {
		pair.Intermediates = p.TLS().Certificate
	}
	return pair
}

func unsigned(name string, options []Option) *Pair {
	pair := &Pair{
		Key: must(ecdsa.GenerateKey(elliptic.P256(), rand.Reader)),
		// CreateCertificate draws the serial number.
		Certificate: &x509.Certificate{
			Subject:               pkix.Name{CommonName: name},
			NotBefore:             time.Now().Add(-Day),
			NotAfter:              time.Now().Add(365 * Day),
			IPAddresses:           []net.IP{net.IPv4(127, 0, 0, 1)},
			KeyUsage:              x509.KeyUsageDigitalSignature,
			ExtKeyUsage:           []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
			BasicConstraintsValid: true,
		},
	}
	for _, option := range options {
		option(pair)
	}
	return pair
}

func (p *Pair) sign(pair *Pair) {
	der := must(x509.CreateCertificate(rand.Reader, pair.Certificate, p.Certificate, pair.Key.Public(), p.Key))
	pair.Certificate = must(x509.ParseCertificate(der))
}

// RevocationList makes a revocation list that is signed by p, in DER.
func (p *Pair) RevocationList(revoked ...*Pair) []byte {
	list := &x509.RevocationList{Number: big.NewInt(1), ThisUpdate: p.NotBefore, NextUpdate: p.NotAfter}
	for _, pair := range revoked {
		entry := x509.RevocationListEntry{SerialNumber: pair.SerialNumber, RevocationTime: p.NotBefore}
		list.RevokedCertificateEntries = append(list.RevokedCertificateEntries, entry)
	}
	return must(x509.CreateRevocationList(rand.Reader, list, p.Certificate, p.Key))
}

// TLS gives the pair as crypto/tls takes it. A nil pair stands for no certificate.
func (p *Pair) TLS() *tls.Certificate {
	if p == nil {
		return &tls.Certificate{}
	}
	return &tls.Certificate{Certificate: append([][]byte{p.Raw}, p.Intermediates...), PrivateKey: p.Key}
}

// Client gives the settings of a client that connects to 127.0.0.1 and trusts the CAs. The client
// shows its pair even if the server asks for another CA.
func Client(pair *Pair, cas ...*Pair) *tls.Config {
	roots := x509.NewCertPool()
	for _, ca := range cas {
		roots.AddCert(ca.Certificate)
	}
	return &tls.Config{
		ServerName: "127.0.0.1",
		RootCAs:    roots,
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
			return pair.TLS(), nil
		},
	}
}

// must is for calls that fail only if the test asks for something impossible.
func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}
