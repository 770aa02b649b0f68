package etcd

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"log/slog"
	"math"
	"net"
	"net/http"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"github.com/raftcask/raftcask/internal/data/mvcc"
)

const (
	// bodyTime is how long the request of a call without a stream may take to arrive, and sendTime
	// how long a client may take to read a message.
	bodyTime = time.Minute
	sendTime = time.Minute
	idleTime = 10 * time.Minute
)

type connKey struct{}

func (s *Server) newGateway() *http.Server {
	var protocols http.Protocols
	protocols.SetHTTP1(true)
	protocols.SetUnencryptedHTTP2(true) // net/http does not see the TLS of a conn
	return &http.Server{
		Handler: http.HandlerFunc(s.serveHTTP), ReadHeaderTimeout: openTime, IdleTimeout: idleTime, MaxHeaderBytes: maxHeaderBytes,
		Protocols:   &protocols,
		HTTP2:       &http.HTTP2Config{MaxConcurrentStreams: math.MaxInt32, MaxReadFrameSize: 16 << 10, SendPingTimeout: pingTime, PingTimeout: pingTime / 3},
		ErrorLog:    slog.NewLogLogger(s.log.Handler(), slog.LevelDebug),
		BaseContext: func(net.Listener) context.Context { return s.ctx },
		ConnContext: func(ctx context.Context, c net.Conn) context.Context { return context.WithValue(ctx, connKey{}, c) },
	}
}

func (s *Server) serveHTTP(w http.ResponseWriter, r *http.Request) {
	from, ok := r.Context().Value(connKey{}).(*conn)
	wire := &jsonWire{w: w, conn: from, control: http.NewResponseController(w)}
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("X-Content-Type-Options", "nosniff")
	if !ok || !s.enter() {
		wire.fail(rpctypes.ErrGRPCStopped, 0)
		return
	}
	defer s.workers.Done()
	switch m := methodAt(r.URL.Path); {
	case isGRPC(r) && r.Header["Origin"] == nil:
		from.serveFramed(w, r)
	case m == nil:
		if _ = wire.control.SetWriteDeadline(time.Now().Add(sendTime)); !from.serveProbe(w, r) {
			wire.fail(status.Error(codes.NotFound, "raftcask: no such path: this port offers version 3 of etcd's API, below /v3/, and gRPC over HTTP/2"), 0)
		}
	case r.Method != http.MethodPost:
		w.Header().Set("Allow", http.MethodPost)
		wire.fail(status.Error(codes.Unimplemented, "raftcask: the calls of etcd's API need POST"), http.StatusMethodNotAllowed)
	case r.Header["Origin"] != nil: // browsers add it to every POST, and certificates by themselves
		wire.fail(status.Error(codes.PermissionDenied, "raftcask: web pages may not use etcd's API"), 0)
	default:
		c := from.newCall(r.Context(), m, wire, func(name string) string {
			if value := r.Header.Get("Grpc-Metadata-" + name); value != "" || name != rpctypes.TokenFieldNameSwagger {
				return value
			}
			return r.Header.Get("Authorization")
		})
		c.local = c.local && !proxied(r.Header)
		c.endsWithInput = r.ProtoMajor == 1
		wire.serve(r, c)
	}
}

// proxied reports whether a proxy says that it has passed the request on. Its clients are not local.
func proxied(h http.Header) bool {
	return h["Forwarded"] != nil || h["X-Forwarded-For"] != nil || h["X-Real-Ip"] != nil || h["Via"] != nil
}

// jsonWire carries the messages of one call. Those of a stream are objects one after the other.
type jsonWire struct {
	w                   http.ResponseWriter
	control             *http.ResponseController
	conn                *conn
	manyCome, manyLeave bool

	// Only receive uses these.
	body     countedBody
	decoder  *json.Decoder
	received bool

	sent bool
}

// countedBody counts what is read of one message as memory of a connection, and limits it.
type countedBody struct {
	io.LimitedReader
	conn  *conn
	bytes int64
}

func (b *countedBody) Read(p []byte) (int, error) {
	n, err := b.LimitedReader.Read(p)
	b.bytes += int64(n)
	b.conn.owner.Memory.Take(int64(n))
	return n, err
}

func (b *countedBody) release() {
	b.conn.owner.Memory.Take(-b.bytes)
	b.bytes = 0
}

