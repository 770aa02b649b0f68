package transport

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/raftcask/raftcask/internal/sys/wait"
)

const (
	// A callConn probes its peer every probeEvery, and closes the connection when nothing has
	// arrived for deadAfter. Otherwise, after a partition, every call on the connection would wait
	// until its deadline. The probes also keep the peerClock accurate.
	probeEvery = 500 * time.Millisecond
	deadAfter  = 2 * time.Second

	// A frame is never split, so a request of more than apartBytes would hold up all that follow it.
	apartBytes = 64 << 10
)

var (
	errSilent   = fmt.Errorf("nothing was received for %v", deadAfter)
	errConnDead = errors.New("the connection was closed")
)

// Call sends a request to the node at addr (id@host:port), and returns the answer of that node's
// handler for this kind of call. Calls with the same address, kind and group share one connection,
// which Call opens when there is none. Large requests take the one of CallApart. The caller may
// reuse req when Call has returned. For errors, see Outcomes in the package comment.
func (p *Peer) Call(ctx context.Context, addr string, kind Kind, group uint32, req []byte) ([]byte, error) {
	return p.call(ctx, linkKey{addr: addr, kind: kind, group: group, apart: len(req) > apartBytes}, req)
}

// CallApart is Call on a second connection. It is for calls with large answers, which must not hold
// up the others if a link is slow or loses large packets.
func (p *Peer) CallApart(ctx context.Context, addr string, kind Kind, group uint32, req []byte) ([]byte, error) {
	return p.call(ctx, linkKey{addr: addr, kind: kind, group: group, apart: true}, req)
}

func (p *Peer) call(ctx context.Context, key linkKey, req []byte) ([]byte, error) {
	addr, kind := key.addr, key.kind
	if len(req) > p.cfg.MaxMessageBytes {
		return nil, notSent(fmt.Errorf("%s call to %s: request of %d bytes, at most %d are allowed", kind, addr, len(req), p.cfg.MaxMessageBytes))
	}
	l, err := p.link(key)
	if err != nil {
		return nil, notSent(fmt.Errorf("%s call to %s: %w", kind, addr, err))
	}
	// Try twice at most: the first connection may have died while it was idle.
	for range 2 {
		var conn *callConn
		if conn, err = l.get(ctx); err != nil {
			break
		}
		var answer []byte
		if answer, err = conn.call(ctx, req); err == nil {
			return answer, nil
		}
		if !errors.Is(err, errConnDead) || !errors.Is(err, ErrNotSent) {
			break
		}
	}
	if _, ok := errors.AsType[*RemoteError](err); ok {
		return nil, err
	}
	return nil, fmt.Errorf("%s call to %s: %w", kind, addr, err)
}

// callConn is the calling side of one connection. Its goroutines (read, write and watch) end when
// the method fail has closed the connection.
type callConn struct {
	conn     net.Conn
	closer   io.Closer // the socket below conn; closing conn itself could block on the closing message of TLS
	proof    *proof    // the credentials with which link.dial made the connection; nil without TLS
	maxBytes int
	out      *outbox
	brief    bool          // see Kind.brief
	greeted  chan struct{} // closed when the field clock is set
	done     chan struct{} // closed when the field dead is set

	// silentSince is the time of the first write since the peer last sent anything, or nil if there
	// was no such write.
	silentSince atomic.Pointer[time.Time]

	mu sync.Mutex
	// mu guards what follows.
	pending map[uint64]chan callResult // the calls in flight, by id
	lastID  uint64
	clock   peerClock
	retired bool  // the connection finishes its calls, and accepts no new ones
	dead    error // why the connection has ended; set once, in fail
}

// callResult is the outcome of a call. Only the goroutine that removed the call from pending may
// send it.
type callResult struct {
	answer []byte
	err    error
}

// newCallConn starts the goroutines of a connection after its handshake.
func (p *Peer) newCallConn(conn net.Conn, closer io.Closer, kind Kind) (*callConn, bool) {
	c := &callConn{
		conn: conn, closer: closer, maxBytes: p.cfg.MaxMessageBytes, out: newOutbox(kind), brief: kind.brief(),
		greeted: make(chan struct{}), done: make(chan struct{}), pending: make(map[uint64]chan callResult),
	}
	run := func(loop func() error) func() { return func() { c.fail(loop()) } }
	started := p.start(run(c.read)) && p.start(run(c.write)) && p.start(run(c.watch))
	if !started {
		c.fail(net.ErrClosed) // this also ends the goroutines that did start
	}
	return c, started
}

// call sends one request and waits for the answer.
func (c *callConn) call(ctx context.Context, req []byte) ([]byte, error) {
	deadline, limited := ctx.Deadline()
	if limited {
		select {
		case <-c.greeted:
		case <-c.done:
		case <-ctx.Done():
		}
	}
	if err := ctx.Err(); err != nil {
		return nil, notSent(err)
	}
	result, id, clock, err := c.register()
	if err != nil {
		return nil, err
	}
	f := frame{id: id, status: ageOf(ctx), payload: req}
	if limited {
		f.time = clock.deadline(deadline)
	}
	push := c.out.push
	if c.brief && c.silentSince.Load() == nil { // the peer has answered since the last write, so it reads
		push = c.out.pushNow
	}
	if err := push(ctx.Done(), f); err != nil {
		c.withdraw(id, result)
		return nil, notSent(err)
	}
	select {
	case r := <-result:
		return r.answer, r.err
	case <-ctx.Done():
	}
	if c.out.remove(id) {
		c.withdraw(id, result)
		return nil, notSent(ctx.Err())
	}
	if r, ok := c.withdraw(id, result); ok {
		return r.answer, r.err // the answer came at the last moment
	}
	return nil, fmt.Errorf("no answer in time, the outcome is unknown: %w", ctx.Err())
}

