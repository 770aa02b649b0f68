package world

// Connections to etcd's port without its client library, which would repeat calls and hide errors.

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"io"
	"math/rand/v2"
	"net/http"
	"path"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
)

// etcdConn is a connection to one node, by gRPC or through the JSON gateway.
type etcdConn struct {
	calls  grpc.ClientConnInterface
	token  string // for the calls that bring none
	to     *machine
	isJSON bool
	close  func()
}

func dialGRPC(from dialer, m *machine, more ...grpc.DialOption) etcdConn {
	retry := backoff.DefaultConfig
	retry.MaxDelay = time.Second
	options := []grpc.DialOption{
		grpc.WithTransportCredentials(from.grpcCredentials()), grpc.WithContextDialer(from.process.Dial), grpc.WithNoProxy(),
		grpc.WithConnectParams(grpc.ConnectParams{Backoff: retry, MinConnectTimeout: 2 * time.Second}),
	}
	c := must(grpc.NewClient("passthrough:///"+m.at(etcdPort), append(options, more...)...))
	return etcdConn{c, from.etcdToken, m, false, func() { _ = c.Close() }} // it fails only if it is closed
}

// dialEtcd takes the gateway one time in four.
func dialEtcd(from dialer, m *machine) etcdConn {
	if rand.IntN(4) > 0 {
		return dialGRPC(from, m)
	}
	web := &http.Client{Transport: from.httpTransport()}
	return etcdConn{gateway{web, from.url(m.at(etcdPort)) + "/v3/"}, from.etcdToken, m, true, web.CloseIdleConnections}
}

func (c etcdConn) Invoke(ctx context.Context, method string, request, response any, options ...grpc.CallOption) error {
	return c.calls.Invoke(c.withToken(ctx), method, request, response, options...)
}

func (c etcdConn) NewStream(ctx context.Context, desc *grpc.StreamDesc, method string, options ...grpc.CallOption) (grpc.ClientStream, error) {
	return c.calls.NewStream(c.withToken(ctx), desc, method, options...)
}

func (c etcdConn) withToken(ctx context.Context) context.Context {
	if c.token == "" {
		return ctx
	}
	if headers, _ := metadata.FromOutgoingContext(ctx); headers[rpctypes.TokenFieldNameGRPC] != nil {
		return ctx
	}
	return metadata.AppendToOutgoingContext(ctx, rpctypes.TokenFieldNameGRPC, c.token)
}

// gateway makes the calls of gRPC as JSON. A stream can send only one request.
type gateway struct {
	web *http.Client
	url string
}

var gatewayPaths = map[string]string{
	"Range": "kv/range", "Put": "kv/put", "DeleteRange": "kv/deleterange", "Txn": "kv/txn", "Compact": "kv/compaction", "Watch": "watch",
	"LeaseGrant": "lease/grant", "LeaseRevoke": "lease/revoke", "LeaseKeepAlive": "lease/keepalive",
	"LeaseTimeToLive": "lease/timetolive", "LeaseLeases": "lease/leases",
	"Lock": "lock/lock", "Unlock": "lock/unlock", "Campaign": "election/campaign", "Proclaim": "election/proclaim",
	"Leader": "election/leader", "Observe": "election/observe", "Resign": "election/resign",
	"HashKV": "maintenance/hashkv", "Snapshot": "maintenance/snapshot",
}

func (g gateway) Invoke(ctx context.Context, method string, request, response any, _ ...grpc.CallOption) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	s := &jsonStream{gateway: g, ctx: ctx, method: method}
	if err := s.SendMsg(request); err != nil {
		return err
	}
	return s.RecvMsg(response)
}

func (g gateway) NewStream(ctx context.Context, _ *grpc.StreamDesc, method string, _ ...grpc.CallOption) (grpc.ClientStream, error) {
	return &jsonStream{gateway: g, ctx: ctx, method: method, many: true}, nil
}

// jsonStream is one call through the gateway. It lasts until its context ends.
type jsonStream struct {
	grpc.ClientStream // nil: nobody calls the other methods
	gateway
	ctx     context.Context
	method  string
	many    bool
	answers *json.Decoder
}

func (s *jsonStream) CloseSend() error { return nil }

func (s *jsonStream) SendMsg(m any) error {
	message, ok := m.(proto.Message)
	if !ok || s.answers != nil {
		return errors.ErrUnsupported
	}
	var body bytes.Buffer
	if err := json.Compact(&body, must(protojson.Marshal(message))); err != nil { // protojson's spaces differ from build to build
		return err
	}
	request := must(http.NewRequestWithContext(s.ctx, http.MethodPost, s.url+gatewayPaths[path.Base(s.method)], &body))
	headers, _ := metadata.FromOutgoingContext(s.ctx) // there may be none
	for name, values := range headers {
		request.Header.Set("Grpc-Metadata-"+name, values[0])
	}
	response, err := s.web.Do(request)
	if err != nil { // it may be io.EOF, which would mean the regular end of a stream
		return status.Error(codes.Unavailable, err.Error())
	}
	context.AfterFunc(s.ctx, func() { _ = response.Body.Close() }) // the call is over
	s.answers = json.NewDecoder(response.Body)
	return nil
}

func (s *jsonStream) RecvMsg(m any) error {
	var raw json.RawMessage
	if err := s.answers.Decode(&raw); err != nil {
		return err
	}
	var answer struct {
		Result, Error json.RawMessage
		Code          codes.Code
		Message       string
	}
	err := json.Unmarshal(raw, &answer)
	if s.many && answer.Error != nil {
		err = json.Unmarshal(answer.Error, &answer)
	} else if s.many {
		raw = answer.Result
	}
	if answer.Error != nil && err == nil {
		return status.Error(answer.Code, answer.Message)
	}
	message, _ := m.(proto.Message) // all are
	if err = errors.Join(err, protojson.Unmarshal(raw, message)); err != nil {
		return status.Errorf(codes.InvalidArgument, "the gateway's answer %s is malformed: %v", raw, err)
	}
	return nil
}

// firstOf sends one request on a stream, and returns the first response.
func firstOf[Request, Response any](stream grpc.BidiStreamingClient[Request, Response], request *Request) (*Response, error) {
	if err := stream.Send(request); err != nil && !errors.Is(err, io.EOF) { // Recv then has the reason
		return nil, err
	}
	return stream.Recv()
}

// timed makes a call with a time limit.
func timed[Request, Response any](ctx context.Context, call func(context.Context, Request, ...grpc.CallOption) (Response, error), request Request) (Response, error) {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	return call(ctx, request)
}
