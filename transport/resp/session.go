package resp

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"runtime/debug"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/raftcask/raftcask/command"
	"github.com/raftcask/raftcask/transport/resp/internal/wire"
)

const (
	// maxBatch and maxBatchBytes limit the commands that run together, and their arguments. A
	// larger pipeline is run as several batches.
	maxBatch      = 8192
	maxBatchBytes = 4 << 20
	// refusalTime is how long a refusal applies to the rest of a pipeline; see session.exec.
	refusalTime = time.Second
	// restTime is how long the session waits for more of a refused pipeline: a few round trips in a
	// local network.
	restTime = 5 * time.Millisecond
	// idleTime is the time without a command after which a connection releases its large buffers.
	idleTime = 2 * time.Second
)

// session is one connection. Its goroutine, run, owns every field that is not marked as shared.
type session struct {
	srv     *Server
	conn    net.Conn
	id      int64
	created time.Time

	// ctx is the context for the client's data commands. The function cut ends it.
	ctx context.Context
	cut context.CancelFunc

	parser wire.Parser
	out    *wire.Writer
	batch  batch

	memory  account // shared
	weighed int64   // what the method weigh has added to the field memory

	proto  int   // 2 or 3, for the next reply that is rendered
	quit   bool  // the session parses no more commands
	armed  bool  // a read deadline is set
	failed error // why the session must end, such as a protocol error

	wantsFarewell bool      // the client accepts the farewell at any time; see leave
	leaveBy       time.Time // not zero: the server closes, and nothing is executed any more

	who     login
	mode    readMode
	tx      transaction
	nowhere bool // SELECT was refused
	mute    bool // the client wants no replies
	skip    int  // how many replies the client does not want

	monitors bool // the client has sent MONITOR; its next command ends the session

	redirects bool // the client follows REDIRECT
	readonly  bool // the client has sent READONLY: its reads are not redirected

	refusal   *command.Reply // the reply to the rest of a refused pipeline; see exec
	refusedAt time.Time
	// independent: after a refusal, the client does not send the whole pipeline again; see exec.
	independent bool

	stranger   atomic.Bool                  // the client has not logged in; shared
	lastActive atomic.Int64                 // Unix ms; shared
	lastSpec   atomic.Pointer[command.Spec] // shared
	keep       atomic.Bool                  // closeLargest closes other clients first; shared

	mu      sync.Mutex // guards the fields below, which other sessions read for CLIENT LIST
	subs    subscriptions
	info    clientInfo
	closing bool // wake was called: readUntil returns errClosing
}

// batch has the commands that were parsed and not answered yet.
type batch struct {
	calls []command.Call // for the backend, which may keep them
	order []*direct      // the replies in order; nil stands for the backend's reply to the next call
	bytes int            // memory that the arguments of calls take
}

// direct is a reply that needs no backend.
type direct struct {
	reply command.Reply
	proto int // the version of the protocol from this reply on; 0 changes nothing
}

func newSession(srv *Server, conn net.Conn, id int64) *session {
	c := &session{
		srv: srv, conn: conn, id: id, created: time.Now(), proto: 2,
		parser: wire.NewParser(srv.cfg.MaxValueBytes, srv.cfg.MaxCommandBytes),
		memory: account{budget: &srv.memory},
		info:   clientInfo{proto: 2},
	}
	ctx, cancel := context.WithCancelCause(srv.ctx)
	c.ctx, c.cut = ctx, func() { cancel(command.ErrGone) }
	c.out = wire.NewWriter(conn, srv.cfg.WriteTimeout, srv.cfg.MaxPendingBytes, &c.memory, &srv.bytesOut)
	c.lastActive.Store(c.created.UnixMilli())
	c.look()
	if _, ok := conn.(*tls.Conn); ok {
		c.setStranger(true) // until the TLS handshake has succeeded
	}
	return c
}

// run serves the connection until either side ends it.
func (c *session) run() {
	defer c.cut()
	defer c.memory.close()
	defer func() { _ = c.conn.Close() }() // everything was written, or the connection is lost
	defer func() {
		if reason := recover(); reason != nil {
			c.logPanic(reason)
			_ = c.conn.Close() // so that Finish does not wait for the client to read
			_ = c.out.Finish() // the connection is closed
		}
	}()
	err := c.serve()
	if flushErr := c.out.Finish(); err == nil {
		err = flushErr
	}
	switch {
	case c.failed != nil:
		c.srv.cfg.Logger.Info("a Redis client broke the protocol", "client", c.conn.RemoteAddr(), "error", err)
		linger(c.srv.open, c.conn, time.Now().Add(lingerTime))
	case err != nil:
		c.srv.cfg.Logger.Debug("a Redis client was lost", "client", c.conn.RemoteAddr(), "error", err)
	case c.quit:
		linger(c.srv.open, c.conn, time.Now().Add(lingerTime))
	case !c.leaveBy.IsZero():
		linger(c.srv.ctx, c.conn, c.leaveBy)
	}
}

