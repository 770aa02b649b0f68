package resp

import (
	"bytes"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"time"
	"unsafe"

	"github.com/raftcask/raftcask/internal/api/resp/internal/wire"
	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/dispatch"
	"github.com/raftcask/raftcask/internal/dispatch/pubsub"
	"github.com/raftcask/raftcask/internal/dispatch/redeliver"
	"github.com/raftcask/raftcask/internal/sys/rawtcp"
	"github.com/raftcask/raftcask/internal/sys/transition"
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
	srv      *Server
	conn     socket // shared
	id       int64
	created  time.Time
	plain    bool // the client came through Config.PlainAddr, and the other address has TLS
	sentinel bool // the client came through the Sentinel port

	inlet   *rawtcp.Inlet // see keepOrder
	client  *dispatch.Client
	parser  wire.Parser
	out     *wire.Writer
	batch   batch
	weighed int64 // what the method weigh has added to the client's memory

	deliveries         *redeliver.Conn // may be nil
	saidQuit           bool
	hasWorkerKeepAlive bool

	proto   int   // 2 or 3, for the next reply that is rendered
	quit    bool  // the session parses no more commands
	dropped bool  // the session sends no more replies; see drop
	failed  error // why the session must end, such as a protocol error

	wantsFarewell bool      // the client accepts the farewell at any time; see leave
	leaveBy       time.Time // not zero: the server closes; see leave

	mode       dispatch.Mode
	tx         transaction
	lastQueued int  // the commands of the last transaction; the next one probably has as many
	collected  int  // bytes of the replies that EXEC has collected so far
	nowhere    bool // SELECT was refused
	mute       bool // the client wants no replies
	skip       int  // how many replies the client does not want

	monitor   *dispatch.Request // the client has sent MONITOR, and no RESET since
	caching   caching
	listening listening
	recheck   bool // the rights to listen must be checked before the next message

	refusal   *command.Reply // the reply to the rest of a refused pipeline; see exec
	refusedAt time.Time
	// independent: after a refusal, the client does not send the whole pipeline again; see exec.
	independent bool

	unauthenticated atomic.Bool                  // the client has not logged in; shared
	reserved        atomic.Bool                  // the session is in Server.reserve; shared
	administered    atomic.Bool                  // it has run an administrator's command there; shared
	lastActive      atomic.Int64                 // Unix ms; shared
	lastSpec        atomic.Pointer[command.Spec] // shared
	commands        atomic.Uint64                // how many the client has sent; shared
	profile         profile                      // shared
	listener        *pubsub.Listener             // shared
}

// batch has the commands that were parsed and not answered yet.
type batch struct {
	calls dispatch.Batch
	order []*direct // the replies in order; nil stands for the backend's reply to the next call
	bytes int       // memory that the arguments of calls, and the replies in order, take

	writes bool // one of the calls may write
}

func (b *batch) full() bool { return len(b.order) >= maxBatch || b.bytes >= maxBatchBytes }

// added notes that a call with so many bytes was added to calls.
func (b *batch) added(bytes int, writes bool) {
	b.order, b.bytes, b.writes = append(b.order, nil), b.bytes+bytes, b.writes || writes
}

func (b *batch) clear() {
	clear(b.order)
	*b = batch{order: b.order[:0]}
}

// argBytes returns the memory that arguments take.
func argBytes(args [][]byte) (n int) {
	for _, arg := range args {
		n += len(arg) + wire.ArgOverhead
	}
	return n
}

// direct is a reply that needs no backend.
type direct struct {
	reply command.Reply
	proto int // the version of the protocol from this reply on; 0 changes nothing
	// watch, if it is not nil, is a WATCH among the calls. Its reply comes from that of the backend.
	watch *dispatch.Request
}

