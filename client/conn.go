package client

import (
	"bufio"
	"errors"
	"net"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// call is one try: requests that are written together. After the method send, the connection owns
// the call until it closes the channel done, or until the caller calls abandon.
type call struct {
	requests []request
	outcomes []outcome
	expected int           // The call needs this many answers.
	done     chan struct{} // It is closed when all answers are there, or none will come.

	// silenceLimit is how long the node may be silent before the client considers it hung. It is 0
	// if the call may take long.
	silenceLimit time.Duration
	// delay is added to silenceLimit and to AttemptTimeout, to allow for the cluster's load.
	delay time.Duration
	// overdue says how often AttemptTimeout is doubled for this call.
	overdue int

	reads    bool // All requests are reads, so another node can answer them if this one hangs.
	movable  bool // Each request is a read or has a receipt, so the call can go on elsewhere.
	renews   bool // The call is a renewal, which may be repeated.
	waits    bool // The call is a blocking command, whose silence means nothing.
	confirms bool // The call confirms or renews jobs.

	pops    bool      // The answers may have jobs.
	began   time.Time // It is set only if the call pops.
	held    *heldJobs // The reader shows it each answer. It may be nil.
	written func()    // If it is not nil, the writer calls it once the requests are in the socket.

	// conn.mu guards the fields below.
	got   int       // This many answers have arrived.
	sent  time.Time // It is zero if the node has certainly read nothing of the call.
	bytes int       // It is the size of the requests, or 0 until they are sent.
	late  bool      // The call had no answer when the connection ended for its silence.
	stuck bool      // The call was late, and the oldest one.
	left  bool      // Nobody waits for the answers any more, so the reader skips them.
}

// conn is a connection that many callers share. One goroutine writes their commands. Another one
// reads the answers, which come in the order of the commands.
//
// The calls in c.queued were certainly not executed. Those in c.flying may have been.
type conn struct {
	node    *node
	net     net.Conn
	in      *bufio.Reader
	opened  time.Time
	wake    chan struct{} // It tells the writer that calls are queued, or that c has ended.
	dead    atomic.Bool   // The connection is lent to no more callers.
	retired atomic.Bool   // The connection ends as soon as no answer is due.

	// hungUp asks the system whether the server has closed an idle connection. It is nil if the
	// system cannot tell.
	hungUp func() bool
	// active says when the node last sent a byte or took a part of a long command, in nanoseconds
	// since opened.
	active atomic.Int64

	redelivers bool     // The node has accepted redeliverCapability.
	knowsModes bool     // The node has accepted a mode of MULTI. Whoever has borrowed c owns this.
	onWritten  []func() // The writer owns these; see call.written.

	mu        sync.Mutex
	queued    []*call
	flying    []*call     // These calls are written, and not completely answered.
	over      error       // It says why the connection has ended, and is nil until then.
	watched   bool        // The timer is running.
	dozes     bool        // The timer is set only for the end of a watch's poll.
	timer     *time.Timer // It calls watch.
	due       time.Time   // The timer should fire then.
	suspected time.Time   // The method watch last reported the silence then.
}

func newConn(n *node, raw net.Conn) *conn {
	c := &conn{node: n, net: raw, hungUp: hangUpCheck(raw), wake: make(chan struct{}, 1), opened: time.Now()}
	c.in = bufio.NewReaderSize(c, 32<<10)
	return c
}

// Read is for the buffered reader c.in. It notes when the node last sent something.
func (c *conn) Read(p []byte) (int, error) {
	n, err := c.net.Read(p)
	if n > 0 {
		c.active.Store(int64(time.Since(c.opened)))
		if c.node.silent.Load() {
			c.node.core.nodes.heard(c.node)
		}
	}
	return n, err
}

// send queues a call. If it returns an error, the connection has ended and nothing was sent.
func (c *conn) send(call *call) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case c.over != nil:
		return c.over
	case c.retired.Load(): // the connection is about to end
		return errHungUp
	}
	c.queued = append(c.queued, call)
	c.notify()
	return nil
}

func (c *conn) notify() {
	select {
	case c.wake <- struct{}{}:
	default:
	}
}

// abandon takes back a call for which nobody waits any more. It returns false if the call has
// already ended.
func (c *conn) abandon(call *call, err error) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	select {
	case <-call.done:
		return false
	default:
	}
	call.leave(err)
	return true
}

// leave ends a call early: it decides the fate of the requests without an answer. The caller must
// hold conn.mu.
func (call *call) leave(err error) {
	lost := outcome{fate: unknown, err: err}
	if call.sent.IsZero() {
		lost.fate = notApplied
	}
	for i := call.got; i < call.expected; i++ {
		call.outcomes[i] = lost
	}
	call.left = true
	call.requests = nil
	call.outcomes = nil
}

// writeSize is the largest number of bytes in one Write. The method take collects about that many.
const writeSize = 256 << 10

// write sends the queued calls. It returns when the connection is over.
func (c *conn) write() {
	var buf []byte
	for range c.wake {
		// Let other goroutines add their commands, so that one system call writes them all.
		runtime.Gosched()
		for {
			more, err := c.take(&buf)
			if err != nil {
				c.end(err, false)
				return
			}
			if !more {
				break
			}
			for rest := buf; len(rest) > 0; {
				n, err := c.net.Write(rest[:min(len(rest), writeSize)])
				if err != nil {
					c.readOut(err)
					return
				}
				rest = rest[n:]
				if len(rest) > 0 { // the node has received a part, so it is not silent
					c.active.Store(int64(time.Since(c.opened)))
				}
			}
			for _, written := range c.onWritten {
				written()
			}
			c.onWritten = nil
		}
		if cap(buf) > 4*writeSize {
			buf = nil
		}
	}
}