func (j *jsonWire) serve(r *http.Request, c *call) {
	j.body.R, j.body.conn, j.manyCome, j.manyLeave = r.Body, j.conn, c.method.is(receivesMany), c.method.is(sendsMany)
	j.decoder = json.NewDecoder(&j.body)
	switch {
	case !j.manyCome:
		_ = j.control.SetReadDeadline(time.Now().Add(bodyTime))
	case r.ProtoMajor == 1:
		_ = j.control.EnableFullDuplex() // HTTP/1 supports it
		j.w.Header().Set("Connection", "close")
		defer func() { _ = j.control.SetReadDeadline(time.Now()) }() // ends the goroutine that receives
	}
	if err := c.serve(); err != nil {
		j.fail(err, 0)
	}
}

func (j *jsonWire) receive(m proto.Message) (size int, err error) {
	var raw json.RawMessage
	first, limit := !j.received, j.conn.server.maxRequestBytes()
	j.body.N, j.received = 2*int64(limit+slackBytes), true
	defer j.body.release()
	switch err := j.decoder.Decode(&raw); {
	case err != nil && j.body.N == 0:
		return 0, rpctypes.ErrGRPCRequestTooLarge
	case errors.Is(err, io.EOF) && (j.manyCome || !first):
		return 0, io.EOF
	case errors.Is(err, io.EOF):
		raw = []byte("{}")
	case err != nil:
		return 0, malformed(err)
	}
	if !j.manyCome { // net/http notices that a client leaves only after the end of the body
		_, _ = io.Copy(io.Discard, &j.body.LimitedReader)
		_ = j.control.SetReadDeadline(time.Time{})
	}
	// An operation has two objects, and keys and values have no braces in Base64.
	if _, txn := m.(*pb.TxnRequest); txn && bytes.Count(raw, []byte("{")) > 2*mvcc.MaxOperations+1 {
		return 0, rpctypes.ErrGRPCTooManyOps
	}
	if err := (protojson.UnmarshalOptions{DiscardUnknown: true, RecursionLimit: maxNesting}).Unmarshal(raw, m); err != nil {
		return 0, malformed(err)
	}
	if size = proto.Size(m); size > limit {
		return 0, rpctypes.ErrGRPCRequestTooLarge
	}
	return size, nil
}

func (j *jsonWire) write(b []byte) error {
	j.sent = true
	_ = j.control.SetWriteDeadline(time.Now().Add(sendTime))
	_, err := j.w.Write(b)
	if err == nil && j.manyLeave {
		err = j.control.Flush()
		_ = j.control.SetWriteDeadline(time.Time{}) // in HTTP/2 it would end a quiet stream
	}
	if err != nil {
		return status.Error(codes.Canceled, err.Error())
	}
	return nil
}

// fail sends an error, with the fields of all versions of etcd's gateway. If httpStatus is 0, it
// follows from the code.
func (j *jsonWire) fail(err error, httpStatus int) {
	s := status.Convert(err)
	if httpStatus == 0 {
		httpStatus = httpStatusOf(s.Code())
	}
	body := map[string]any{"error": s.Message(), "code": s.Code(), "message": s.Message()}
	if j.manyLeave {
		body = map[string]any{"error": map[string]any{
			"code": s.Code(), "grpc_code": s.Code(), "http_code": httpStatus, "http_status": http.StatusText(httpStatus), "message": s.Message(),
		}}
	}
	if !j.sent {
		j.w.WriteHeader(httpStatus)
	}
	b, _ := json.Marshal(body) // numbers and strings
	_ = j.write(append(b, '\n'))
}

func httpStatusOf(code codes.Code) int {
	switch code {
	case codes.InvalidArgument, codes.OutOfRange, codes.FailedPrecondition:
		return http.StatusBadRequest
	case codes.Unauthenticated:
		return http.StatusUnauthorized
	case codes.PermissionDenied:
		return http.StatusForbidden
	case codes.NotFound:
		return http.StatusNotFound
	case codes.ResourceExhausted:
		return http.StatusTooManyRequests
	case codes.Unimplemented:
		return http.StatusNotImplemented
	case codes.Unavailable:
		return http.StatusServiceUnavailable
	case codes.DeadlineExceeded:
		return http.StatusGatewayTimeout
	default:
		return http.StatusInternalServerError
	}
}
