package cases

import (
	"bytes"
	"context"
	"crypto/ecdsa"
	"crypto/tls"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"quorate.test/conformance/certs"
	"quorate.test/conformance/process"
)

// TestTLSAutoFilesChangeHands has one server generate its certificates, and the other one use them.
func TestTLSAutoFilesChangeHands(t *testing.T) {
	var descriptions []string
	for _, order := range [][2]process.Binary{{process.Tested, process.Real}, {process.Real, process.Tested}} {
		cluster := process.NewCluster(t, 1, "--auto-tls", "--peer-auto-tls", "--self-signed-cert-validity=2")
		cluster.UseTLS(&tls.Config{InsecureSkipVerify: true})
		cluster.Start(order[0])
		cluster.Members[0].Kill()
		dir := filepath.Join(cluster.Members[0].Dir, "fixtures")
		client, clientText := readGenerated(t, dir+"/client")
		peer, peerText := readGenerated(t, dir+"/peer")
		descriptions = append(descriptions, clientText+"\n"+peerText)

		expectKept := func(url string, pair *certs.Pair, kept bool) {
			t.Helper()
			outcome := process.Probe(url, cluster.TLS)
			must(t, outcome.Err)
			equal(t, fmt.Sprintf("%s shows the certificate of %s", order[1], order[0]), outcome.Shows(pair), kept)
		}
		cluster.Start(order[1])
		expectKept(cluster.URLs()[0], client, true)
		expectKept(cluster.PeerURLs()[0], peer, true)
		// A client can verify the member with the generated certificate as its CA.
		must(t, process.Probe(cluster.URLs()[0], certs.Client(nil, client)).Err)

		cluster.Members[0].Kill()
		must(t, os.Remove(dir+"/peer/key.pem"))
		cluster.Start(order[1])
		expectKept(cluster.URLs()[0], client, true)
		expectKept(cluster.PeerURLs()[0], peer, false)
		cluster.Members[0].Kill()
	}
	equal(t, "the generated files, compared with etcd's", descriptions[0], descriptions[1])
}

// readGenerated reads a generated pair, and describes the properties that are not random.
func readGenerated(t *testing.T, dir string) (*certs.Pair, string) {
	t.Helper()
	pair, err := tls.LoadX509KeyPair(dir+"/cert.pem", dir+"/key.pem")
	must(t, err)
	key, err := os.ReadFile(dir + "/key.pem")
	must(t, err)
	info, err := os.Stat(dir + "/key.pem")
	must(t, err)
	firstLine, _, _ := bytes.Cut(key, []byte("\n"))
	c, curve := pair.Leaf, "no curve"
	if public, ok := c.PublicKey.(*ecdsa.PublicKey); ok {
		curve = public.Params().Name
	}
	return &certs.Pair{Certificate: c}, fmt.Sprintf("%s %v %s, %v, CA %v, usage %v, hosts %v %v, valid for %v",
		firstLine, info.Mode(), curve, c.Subject, c.IsCA, c.ExtKeyUsage, c.IPAddresses, c.DNSNames,
		c.NotAfter.Sub(c.NotBefore).Round(certs.Day))
}

// TestTLSUnusableFiles damages the files of a running member, which keeps the previous ones.
func TestTLSUnusableFiles(t *testing.T) {
	if process.IsEtcd(t, process.Tested) {
		t.Skip("etcd's handshakes fail while its pair is unusable")
	}
	other := certs.PEM("CERTIFICATE", certs.SelfSigned("other").Raw)
	for name, damage := range map[string]func(*testing.T, certs.Files){
		"KeyDoesNotMatch":      func(_ *testing.T, f certs.Files) { f.Write(f.Cert, other) },
		"KeyMissing":           func(t *testing.T, f certs.Files) { must(t, os.Remove(f.Key)) },
		"CertificateTruncated": func(_ *testing.T, f certs.Files) { f.Write(f.Cert, other[:200]) },
		"BundleEmpty":          func(_ *testing.T, f certs.Files) { f.SetCAs() },
		"BundleMissing":        func(t *testing.T, f certs.Files) { must(t, os.Remove(f.CA)) },
	} {
		t.Run(name, func(t *testing.T) {
			cluster := startTLS(t)
			files := cluster.Files[0]
			damage(t, files)
			expectAtAllPorts(t, cluster, "a valid client", cluster.TLS, "served")
			expectAtAllPorts(t, cluster, "no certificate", certs.Client(nil, cluster.CA), "alert: certificate required")
			cluster.Members[0].WaitLogged("cannot use the changed TLS files; keeping the previous ones")

			ca := certs.NewCA("new CA")
			files.SetPair(ca.Issue("member"))
			files.SetCAs(ca)
			expectAtAllPorts(t, cluster, "after the repair", certs.Client(ca.Issue("client"), ca), "served")
		})
	}
}

