package etcd

import (
	"context"
	"errors"
	"runtime/debug"
	"slices"
	"strings"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/proto"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/data/mvcc"
	"github.com/raftcask/raftcask/internal/data/refusal"
	"github.com/raftcask/raftcask/internal/dispatch"
	"github.com/raftcask/raftcask/internal/sys/wait"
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
	method *method
	ctx    context.Context
	wire   wire
	login
	needsLeader bool // the client wants an error, not a delay, while there is no leader
	resumes     bool // the client is etcd's library for Go, which opens a broken watch again by itself
	// endsWithInput says that ctx ends as soon as the client closes its side, although it may still
	// read. That is so in HTTP/1.
	endsWithInput bool

	session *session
	held    int64 // bytes of the connection's memory
	hasTurn bool  // see grow
	pinned  int64 // see pin
	unpin   func()

	takesTurns bool // the method begins again after errNoTurn
	readsAhead bool // no client has asked for this call, so it gives up where others wait for memory

	// Only calls that last have these; see contact.add.
	end      context.CancelCauseFunc
	troubled wait.Signal
	warnings int // ticks in trouble, up to leaveTicks; owned by contact.run
}

const (
	// callBytes is about what a call takes besides its messages: a stack, and the state of a stream.
	callBytes = 16 << 10
	// maxAttempts limits how often a command is tried if the users change each time.
	maxAttempts = 3
	// retryPause follows a read that has failed, or a request that must wait for a large deletion.
	retryPause = 100 * time.Millisecond
)

var (
	errMemory  = status.Error(codes.ResourceExhausted, "raftcask: the clients of this node would hold more memory than --client-memory allows; use a limit, or RangeStream")
	errStreams = status.Error(codes.ResourceExhausted, "raftcask: this node has no room for further streams and watches in --client-memory")
	errCrowded = status.Error(codes.Unavailable, "raftcask: other clients have filled --client-memory of this node; try another one")
	// errFull has the words after which etcd's library sends even a write to another node.
	errFull      = status.Error(codes.Unavailable, "there is no connection available")
	errNoRequest = status.Error(codes.InvalidArgument, "raftcask: the call has no request")
)

func malformed(err error) error {
	return status.Errorf(codes.InvalidArgument, "raftcask: the request is malformed: %.200s", strings.ToValidUTF8(err.Error(), "?"))
}

// serve runs the method, and returns an error of gRPC.
func (c *call) serve() (err error) {
	m, began := c.method, c.server.metrics.begin(c.method)
	defer func() { c.server.metrics.end(m, began, err) }()
	if err := c.admit(); err != nil {
		return err
	}
	if m.is(follows) { // clients open all their watches again when a node has died
		c.server.cfg.Dispatcher.Pace()
	}
	if !m.is(sendsMany|follows) || m.is(anyTime) {
		return c.run()
	}
	c.ctx, c.end = context.WithCancelCause(c.ctx)
	defer c.end(nil)
	c.server.contact.add(c)
	defer c.server.contact.remove(c)
	switch err = c.run(); {
	case err != nil && c.ctx.Err() != nil:
		return c.whyEnded()
	case errors.Is(err, rpctypes.ErrGRPCNoLeader) && m.is(receivesMany) && !c.needsLeader: // libraries would give the stream up for good
		return errMoveOn
	}
	return err
}

// admit refuses a call that the node cannot serve now. Calls that last leave room for the others.
func (c *call) admit() error {
	memory := &c.conn.owner.Memory
	switch {
	case c.needsLeader && !c.method.is(anyTime) && c.server.contact.leaderless():
		return rpctypes.ErrGRPCNoLeader
	case c.resumes && c.method.is(receivesMany) && !memory.HasRoom(callBytes) && memory.Held() < memory.Limit()/8:
		return errCrowded // others have filled the node, and errStreams would end the watches for good
	case c.method.is(sendsMany|follows) && !memory.HasRoom(callBytes):
		return errStreams
	case memory.Left() < memory.Limit()/32:
		return rpctypes.ErrGRPCRequestTooManyRequests
	}
	return nil
}

