package etcd

import (
	"context"
	"encoding/base64"
	"runtime/debug"
	"slices"
	"strings"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/raftcask/raftcask/command"
	"github.com/raftcask/raftcask/command/acl"
	"github.com/raftcask/raftcask/internal/data/mvcc"
	"github.com/raftcask/raftcask/internal/dispatch"
)

// wire carries the messages of a call. One goroutine may receive while another sends.
type wire interface {
	receive(proto.Message) (size int, err error)
	send(proto.Message) error
}

// call is one call of a method. It belongs to one goroutine.
type call struct {
	server *Server
	conn   *conn
	ctx    context.Context
	wire   wire
	login
	needsLeader bool // the client wants an error, not a delay, while there is no leader

	session *session
	held    int64 // bytes of the connection's memory
}

// login is all that a session was made from, apart from its connection.
type login struct {
	token string
	local bool
}

// session is a client of the dispatcher. A connection keeps it for later calls with the same login.
type session struct {
	login
	client *dispatch.Client
	stale  bool // it has not logged in since the users changed
	logins int  // how often it has
}

const (
	// callBytes is about what a call takes besides its messages: a stack, and the state of a stream.
	callBytes = 16 << 10
	// maxIdle limits the sessions that a connection keeps.
	maxIdle = 256
	// maxAttempts limits how often a command is tried if the users change each time.
	maxAttempts = 3
)

var (
	errMemory = status.Error(codes.ResourceExhausted, "raftcask: the clients of this node would hold more memory than --client-memory allows; use a limit, or RangeStream")
	errRemote = status.Error(codes.PermissionDenied, "raftcask: the cluster has no password yet, so it accepts only clients on the nodes' own machines; "+
		"start the nodes with --password-file, or with --tls-client-ca")
	errNoRequest = status.Error(codes.InvalidArgument, "raftcask: the call has no request")
)

func malformed(err error) error {
	return status.Errorf(codes.InvalidArgument, "raftcask: the request is malformed: %.200s", strings.ToValidUTF8(err.Error(), "?"))
}

// serve runs a method, and returns an error of gRPC.
func (c *call) serve(m *method) (err error) {
	c.session = c.conn.takeSession(c.login)
	c.session.client.Quick = c.needsLeader
	c.conn.owner.Memory.Take(callBytes)
	stop := context.AfterFunc(c.ctx, c.session.client.CutOff)
	defer func() {
		if reason := recover(); reason != nil {
			c.server.log.Error("panic while a client of etcd's API was served", "method", m.name, "panic", reason, "stack", string(debug.Stack()))
			err = status.Error(codes.Internal, "raftcask: internal error, see the log of the node; a write may have been applied")
			c.conn.disconnect()
		}
		c.conn.keepSession(c.session, stop())
		c.conn.owner.Memory.Take(-callBytes - c.held)
		c.server.metrics.calls.WithLabelValues(m.name, status.Code(err).String()).Inc()
	}()
	if !m.public {
		if err := c.logIn(); err != nil {
			c.conn.received(windowBytes)
			return err
		}
	}
	return m.serve(c)
}

// takeSession returns a session that no other call uses.
func (c *conn) takeSession(who login) *session {
	c.mu.Lock()
	for i, s := range slices.Backward(c.idle) {
		if s.login == who {
			c.idle = slices.Delete(c.idle, i, i+1)
			c.mu.Unlock()
			return s
		}
	}
	c.mu.Unlock()
	s := &session{login: who, stale: true}
	s.client = c.server.cfg.Dispatcher.NewClient(c.server.ctx, dispatch.Origin{
		Addr: c.socket.RemoteAddr(), Port: port, Local: who.local, Certified: c.certified,
		Closing: c.server.closing, Changed: func() { s.stale = true },
	})
	return s
}

// keepSession takes a session back, and closes it unless it is usable.
func (c *conn) keepSession(s *session, usable bool) {
	c.mu.Lock()
	if usable && !c.closed && !s.stale && !s.client.Broken() && s.client.Context().Err() == nil {
		if c.idle, s = append(c.idle, s), nil; len(c.idle) > maxIdle {
			s, c.idle = c.idle[0], c.idle[1:]
		}
	}
	c.mu.Unlock()
	if s != nil {
		s.client.Close()
	}
}