// readOut handles a failed write. The reader gets another second to find a farewell, which would
// prove that the node has not executed the unanswered commands.
func (c *conn) readOut(err error) {
	c.dead.Store(true)
	deadlineErr := c.net.SetReadDeadline(time.Now().Add(time.Second))
	if deadlineErr != nil {
		c.end(err, false)
	}
}

var errHungUp = errors.New("the node has closed the connection")

// take moves queued calls into buf. It returns false if there are none.
func (c *conn) take(buf *[]byte) (bool, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case c.over != nil:
		return false, c.over
	case len(c.queued) == 0:
		return false, nil
	case len(c.flying) == 0 && c.hungUp != nil && c.hungUp():
		return false, errHungUp
	}
	b := (*buf)[:0]
	now := time.Now()
	taken := 0
	for _, call := range c.queued {
		if len(b) >= writeSize {
			break
		}
		taken++
		if call.left {
			continue
		}
		before := len(b)
		for i := range call.requests {
			b = appendCommand(b, &call.requests[i])
		}
		call.sent = now
		call.bytes = len(b) - before
		c.flying = append(c.flying, call)
		if call.written != nil {
			c.onWritten = append(c.onWritten, call.written)
		}
	}
	c.queued = slices.Delete(c.queued, 0, taken)
	*buf = b
	if (!c.watched || c.dozes) && len(c.flying) > 0 {
		c.dozes = false
		c.watched = true
		c.watchAfter(c.suspicionTime())
	}
	return true, nil
}

// read hands each answer to its call. It returns when the connection is over.
func (c *conn) read() {
	for {
		reply, err := readReply(c.in, 0)
		if err != nil {
			c.end(err, false)
			return
		}
		if reply == errorReply(farewell) {
			c.end(errorReply(farewell), true)
			return
		}
		goesOn := c.deliver(reply)
		if !goesOn { // nobody asked for this answer, or it was the last of a retired connection
			c.end(errHungUp, false)
			return
		}
	}
}

// deliver passes a reply to the oldest call that still waits for one. If it returns false, the
// connection must end.
func (c *conn) deliver(reply any) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.flying) == 0 {
		return false
	}
	call := c.flying[0]
	if !call.left {
		call.outcomes[call.got] = c.classify(reply)
		call.held.note(&call.requests[call.got], &call.outcomes[call.got])
	}
	call.got++
	if call.got < call.expected {
		return true
	}
	c.flying[0] = nil // frees the memory of the call
	c.flying = c.flying[1:]
	if !call.left {
		close(call.done)
	}
	return !c.retired.Load() || len(c.flying)+len(c.queued) > 0
}

// end closes the connection and decides the fate of every call on it. The parameter unread says
// that the server has not executed the unanswered commands.
func (c *conn) end(err error, unread bool) {
	c.mu.Lock()
	if c.over != nil {
		c.mu.Unlock()
		return
	}
	c.dead.Store(true)
	c.over = err
	idle := len(c.flying) == 0
	if !unread && slices.ContainsFunc(c.flying, (*call).harmsIfLate) {
		c.reset() // before a caller learns of the end, and sends its next write
	}
	because := c.node.because(err)
	for _, call := range append(c.flying, c.queued...) {
		if !call.left {
			if unread {
				call.sent = time.Time{}
			}
			call.leave(because)
			close(call.done)
		}
	}
	c.flying, c.queued = nil, nil
	if c.timer != nil {
		c.timer.Stop()
	}
	c.notify()
	c.mu.Unlock()
	_ = c.net.Close() // err is the error that matters
	c.node.core.nodes.ended(c, err, idle || unread)
}

// harmsIfLate reports whether the call could undo a newer write. A confirmation cannot, and its job
// would come twice without it.
func (call *call) harmsIfLate() bool { return !call.reads && !call.confirms }

// reset closes the socket, and discards what the node has not received. After a plain close, the
// kernel would go on sending, and deliver a command minutes later when a partition ends. reset does
// nothing if the connection is not TCP.
func (c *conn) reset() {
	socket := c.net
	for {
		wrapper, wraps := socket.(interface{ NetConn() net.Conn })
		if !wraps {
			break
		}
		socket = wrapper.NetConn()
	}
	if tcp, ok := socket.(interface{ SetLinger(seconds int) error }); ok {
		_ = tcp.SetLinger(0) // it fails only if the socket is closed
		_ = socket.Close()   // not through TLS, whose last message may wait for room
	}
}

// retire ends the connection when no answer is due any more.
func (c *conn) retire() {
	c.mu.Lock()
	c.dead.Store(true)
	c.retired.Store(true)
	idle := len(c.flying)+len(c.queued) == 0
	c.mu.Unlock()
	if idle {
		c.end(errHungUp, false)
	}
}

// discard immediately ends a connection on which nobody waits for an answer.
func (c *conn) discard() {
	c.retired.Store(true)
	c.end(errHungUp, false)
}
