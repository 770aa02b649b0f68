package client

import (
	"bufio"
	"errors"
	"fmt"
	"net"
	"runtime"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

// fate says what one try did to a request.
type fate int

const (
	notApplied fate = iota // certainly nothing happened
	answered
	refused // answered with an error that trying again would not change
	unknown // sent but not answered, or answered with UNKNOWN
)

// outcome is the state of one request after a try.
type outcome struct {
	fate    fate
	reply   any   // the answer, for the fate answered
	err     error // the error, for all other fates
	unknown error // error of the first try that may have applied the write; nil if there was none
}

// definite has the error codes that mean: the command was certainly not applied, and another try
// can help.
var definite = set("TRYAGAIN CLUSTERDOWN MOVED READONLY LOADING")

// farewell is the last answer of a node that stops. The node has not executed the commands that it
// leaves unanswered. The method greet asks for a farewell on idle connections too, because a
// command may be on its way to the node.
const farewell = "TRYAGAIN not applied: this node is stopping and reads no more commands"

// These answers mean that a node has not carried out a command, but may have carried out later ones
// on the connection. The client may still repeat the command: the order of different calls does not
// matter, and the function unsettled keeps the order within a call.
const (
	outOfOrder  = "; later commands of the pipeline may have been applied" // ends the answer to a write that was not applied
	notAnswered = "ERR not answered: "                                     // begins the answer to a read
)

// discarded begins the answer to an EXEC that applied nothing. The keys are no longer watched, so
// the transaction must begin again.
const discarded = "EXECABORT Transaction discarded, "

// call is one try: requests that are written together. After the method send, the connection owns
// the call until it closes the channel done, or until the caller calls abandon.
type call struct {
	requests     []request
	outcomes     []outcome
	silenceLimit time.Duration // how long the node may be silent before the client considers it hung; 0 if the call may take long
	delay        time.Duration // how much longer than that, and than AttemptTimeout, the cluster's load may keep the node silent
	reads        bool          // all requests are reads, so another node can answer them if this one hangs
	movable      bool          // each request is a read or has a receipt, so it need not wait behind another call
	renews       bool          // it is a renewal, which may be repeated
	waits        bool          // it is a blocking command, whose silence means nothing
	pops         bool          // Its answers may have jobs.
	began        time.Time     // It is set only if the call pops.
	written      func()        // See operation.written.
	overdue      int           // how often it has had no answer in time; each time doubles the next
	expected     int           // number of answers
	done         chan struct{} // closed when all answers are there, or none will come

	// Guarded by conn.mu.
	got   int       // number of answers so far
	sent  time.Time // zero if the node has certainly read nothing of the call
	bytes int       // size of the requests; 0 until they are sent
	stuck bool      // it was the oldest call when the connection ended for its silence
	left  bool      // nobody waits for the answers any more; they are skipped
}

// conn is a connection that many callers share. One goroutine writes their commands. Another one
// reads the answers, which come in the order of the commands.
//
// The calls in c.queued were certainly not executed. Those in c.flying may have been.
type conn struct {
	node    *node
	net     net.Conn
	in      *bufio.Reader
	hungUp  func() bool   // asks the system whether the server has closed an idle connection; nil if the system cannot tell
	wake    chan struct{} // capacity 1: there is something to write, or the connection has ended
	dead    atomic.Bool   // the connection takes no more calls
	retired atomic.Bool   // the connection ends as soon as no answer is due
	opened  time.Time
	active  atomic.Int64 // when the node last sent a byte, or took a part of a long command; in ns since opened

	redelivers bool     // The node has accepted redeliverCapability.
	onWritten  []func() // The writer owns these; see call.written.

	mu        sync.Mutex
	queued    []*call
	flying    []*call // written and not completely answered
	over      error   // why the connection ended; nil until then
	watched   bool    // the timer is running
	timer     *time.Timer
	due       time.Time // when the timer should fire
	suspected time.Time // when watch last reported the silence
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
	call.left, call.requests, call.outcomes = true, nil, nil
}

// writeSize is the largest number of bytes in one Write. The method take collects about that many.
const writeSize = 256 << 10

// write sends the queued calls. It returns when the connection is over.
func (c *conn) write() {
	var buf []byte
	for range c.wake {
		runtime.Gosched() // other goroutines can add their commands first, so that one system call writes them all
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
				if rest = rest[n:]; len(rest) > 0 { // the node has received a part, so it is not silent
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
	if c.net.SetReadDeadline(time.Now().Add(time.Second)) != nil {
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
	b, now, taken := (*buf)[:0], time.Now(), 0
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
		call.sent, call.bytes = now, len(b)-before
		c.flying = append(c.flying, call)
		if call.written != nil {
			c.onWritten = append(c.onWritten, call.written)
		}
	}
	c.queued = slices.Delete(c.queued, 0, taken)
	*buf = b
	if !c.watched && len(c.flying) > 0 {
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
		if !c.deliver(reply) {
			c.end(errHungUp, false) // nobody asked for this answer, or it was the last one of a retired connection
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
	}
	if call.got++; call.got < call.expected {
		return true
	}
	c.flying[0] = nil // frees the memory of the call
	c.flying = c.flying[1:]
	if !call.left {
		close(call.done)
	}
	return !c.retired.Load() || len(c.flying)+len(c.queued) > 0
}

// classify decides the fate of a request from its answer.
func (c *conn) classify(reply any) outcome {
	text, failed := reply.(errorReply)
	if !failed {
		return outcome{fate: answered, reply: reply}
	}
	switch word := code(string(text)); {
	case definite[word], strings.HasPrefix(string(text), "ERR not applied: ") && strings.HasSuffix(string(text), outOfOrder),
		strings.HasPrefix(string(text), discarded):
		return outcome{fate: notApplied, err: c.node.because(text)}
	case word == "UNKNOWN", strings.HasPrefix(string(text), notAnswered):
		return outcome{fate: unknown, err: c.node.because(text)}
	default:
		return outcome{fate: refused, err: text}
	}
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

// suspicion is how long a node may be silent before the client considers it hung and sends reads
// elsewhere. Nodes answer within milliseconds, but a disk may be slow for a moment. Tests change
// core.suspicion.
const suspicion = 300 * time.Millisecond

func (c *conn) suspicionTime() time.Duration {
	return min(c.node.core.suspicion, c.node.core.opts.AttemptTimeout)
}

// silenceLimitAt returns how long a node may be silent during a try. The first try has number 1.
// The time doubles with each further try.
func (c *conn) silenceLimitAt(try int) time.Duration {
	return min(c.suspicionTime()<<min(try-1, 8), c.node.core.opts.AttemptTimeout)
}

// timePerMiB is how much longer a node may take for each MiB of a write.
const timePerMiB = 100 * time.Millisecond

// lateness is how late the timer may fire. If it fires even later, this process got too little CPU,
// and the node may have answered in time.
const lateness = 100 * time.Millisecond

func (c *conn) watchAfter(d time.Duration) {
	c.due = time.Now().Add(d)
	if c.timer == nil {
		c.timer = time.AfterFunc(d, c.watch)
		return
	}
	c.timer.Reset(d)
}

// watch checks how long the node has been silent while answers are due. The timer calls it. The
// callers cannot check this, because many of them give up before the silence is long enough.
func (c *conn) watch() {
	nodes := c.node.core.nodes
	elsewhere, deposed := nodes.leadsElsewhere(c.node)
	c.mu.Lock()
	if c.over != nil || len(c.flying) == 0 {
		c.watched = false
		c.mu.Unlock()
		return
	}
	now := time.Now()
	if now.Sub(c.due) > lateness || c.hungUp != nil && c.hungUp() { // an answer may be waiting to be read
		c.active.Store(int64(now.Sub(c.opened)))
	}
	front := c.flying[0]
	limit := c.node.core.opts.AttemptTimeout<<min(front.overdue, 8) + time.Duration(front.bytes>>20)*timePerMiB + front.delay
	silence := c.quiet(front, now)
	if silence >= limit {
		if !front.left { // a caller that has left reads this without the lock
			front.stuck = true
		}
		c.mu.Unlock()
		c.end(fmt.Errorf("no answer within %v", limit), false)
		return
	}
	late := silence >= c.suspicionTime()
	untilSuspect := c.suspicionTime() + front.delay - silence
	suspect := untilSuspect <= 0 && front.silenceLimit > 0 && now.Sub(c.suspected) >= c.suspicionTime()
	if suspect {
		c.suspected = now
	}
	c.leaveForLeaderLocked(now, deposed, elsewhere && (suspect || c.node.silent.Load()))
	next := min(limit-silence, c.leaveLateLocked(now))
	if untilSuspect > 0 {
		next = min(next, untilSuspect)
	}
	// The other nodes tell whether a late write waits for a leader that is gone.
	looks := late && !front.reads && !front.waits && !front.left
	switch {
	case !late:
		next = min(next, c.suspicionTime()-silence)
	case looks && silence < c.suspicionTime()+succession:
		next = min(next, discoverSoon)
	}
	c.watchAfter(next)
	c.mu.Unlock()
	// The oldest write may be a long command, or wait for one. It must not hold up the others. So they
	// go again on another connection, and this one takes no more.
	if suspect && !front.reads {
		c.retire()
	}
	if suspect {
		nodes.suspect(c.node)
	} else if looks {
		nodes.look()
	}
}

// quiet returns for how long a call has heard nothing from the node.
func (c *conn) quiet(call *call, now time.Time) time.Duration {
	return min(now.Sub(call.sent), now.Sub(c.opened)-time.Duration(c.active.Load()))
}

// leaveForLeaderLocked ends the calls that the next leader can finish: the writes that were sent
// before this node was deposed, and all that a silent node has left unanswered.
func (c *conn) leaveForLeaderLocked(now, deposed time.Time, silent bool) {
	for _, call := range c.flying {
		outdated := !call.reads && !call.waits && !call.sent.After(deposed)
		if !call.left && (call.movable || call.renews) && (outdated || silent && c.quiet(call, now) >= c.suspicionTime()) {
			call.leave(c.node.because(errReplaced))
			close(call.done)
		}
	}
}

// leaveLateLocked ends the calls whose silenceLimit is over, except for the oldest write. It
// returns when to look again.
func (c *conn) leaveLateLocked(now time.Time) (next time.Duration) {
	next, front := c.suspicionTime(), c.flying[0]
	for _, call := range c.flying {
		if call.left || call.silenceLimit == 0 || !call.reads && (!call.movable || call == front) {
			continue
		}
		if rest := call.silenceLimit + call.delay - c.quiet(call, now); rest > 0 {
			next = min(next, rest)
			continue
		}
		call.leave(c.node.because(fmt.Errorf("no answer within %v", call.silenceLimit+call.delay)))
		close(call.done)
	}
	return next
}