// logIn checks the credentials if the session has not done so since the users last changed.
func (c *call) logIn() error {
	s := c.session
	if s.client.Look(); !s.stale {
		return nil
	}
	if s.token == "" {
		s.client.LoginCertified(c.conn.name)
	} else {
		user, password, ok := parseToken(s.token)
		if !ok {
			return rpctypes.ErrGRPCInvalidAuthToken
		}
		if refused := s.client.Login("AUTH", user, password); refused != nil {
			if s.stale = true; refused.Outcome() == command.OutcomeDenied {
				return rpctypes.ErrGRPCInvalidAuthToken
			}
			return errorOf(refused)
		}
	}
	if _, stranger := s.client.Stranger(); stranger {
		if exists, _ := s.client.HasUser(c.conn.name); exists && c.conn.name != acl.Default {
			return rpctypes.ErrGRPCPermissionDenied
		}
		if c.open() {
			return errRemote
		}
		return rpctypes.ErrGRPCUserEmpty
	}
	s.stale = false
	s.logins++
	c.conn.loggedIn.Store(true)
	return nil
}

// open reports whether the user "default" needs no password.
func (c *call) open() bool {
	c.session.client.Look()
	_, open := c.session.client.HasUser(acl.Default)
	return open
}

// authenticate returns a token. Like an etcd without users, a cluster without a password tells a
// client with an unknown name so, and that client goes on without a token.
func (c *call) authenticate(r *pb.AuthenticateRequest) (*pb.AuthenticateResponse, error) {
	s := c.session
	open := c.open()
	if exists, _ := s.client.HasUser(r.Name); open && !exists {
		return nil, rpctypes.ErrGRPCAuthNotEnabled
	}
	refused := s.client.Login("AUTH", r.Name, r.Password)
	switch s.stale = true; { // the session now acts for a user that its token does not name
	case refused != nil && refused.Outcome() == command.OutcomeDenied:
		return nil, rpctypes.ErrGRPCAuthFailed
	case refused != nil:
		return nil, errorOf(refused)
	}
	c.conn.loggedIn.Store(true)
	encode := base64.RawURLEncoding.EncodeToString
	return &pb.AuthenticateResponse{Header: c.localHeader(), Token: encode([]byte(r.Name)) + "." + encode([]byte(r.Password))}, nil
}

func parseToken(token string) (user, password string, ok bool) {
	first, second, ok := strings.Cut(strings.TrimPrefix(token, "Bearer "), ".")
	name, nameErr := base64.RawURLEncoding.DecodeString(first)
	secret, secretErr := base64.RawURLEncoding.DecodeString(second)
	return string(name), string(secret), ok && nameErr == nil && secretErr == nil
}

func (c *call) authStatus(*pb.AuthStatusRequest) (*pb.AuthStatusResponse, error) {
	return &pb.AuthStatusResponse{Header: c.header(0), Enabled: !c.open(), AuthRevision: 1}, nil
}

// receive reads a request. Another goroutine than the call's may use it.
func (c *call) receive(m proto.Message) (size int, err error) {
	limit := c.server.cfg.MaxRequestBytes
	if size, err = c.wire.receive(m); err != nil && !ended(err) {
		c.conn.received(limit + slackBytes)
		return 0, err
	}
	if c.conn.received(size); size > limit {
		return 0, rpctypes.ErrGRPCRequestTooLarge
	}
	return size, err
}

// receiveOnly reads the request of a call that has one.
func (c *call) receiveOnly(m proto.Message) error {
	size, err := c.receive(m)
	if ended(err) {
		return errNoRequest
	} else if err != nil {
		return err
	}
	return c.hold(2 * size) // the message, and the command
}

// hold counts n bytes in the budget of the clients until release; a negative n gives bytes back. It
// fails if the connection was closed because of that budget.
func (c *call) hold(n int) error {
	c.held += int64(n)
	memory := &c.conn.owner.Memory
	if memory.Take(int64(n)); n > 0 && memory.Closed() {
		return errMemory
	}
	return nil
}