func (c *session) logPanic(reason any) {
	c.srv.cfg.Logger.Error("panic while a Redis client was served, its connection is closed",
		"client", c.conn.RemoteAddr(), "panic", reason, "stack", string(debug.Stack()))
}

// serve reads, answers and flushes in turn. It returns nil if the client has disconnected or sent
// QUIT, or if the server closes.
func (c *session) serve() error {
	if err := c.handshake(); err != nil {
		return err
	}
	for !c.quit {
		n, err := c.read()
		if n > 0 {
			c.take(n)
			for more := c.readRest(); more > 0; more = c.readRest() {
				c.take(more)
			}
			if err := c.out.Flush(); err != nil {
				return fmt.Errorf("write: %w", err)
			}
			c.lastActive.Store(time.Now().UnixMilli())
			if !c.parser.Midway() {
				c.refusal = nil
			}
		}
		switch {
		case c.failed != nil:
			return c.failed
		case err == nil:
		case errors.Is(err, io.EOF):
			return nil
		case errors.Is(err, errClosing):
			return c.leave()
		default:
			return fmt.Errorf("read: %w", err)
		}
	}
	return nil
}

// take answers the commands in the n bytes that were read.
func (c *session) take(n int) {
	if c.refusal != nil && time.Since(c.refusedAt) >= refusalTime {
		c.refusal = nil
	}
	c.parser.Filled(n)
	c.lastActive.Store(time.Now().UnixMilli())
	c.srv.bytesIn.Add(uint64(n))
	c.look()
	c.answer()
}

// readRest reads more of a refused pipeline before the refusal is sent, so that exec refuses these
// commands too. It returns 0 if nothing was refused, or if nothing arrives for restTime.
func (c *session) readRest() int {
	if c.refusal == nil || c.quit || c.failed != nil || c.readUntil(time.Now().Add(restTime)) != nil {
		return 0
	}
	n, _ := c.conn.Read(c.parser.Space()) // the next read returns the error again, unless it was the deadline
	return n
}

var errClosing = errors.New("the server is closing")

// read waits for input. If there has been none for a while, it releases large buffers and continues
// to wait.
func (c *session) read() (int, error) {
	for {
		if c.who.user == nil && time.Since(c.who.since) >= strangerTime {
			return 0, errStranger
		}
		c.weigh(0)
		if err := c.arm(c.parser.Large()); err != nil {
			return 0, err
		}
		n, err := c.conn.Read(c.parser.Space())
		if n > 0 || !errors.Is(err, os.ErrDeadlineExceeded) {
			return n, err
		}
		if told, err := c.tell(); told || err != nil {
			if err != nil {
				return 0, err
			}
			continue
		}
		c.parser.Rest()
		c.out.Rest()
		c.batch.order = nil
	}
}

var errStranger = errors.New("the client has not logged in")

// arm sets or removes the deadline of the next read. A read has a deadline only if the client still
// has to log in, or if an idle session could release memory (the parameter on).
func (c *session) arm(on bool) error {
	switch {
	case c.who.user == nil:
		return c.readUntil(c.who.since.Add(strangerTime))
	case on:
		return c.readUntil(time.Now().Add(idleTime))
	case c.armed, c.srv.closed():
		return c.readUntil(time.Time{})
	}
	return nil
}

// readUntil sets the read deadline, unless wake or hearLocked has set one to interrupt the session.
func (c *session) readUntil(deadline time.Time) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closing {
		return errClosing
	}
	if len(c.subs.unheard) > 0 && (c.refusal == nil || deadline.IsZero()) { // readRest reads a refused pipeline first
		deadline = past
	}
	c.armed = !deadline.IsZero()
	return c.conn.SetReadDeadline(deadline)
}

// wake makes the session end as soon as it has finished its current work.
func (c *session) wake() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.closing = true
	_ = c.conn.SetReadDeadline(past) // fails only on a closed connection
}

// answer runs all commands in the buffer and renders their replies.
func (c *session) answer() {
	for !c.quit && c.failed == nil {
		event, err := c.next()
		if err != nil {
			c.failed = fmt.Errorf("protocol error: %w", err)
			c.reply(command.Err("ERR Protocol error: " + err.Error()))
			break
		}
		if event == wire.More {
			break
		}
		if event == wire.Refused {
			c.refuse(*c.parser.Refusal)
		} else {
			args := c.parser.Args
			c.parser.Args = nil // an idle connection must not keep a large value
			c.command(args)
		}
		if len(c.batch.order) >= maxBatch || c.batch.bytes >= maxBatchBytes {
			c.settle()
		}
	}
	c.settle()
}

