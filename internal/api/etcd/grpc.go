package etcd

import (
	"context"
	"fmt"
	"runtime"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"

	"github.com/raftcask/raftcask/internal/data/mvcc"
)

const (
	maxHeaderBytes = 64 << 10
	// slackBytes lets a request that is a little too large arrive, so that it gets etcd's error.
	slackBytes = 512 << 10
	// minPingTime is that of etcd. Its clients are set up to ping no more often.
	minPingTime = 5 * time.Second
	// A client that has sent nothing for pingTime is pinged, and is closed if it has vanished.
	pingTime = time.Minute
	// windowBytes is fixed, because estimating it costs a ping for each few requests.
	windowBytes = 64 << 10
	// writeBytes is the size of a write buffer. A connection has one only while it writes.
	writeBytes = 128 << 10
	// workersPerCore goroutines keep their stacks between calls. Further calls get new goroutines.
	workersPerCore = 64
	// maxNesting limits messages within messages. A nested transaction takes two levels.
	maxNesting = 2*mvcc.MaxDepth + 4
)

// newGRPC registers no service. So gRPC leaves it to serveGRPC to read the first message, which it
// does after the login. It has no limit for streams, at which clients would hang; see call.admit.
func (s *Server) newGRPC() *grpc.Server {
	return grpc.NewServer(
		grpc.UnknownServiceHandler(s.serveGRPC), grpc.ForceServerCodecV2(codec{}), grpc.WaitForHandlers(true),
		grpc.MaxRecvMsgSize(s.cfg.MostRequestBytes+slackBytes), grpc.MaxHeaderListSize(maxHeaderBytes),
		grpc.StaticStreamWindowSize(windowBytes), grpc.StaticConnWindowSize(16*windowBytes), grpc.WriteBufferSize(writeBytes),
		grpc.NumStreamWorkers(uint32(workersPerCore*runtime.GOMAXPROCS(0))), grpc.ConnectionTimeout(openTime),
		grpc.KeepaliveEnforcementPolicy(keepalive.EnforcementPolicy{MinTime: minPingTime, PermitWithoutStream: true}),
		grpc.KeepaliveParams(keepalive.ServerParameters{Time: pingTime}),
	)
}

func (s *Server) serveGRPC(_ any, stream grpc.ServerStream) error {
	ctx := stream.Context()
	name, _ := grpc.MethodFromServerStream(stream)
	from, _ := peer.FromContext(ctx)
	addr, ok := from.Addr.(remoteAddr)
	if !ok {
		return status.Error(codes.Internal, "raftcask: the connection is not one of this port")
	}
	w := &grpcWire{stream: stream, conn: addr.conn}
	w.conn.calls.Add(1)
	defer w.close()
	return w.conn.newCall(ctx, methodNamed(name), w, func(name string) string {
		if values := metadata.ValueFromIncomingContext(ctx, name); len(values) > 0 {
			return values[0]
		}
		return ""
	}).serve()
}

// newCall returns a call with the metadata that header finds.
func (c *conn) newCall(ctx context.Context, m *method, w wire, header func(name string) string) *call {
	token := header(rpctypes.TokenFieldNameGRPC)
	if token == "" {
		token = header(rpctypes.TokenFieldNameSwagger)
	}
	return &call{
		server: c.server, conn: c, method: m, ctx: ctx, wire: w, login: login{token: token, local: c.local},
		needsLeader: header(rpctypes.MetadataRequireLeaderKey) == rpctypes.MetadataHasLeader,
		resumes:     m.is(follows) && header(rpctypes.MetadataClientAPIVersionKey) != "",
	}
}

type grpcWire struct {
	stream grpc.ServerStream
	conn   *conn
	read   atomic.Bool // a message has arrived
}

// envelope is what the codec gets for a message that is received.
type envelope struct {
	message proto.Message
	server  *Server
	size    int
	err     error
}

func (w *grpcWire) receive(m proto.Message) (size int, err error) {
	e := envelope{message: m, server: w.conn.server}
	if err := w.stream.RecvMsg(&e); err != nil {
		w.read.Store(ended(err))
		return 0, err
	}
	w.read.Store(true)
	w.conn.received(e.size)
	return e.size, e.err
}