// run gives the method a session, and takes back all that the method holds.
func (c *call) run() (err error) {
	m := c.method
	c.session = c.conn.takeSession(c.login)
	c.session.client.FailFast = c.needsLeader
	c.conn.owner.Memory.Take(callBytes)
	stop := c.watchClient()
	defer func() {
		if reason := recover(); reason != nil {
			c.server.log.Error("panic while a client of etcd's API was served", "method", m.name, "panic", reason, "stack", string(debug.Stack()))
			err = status.Error(codes.Internal, "raftcask: internal error, see the log of the node; a write may have been applied")
			c.conn.disconnect()
		}
		c.conn.keepSession(c.session, stop())
		c.conn.owner.Memory.Take(-callBytes - c.held)
		c.passTurn()
		c.pin(0)
	}()
	if !m.is(public) {
		if err := c.logIn(); err != nil {
			return err
		}
		if client := c.session.client; c.conn.isSpare() && !client.Administers() && !client.Etcd().IsRoot(client.User()) {
			c.server.log.Warn("a client of etcd's API is refused: the port has too many (--max-clients, or the limit of open files)", "client", c.conn.socket.RemoteAddr())
			return errFull
		}
	}
	if m.is(aboutNode) && !c.may(&mvcc.Request{Verb: mvcc.Status}) {
		return rpctypes.ErrGRPCPermissionDenied
	}
	return m.serve(c)
}

// watchClient lets the dispatcher notice that the client gives the call up. stop returns false if
// it has.
func (c *call) watchClient() (stop func() bool) {
	client := c.session.client
	if c.method.is(cleansUp) {
		client.Socket = nil
		return func() bool { return true }
	}
	client.Socket = c.conn.socket
	if c.endsWithInput && !c.method.is(receivesMany|sendsMany|follows) {
		return context.AfterFunc(c.ctx, client.InputEnded)
	}
	return context.AfterFunc(c.ctx, client.CutOff)
}

// whyEnded returns the error of a call whose context has ended.
func (c *call) whyEnded() error {
	cause := context.Cause(c.ctx)
	if _, ours := status.FromError(cause); ours && cause != nil {
		return cause
	}
	return status.FromContextError(c.ctx.Err()).Err()
}

// await returns nil after a signal, and an error if the call must end.
func await[T any](c *call, signal <-chan T) error {
	select {
	case <-signal:
		c.server.cfg.Dispatcher.Pace()
		return nil
	case <-c.ctx.Done():
		return c.whyEnded()
	case <-c.server.closing:
		return rpctypes.ErrGRPCStopped
	}
}

func (c *call) pause(d time.Duration) error { return await(c, time.After(d)) }

// receive reads a request. Another goroutine than the call's may use it.
func (c *call) receive(m proto.Message) (size int, err error) { return c.wire.receive(m) }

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

var (
	linearizable = dispatch.Mode{}
	serializable = dispatch.Mode{Stale: true, MaxAge: -1}
)

// modeOf returns how to read. A serializable read must not go back before a revision that this node
// has told anybody, so a node that lacks it catches up first.
func (c *call) modeOf(stale bool) dispatch.Mode {
	if stale && c.server.contact.hasTold() {
		return serializable
	}
	return linearizable
}

// passing are the refusals that end by themselves.
var passing = []mvcc.Error{mvcc.ErrBusy, mvcc.ErrKeysChanged}

// do runs a request.
func (c *call) do(mode dispatch.Mode, r *mvcc.Request) (*mvcc.Result, error) {
	args, writes := command.EtcdArgs(r), r.Writes()
	if writes {
		c.server.metrics.pending.Inc()
		defer c.server.metrics.pending.Dec()
	}
	reply, err := c.command(mode, args)
	for err == nil && reply.Cause() == refusal.Etcd && slices.Contains(passing, command.EtcdError(&reply)) {
		if err = c.pause(retryPause); err == nil {
			reply, err = c.command(mode, args)
		}
	}
	switch {
	case err != nil:
		return nil, err
	case reply.IsErr() && c.ctx.Err() != nil && !c.endsWithInput:
		return nil, c.whyEnded()
	case reply.IsErr():
		if err = errorOf(&reply); writes && status.Code(err) == codes.Unavailable {
			c.server.metrics.failed.Inc()
		}
		return nil, err
	}
	result, err := mvcc.DecodeResult(reply.Bytes())
	if err != nil {
		return nil, status.Errorf(codes.Internal, "raftcask: read the result: %v", err)
	}
	if err := c.awaitOwn(mode, result.Revision); err != nil {
		return nil, err
	}
	size := len(reply.Bytes()) + len(result.KVs)*keyValueBytes
	switch {
	case c.takesTurns: // or a crowd's first pages would fill the budget, and get those closed that have read most
		if err := c.grow(0, size); err != nil {
			return nil, err
		}
	case !writes && r.PageBytes == 0 && size > pageBytes && !c.conn.owner.Memory.HasRoom(int64(size)):
		return nil, errMemory
	}
	return result, c.hold(size)
}

