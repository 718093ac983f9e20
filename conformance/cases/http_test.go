package cases

import (
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"quorate.test/conformance/process"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
)

const putA = `{"key":"YQ==","value":"Yg=="}`

// ask makes a request under a host's name, and with further headers.
func (m *member) ask(t *testing.T, method, path, host, body string, headers ...string) int {
	t.Helper()
	request, err := http.NewRequest(method, m.URL+path, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	request.Host = host
	for i := 0; i < len(headers); i += 2 {
		request.Header.Set(headers[i], headers[i+1])
	}
	response, err := m.HTTPClient(20 * time.Second).Do(request)
	if err != nil {
		t.Fatal(err)
	}
	response.Body.Close()
	return response.StatusCode
}

func (m *member) count(t *testing.T) int64 {
	t.Helper()
	response, err := m.kv.Range(process.Context(t),
		&pb.RangeRequest{Key: []byte{0}, RangeEnd: []byte{0}, CountOnly: true})
	if err != nil {
		t.Fatal(err)
	}
	return response.Count
}

func TestHostsAllowedOverHTTP(t *testing.T) {
	m := start(t, "--host-whitelist=127.0.0.1,good.example")
	paths := []struct{ method, path string }{
		{"GET", "/health"}, {"GET", "/version"}, {"GET", "/metrics"}, {"GET", "/nothing"},
		{"POST", "/v3/kv/put"},
	}
	for _, host := range []string{"evil.example", "good.example.evil", "localhost", "localhost:2379"} {
		for _, p := range paths {
			equal(t, host+p.path, m.ask(t, p.method, p.path, host, putA), 421)
		}
	}
	equal(t, "keys", m.count(t), int64(0))
	for _, host := range []string{"127.0.0.1", "good.example", "good.example:2379"} {
		for _, p := range paths {
			expected := 200
			if p.path == "/nothing" {
				expected = 404
			}
			equal(t, host+p.path, m.ask(t, p.method, p.path, host, putA), expected)
		}
	}
	connection, err := grpc.NewClient(strings.TrimPrefix(m.URL, "http://"),
		grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithAuthority("evil.example"))
	if err != nil {
		t.Fatal(err)
	}
	defer connection.Close()
	_, err = pb.NewKVClient(connection).Range(process.Context(t), &pb.RangeRequest{Key: []byte("a")})
	equal(t, "gRPC", err, nil)
}

// TestPagesFromElsewhere has what the real etcd leaves open: it lets every web page write.
func TestPagesFromElsewhere(t *testing.T) {
	if process.IsEtcd(t, process.Tested) {
		t.Skip("etcd lets every web page write")
	}
	host := "127.0.0.1:2379"
	m := start(t)
	for _, content := range []string{"application/json", "text/plain", "application/x-www-form-urlencoded"} {
		status := m.ask(t, "POST", "/v3/kv/put", host, putA, "Origin", "http://evil.example", "Content-Type", content)
		equal(t, content, status, 403)
	}
	equal(t, "keys", m.count(t), int64(0))
	equal(t, "a read", m.ask(t, "POST", "/v3/kv/range", host, `{"key":"YQ=="}`, "Origin", "http://evil.example"), 200)
	equal(t, "its own page", m.ask(t, "POST", "/v3/kv/put", host, putA, "Origin", "http://"+host), 200)
	m = m.restart(t, "--cors=http://good.example:80")
	equal(t, "--cors", m.ask(t, "POST", "/v3/kv/put", host, putA, "Origin", "http://good.example:80"), 200)
	equal(t, "another", m.ask(t, "POST", "/v3/kv/put", host, putA, "Origin", "http://evil.example"), 403)
}

func TestGatewayBase64(t *testing.T) {
	m := start(t)
	for _, good := range []struct{ text, stored string }{
		{"+/8=", "+/8="}, {"-_8=", "+/8="}, {"+/8", "+/8="}, {"-_8", "+/8="},
		{`YW\nJj`, "YWJj"}, {`YWJj\n`, "YWJj"}, {`YWJj\r\n`, "YWJj"}, {"YR==", "YQ=="},
	} {
		m.post(t, "/v3/kv/put", fmt.Sprintf(`{"key":"YQ==","value":"%s"}`, good.text))
		answer := m.post(t, "/v3/kv/range", `{"key":"YQ=="}`)
		equal(t, good.text, answer["kvs"].([]any)[0].(map[string]any)["value"], any(good.stored))
	}
	for _, text := range []string{"smFsy", "a", "!!!!", "d g=", "YQ=", `YQ==\n`} {
		status, answer := m.Post("/v3/kv/put", fmt.Sprintf(`{"key":"Yg==","value":"%s"}`, text))
		equal(t, text, status, 400)
		equal(t, text, process.JSON(t, answer)["code"], any(float64(3)))
	}
	equal(t, "keys", m.count(t), int64(1))
}

func TestGatewayPaths(t *testing.T) {
	m := start(t)
	for _, p := range []struct {
		path   string
		status int
	}{
		{"/v3beta/kv/put", 200}, {"/v3beta/kv/range", 200}, {"/v3/kv/r%61nge", 200},
		{"/v3alpha/kv/range", 404}, {"/v3/kv/nothing", 404}, {"/v3/kv/range/", 404},
	} {
		equal(t, p.path, m.ask(t, "POST", p.path, "h", putA), p.status)
	}
}

func TestFeatureGates(t *testing.T) {
	for _, bad := range []struct {
		gates string
		code  int
		text  string
	}{
		{"Nothing=true", 2, "unrecognized feature gate: Nothing"},
		{"LeaseCheckpoint", 2, "missing bool value for LeaseCheckpoint"},
		{"LeaseCheckpoint=maybe", 2, "invalid value of LeaseCheckpoint=maybe"},
		{"LeaseCheckpointPersist=true", 1,
			"enabling feature gate LeaseCheckpointPersist requires enabling feature gate LeaseCheckpoint"},
	} {
		server := process.Spawn(t, process.Tested, t.TempDir()+"/data", "--feature-gates="+bad.gates)
		code, log := server.WaitExit()
		equal(t, bad.gates, code, bad.code)
		if !strings.Contains(log, bad.text) {
			t.Fatalf("%q is not in %s", bad.text, log)
		}
	}
	good := []string{"LeaseCheckpoint", "LeaseCheckpointPersist", "CompactHashCheck"}
	_, metrics := start(t, "--feature-gates="+strings.Join(good, "=true,")+"=true").Get("/metrics")
	for _, name := range good {
		line := fmt.Sprintf("etcd_server_feature_enabled{name=%q,stage=\"ALPHA\"} 1", name)
		if !strings.Contains(metrics, line) {
			t.Fatalf("no %s", line)
		}
	}
}

func TestVariables(t *testing.T) {
	t.Setenv("ETCD_MAX_WALS", "")
	start(t)
	t.Setenv("ETCD_MAX_WALS", "7")
	server := process.Spawn(t, process.Tested, t.TempDir()+"/data", "--max-wals=7")
	code, log := server.WaitExit()
	equal(t, "a flag and its variable", code, 1)
	if !strings.Contains(log, "conflicting environment variable is shadowed") {
		t.Fatal(log)
	}
}

// TestLogNobodyReads has a fault of the real etcd: it stops with its log.
func TestLogNobodyReads(t *testing.T) {
	if process.IsEtcd(t, process.Tested) {
		t.Skip("etcd stops when nobody reads its log")
	}
	unread, log, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer unread.Close()
	urls := process.FreeURLs(t, 2)
	server := exec.Command(os.Getenv("CONFORMANCE_ETCD"), "--log-level=debug", "--data-dir="+t.TempDir()+"/data",
		"--listen-client-urls="+urls[0], "--advertise-client-urls="+urls[0], "--listen-peer-urls="+urls[1])
	server.Stderr = log
	if err := server.Start(); err != nil {
		t.Fatal(err)
	}
	log.Close()
	defer func() {
		_ = server.Process.Kill()
		_ = server.Wait()
	}()
	client := process.Connect(t, urls[0])
	value := strings.Repeat("v", 1000)
	for i := range 600 {
		if _, err := client.Put(process.Context(t), fmt.Sprint(i), value); err != nil {
			t.Fatalf("put %d: %v", i, err)
		}
	}
}
