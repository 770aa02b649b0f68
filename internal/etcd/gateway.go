package etcd

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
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
	return &http.Server{
		Handler: http.HandlerFunc(s.serveHTTP), ReadHeaderTimeout: openTime, IdleTimeout: idleTime, MaxHeaderBytes: maxHeaderBytes,
		ErrorLog:    slog.NewLogLogger(s.log.Handler(), slog.LevelDebug),
		BaseContext: func(net.Listener) context.Context { return s.ctx },
		ConnContext: func(ctx context.Context, c net.Conn) context.Context { return context.WithValue(ctx, connKey{}, c) },
	}
}

func (s *Server) serveHTTP(w http.ResponseWriter, r *http.Request) {
	from, ok := r.Context().Value(connKey{}).(*conn)
	wire := &jsonWire{w: w, conn: from, control: http.NewResponseController(w), limit: 2 * (s.cfg.MaxRequestBytes + slackBytes)}
	w.Header().Set("Content-Type", "application/json")
	w.Header().Set("X-Content-Type-Options", "nosniff")
	if !ok || !s.enter() {
		wire.fail(rpctypes.ErrGRPCStopped, 0)
		return
	}
	defer s.workers.Done()
	defer from.received(maxHeaderBytes + wire.limit) // a connection has one request at a time
	_ = wire.control.SetWriteDeadline(time.Now().Add(sendTime))
	if s.serveProbe(w, r) {
		return
	}
	switch m := methodAt(r.URL.Path); {
	case m == nil:
		wire.fail(status.Error(codes.NotFound, "raftcask: no such path: this port offers version 3 of etcd's API, below /v3/"), 0)
	case r.Method != http.MethodPost:
		w.Header().Set("Allow", http.MethodPost)
		wire.fail(status.Error(codes.Unimplemented, "raftcask: the calls of etcd's API need POST"), http.StatusMethodNotAllowed)
	case r.Header["Origin"] != nil: // browsers add it to every POST, and certificates by themselves
		wire.fail(status.Error(codes.PermissionDenied, "raftcask: web pages may not use etcd's API"), 0)
	default:
		wire.serve(r, m, &call{
			server: s, conn: from, ctx: r.Context(), wire: wire,
			login:       login{token: r.Header.Get("Authorization"), local: from.local && !proxied(r.Header)},
			needsLeader: r.Header.Get("Grpc-Metadata-Hasleader") == rpctypes.MetadataHasLeader,
		})
	}
}

// proxied reports whether a proxy says that it has passed the request on. Its clients are not local.
func proxied(h http.Header) bool {
	return h["Forwarded"] != nil || h["X-Forwarded-For"] != nil || h["X-Real-Ip"] != nil || h["Via"] != nil
}

// serveProbe answers the paths that need no login, and reports whether the request has one.
func (s *Server) serveProbe(w http.ResponseWriter, r *http.Request) bool {
	var body string
	switch path := r.URL.Path; path {
	case "/version":
		body = `{"etcdserver":"` + Version + `","etcdcluster":"` + Version + `","storage":"` + Version + `"}`
	case "/health", "/readyz", "/livez":
		healthy := path == "/livez" || r.URL.Query().Get("serializable") == "true" || s.cfg.Cluster.Serves(r.Context())
		if body = `{"health":"true","reason":""}`; path != "/health" {
			w.Header().Set("Content-Type", "text/plain; charset=utf-8")
			body = "ok\n"
		}
		if !healthy {
			w.WriteHeader(http.StatusServiceUnavailable)
			body = `{"health":"false","reason":"RAFT NO LEADER"}`
		}
	default:
		return false
	}
	_, _ = io.WriteString(w, body) // if the client has gone, nobody needs the answer
	return true
}

// jsonWire carries the messages of one call. Those of a stream are objects one after the other.
type jsonWire struct {
	w       http.ResponseWriter
	control *http.ResponseController
	conn    *conn
	limit   int // of one message's JSON
	streams bool

	// Only receive uses these.
	body     io.LimitedReader
	decoder  *json.Decoder
	received bool

	sent bool
}

func (j *jsonWire) serve(r *http.Request, m *method, c *call) {
	j.body.R, j.streams = r.Body, m.streams
	j.decoder = json.NewDecoder(&j.body)
	if m.streams {
		_ = j.control.EnableFullDuplex() // HTTP/1 supports it
		j.w.Header().Set("Connection", "close")
		defer func() { _ = j.control.SetReadDeadline(time.Now()) }() // ends the goroutine that receives
	} else {
		_ = j.control.SetReadDeadline(time.Now().Add(bodyTime))
	}
	if err := c.serve(m); err != nil {
		j.fail(err, 0)
	}
}

func (j *jsonWire) receive(m proto.Message) (size int, err error) {
	var raw json.RawMessage
	first := !j.received
	j.body.N, j.received = int64(j.limit), true
	switch err := j.decoder.Decode(&raw); {
	case err != nil && j.body.N == 0:
		return 0, rpctypes.ErrGRPCRequestTooLarge
	case errors.Is(err, io.EOF) && (j.streams || !first):
		return 0, io.EOF
	case errors.Is(err, io.EOF):
		raw = []byte("{}")
	case err != nil:
		return 0, malformed(err)
	}
	if !j.streams { // net/http notices that a client leaves only after the end of the body
		_, _ = io.Copy(io.Discard, &j.body)
		_ = j.control.SetReadDeadline(time.Time{})
	}
	j.conn.received(len(raw))
	if err := (protojson.UnmarshalOptions{DiscardUnknown: true, RecursionLimit: maxNesting}).Unmarshal(raw, m); err != nil {
		return 0, malformed(err)
	}
	return proto.Size(m), nil
}

func (j *jsonWire) send(m proto.Message) error {
	room := 3 * int64(proto.Size(m)) // Base64 twice, and the names of the fields
	j.conn.owner.Memory.Take(room)
	defer j.conn.owner.Memory.Take(-room)
	if j.conn.owner.Memory.Closed() {
		return errMemory
	}
	loose, err := protojson.MarshalOptions{UseProtoNames: true}.Marshal(m)
	if err != nil {
		return status.Errorf(codes.Internal, "raftcask: encode the answer: %v", err)
	}
	var b bytes.Buffer
	if j.streams {
		b.WriteString(`{"result":`)
	}
	_ = json.Compact(&b, loose) // protojson adds spaces at random, and scripts search the text
	if j.streams {
		b.WriteString("}\n")
	}
	return j.write(b.Bytes())
}

func (j *jsonWire) write(b []byte) error {
	j.sent = true
	_ = j.control.SetWriteDeadline(time.Now().Add(sendTime))
	if _, err := j.w.Write(b); err != nil || !j.streams {
		return err
	}
	return j.control.Flush()
}

// fail sends an error, with the fields of all versions of etcd's gateway. If httpStatus is 0, it
// follows from the code.
func (j *jsonWire) fail(err error, httpStatus int) {
	s := status.Convert(err)
	if httpStatus == 0 {
		httpStatus = httpStatusOf(s.Code())
	}
	body := map[string]any{"error": s.Message(), "code": s.Code(), "message": s.Message()}
	if j.streams {
		body = map[string]any{"error": map[string]any{"code": s.Code(), "grpc_code": s.Code(), "http_code": httpStatus, "message": s.Message()}}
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

// methodAt returns the method with a path of the gateway, or nil.
func methodAt(path string) *method {
	for _, version := range [...]string{"/v3/", "/v3beta/", "/v3alpha/"} {
		if rest, ok := strings.CutPrefix(path, version); ok {
			return methodByPath(rest)
		}
	}
	return nil
}