// command runs a command. If the users have changed, it first checks the credentials again, so a
// stream ends with its password.
func (c *call) command(mode dispatch.Mode, args [][]byte) (reply command.Reply, err error) {
	for range maxAttempts {
		if err := c.logIn(); err != nil {
			return reply, err
		}
		reply = c.session.client.Do(mode, args)
		outcome := reply.Outcome()
		if outcome == command.OutcomeDenied && !c.session.stale && c.session.client.Etcd().Revision() > 1 && c.freshen() {
			c.session.client.Look() // another node may just have granted the right
		}
		if !c.session.stale || outcome != command.OutcomeNotApplied && outcome != command.OutcomeDenied {
			break
		}
	}
	return reply, nil
}

// keyValueBytes is what the two structs of a key take.
const keyValueBytes = 200

// may reports whether the user may run a request.
func (c *call) may(r *mvcc.Request) bool { return c.session.client.May(command.EtcdArgs(r)) }

// knownErrors are the refusals of packages mvcc and acl that have codes of their own.
var knownErrors = []error{
	rpctypes.ErrGRPCCompacted, rpctypes.ErrGRPCFutureRev, rpctypes.ErrGRPCKeyNotFound, rpctypes.ErrGRPCEmptyKey,
	rpctypes.ErrGRPCValueProvided, rpctypes.ErrGRPCLeaseProvided, rpctypes.ErrGRPCDuplicateKey, rpctypes.ErrGRPCInvalidSortOption,
	rpctypes.ErrGRPCLeaseNotFound, rpctypes.ErrGRPCLeaseExist, rpctypes.ErrGRPCLeaseTTLTooLarge, rpctypes.ErrGRPCPermissionDenied,
	rpctypes.ErrGRPCRootUserNotExist, rpctypes.ErrGRPCRootRoleNotExist, rpctypes.ErrGRPCUserAlreadyExist, rpctypes.ErrGRPCUserEmpty,
	rpctypes.ErrGRPCUserNotFound, rpctypes.ErrGRPCRoleAlreadyExist, rpctypes.ErrGRPCRoleNotFound, rpctypes.ErrGRPCRoleEmpty,
	rpctypes.ErrGRPCRoleNotGranted, rpctypes.ErrGRPCPermissionNotGranted, rpctypes.ErrGRPCInvalidAuthMgmt,
	status.Error(codes.Unavailable, string(mvcc.ErrImporting)), status.Error(codes.Unavailable, string(mvcc.ErrBusy)),
}

// refusalOf returns the error of gRPC for one of package mvcc.
func refusalOf(err mvcc.Error) error {
	for _, known := range knownErrors {
		if status.Convert(known).Message() == string(err) {
			return known
		}
	}
	return status.Error(codes.InvalidArgument, string(err))
}

// errorOf returns the error of gRPC for an error reply.
func errorOf(r *command.Reply) error {
	switch r.Cause() {
	case refusal.NoSpace, refusal.NoMemory:
		return rpctypes.ErrGRPCNoSpace
	case refusal.Etcd:
		return refusalOf(command.EtcdError(r))
	default:
	}
	switch r.Outcome() {
	case command.OutcomeDenied:
		return rpctypes.ErrGRPCPermissionDenied
	case command.OutcomeUnknown, command.OutcomeApplied: // applied, but the result is lost
		return rpctypes.ErrGRPCTimeout
	case command.OutcomeNoLeader:
		return rpctypes.ErrGRPCNoLeader
	case command.OutcomeNotApplied, command.OutcomeRefused:
		return status.Error(codes.Unavailable, "raftcask: "+r.Message())
	case command.OutcomeFailed:
	}
	return status.Error(codes.Internal, "raftcask: "+r.Message())
}