func (c *call) release() { _ = c.hold(int(-c.held)) }

var (
	linearizable = dispatch.Mode{}
	serializable = dispatch.Mode{Stale: true, MaxAge: -1}
)

// do runs a request. If the users have changed, it first checks the credentials again, so a stream
// ends with its password.
func (c *call) do(mode dispatch.Mode, r *mvcc.Request) (*mvcc.Result, error) {
	args := command.EtcdArgs(r)
	var reply command.Reply
	for range maxAttempts {
		if err := c.logIn(); err != nil {
			return nil, err
		}
		reply = c.session.client.Do(mode, args)
		if outcome := reply.Outcome(); !c.session.stale || outcome != command.OutcomeNotApplied && outcome != command.OutcomeDenied {
			break
		}
	}
	if reply.IsErr() {
		if err := c.ctx.Err(); err != nil {
			return nil, status.FromContextError(err).Err()
		}
		return nil, errorOf(&reply)
	}
	result, err := mvcc.DecodeResult(reply.Bytes())
	if err != nil {
		return nil, status.Errorf(codes.Internal, "raftcask: read the result: %v", err)
	}
	return result, c.hold(len(reply.Bytes()) + len(result.KVs)*keyValueBytes)
}

// keyValueBytes is what the two structs of a key take.
const keyValueBytes = 200

// may reports whether the user may run a request.
func (c *call) may(r *mvcc.Request) bool { return c.session.client.May(command.EtcdArgs(r)) }

var etcdErrors = map[mvcc.Error]error{
	mvcc.ErrCompacted: rpctypes.ErrGRPCCompacted, mvcc.ErrFuture: rpctypes.ErrGRPCFutureRev,
	mvcc.ErrKeyNotFound: rpctypes.ErrGRPCKeyNotFound, mvcc.ErrEmptyKey: rpctypes.ErrGRPCEmptyKey,
	mvcc.ErrValueProvided: rpctypes.ErrGRPCValueProvided, mvcc.ErrLeaseProvided: rpctypes.ErrGRPCLeaseProvided,
	mvcc.ErrDuplicateKey: rpctypes.ErrGRPCDuplicateKey, mvcc.ErrSortOption: rpctypes.ErrGRPCInvalidSortOption,
	mvcc.ErrNoLease: rpctypes.ErrGRPCLeaseNotFound, mvcc.ErrLeaseExists: rpctypes.ErrGRPCLeaseExist,
	mvcc.ErrLeaseTTL: rpctypes.ErrGRPCLeaseTTLTooLarge, mvcc.ErrDenied: rpctypes.ErrGRPCPermissionDenied,
	mvcc.ErrImporting: status.Error(codes.Unavailable, string(mvcc.ErrImporting)),
}

// refusalOf returns the error of gRPC for one of package mvcc.
func refusalOf(err mvcc.Error) error {
	if known := etcdErrors[err]; known != nil {
		return known
	}
	return status.Error(codes.InvalidArgument, string(err))
}

// errorOf returns the error of gRPC for an error reply. Replies travel between nodes as text, so the
// text is all that tells some causes apart.
func errorOf(r *command.Reply) error {
	_, text, _ := strings.Cut(r.Text(), " ")
	switch r.Outcome() {
	case command.OutcomeDenied:
		return rpctypes.ErrGRPCPermissionDenied
	case command.OutcomeUnknown, command.OutcomeApplied: // applied, but the result is lost
		return rpctypes.ErrGRPCTimeout
	case command.OutcomeNoLeader:
		return rpctypes.ErrGRPCNoLeader
	case command.OutcomeNotApplied, command.OutcomeRefused:
		if strings.Contains(text, "the disks are full") {
			return rpctypes.ErrGRPCNoSpace
		}
		return status.Error(codes.Unavailable, "raftcask: "+text)
	case command.OutcomeFailed:
	}
	if err, ok := mvcc.ParseError(text); ok {
		return refusalOf(err)
	}
	return status.Error(codes.Internal, "raftcask: "+text)
}