// next parses the next command. It waits for a turn if the command has very many arguments.
func (c *session) next() (wire.Event, error) {
	event, err := c.parser.Next()
	if event != wire.Part {
		return event, err
	}
	turn := c.srv.cfg.Turns.Turn()
	defer turn.End()
	for event == wire.Part {
		turn.Take()
		event, err = c.parser.Next()
	}
	return event, err
}

// command adds one command to the batch.
func (c *session) command(args [][]byte) {
	if c.monitors {
		c.quit = true
		return
	}
	if !c.leaveBy.IsZero() {
		c.refuse(final(farewell, &c.tx))
		return
	}
	if c.who.void { // the connection must end, because client libraries log in again only on a new one
		c.failed = errVoidLogin
		if c.wantsFarewell { // the farewell also says that nothing after this command was executed
			c.refuse(farewell)
			return
		}
		c.refuse(errNewUsers)
		return
	}
	c.who.checked = c.who.users
	spec, ok := command.Find(args[0])
	if !ok && isHTTP(args[0]) {
		c.failed = errHTTP
		return
	}
	if !ok {
		c.refuse(command.UnknownCommand(args))
		return
	}
	if !spec.AcceptsArgs(len(args)) {
		c.srv.stats.bySpec[spec].rejected.Add(1)
		c.refuseArity(spec)
		return
	}
	sub, refused := spec.Sub(args)
	if refused == nil {
		refused = c.refuses(sub, args)
	}
	if refused != nil {
		c.srv.stats.bySpec[spec].rejected.Add(1)
		c.refuse(*refused)
		return
	}
	spec = sub
	if c.nowhere && spec.Class.Data() {
		c.refuse(errNowhere)
		return
	}
	if refused := c.listens(spec); refused != nil {
		c.refuse(*refused)
		return
	}
	c.lastSpec.Store(spec)
	c.srv.show(c, spec, args)
	if c.queues(spec) {
		c.queue(spec, args)
		return
	}
	c.dispatch(spec, args)
}

// dispatch passes a command to the part that answers it: the session itself, or the backend.
func (c *session) dispatch(spec *command.Spec, args [][]byte) {
	switch spec.Class {
	case command.Connection:
		c.connection(spec, args)
	case command.Server:
		c.settle() // the commands before this one must run first
		if c.who.users != c.who.checked {
			c.replyInOrder(errNewUsers)
			return
		}
		switch spec.Name { // these are about this connection or port
		case "raftcask|readmode":
			c.reply(c.readMode(args))
			return
		case "raftcask|read":
			if c.tx.watches() {
				c.reply(errStaleWatch)
				return
			}
		case "acl|whoami":
			c.reply(command.BulkString(c.who.shown()))
			return
		case "acl|log":
			c.reply(c.srv.denials.answer(args, time.Now()))
			return
		}
		// RAFTCASK INIT cannot wait for a leader's users: it changes something only where no cluster
		// exists, and there the user default of the node's own settings is the only one.
		if administers(spec) && spec.Name != "raftcask|init" {
			if refused := c.knowUsers(); refused != nil {
				c.replyInOrder(*refused)
				return
			}
		}
		c.audit(spec, args)
		c.replyInOrder(c.server(command.Call{Spec: spec, Args: args}))
	default:
		if refused := command.Check(spec, args, c.srv.cfg.MaxValueBytes); refused != nil {
			c.reply(*refused)
			return
		}
		c.audit(spec, args)
		c.call(c.withCaller(command.Call{Spec: spec, Args: args}))
	}
}

// errHTTP ends a session without an answer, as in Redis. A web page can make a browser send an HTTP
// request to this port, with Redis commands in its body.
var errHTTP = errors.New("this is an HTTP request, not the Redis protocol: it may come from a web page that tries to send commands")

func isHTTP(name []byte) bool { return command.IsWord(name, "POST") || command.IsWord(name, "HOST:") }

// call adds a command for the backend.
func (c *session) call(call command.Call) {
	b := &c.batch
	b.calls = append(b.calls, call)
	b.order = append(b.order, nil)
	for _, arg := range call.Args {
		b.bytes += len(arg) + wire.ArgOverhead
	}
}

// reply adds a reply that is already known.
func (c *session) reply(r command.Reply) { c.replyIn(r, 0) }

