package cases

import (
	"context"
	"crypto"
	"crypto/ecdsa"
	"crypto/ed25519"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/rsa"
	"crypto/tls"
	"crypto/x509"
	"maps"
	"math/big"
	"os"
	"slices"
	"strings"
	"testing"

	"quorate.test/conformance/certs"
	"quorate.test/conformance/process"
)

const unknownCA = "alert: unknown certificate authority"

// TestTLSKeyTypes uses each type of key for the CA, the member and the client.
func TestTLSKeyTypes(t *testing.T) {
	generators := map[string]func() (crypto.Signer, error){
		"RSA":   func() (crypto.Signer, error) { return rsa.GenerateKey(rand.Reader, 2048) },
		"P-256": func() (crypto.Signer, error) { return ecdsa.GenerateKey(elliptic.P256(), rand.Reader) },
		"P-384": func() (crypto.Signer, error) { return ecdsa.GenerateKey(elliptic.P384(), rand.Reader) },
		"P-521": func() (crypto.Signer, error) { return ecdsa.GenerateKey(elliptic.P521(), rand.Reader) },
		"Ed25519": func() (crypto.Signer, error) {
			_, key, err := ed25519.GenerateKey(rand.Reader)
			return key, err
		},
	}
	for _, name := range slices.Sorted(maps.Keys(generators)) {
		t.Run(name, func(t *testing.T) {
			key, err := generators[name]()
			must(t, err)
			ca := certs.NewCA("CA", certs.Key(key))
			for format, text := range keyFiles(t, key) {
				cluster := process.NewTLSCluster(t, 1)
				files := cluster.Files[0]
				files.SetCAs(ca)
				files.SetPair(ca.Issue("member", certs.Key(key)))
				files.Write(files.Key, text)
				cluster.TLS = certs.Client(ca.Issue("client", certs.Key(key)), ca)
				cluster.Start(process.Tested)
				for _, version := range process.TLSVersions {
					what := format + ", " + tls.VersionName(version)
					expectAtAllPorts(t, cluster, what, process.WithVersion(cluster.TLS, version), "served")
				}
			}
		})
	}
}

// keyFiles encodes a key in each format that exists for its type.
func keyFiles(t *testing.T, key crypto.Signer) map[string][]byte {
	der, err := x509.MarshalPKCS8PrivateKey(key)
	must(t, err)
	files := map[string][]byte{"PKCS 8": certs.PEM("PRIVATE KEY", der)}
	switch key := key.(type) {
	case *rsa.PrivateKey:
		files["PKCS 1"] = certs.PEM("RSA PRIVATE KEY", x509.MarshalPKCS1PrivateKey(key))
	case *ecdsa.PrivateKey:
		der, err := x509.MarshalECPrivateKey(key)
		must(t, err)
		files["SEC 1"] = certs.PEM("EC PRIVATE KEY", der)
	}
	return files
}

// TestTLSChains has clients whose certificates lead to the CA bundle in different ways. The member's
// own certificate needs two intermediates.
func TestTLSChains(t *testing.T) {
	cluster := process.NewTLSCluster(t, 1)
	ca := cluster.CA
	intermediate := ca.Issue("first", certs.AsCA).Issue("second", certs.AsCA)
	trustedIntermediate := certs.NewCA("unknown root").Issue("trusted intermediate", certs.AsCA)
	trusted, trustedCA := certs.SelfSigned("trusted"), certs.SelfSigned("trusted CA", certs.AsCA)
	expired := certs.SelfSigned("expired", certs.AsCA, certs.Valid(-2*certs.Day, -certs.Day))
	forServers := certs.SelfSigned("server", certs.AsCA, certs.Usage(x509.ExtKeyUsageServerAuth))
	cluster.Files[0].SetCAs(trusted, trustedCA, expired, forServers, trustedIntermediate, ca)
	cluster.Files[0].SetPair(intermediate.Issue("member"))
	cluster.Start(process.Tested)

	incomplete, unordered := intermediate.Issue("client"), intermediate.Issue("client")
	incomplete.Intermediates = incomplete.Intermediates[:1]
	unordered.Intermediates = append(unordered.Intermediates, ca.Raw)
	slices.Reverse(unordered.Intermediates)
	for _, c := range []struct {
		name string
		pair *certs.Pair
		want string
	}{
		{"TwoIntermediates", intermediate.Issue("client"), "served"},
		{"IntermediatesOutOfOrder", unordered, "served"},
		{"IntermediateMissing", incomplete, unknownCA},
		{"IntermediateInTheBundle", trustedIntermediate.Issue("client"), "served"},
		{"NoUsageAndNoNames", ca.Issue("client", certs.Usage(), certs.Hosts()), "served"},
		{"IssuedAndMarkedAsCA", ca.Issue("client", certs.AsCA), "served"},
		{"SelfSignedInTheBundle", trusted, "served"},
		{"SelfSignedCAInTheBundle", trustedCA, "served"},
		{"ExpiredInTheBundle", expired, "alert: expired certificate"},
		{"OnlyForServersInTheBundle", forServers, "alert: bad certificate"},
		{"IssuerInTheBundleIsExpired", expired.Issue("client"), "alert: expired certificate"},
		{"IssuerInTheBundleIsNoCA", trusted.Issue("forged"), unknownCA},
	} {
		t.Run(c.name, func(t *testing.T) { expectAtAllPorts(t, cluster, c.name, certs.Client(c.pair, ca), c.want) })
	}
}