func newSession(srv *Server, conn net.Conn, id int64, port portKind) *session {
	_, secure := conn.(*tls.Conn)
	sentinel := port == sentinelPort
	c := &session{
		srv: srv, conn: socket{Conn: conn}, id: id, created: time.Now(), proto: 2, plain: port == plainPort && srv.cfg.TLS != nil,
		parser:  wire.NewParser(srv.cfg.MaxValueBytes, srv.cfg.MaxCommandBytes),
		profile: profile{clientInfo: clientInfo{proto: 2}}, sentinel: sentinel,
	}
	local := conn.LocalAddr().Network() == "unix" || Local(conn.RemoteAddr().String(), conn.LocalAddr().String())
	from := dispatch.Origin{
		Addr: conn.RemoteAddr(), Local: local, TLS: secure, Certified: secure && srv.cfg.Certified, KeepsLogin: true,
		Closing: srv.open.Done(), Disconnect: c.conn.disconnect, Refuses: c.refuses, Changed: c.userChanged,
		Sleep: c.sleep, Interrupt: c.conn.interrupt, Watch: c.watchHeld, ReadAhead: c.readBeside, FindRenewals: c.findRenewals,
		KeepAlive: c.usualKeepAlive,
		Describe: func() (string, bool) {
			return strings.TrimSuffix(c.describe(time.Now(), maxLoggedName), "\n"), c.tx.open
		},
	}
	if c.plain {
		from.PlainAddr = conn.LocalAddr().String()
	}
	hub := srv.dispatcher.Hub()
	if sentinel {
		from.Port, from.Sentinel, hub = "Sentinel", true, srv.dispatcher.SentinelHub()
	}
	c.client = srv.dispatcher.NewClient(srv.ctx, from)
	c.client.Socket, c.client.Pipelined = c.conn.transport(), true
	c.conn.client = c.client
	c.listener = hub.NewListener(owner{&c.conn})
	c.listener.Audience = pubsub.Audience{TLS: secure, PlainAddr: from.PlainAddr}
	c.out = wire.NewWriter(conn, srv.cfg.WriteTimeout, srv.cfg.MaxPendingBytes, &c.client.Memory, &srv.bytesOut)
	c.out.Stalled, c.out.Spared = c.stalled, srv.sparedBytes
	c.deliveries = c.client.TrackDeliveries(c.progress)
	c.lastActive.Store(c.created.UnixMilli())
	c.client.Look()
	if c.inlet = srv.intake.Add(rawtcp.Socket(conn)); secure {
		c.setUnauthenticated(true) // until the TLS handshake has succeeded
	} else {
		c.inlet.Expect()
	}
	return c
}

// usualKeepAlive implements dispatch.Origin.KeepAlive.
func (c *session) usualKeepAlive() net.KeepAliveConfig {
	if c.hasWorkerKeepAlive {
		return workerKeepAlive
	}
	return keepAlive
}

// run serves the connection until either side ends it. If TLS is optional and the client begins
// with it, run leaves the socket open, and returns the connection for another session.
func (c *session) run() (secure net.Conn) {
	defer c.client.Close()
	defer func() {
		if secure == nil {
			_ = c.conn.Close() // everything was written, or the connection is lost
		}
	}()
	defer func() {
		if reason := recover(); reason != nil {
			c.client.LogPanic(reason)
			c.deliveries.Close(c.srv.ctx, redeliver.Failed)
			_ = c.conn.Close() // so that Finish does not wait for the client to read
			_ = c.out.Finish() // the connection is closed
		}
	}()
	err := c.serve()
	c.inlet.Close()
	if flushErr := c.out.Finish(); err == nil {
		err = flushErr
	}
	c.endDeliveries(err)
	switch optional, _ := c.conn.Conn.(*transition.Conn); {
	case errors.Is(err, transition.ErrHandshake):
		return optional.TLS()
	case c.failed != nil:
		c.srv.limitedLog.Info("a Redis client sent invalid RESP, so its connection is closed", "client", c.conn.RemoteAddr(), "error", err)
		linger(c.srv.open, c.conn.Conn, time.Now().Add(lingerTime))
	case err != nil:
		c.srv.limitedLog.Debug("a Redis client was lost", "client", c.conn.RemoteAddr(), "error", err)
	case !c.leaveBy.IsZero():
		linger(c.srv.ctx, c.conn.Conn, c.leaveBy)
	case c.quit:
		linger(c.srv.open, c.conn.Conn, time.Now().Add(lingerTime))
	}
	return nil
}