// replyInOrder adds the reply to a command of class Server; all earlier commands have run. If the
// reply is a refusal, it holds for the rest of the pipeline (see exec).
func (c *session) replyInOrder(r command.Reply) {
	if command.IsNotApplied(&r) && !c.independent && !c.tx.open {
		c.refusal, c.refusedAt = &r, time.Now()
	}
	c.reply(r)
}

// replyIn adds a reply, and changes the version of the protocol from that reply on.
func (c *session) replyIn(r command.Reply, proto int) {
	c.batch.order = append(c.batch.order, &direct{r, proto})
}

// settle runs the calls of the batch and renders all replies in order. If the backend runs only the
// first calls, settle flushes their replies, and then runs the other calls.
func (c *session) settle() {
	if len(c.batch.order) == 0 {
		return
	}
	c.srv.commands.Add(uint64(len(c.batch.order)))
	left := c.batch.calls       // not run yet
	var replies []command.Reply // not rendered yet
	run := func() {
		replies = c.exec(left)
		left = left[len(replies):]
		c.weigh(size(replies))
	}
	if len(left) > 0 {
		run()
	}
	for _, d := range c.batch.order {
		if d != nil {
			if d.proto != 0 {
				c.proto = d.proto
			}
			c.say(&d.reply)
			continue
		}
		if len(replies) == 0 {
			if c.out.Flush() != nil {
				c.quit = true // the client has gone
				break
			}
			c.lookAgain()
			run()
		}
		c.say(&replies[0])
		replies = replies[1:]
	}
	c.clearBatch()
	c.lookAgain()
}

// lookAgain calls look if the session has waited for the client to read replies, because the users
// may have changed meanwhile.
func (c *session) lookAgain() {
	if c.out.Waited {
		c.out.Waited = false
		c.look()
	}
}

func size(replies []command.Reply) int {
	n := 0
	for i := range replies {
		n += replies[i].Size()
	}
	return n
}

// exec runs calls, unless an earlier command of the same pipeline was refused. Some clients, such
// as go-redis, send the whole pipeline again if its first reply is "try again". If the rest of the
// pipeline had been executed, it would run twice. So exec also refuses every command that has
// arrived, or begun to arrive, when the refusal is sent. A client may send an endless stream, so
// the refusal does not apply to what is read after refusalTime.
func (c *session) exec(calls []command.Call) []command.Reply {
	if c.refusal != nil {
		return slices.Repeat([]command.Reply{*c.refusal}, len(calls))
	}
	ctx := c.ctx
	if c.srv.paused.Load() != nil {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, pausedTime)
		defer cancel()
		if !c.srv.waitWhilePaused(calls) {
			c.refusal, c.refusedAt = &errPaused, time.Now()
			return slices.Repeat([]command.Reply{errPaused}, len(calls))
		}
		c.look() // the users may have changed during the pause
	}
	begin := time.Now()
	replies := c.submit(calls, func() []command.Reply { return c.runCalls(ctx, calls[:len(calls):len(calls)]) })
	took := time.Since(begin)
	c.srv.stats.ran(calls, replies, took)
	c.srv.slow.look(c, calls[:len(replies)], took)
	c.noteScripts(calls, replies)
	if last := replies[len(replies)-1]; command.IsNotApplied(&last) && !c.independent {
		c.refusal, c.refusedAt = new(last), time.Now()
	} else {
		c.refusal = nil
	}
	return replies
}

// submit passes calls to the backend, and makes sure that each one gets a reply, even after a
// panic. Without a reply, some client libraries would send a command again that may have run.
func (c *session) submit(calls []command.Call, run func() []command.Reply) (replies []command.Reply) {
	defer func() {
		if reason := recover(); reason != nil {
			c.logPanic(reason)
			c.quit = true
			replies = unanswered(len(calls))
		}
	}()
	replies = run()
	if len(replies) == 0 || len(replies) > len(calls) { // nobody can tell which reply belongs to which call
		c.srv.cfg.Logger.Error("the backend gave a wrong number of replies", "calls", len(calls), "replies", len(replies))
		replies = unanswered(len(calls))
	}
	return replies
}

func unanswered(n int) []command.Reply {
	return slices.Repeat([]command.Reply{command.Unknown("internal error, see the log of the node")}, n)
}

// server asks the backend for the reply to a command of class Server.
func (c *session) server(call command.Call) command.Reply {
	ctx := context.WithValue(c.srv.ctx, plainAddrKey{}, c.plainAddr())
	calls, begin := []command.Call{call}, time.Now()
	replies := c.submit(calls, func() []command.Reply { return []command.Reply{c.srv.backend.Server(ctx, call)} })
	c.srv.stats.ran(calls, replies, time.Since(begin))
	return replies[0]
}

func (c *session) clearBatch() {
	clear(c.batch.order)
	c.batch = batch{order: c.batch.order[:0]}
}
