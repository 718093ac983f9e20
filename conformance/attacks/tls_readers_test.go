package attacks

import (
	"bufio"
	"bytes"
	"crypto/rand"
	"crypto/tls"
	"encoding/json"
	"io"
	"math"
	"net/http"
	"testing"

	"quorate.test/conformance/process"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"golang.org/x/net/http2"
	"google.golang.org/protobuf/proto"
)

// TestTLSLateReaders asks for answers that are larger than a socket's buffers, and reads them only
// after another client was served. The readers send nothing more, so the server must write the last
// of its TLS records without being woken by them.
func TestTLSLateReaders(t *testing.T) {
	const keys = 8
	cluster, server := startTLS(t)
	client, value := server.Client(), make([]byte, 1_000_000)
	rand.Read(value)
	for i := range keys {
		_, err := client.Put(process.Context(t), process.Key("large", i), string(value))
		must(t, err)
	}
	request := &pb.RangeRequest{Key: []byte("large"), RangeEnd: []byte("largf")}
	for _, version := range process.TLSVersions {
		server.TLS = process.WithVersion(cluster.TLS, version)
		readers := map[string]func() [][]byte{
			"gRPC":                        beginRange(t, server, request),
			"JSON":                        beginJSONRange(t, server, request, false),
			"JSON with Connection: close": beginJSONRange(t, server, request, true),
		}
		for range 3 {
			normalRound(t, server, client)
		}
		for name, read := range readers {
			t.Logf("reading %s with %s", name, tls.VersionName(version))
			if values := read(); !bytes.Equal(bytes.Join(values, nil), bytes.Repeat(value, keys)) {
				t.Errorf("the %d values differ from those that were put", len(values))
			}
		}
	}
}

// dialTLS opens an HTTP/2 connection whose windows never make the server wait.
func dialTLS(t *testing.T, server *process.Server) *wire {
	t.Helper()
	config := server.TLS.Clone()
	config.NextProtos = []string{"h2"}
	w, err := newWire(tls.Client(openSocket(t, server.URL), config), window(math.MaxInt32))
	must(t, err)
	must(t, w.WriteWindowUpdate(0, math.MaxInt32-65535))
	return w
}

// beginRange sends a gRPC request, and gives the function that reads the values of the answer.
func beginRange(t *testing.T, server *process.Server, request *pb.RangeRequest) func() [][]byte {
	message, err := proto.Marshal(request)
	must(t, err)
	w := dialTLS(t, server)
	_, err = w.call(rangePath, message)
	must(t, err)
	must(t, w.Flush())
	return func() (values [][]byte) {
		var body bytes.Buffer
		for ended := false; !ended; {
			frame, err := w.ReadFrame()
			must(t, err)
			switch frame := frame.(type) {
			case *http2.DataFrame:
				body.Write(frame.Data())
			case *http2.MetaHeadersFrame:
				ended = frame.StreamEnded()
			}
		}
		body.Next(len(prefixed(0, nil)))
		var response pb.RangeResponse
		must(t, proto.Unmarshal(body.Bytes(), &response))
		for _, kv := range response.Kvs {
			values = append(values, kv.Value)
		}
		return values
	}
}

// beginJSONRange is beginRange for the JSON gateway and HTTP/1.1. It reads the head of the answer.
func beginJSONRange(t *testing.T, server *process.Server, request *pb.RangeRequest, thenClose bool) func() [][]byte {
	text, err := json.Marshal(request)
	must(t, err)
	post, err := http.NewRequest(http.MethodPost, server.URL+"/v3/kv/range", bytes.NewReader(text))
	must(t, err)
	post.Close = thenClose
	connection := tls.Client(openSocket(t, server.URL), server.TLS)
	must(t, post.Write(connection))
	response, err := http.ReadResponse(bufio.NewReader(connection), post)
	must(t, err)
	return func() (values [][]byte) {
		body, err := io.ReadAll(response.Body)
		must(t, err)
		var answer struct{ Kvs []struct{ Value []byte } }
		must(t, json.Unmarshal(body, &answer))
		for _, kv := range answer.Kvs {
			values = append(values, kv.Value)
		}
		return values
	}
}