// TestTLSDemandForACertificate checks that each of two flags alone makes a client certificate necessary.
func TestTLSDemandForACertificate(t *testing.T) {
	const required = "alert: certificate required"
	ca := certs.NewCA("CA")
	files := certs.NewFiles(t, ca.Issue("member"), ca)
	for _, c := range []struct{ flag, without, with string }{
		{"--client-cert-auth=false", "served", "served"},
		{"--trusted-ca-file=" + files.CA, required, "served"},
		// The certificate is checked against the system's roots.
		{"--client-cert-auth", required, unknownCA},
	} {
		cluster := process.NewCluster(t, 1, "--cert-file="+files.Cert, "--key-file="+files.Key, c.flag)
		plainURL := cluster.URLs()[0]
		url := strings.Replace(process.HTTPS(plainURL), "127.0.0.1", "127.0.0.2", 1)
		cluster.Spawn(0, process.Tested, "--listen-client-urls="+plainURL+","+url)
		until(t, "the port opens", func(context.Context) error {
			_, err := handshake(t, url, certs.Client(nil, ca))
			return err
		})
		equal(t, c.flag+" without a certificate", process.Probe(url, certs.Client(nil, ca)).String(), c.without)
		equal(t, c.flag+" with one", process.Probe(url, certs.Client(ca.Issue("client"), ca)).String(), c.with)
	}
}

// TestTLSAddressOfTheClient checks the client's address against the names in its certificate. The
// member has an /etc/hosts of its own.
func TestTLSAddressOfTheClient(t *testing.T) {
	hosts := t.TempDir() + "/hosts"
	must(t, os.WriteFile(hosts, []byte(`127.0.0.1 localhost
127.0.0.2 a.cluster.test alias.other.test
127.0.0.3 b.deep.cluster.test
127.0.0.4 notcluster.test
`), 0o600))
	withHosts := []string{"unshare", "--mount", "sh", "-c", `mount --bind "$0" /etc/hosts && exec "$@"`, hosts}
	ca := certs.NewCA("CA")
	files := certs.NewFiles(t, ca.Issue("member"), ca)
	for _, skipForPeers := range []bool{false, true} {
		urls := process.FreeURLs(t, 3)
		client, peer, metrics := process.HTTPS(urls[0]), process.HTTPS(urls[1]), process.HTTPS(urls[2])
		flags := append(append(files.ClientFlags(), files.PeerFlags()...),
			"--listen-client-urls="+client, "--listen-peer-urls="+peer, "--listen-metrics-urls="+metrics)
		if skipForPeers {
			flags = append(flags, "--peer-skip-client-san-verification")
		}
		server := process.SpawnThrough(t, withHosts, process.Tested, t.TempDir()+"/data", flags...)
		at(server, client, certs.Client(ca.Issue("client"), ca)).WaitReady()
		for _, c := range []struct {
			source, names string
			matches       bool
		}{
			{"127.0.0.2", "", true},
			{"127.0.0.2", "127.0.0.9 127.0.0.2", true},
			{"127.0.0.2", "127.0.0.9", false},
			{"127.0.0.2", "127.0.0.9 a.cluster.test", true},
			{"127.0.0.2", "127.0.0.2 unknown.test", true},
			{"127.0.0.2", "unknown.test alias.other.test", true},
			{"127.0.0.3", "a.cluster.test", false},
			{"127.0.0.2", "*.cluster.test", true},
			{"127.0.0.3", "*.cluster.test", true},
			{"127.0.0.4", "*.cluster.test", false},
			{"127.0.0.5", "*.cluster.test", false},
		} {
			config := certs.Client(ca.Issue("client", certs.Hosts(strings.Fields(c.names)...)), ca)
			expect := func(port, url string, served bool) {
				if got := process.ProbeFrom(c.source, url, config); served && got.Err != nil || !served && !got.Refused() {
					t.Errorf("%q from %s, %s port, skipped for peers %v: %v", c.names, c.source, port, skipForPeers, got)
				}
			}
			expect("client", client, true)
			expect("peer", peer, c.matches || skipForPeers)
			expect("metrics", metrics, c.matches)
		}
	}
}

// TestTLSRevocationLists changes the list of a running member.
func TestTLSRevocationLists(t *testing.T) {
	cluster, isEtcd := startTLS(t), process.IsEtcd(t, process.Tested)
	// DER puts a zero byte before this serial number.
	pair := cluster.CA.Issue("client", func(p *certs.Pair) { p.SerialNumber = big.NewInt(0x8001) })
	files, client := cluster.Files[0], certs.Client(pair, cluster.CA)
	refusal := "alert: bad certificate"
	if isEtcd {
		refusal = "closed"
	}
	expect := func(what, listed, others string) {
		t.Helper()
		expectAtAllPorts(t, cluster, what+", the listed client", client, listed)
		expectAtAllPorts(t, cluster, what+", another client", cluster.TLS, others)
	}
	expiredCA := certs.NewCA("other CA", certs.Valid(-2*certs.Day, -certs.Day))
	files.Write(files.CRL, expiredCA.RevocationList(pair))
	expect("an expired list of another CA", refusal, "served")
	files.Write(files.CRL, []byte("rubbish"))
	expect("a malformed list", refusal, refusal)
	files.Write(files.CRL, cluster.CA.RevocationList())
	expect("an empty list", "served", "served")
	must(t, os.Remove(files.CRL))
	expect("no list", refusal, refusal)
	if !isEtcd {
		files.Write(files.CRL, certs.PEM("X509 CRL", cluster.CA.RevocationList(pair)))
		expect("a list in PEM", refusal, "served")
	}
}