// TestTLSExpiry checks the metric and the warning for certificates that expire.
func TestTLSExpiry(t *testing.T) {
	if process.IsEtcd(t, process.Tested) {
		t.Skip("etcd has neither")
	}
	const warning = "a TLS certificate expires soon"
	cluster := process.NewTLSCluster(t, 1)
	files := cluster.Files[0]
	files.SetPair(cluster.CA.Issue("member", certs.Valid(-certs.Day, 32*certs.Day)))
	cluster.Start(process.Tested)
	server := cluster.Members[0]
	expectDays := func(file string, want float64) {
		t.Helper()
		until(t, "the metric", func(context.Context) error {
			for _, side := range []string{"client", "peer"} {
				if days := expiryDays(t, server, file, side); len(days) != 1 || days[0] < want-1 || days[0] > want {
					return fmt.Errorf("%s, side %s: %v days, want %v", file, side, days, want)
				}
			}
			return nil
		})
	}
	expectDays(files.Cert, 32)
	expectDays(files.CA, 365)
	equal(t, "warnings", server.Logged(warning), 0)

	// The member notices the change without a handshake.
	files.SetPair(cluster.CA.Issue("member", certs.Valid(-certs.Day, 29*certs.Day)))
	server.WaitLogged(warning)
	expectDays(files.Cert, 29)
}

// expiryDays gives the values of the metric for the certificates in a file.
func expiryDays(t *testing.T, server *process.Server, file, side string) (all []float64) {
	_, metrics := server.Get("/metrics")
	prefix := fmt.Sprintf("quorate_tls_certificate_expiry_days{file=%q,serial=", file)
	for line := range strings.SplitSeq(metrics, "\n") {
		if strings.HasPrefix(line, prefix) && strings.Contains(line, fmt.Sprintf(",side=%q,subject=", side)) {
			days, err := strconv.ParseFloat(line[strings.LastIndex(line, " ")+1:], 64)
			must(t, err)
			all = append(all, days)
		}
	}
	return all
}

func TestTLSRefusalsAtTheStart(t *testing.T) {
	ca := certs.NewCA("CA")
	files, other := certs.NewFiles(t, ca.Issue("member"), ca), certs.NewFiles(t, ca.Issue("other"), ca)
	// No other URL of the server has this address.
	const url = "https://127.0.0.2:2379"
	client := func(flags ...string) []string {
		return slices.Concat(files.ClientFlags(), []string{"--listen-client-urls=" + url}, flags)
	}
	peer := func(flags ...string) []string {
		return slices.Concat(files.PeerFlags(), []string{"--listen-peer-urls=" + url}, flags)
	}
	type refusal struct {
		name  string
		flags []string
		text  string
	}
	refusals := []refusal{
		{"ClientWithoutPair", []string{"--listen-client-urls=" + url},
			"TLS key/cert (--cert-file, --key-file) must be provided for client url"},
		{"PeerWithoutPair", []string{"--listen-peer-urls=" + url}, "KeyFile and CertFile are not presented"},
		{"MetricsWithoutPair", []string{"--listen-metrics-urls=" + url}, "must be provided for metrics secure url"},
		{"CertificateWithoutKey", peer("--peer-key-file="), "KeyFile and CertFile must both be present"},
		{"DiallingCertificateWithoutKey", peer("--peer-client-cert-file=" + other.Cert), "must both be present or both absent"},
		{"CertificateMissing", client("--cert-file=/missing.pem"), "/missing.pem"},
		{"BundleMissing", peer("--peer-trusted-ca-file=/missing.pem"), "/missing.pem"},
		{"KeyDoesNotMatch", peer("--peer-key-file=" + other.Key), "does not match"},
		{"CommonNameAndHostname", peer("--peer-cert-allowed-cn=a", "--peer-cert-allowed-hostname=b"), "mutually exclusive"},
		{"UnknownSuite", client("--cipher-suites=TLS_NONE"), "unexpected TLS cipher suite"},
		{"UnknownVersion", client("--tls-min-version=TLS1.1"), "unexpected TLS version"},
		{"MinimumAboveMaximum", client("--tls-min-version=TLS1.3", "--tls-max-version=TLS1.2"), "is greater than max version"},
		{"SuitesWithOnlyTLS13", client("--tls-min-version=TLS1.3", "--cipher-suites=TLS_AES_128_GCM_SHA256"),
			"cipher suites cannot be configured when only TLS1.3 is enabled"},
		{"OneAddressForGRPCAndHTTP", client("--listen-client-http-urls=" + url), "listen-client-http-urls"},
		{"ValidityOfZero", []string{"--listen-client-urls=" + url, "--auto-tls", "--self-signed-cert-validity=0"},
			"greater than 0"},
	}
	if !process.IsEtcd(t, process.Tested) {
		// etcd starts, and then refuses every client.
		refusals = append(refusals,
			refusal{"RevocationListMissing", client("--client-crl-file=/missing.crl"), "/missing.crl"},
			refusal{"RevocationListMalformed", peer("--peer-crl-file=" + other.Key), other.Key})
	}
	for _, c := range refusals {
		t.Run(c.name, func(t *testing.T) {
			server := process.Spawn(t, process.Tested, t.TempDir()+"/data", c.flags...)
			if code, _ := server.WaitExit(); code <= 0 || server.Logged(c.text) == 0 {
				t.Errorf("exit code %d, want a failure with %q", code, c.text)
			}
		})
	}
}
