package etcd

import (
	"context"
	"fmt"
	"runtime"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/keepalive"
	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/raftcask/raftcask/internal/data/mvcc"
)

const (
	// maxStreams limits the calls that one connection runs at the same time. Further ones wait.
	maxStreams     = 10_000
	maxHeaderBytes = 64 << 10
	// slackBytes lets a request that is a little too large arrive, so that it gets etcd's error.
	slackBytes = 512 << 10
	// minPingTime is that of etcd. Its clients are set up to ping no more often.
	minPingTime = 5 * time.Second
	// A client that has sent nothing for pingTime is pinged, and is closed if it has vanished.
	pingTime = time.Minute
	// windowBytes is fixed, because estimating it costs a ping for each few requests.
	windowBytes = 64 << 10
	// workersPerCore goroutines keep their stacks between calls. Further calls get new goroutines.
	workersPerCore = 64
)

// newGRPC registers no service. So gRPC leaves it to serveGRPC to read the first message, which it
// does after the login.
func (s *Server) newGRPC() *grpc.Server {
	return grpc.NewServer(
		grpc.UnknownServiceHandler(s.serveGRPC), grpc.ForceServerCodecV2(codec{}), grpc.WaitForHandlers(true),
		grpc.MaxRecvMsgSize(s.cfg.MaxRequestBytes+slackBytes), grpc.MaxConcurrentStreams(maxStreams), grpc.MaxHeaderListSize(maxHeaderBytes),
		grpc.StaticStreamWindowSize(windowBytes), grpc.StaticConnWindowSize(16*windowBytes),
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
	c := &call{server: s, conn: addr.conn, ctx: ctx, wire: grpcWire{stream, addr.conn}}
	c.local = c.conn.local
	if c.token = header(ctx, rpctypes.TokenFieldNameGRPC); c.token == "" {
		c.token = header(ctx, rpctypes.TokenFieldNameSwagger)
	}
	c.needsLeader = header(ctx, rpctypes.MetadataRequireLeaderKey) == rpctypes.MetadataHasLeader
	return c.serve(methodNamed(name))
}

func header(ctx context.Context, name string) string {
	if values := metadata.ValueFromIncomingContext(ctx, name); len(values) > 0 {
		return values[0]
	}
	return ""
}

type grpcWire struct {
	stream grpc.ServerStream
	conn   *conn
}

// envelope is what the codec gets for a message.
type envelope struct {
	message proto.Message
	conn    *conn
	size    int
	err     error
}

func (w grpcWire) receive(m proto.Message) (size int, err error) {
	e := envelope{message: m}
	if err := w.stream.RecvMsg(&e); err != nil {
		return 0, err
	}
	if e.err != nil {
		return e.size, malformed(e.err)
	}
	return e.size, nil
}

func (w grpcWire) send(m proto.Message) error {
	return w.stream.SendMsg(&envelope{message: m, conn: w.conn})
}

// codec is that of protobuf, but counts an answer as memory of its connection until it is written.
type codec struct{}

func (codec) Name() string { return "proto" }

func (codec) Marshal(v any) (mem.BufferSlice, error) {
	e, ok := v.(*envelope)
	if !ok {
		return nil, fmt.Errorf("cannot send a %T", v)
	}
	options, size := proto.MarshalOptions{UseCachedSize: true}, proto.Size(e.message)
	if mem.IsBelowBufferPoolingThreshold(size) {
		b, err := options.MarshalAppend(make([]byte, 0, size), e.message)
		return mem.BufferSlice{mem.SliceBuffer(b)}, err
	}
	pool := countedPool{e.conn}
	buffer := pool.Get(size)
	if _, err := options.MarshalAppend((*buffer)[:0], e.message); err != nil {
		pool.Put(buffer)
		return nil, err
	}
	return mem.BufferSlice{mem.NewBuffer(buffer, pool)}, nil
}

// Unmarshal keeps its error, because gRPC would call it an internal one.
func (codec) Unmarshal(data mem.BufferSlice, v any) error {
	e, ok := v.(*envelope)
	if !ok {
		return fmt.Errorf("cannot receive a %T", v)
	}
	buffer := data.MaterializeToBuffer(mem.DefaultBufferPool())
	defer buffer.Free()
	e.size = buffer.Len()
	e.err = proto.UnmarshalOptions{DiscardUnknown: true, RecursionLimit: maxNesting}.Unmarshal(buffer.ReadOnlyData(), e.message)
	return nil
}

// maxNesting limits messages within messages. A nested transaction takes two levels.
const maxNesting = 2*mvcc.MaxDepth + 4

// countedPool gives buffers that count as memory of a connection.
type countedPool struct{ conn *conn }

func (p countedPool) Get(n int) *[]byte {
	b := mem.DefaultBufferPool().Get(n)
	p.conn.owner.Memory.Take(int64(cap(*b)))
	return b
}

func (p countedPool) Put(b *[]byte) {
	p.conn.owner.Memory.Take(-int64(cap(*b)))
	mem.DefaultBufferPool().Put(b)
}
