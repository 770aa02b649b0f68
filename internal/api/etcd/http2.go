package etcd

// gRPC's own server is the fastest, but it takes a whole connection, and knows no JSON. A proxy may
// send both on one connection with TLS. Such a connection goes to net/http, and this file serves
// its calls of gRPC. (grpc.Server.ServeHTTP would read requests without a limit.)

import (
	"encoding/binary"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"strings"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"
)

const (
	// preface begins a connection of HTTP/2. A frame with the client's settings follows.
	preface          = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
	frameHeaderBytes = 9
	dataFrame        = 0
	// messageHeaderBytes precede each message of gRPC: whether it is compressed, and its length.
	messageHeaderBytes = 5
	grpcContentType    = "application/grpc"
)

func frameBytes(header []byte) int { return int(header[0])<<16 | int(header[1])<<8 | int(header[2]) }

// onlyGRPC tells by a client's settings whether it is a library of gRPC. Proxies and clients of
// HTTP say whether they accept pushes; gRPC for Go does not, and gRPC for C has a setting of its
// own.
func onlyGRPC(settings []byte) bool {
	const settingBytes, enablePush, trueBinary = 6, 2, 0xfe03
	only := true
	for ; len(settings) >= settingBytes; settings = settings[settingBytes:] {
		switch binary.BigEndian.Uint16(settings) {
		case trueBinary:
			return true
		case enablePush:
			only = false
		}
	}
	return only
}

// frames follows the frames of a connection of HTTP/2.
type frames struct {
	header [frameHeaderBytes]byte
	have   int // bytes of header
	left   int // bytes of the present frame, or of the preface
	counts bool
}

// countData returns how many of the next bytes belong to large frames of data.
func (f *frames) countData(b []byte) (data int) {
	for len(b) > 0 {
		n := min(f.left, len(b))
		if f.left -= n; f.counts {
			data += n
		}
		copied := copy(f.header[f.have:], b[n:])
		if b, f.have = b[n+copied:], f.have+copied; f.have == frameHeaderBytes {
			f.have, f.left = 0, frameBytes(f.header[:])
			f.counts = f.header[3] == dataFrame && f.left >= smallFrameBytes
		}
	}
	return data
}

func isGRPC(r *http.Request) bool {
	kind := r.Header.Get("Content-Type")
	return r.ProtoMajor == 2 && r.Method == http.MethodPost && (kind == grpcContentType || kind == grpcContentType+"+proto")
}

// framedWire carries the messages of a call of gRPC that net/http has received.
type framedWire struct {
	w       http.ResponseWriter
	body    io.Reader
	conn    *conn
	streams bool
	sent    bool
}

func (c *conn) serveFramed(w http.ResponseWriter, r *http.Request) {
	m := methodNamed(r.URL.Path)
	wire, header := &framedWire{w: w, body: r.Body, conn: c, streams: m.is(sendsMany)}, w.Header()
	header["Content-Type"], header["Content-Length"], header["Date"] = []string{grpcContentType}, nil, nil
	result, prefix := status.Convert(c.newCall(r.Context(), m, wire, r.Header.Get).serve()), ""
	if wire.sent {
		prefix = http.TrailerPrefix
	}
	header.Set(prefix+"Grpc-Status", strconv.Itoa(int(result.Code())))
	if result.Code() != codes.OK {
		header.Set(prefix+"Grpc-Message", percentEncoded(result.Message()))
	}
}

func percentEncoded(text string) string {
	var out strings.Builder
	for _, b := range []byte(text) {
		if b < ' ' || b > '~' || b == '%' {
			fmt.Fprintf(&out, "%%%02X", b)
		} else {
			out.WriteByte(b)
		}
	}
	return out.String()
}

func (f *framedWire) receive(m proto.Message) (size int, err error) {
	var header [messageHeaderBytes]byte
	if _, err := io.ReadFull(f.body, header[:]); ended(err) {
		return 0, err
	} else if err != nil {
		return 0, status.Error(codes.Canceled, err.Error())
	}
	server, memory, length := f.conn.server, &f.conn.owner.Memory, int64(binary.BigEndian.Uint32(header[1:]))
	if header[0] != 0 {
		return 0, status.Error(codes.Unimplemented, "raftcask: requests must not be compressed")
	}
	if err := server.checkMessage(length); err != nil {
		return 0, err
	}
	memory.Take(length)
	defer memory.Take(-length)
	b := make([]byte, length)
	if _, err := io.ReadFull(f.body, b); err != nil {
		return 0, status.Error(codes.Canceled, err.Error())
	}
	return len(b), server.decode(b, m)
}

func (f *framedWire) send(m proto.Message) error {
	data, err := f.conn.encode(m)
	if err != nil {
		return err
	}
	defer data.Free()
	f.sent = true
	_, err = f.w.Write(binary.BigEndian.AppendUint32(make([]byte, 1, messageHeaderBytes), uint32(data.Len())))
	for i := 0; i < len(data) && err == nil; i++ {
		_, err = f.w.Write(data[i].ReadOnlyData())
	}
	if err == nil && f.streams {
		err = http.NewResponseController(f.w).Flush()
	}
	if err != nil {
		return status.Error(codes.Canceled, err.Error())
	}
	return nil
}