// close gives back what may have arrived of a message that nobody will read.
func (w *grpcWire) close() {
	if w.conn.calls.Add(-1) == 0 {
		w.conn.received(int(w.conn.unread.Load()))
	} else if !w.read.Load() {
		w.conn.received(w.conn.server.cfg.MostRequestBytes + slackBytes)
	}
}

func (w *grpcWire) send(m proto.Message) error {
	data, err := w.conn.encode(m)
	if err != nil {
		return err
	}
	defer data.Free()
	return w.stream.SendMsg(&data)
}

// codec passes on what grpcWire has encoded, and keeps the errors of decoding, which gRPC would
// call internal ones.
type codec struct{}

func (codec) Name() string { return "proto" }

func (codec) Marshal(v any) (mem.BufferSlice, error) {
	data, ok := v.(*mem.BufferSlice)
	if !ok {
		return nil, fmt.Errorf("cannot send a %T", v)
	}
	data.Ref()
	return *data, nil
}

func (codec) Unmarshal(data mem.BufferSlice, v any) error {
	e, ok := v.(*envelope)
	if !ok {
		return fmt.Errorf("cannot receive a %T", v)
	}
	buffer := data.MaterializeToBuffer(mem.DefaultBufferPool())
	defer buffer.Free()
	e.size, e.err = buffer.Len(), e.server.decode(buffer.ReadOnlyData(), e.message)
	return nil
}

// encode returns a message in buffers that the caller must free.
func (c *conn) encode(m proto.Message) (mem.BufferSlice, error) {
	var chunks mem.BufferSlice
	if s, ok := m.(*spliced); ok {
		m, chunks = s.Message, s.chunks
	}
	b := buffers{c}.Get(proto.Size(m))
	_, err := proto.MarshalOptions{UseCachedSize: true}.MarshalAppend((*b)[:0], m)
	data := append(make(mem.BufferSlice, 0, 1+len(chunks)), mem.NewBuffer(b, buffers{c}))
	if err != nil {
		data.Free()
		return nil, status.Errorf(codes.Internal, "raftcask: encode the answer: %v", err)
	}
	chunks.Ref()
	return append(data, chunks...), nil
}

// checkMessage refuses what etcd's gRPC would not even read.
func (s *Server) checkMessage(length int64) error {
	if limit := int64(s.maxRequestBytes() + slackBytes); length > limit {
		return status.Errorf(codes.ResourceExhausted, "grpc: received message larger than max (%d vs. %d)", length, limit)
	}
	return nil
}

// decode reads a request. It first refuses those whose structs would take far more than their
// bytes.
func (s *Server) decode(b []byte, m proto.Message) error {
	if err := s.checkMessage(int64(len(b))); err != nil {
		return err
	}
	if len(b) > s.maxRequestBytes() {
		return rpctypes.ErrGRPCRequestTooLarge
	}
	if _, txn := m.(*pb.TxnRequest); txn && len(b) > 2*mvcc.MaxOperations && countOperations(b, 0) > mvcc.MaxOperations {
		return rpctypes.ErrGRPCTooManyOps
	}
	if err := (proto.UnmarshalOptions{DiscardUnknown: true, RecursionLimit: maxNesting}).Unmarshal(b, m); err != nil {
		return malformed(err)
	}
	return nil
}

// countOperations counts the comparisons and operations of a TxnRequest, at all depths that can be
// decoded.
func countOperations(txn []byte, depth int) (n int) {
	const compareField, failureField, nestedField = 1, 3, 4
	eachMessage(txn, func(field protowire.Number, op []byte) {
		if field > failureField {
			return
		}
		if n++; field != compareField && depth < maxNesting {
			eachMessage(op, func(field protowire.Number, nested []byte) {
				if field == nestedField {
					n += countOperations(nested, depth+1)
				}
			})
		}
	})
	return n
}

// eachMessage passes the fields of a message that have a length, up to the first that is malformed.
func eachMessage(b []byte, visit func(field protowire.Number, value []byte)) {
	for len(b) > 0 {
		field, kind, n := protowire.ConsumeField(b)
		if n < 0 {
			return
		}
		if kind == protowire.BytesType {
			_, _, tag := protowire.ConsumeTag(b)
			value, _ := protowire.ConsumeBytes(b[tag:])
			visit(field, value)
		}
		b = b[n:]
	}
}