// register adds a new call to pending.
func (c *callConn) register() (<-chan callResult, uint64, peerClock, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.dead != nil || c.retired {
		return nil, 0, peerClock{}, notSent(errConnDead)
	}
	c.lastID++
	result := make(chan callResult, 1)
	c.pending[c.lastID] = result
	return result, c.lastID, c.clock, nil
}

// withdraw ends a call whose caller has stopped waiting. If the call was already removed from
// pending, withdraw returns its result.
func (c *callConn) withdraw(id uint64, result <-chan callResult) (callResult, bool) {
	c.mu.Lock()
	_, mine := c.pending[id]
	delete(c.pending, id)
	c.mu.Unlock()
	if mine {
		return callResult{}, false
	}
	return <-result, true // another goroutine is sending the result right now
}

// read hands answers to their callers until the connection breaks.
func (c *callConn) read() error {
	r := bufio.NewReaderSize(hearing{c}, readBufferBytes)
	var head [frameHeadBytes]byte
	for greeted := false; ; greeted = true {
		f, err := readFrame(r, &head, c.maxBytes)
		if err != nil {
			return err
		}
		c.mu.Lock()
		c.clock = peerClock{told: f.time, at: time.Now()}
		result, ok := c.pending[f.id]
		delete(c.pending, f.id)
		c.mu.Unlock()
		if !greeted {
			close(c.greeted)
		}
		if !ok {
			continue // a probe, or a call whose caller has gone
		}
		switch f.status {
		case statusOK:
			result <- callResult{answer: f.payload}
		case statusError:
			result <- callResult{err: &RemoteError{Text: string(f.payload)}}
		case statusLate:
			result <- callResult{err: notSent(wait.ErrLate)}
		default:
			result <- callResult{err: fmt.Errorf("the request was handled, but its answer was lost, the outcome is unknown: %s", f.payload)}
		}
	}
}

// hearing reads from the connection and records that the peer is alive, even in the middle of a
// long answer.
type hearing struct{ c *callConn }

func (h hearing) Read(b []byte) (int, error) {
	n, err := h.c.conn.Read(b)
	if n > 0 {
		h.c.silentSince.Store(nil)
	}
	return n, err
}

func (c *callConn) write() error {
	return c.out.run(c.conn, func() {
		if c.silentSince.Load() == nil {
			c.silentSince.Store(new(time.Now()))
		}
	})
}

// watch probes the peer, and gives up the connection when the peer has fallen silent.
func (c *callConn) watch() error {
	ticker := time.NewTicker(wait.UntilTick(probeEvery))
	defer ticker.Stop()
	dontWait := make(chan struct{}) // push must not wait if the outbox is full: no probe is needed then
	close(dontWait)
	for looked := time.Now(); ; looked = time.Now() {
		select {
		case <-c.done:
			return nil
		case <-ticker.C:
			ticker.Reset(wait.UntilTick(probeEvery))
		}
		if c.finished() {
			return nil
		}
		if c.silent(looked) {
			return errSilent
		}
		if err := c.out.push(dontWait, frame{id: probeID}); errors.Is(err, errConnDead) {
			return err
		}
	}
}

// silent reports whether the peer is to be given up. If the last look was long ago, this process
// was paused, and has had no chance to read what the peer has sent.
func (c *callConn) silent(looked time.Time) bool {
	since := c.silentSince.Load()
	return since != nil && time.Since(*since) > deadAfter && time.Since(looked) <= 2*probeEvery
}

// fail closes the connection and ends its calls. A call whose request was still in the outbox
// returns ErrNotSent. If the connection has ended already, fail does nothing.
func (c *callConn) fail(cause error) {
	c.mu.Lock()
	if c.dead != nil {
		c.mu.Unlock()
		return
	}
	if cause == nil || errors.Is(cause, io.EOF) {
		cause = errConnDead
	}
	c.dead = cause
	close(c.done)
	pending := c.pending
	c.pending = make(map[uint64]chan callResult)
	c.mu.Unlock()

	_ = c.closer.Close() // an error would change nothing
	for _, id := range c.out.close() {
		if result, ok := pending[id]; ok {
			result <- callResult{err: notSent(errConnDead)}
			delete(pending, id)
		}
	}
	for _, result := range pending {
		result <- callResult{err: fmt.Errorf("the connection broke after the request was sent, the outcome is unknown: %w", cause)}
	}
}

// alive reports whether the connection may still work.
func (c *callConn) alive() bool {
	select {
	case <-c.done:
		return false
	default:
		return true
	}
}
