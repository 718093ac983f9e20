package attacks

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"fmt"
	"net"
	"strings"
	"time"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
)

// patience is how long an answer may take before it counts as missing; far more than it should.
const patience = time.Minute

// wire is an HTTP/2 connection whose frames the test writes itself. What is written leaves with Flush.
type wire struct {
	*http2.Framer
	*bufio.Writer
	connection net.Conn

	encoder *hpack.Encoder
	block   bytes.Buffer
	// nextStream is the id of the next stream that open begins.
	nextStream uint32
}

// dial connects to a server's URL and sends the preface and the settings.
func dial(url string, settings ...http2.Setting) (*wire, error) {
	connection, err := net.DialTimeout("tcp", strings.TrimPrefix(url, "http://"), patience)
	if err != nil {
		return nil, err
	}
	return newWire(connection, settings...)
}

// newWire sends the preface and the settings on a connection.
func newWire(connection net.Conn, settings ...http2.Setting) (*wire, error) {
	writer := bufio.NewWriter(connection)
	w := &wire{
		Framer: http2.NewFramer(writer, connection), Writer: writer, connection: connection,
		nextStream: 1,
	}
	w.AllowIllegalWrites = true
	w.ReadMetaHeaders = hpack.NewDecoder(4096, nil)
	w.encoder = hpack.NewEncoder(&w.block)
	if _, err := w.WriteString(http2.ClientPreface); err != nil {
		return nil, err
	}
	if err := w.WriteSettings(settings...); err != nil {
		return nil, err
	}
	return w, w.Flush()
}

func (w *wire) close() { w.connection.Close() }

// headers encodes the headers of a gRPC call, and more. None of them enters the dynamic table but those
// that the caller lets in.
func (w *wire) headers(path string, more ...hpack.HeaderField) []byte {
	w.block.Reset()
	fields := []hpack.HeaderField{
		{Name: ":method", Value: "POST"}, {Name: ":scheme", Value: "http"},
		{Name: ":path", Value: path, Sensitive: true},
		{Name: ":authority", Value: "localhost", Sensitive: true},
		{Name: "content-type", Value: "application/grpc", Sensitive: true},
		{Name: "te", Value: "trailers", Sensitive: true},
	}
	for _, field := range append(fields, more...) {
		// A bytes.Buffer takes everything.
		_ = w.encoder.WriteField(field)
	}
	return w.block.Bytes()
}

// open begins a call and gives its stream.
func (w *wire) open(path string, more ...hpack.HeaderField) (uint32, error) {
	stream := w.nextStream
	w.nextStream += 2
	return stream, w.WriteHeaders(http2.HeadersFrameParam{
		StreamID: stream, BlockFragment: w.headers(path, more...), EndHeaders: true,
	})
}

// call begins a call with one whole message.
func (w *wire) call(path string, message []byte) (uint32, error) {
	stream, err := w.open(path)
	if err != nil {
		return stream, err
	}
	return stream, w.WriteData(stream, true, prefixed(0, message))
}

// outcome waits for a stream's end and tells how it ended: "status 3", or by which frame of HTTP/2.
func (w *wire) outcome(stream uint32) (string, error) {
	if err := w.connection.SetReadDeadline(time.Now().Add(patience)); err != nil {
		return "", err
	}
	for {
		frame, err := w.ReadFrame()
		if err != nil {
			return "", err
		}
		switch frame := frame.(type) {
		case *http2.SettingsFrame:
			if frame.IsAck() {
				continue
			}
			if err := w.WriteSettingsAck(); err != nil {
				return "", err
			}
			if err := w.Flush(); err != nil {
				return "", err
			}
		case *http2.GoAwayFrame:
			return fmt.Sprintf("goaway %v", frame.ErrCode), nil
		case *http2.RSTStreamFrame:
			if frame.StreamID == stream {
				return fmt.Sprintf("reset %v", frame.ErrCode), nil
			}
		case *http2.MetaHeadersFrame:
			if frame.StreamID != stream || !frame.StreamEnded() {
				continue
			}
			for _, field := range frame.RegularFields() {
				if field.Name == "grpc-status" {
					return "status " + field.Value, nil
				}
			}
			return "HTTP " + frame.PseudoValue("status"), nil
		}
	}
}

// prefixed puts gRPC's prefix before a message: whether it is compressed, and its length.
func prefixed(flag byte, message []byte) []byte {
	return append(binary.BigEndian.AppendUint32([]byte{flag}, uint32(len(message))), message...)
}