// serve reads, answers and flushes in turn. It returns nil if the client has disconnected or sent
// QUIT, or if the server closes.
func (c *session) serve() error {
	defer c.listener.Close()
	if err := c.handshake(); err != nil {
		return err
	}
	for !c.quit {
		if c.conn.ahead.bytes == 0 && !c.parser.Midway() {
			c.deliveries.Flushed()
		}
		n, err := c.read()
		if n > 0 {
			c.take(n)
			for more := c.readRest(); more > 0; more = c.readRest() {
				c.take(more)
			}
			c.inlet.Expect() // the client may send more before Flush has returned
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
			c.noteInputEnd(err) // the end may have crossed a reply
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
	c.client.Look()
	c.client.ForgetAnswers()
	c.answer()
}

// readRest reads more of a refused pipeline before the refusal is sent, so that exec refuses these
// commands too. It returns 0 if nothing was refused, or if nothing arrives for restTime.
func (c *session) readRest() int {
	if c.refusal == nil || c.quit || c.failed != nil || c.conn.readUntil(time.Now().Add(restTime), true) != nil {
		return 0
	}
	n, _ := c.conn.Read(c.parser.Space()) // the next read returns the error again, unless it was the deadline
	return n
}

// read waits for input. If there has been none for a while, it releases large buffers and continues
// to wait.
func (c *session) read() (int, error) {
	for {
		if since, unauthenticated := c.client.Unauthenticated(); unauthenticated && time.Since(since) >= c.srv.loginTimeout {
			return 0, errLoginTimeout
		}
		c.weigh(0)
		if err := c.arm(c.parser.Large()); err != nil {
			return 0, err
		}
		c.inlet.Expect()
		n, err := c.conn.Read(c.parser.Space())
		if n > 0 || !errors.Is(err, os.ErrDeadlineExceeded) {
			return n, err
		}
		if c.mustLeave() {
			return 0, errClosing
		}
		c.srv.dispatcher.Pace()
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

var errLoginTimeout = errors.New("the client has not logged in")

// arm sets or removes the deadline of the next read. A read has a deadline only if the client still
// has to log in, or if an idle session could release memory (the parameter on).
func (c *session) arm(on bool) error {
	var deadline time.Time
	switch since, unauthenticated := c.client.Unauthenticated(); {
	case unauthenticated:
		deadline = since.Add(c.srv.loginTimeout)
	case on:
		deadline = time.Now().Add(idleTime)
	case !c.conn.armed && !c.srv.closed():
		return nil
	}
	return c.conn.readUntil(deadline, c.refusal != nil)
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
			c.endCaching(args[0])
		}
		if c.batch.full() {
			c.finishBatch()
		}
	}
	c.inlet.Taken()
	c.finishBatch()
	c.afterWrites()
	c.afterSubscribing()
}

// next parses the next command. It waits for a CPU slot if the command has very many arguments.
func (c *session) next() (wire.Event, error) {
	event, err := c.parser.Next()
	if event != wire.Part {
		return event, err
	}
	c.inlet.Taken()
	slot := c.srv.cfg.CPUSlots.Slot()
	defer slot.End()
	for event == wire.Part {
		// The list of arguments grows in large steps. So each is counted before it is taken, and a
		// client that was closed while it waited takes no further one.
		c.weigh(c.parser.Growth())
		if slot.Take(); c.client.Memory.Closed() {
			c.quit, c.parser.Args = true, nil
			return wire.More, nil
		}
		event, err = c.parser.Next()
	}
	return event, err
}

// command adds one command to the batch.
func (c *session) command(args [][]byte) {
	if c.client.Void() { // the connection must end, because client libraries log in again only on a new one
		c.failed = errVoidLogin
		if c.wantsFarewell { // the farewell also says that nothing after this command was executed
			c.refuse(farewell)
			return
		}
		c.refuse(errNewUsers)
		return
	}
	r, refused := c.admit(args)
	switch {
	case refused == nil:
	case bytes.HasPrefix(args[0], []byte("\x16\x03")): // the first record of a TLS handshake
		c.srv.limitedLog.Warn("a Redis client speaks TLS, and this port has none (--tls-cert)", "client", c.conn.RemoteAddr())
		c.refuse(command.Err("ERR this port has no TLS"))
		return
	case isHTTP(args[0]):
		c.failed = errHTTP
		return
	case command.IsWord(args[0], "EXEC") && len(args) > 1: // such an EXEC also ends the transaction
		c.refuseExec(command.Err("EXECABORT Transaction discarded because of: wrong number of arguments for 'exec' command"))
		return
	case c.tx.open && isExec(args):
		c.refuseExec(*refused)
		return
	case modeOf(args) != command.TxPlain:
		c.refuseMulti(*refused, modeOf(args))
		return
	default:
		c.refuse(*refused)
		return
	}
	if !c.hasPlaceFor(r.Spec()) {
		c.turnAway()
		return
	}
	c.keepOrder(r)
	defer c.endArrival()
	c.lastSpec.Store(r.Spec())
	c.listening.synced = c.listening.synced && r.Spec().Class == command.Connection
	if c.tx.open && !r.Spec().Is(command.NotQueued) {
		c.queue(r)
		return
	}
	awaited := c.track(r)
	c.route(r)
	for _, key := range awaited {
		c.listener.Confirm(key)
	}
}

// refuses returns the reply to a command that the state of the connection forbids, or nil.
func (c *session) refuses(spec *command.Spec) *command.Reply {
	switch {
	case c.nowhere && spec.Class.Data():
		return &errNowhere
	case c.profile.proto == 2 && c.listener.Subscribed() && !spec.Is(command.WhileSubscribed):
		// In RESP2 a client could not distinguish the command's reply from a message.
		return new(command.Err("ERR Can't execute '" + spec.Name +
			"': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are allowed in this context"))
	case c.monitor != nil && spec.Class.Data():
		return &errMonitoring
	case c.sentinel && spec.Name == "publish":
		return &errOnlyHello
	case c.sentinel: // --redis-mode is about the Redis port
		return nil
	case c.srv.dispatcher.Policy().NoCluster:
		return c.srv.lacks(spec)
	}
	return nil
}

// route passes a command to the part that answers it: the session itself, or the dispatcher.
func (c *session) route(r dispatch.Request) {
	spec := r.Spec()
	if r.Blocks() {
		c.await(r)
		return
	}
	if spec.Class.Data() {
		writes := spec.Class == command.Write
		if writes && c.tx.asking > 0 { // see watch
			c.finishBatch()
		}
		if refused := c.client.Add(&c.batch.calls, r); refused != nil {
			c.reply(*refused)
			return
		}
		c.batch.added(argBytes(r.Args()), writes)
		return
	}
	if answer := ownCommand(spec); answer != nil {
		c.client.Own(r, func() { answer(c, r) })
		return
	}
	c.finishBatch() // the commands before this one must run first
	if c.dropped {
		return
	}
	if spec.Name == "raftcask|read" && c.tx.watches() {
		c.reply(errStaleWatch)
		return
	}
	c.weigh(argBytes(r.Args()))
	reply := c.client.Answer(r)
	c.quit = c.quit || c.client.Broken()
	if c.client.Interrupted() {
		c.drop()
	}
	if command.IsNotApplied(&reply) {
		c.refuseRest(reply)
	}
	c.reply(reply)
}

// errHTTP ends a session without an answer, as in Redis. A web page can make a browser send an HTTP
// request to this port, with Redis commands in its body.
var errHTTP = errors.New("this is an HTTP request, not the Redis protocol: it may come from a web page that tries to send commands")

func isHTTP(name []byte) bool { return command.IsWord(name, "POST") || command.IsWord(name, "HOST:") }

// reply adds a reply that is already known.
func (c *session) reply(r command.Reply) {
	if r.Outcome() == command.OutcomeNoLeader {
		c.refuseRest(r)
	}
	c.replyIn(r, 0)
}

// refuseRest makes a refusal hold for the commands of its pipeline that have not run; see exec.
func (c *session) refuseRest(r command.Reply) {
	if !c.independent && !c.tx.open {
		c.refusal, c.refusedAt = new(r), time.Now()
	}
}

// replyIn adds a reply, and changes the version of the protocol from that reply on.
func (c *session) replyIn(r command.Reply, proto int) { c.add(&direct{reply: r, proto: proto}) }

func (c *session) add(d *direct) {
	c.batch.order = append(c.batch.order, d)
	c.batch.bytes += dispatch.Footprint(&d.reply)
	c.weigh(0)
}

// finishBatch runs the calls of the batch and renders all replies in order. If the backend runs
// only the first calls, finishBatch flushes their replies, and then runs the other calls.
func (c *session) finishBatch() {
	if len(c.batch.order) == 0 {
		return
	}
	c.countCommands(len(c.batch.order))
	var replies []command.Reply // not rendered yet
	run := func() {
		replies = c.exec(&c.batch.calls)
		c.weigh(size(replies))
	}
	if c.batch.calls.Len() > 0 {
		run()
	}
	c.checkWorker()
	for _, d := range c.batch.order {
		if d != nil && d.watch == nil {
			c.dropInsteadOf(&d.reply)
			if c.dropped {
				break
			}
			if d.proto != 0 {
				c.proto = d.proto
			}
			c.say(&d.reply)
			continue
		}
		if len(replies) == 0 {
			c.deliveries.Rendered(c.out.Rendered())
			if c.out.Flush() != nil {
				c.quit = true // the client has gone
				break
			}
			c.lookAgain()
			run()
			c.checkWorker()
		}
		if d != nil {
			replies[0] = c.noteWatched(d.watch, replies[0])
		}
		c.dropInsteadOf(&replies[0])
		if c.dropped {
			break
		}
		c.say(&replies[0])
		replies = replies[1:]
	}
	if slices.ContainsFunc(replies, func(r command.Reply) bool { return !r.IsErr() }) { // a dropped reply may have a job
		c.deliveries.Close(c.srv.ctx, redeliver.Failed)
	}
	c.deliveries.Rendered(c.out.Rendered())
	c.batch.clear()
	c.lookAgain()
}

// lookAgain calls Look if the session has waited for the client to read replies, because the users
// may have changed meanwhile.
func (c *session) lookAgain() {
	if c.out.Waited {
		c.out.Waited = false
		c.client.Look()
	}
}

// size returns the memory of replies. For a long array of short values, most of it is in the
// elements themselves.
func size(replies []command.Reply) int {
	n := 0
	for i := range replies {
		n += replies[i].Size() + elements(&replies[i])*int(unsafe.Sizeof(replies[i]))
	}
	return n
}

func elements(r *command.Reply) int {
	elems := r.Elems()
	n := len(elems)
	for i := range elems {
		n += elements(&elems[i])
	}
	return n
}

// exec runs calls, unless an earlier command of the same pipeline was refused. Some clients, such
// as go-redis, send the whole pipeline again if its first reply is "try again". If the rest of the
// pipeline had been executed, it would run twice. So exec also refuses every command that has
// arrived, or begun to arrive, when the refusal is sent. A client may send an endless stream, so
// the refusal does not apply to what is read after refusalTime.
func (c *session) exec(calls *dispatch.Batch) []command.Reply {
	if c.dropped {
		return calls.Refuse(farewell)
	}
	if c.refusal != nil {
		return calls.Refuse(*c.refusal)
	}
	mode := c.mode
	mode.Stale = mode.Stale && !c.tx.watches()
	replies := c.client.Run(calls, mode)
	c.quit = c.quit || c.client.Broken()
	// During a pause each further batch would wait again, and might run after its client has given
	// up.
	if last := &replies[len(replies)-1]; command.IsNotApplied(last) && (!c.independent || c.srv.dispatcher.Paused()) {
		c.refusal, c.refusedAt = new(*last), time.Now()
	}
	return replies
}

// weighStep is the unit in which a session's own memory is counted. Most sessions hold less, and
// count as 0.
const weighStep = 64 << 10

// held returns the memory of the parser, the commands that run, a queued transaction, the client's
// names, and the replies that are not rendered.
func (c *session) held() int {
	return c.parser.Held() + c.batch.bytes + c.tx.held() + c.collected + c.profile.held()
}

// weigh counts what the session holds now, and so many bytes more. If the client is closed for
// that, weigh sets quit.
func (c *session) weigh(more int) {
	now := int64(c.held()+more) / weighStep * weighStep
	if now != c.weighed {
		c.client.Memory.Take(now - c.weighed)
		c.quit = c.quit || now > c.weighed && c.client.Memory.Closed()
		c.weighed = now
	}
}
