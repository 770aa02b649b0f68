package wire

import (
	"errors"
	"net"
	"strconv"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/raftcask/raftcask/internal/command"
)

const (
	// flushBytes: when this much is rendered, it is flushed even in the middle of a batch.
	flushBytes = 64 << 10
	// A value of borrowBytes or more is not copied into the buffer, but written from where it is.
	borrowBytes = 32 << 10
	// drainStep is how much is written between two signs of life, so that a client that reads a large
	// reply slowly is not cut off.
	drainStep = 256 << 10
	// keepBuffer is the largest buffer that is kept for the next replies.
	keepBuffer = 2 * flushBytes
)

// Writer renders replies and writes them to a connection.
//
// The session, in package resp, renders and flushes. A flush offers the bytes to the socket once,
// without waiting. What the socket does not accept goes to a queue. The drainer writes this queue:
// a goroutine that exists only while the queue is not empty. So the session can continue to read
// from a client that sends a long pipeline before it reads the first reply. With blocking writes,
// both sides would wait for each other. When the queue is full, a flush waits. A client that shows
// no sign of life until the timeout is cut off.
type Writer struct {
	// Stalled, if set, is called when a flush begins to wait, and over when that wait has ended.
	// Meanwhile any goroutine may call alive, which starts the timeout anew.
	Stalled func(alive func()) (over func())
	// Spared is up to how many queued bytes the timeout does not apply, unless memory is scarce or
	// Finish was called.
	Spared int
	// AfterFirstByte, if set, makes the next flush send one byte ahead of the rest. The flush calls it
	// in between, and clears it. It must render nothing.
	AfterFirstByte func()

	conn     net.Conn
	raw      syscall.RawConn       // nil if the connection is not a socket; then everything is queued
	once     func(fd uintptr) bool // the method offerOnce; made only once, so that a flush allocates nothing
	timeout  time.Duration
	maxQueue int
	memory   Memory
	sent     *atomic.Uint64 // bytes flushed, of all connections
	writing  atomic.Bool    // The drainer has begun a write, and has not counted it yet.

	// Rendered and not flushed yet; owned by the session. buf[:sealed] is already in parts.
	buf     []byte
	sealed  int
	parts   [][]byte
	flushed int64 // bytes before those in parts
	ready   int   // bytes in parts
	Waited  bool  // a flush has waited for the client to read; the caller resets this

	mu       sync.Mutex // guards the fields below
	changed  sync.Cond
	queue    [][]byte
	queued   int   // bytes in queue, and those that the drainer is writing
	written  int64 // bytes that the connection has taken
	draining bool
	finished bool      // Finish was called
	lastSign time.Time // of the client's life, while draining
	err      error     // once it is set, nothing is written any more
	offered  int       // how much the socket has accepted in the latest offer
}

// Memory counts the replies that a client has not read.
type Memory interface {
	// Take adds n bytes, or gives them back if n is negative.
	Take(n int64)
	// Scarce reports whether clients must read their replies before more is queued for them.
	Scarce() bool
}

// NewWriter returns a writer that queues about maxQueue bytes at most. It closes the connection if
// the client reads nothing until the timeout has passed. The parameter sent counts the flushed
// bytes.
func NewWriter(conn net.Conn, timeout time.Duration, maxQueue int, memory Memory, sent *atomic.Uint64) *Writer {
	w := &Writer{conn: conn, timeout: timeout, maxQueue: maxQueue, memory: memory, sent: sent}
	w.changed.L = &w.mu
	w.once = w.offerOnce
	if c, ok := conn.(syscall.Conn); ok {
		if raw, err := c.SyscallConn(); err == nil { // otherwise the connection is closed, which the first write will report
			w.raw = raw
		}
	}
	return w
}

// Flush passes everything that is rendered to the socket or the queue. After an error the
// connection is lost, and each flush returns the error.
func (w *Writer) Flush() error {
	w.seal()
	if w.ready == 0 {
		return w.failure()
	}
	if w.AfterFirstByte != nil {
		w.flushFirstByte()
	}
	w.sent.Add(uint64(w.ready))
	w.flushed += int64(w.ready)
	if n := w.offer(); n < w.ready {
		return w.enqueue(n)
	}
	w.reuse()
	return nil
}

// flushFirstByte flushes one byte of the parts, and calls AfterFirstByte.
func (w *Writer) flushFirstByte() {
	after := w.AfterFirstByte
	w.AfterFirstByte = nil
	parts, ready := w.parts, w.ready
	w.buf, w.sealed = nil, 0 // the parts keep the buffer
	w.parts, w.ready = [][]byte{parts[0][:1]}, 1
	_ = w.Flush() // the flush of the rest returns the error
	after()
	parts[0] = parts[0][1:]
	w.parts, w.ready = parts, ready-1
}

// offer writes as much as the socket accepts without waiting, and returns how much that was.
func (w *Writer) offer() (n int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.raw == nil || w.draining || w.err != nil {
		return 0
	}
	w.offered = 0
	if err := w.raw.Write(w.once); err != nil {
		w.err = err
	}
	w.written += int64(w.offered)
	return w.offered
}

func (w *Writer) offerOnce(fd uintptr) (done bool) {
	w.offered, w.err = writeNow(fd, w.parts)
	return true // otherwise the runtime would wait until the socket is writable
}

// seal adds to parts what was rendered since the last seal.
func (w *Writer) seal() {
	if part := w.buf[w.sealed:]; len(part) > 0 {
		w.parts = append(w.parts, part)
		w.ready += len(part)
		w.sealed = len(w.buf)
	}
}

// reuse empties the buffer for the next replies.
func (w *Writer) reuse() {
	clear(w.parts) // otherwise they would keep a borrowed value in memory
	w.parts, w.ready, w.sealed = w.parts[:0], 0, 0
	w.buf = w.buf[:0]
	if cap(w.buf) > keepBuffer {
		w.buf = nil
	}
}

// Rest releases the memory that an idle connection does not need.
func (w *Writer) Rest() {
	if len(w.buf) == 0 {
		w.buf = nil
	}
}

// enqueue passes the parts, without their first n bytes, to the drainer, and waits while too much
// is queued.
func (w *Writer) enqueue(n int) error {
	w.memory.Take(int64(w.ready - n)) // without the lock, because Take may close clients, this one included
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.err != nil {
		w.memory.Take(int64(n - w.ready))
		w.parts = nil
	}
	for _, part := range w.parts {
		skip := min(n, len(part))
		n -= skip
		if part = part[skip:]; len(part) > 0 {
			w.queue = append(w.queue, part)
			w.queued += len(part)
		}
	}
	w.buf = nil // the drainer has it now
	w.reuse()
	if w.err == nil && !w.draining {
		w.draining, w.lastSign = true, time.Now()
		go w.drain()
	}
	if w.fullLocked() && w.Stalled != nil {
		over := w.Stalled(w.alive)
		defer func() {
			w.mu.Unlock() // over may wait for a call of alive
			defer w.mu.Lock()
			over()
		}()
	}
	for w.fullLocked() {
		w.Waited = true
		w.changed.Wait()
	}
	return w.err
}

// fullLocked reports whether a flush must wait. While memory is scarce, it waits until this client's
// own queue is empty.
func (w *Writer) fullLocked() bool {
	return w.err == nil && (w.queued > w.maxQueue || w.queued > 0 && w.memory.Scarce())
}

func (w *Writer) alive() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.lastSign = time.Now()
}

// watchLocked cuts the client off when its time is over. The caller must hold the lock when it calls
// stop. A write deadline would not do, because a connection with TLS is broken after one has passed.
func (w *Writer) watchLocked() (stop func()) {
	var timer *time.Timer
	timer = time.AfterFunc(w.timeout, func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		switch left := w.timeout - time.Since(w.lastSign); {
		case timer == nil:
		case left > 0:
			timer.Reset(left)
		case w.queued <= w.Spared && !w.finished && !w.memory.Scarce():
			timer.Reset(min(w.timeout, time.Second))
		default:
			_ = w.conn.SetWriteDeadline(time.Unix(1, 0)) // fails only on a closed connection
		}
	})
	return func() {
		timer.Stop()
		timer = nil
	}
}

// drain writes the queue until it is empty or the connection fails. Finish waits until drain has
// ended.
func (w *Writer) drain() {
	w.mu.Lock()
	defer w.mu.Unlock()
	stopWatching := w.watchLocked()
	defer stopWatching()
	for w.err == nil && len(w.queue) > 0 {
		parts := w.queue
		w.queue = nil
		w.mu.Unlock()
		err := w.writeParts(parts)
		w.mu.Lock()
		if err != nil && w.err == nil {
			w.err = err
			_ = w.conn.Close() // wakes the session, which may be reading; err already says what failed
		}
	}
	if w.err == nil {
		// The next flush writes to the socket itself again, and must not meet an old deadline.
		w.err = w.conn.SetWriteDeadline(time.Time{})
	}
	w.memory.Take(-int64(w.queued))
	w.queue, w.queued, w.draining = nil, 0, false
	w.changed.Broadcast()
}

func (w *Writer) writeParts(parts [][]byte) error {
	for _, part := range parts {
		for len(part) > 0 {
			w.writing.Store(true)
			n, err := w.conn.Write(part[:min(len(part), drainStep)])
			part = part[n:]
			w.mu.Lock()
			w.queued, w.lastSign = w.queued-n, time.Now()
			w.written += int64(n)
			w.writing.Store(false)
			w.memory.Take(-int64(n))
			w.changed.Broadcast()
			w.mu.Unlock()
			if err != nil {
				return err
			}
		}
	}
	return nil
}

// Finish flushes and waits until everything is written or the connection has failed.
func (w *Writer) Finish() error {
	err := w.Flush()
	w.mu.Lock()
	defer w.mu.Unlock()
	if !w.finished {
		w.finished, w.lastSign = true, time.Now()
	}
	for w.draining {
		w.changed.Wait()
	}
	return errors.Join(err, w.err)
}

// Pending returns how many bytes the client has not taken yet.
func (w *Writer) Pending() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.queued
}

// Rendered returns the bytes of all replies so far. Only the session may call it.
func (w *Writer) Rendered() int64 { return w.flushed + int64(w.ready+len(w.buf)-w.sealed) }

// Written returns how many of these bytes the connection has taken.
func (w *Writer) Written() int64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.written
}

// AwaitWrite returns when Written includes the write that is under way, or after the timeout. A
// client can read a reply and close its connection before that write has returned.
func (w *Writer) AwaitWrite(timeout time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	late := false
	timer := time.AfterFunc(timeout, func() {
		w.mu.Lock()
		defer w.mu.Unlock()
		late = true
		w.changed.Broadcast()
	})
	defer timer.Stop()
	for before := w.written; w.writing.Load() && w.written == before && !late; {
		w.changed.Wait()
	}
}

func (w *Writer) failure() error {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.err
}

// Reply renders r in the given version of the protocol, 2 or 3. It flushes a long reply in parts.
// If such a flush fails, the next one returns the error.
func (w *Writer) Reply(r *command.Reply, proto int) {
	kind := r.Kind()
	if proto == 2 { // RESP2 has fewer types
		switch kind {
		case command.KindSet, command.KindPush, command.KindMap:
			kind = command.KindArray
		case command.KindBool:
			kind = command.KindInt
		}
	} else if (kind == command.KindStrings || kind == command.KindArray) && w.formed(r) {
		return
	}
	switch kind {
	case command.KindSimple:
		w.buf = appendLine(append(w.buf, '+'), r.Text())
	case command.KindError:
		w.buf = appendLine(append(w.buf, '-'), r.Text())
	case command.KindNone:
		w.buf = appendLine(append(w.buf, '-'), command.Unknown("internal error, there is no reply").Text())
	case command.KindInt:
		w.buf = appendNumber(w.buf, ':', r.Int())
	case command.KindBool:
		w.buf = append(w.buf, '#', "ft"[r.Int()], '\r', '\n')
	case command.KindBulk:
		w.bulk(r.Bytes())
	case command.KindNil, command.KindNilArray:
		switch {
		case proto == 3:
			w.buf = append(w.buf, "_\r\n"...)
		case kind == command.KindNil:
			w.buf = append(w.buf, "$-1\r\n"...)
		default:
			w.buf = append(w.buf, "*-1\r\n"...)
		}
	case command.KindDouble:
		w.double(r, proto)
	case command.KindVerbatim:
		w.verbatim(r.Text(), proto)
	case command.KindStrings:
		w.strings(r)
	case command.KindArray:
		w.elements(r, '*', r.Len(), proto)
	case command.KindSet:
		w.elements(r, '~', r.Len(), proto)
	case command.KindPush:
		w.elements(r, '>', r.Len(), proto)
	case command.KindMap:
		w.elements(r, '%', r.Len()/2, proto)
	}
	w.flushLong()
}

// BeginArray announces an array of n elements, which the caller renders itself.
func (w *Writer) BeginArray(n int) { w.buf = appendNumber(w.buf, '*', int64(n)) }

func (w *Writer) elements(r *command.Reply, mark byte, n, proto int) {
	w.buf = appendNumber(w.buf, mark, int64(n))
	elems := r.Elems()
	for i := range elems {
		w.Reply(&elems[i], proto)
	}
}

// formed renders an array that RESP3 shows as a set, a map or pairs. It returns false for any other
// array.
func (w *Writer) formed(r *command.Reply) bool {
	kind, n, elems := r.RESP3()
	switch {
	case elems == nil:
		return false
	case kind == command.KindSet:
		w.buf = appendNumber(w.buf, '~', int64(n))
	case kind == command.KindMap:
		w.buf = appendNumber(w.buf, '%', int64(n/2))
	default:
		w.buf = appendNumber(w.buf, '*', int64(n))
	}
	for elem := range elems {
		w.Reply(&elem, 3)
	}
	return true
}

// strings renders a list. The list may have millions of elements, so it is flushed in parts.
func (w *Writer) strings(r *command.Reply) {
	w.buf = appendNumber(w.buf, '*', int64(r.Len()))
	for elem := range r.All() {
		w.bulk(elem.Bytes())
		w.flushLong()
	}
}

// flushLong flushes if enough is rendered.
func (w *Writer) flushLong() {
	if w.ready+len(w.buf)-w.sealed >= flushBytes {
		_ = w.Flush() // the next flush returns the error
	}
}

func (w *Writer) bulk(b []byte) {
	w.buf = appendNumber(w.buf, '$', int64(len(b)))
	if len(b) >= borrowBytes {
		w.seal()
		w.parts = append(w.parts, b)
		w.ready += len(b)
	} else {
		w.buf = append(w.buf, b...)
	}
	w.buf = append(w.buf, '\r', '\n')
}

func (w *Writer) verbatim(text string, proto int) {
	if proto == 2 {
		w.bulk([]byte(text))
		return
	}
	w.buf = appendNumber(w.buf, '=', int64(len("txt:")+len(text)))
	w.buf = append(append(append(w.buf, "txt:"...), text...), '\r', '\n')
}

func (w *Writer) double(r *command.Reply, proto int) {
	if proto == 2 {
		w.bulk(r.AppendFloat(nil))
		return
	}
	w.buf = append(r.AppendFloat(append(w.buf, ',')), '\r', '\n')
}

func appendNumber(buf []byte, mark byte, n int64) []byte {
	buf = append(buf, mark)
	if 0 <= n && n < 10 {
		return append(buf, '0'+byte(n), '\r', '\n')
	}
	buf = strconv.AppendInt(buf, n, 10)
	return append(buf, '\r', '\n')
}

// appendLine appends text and CRLF. The text may quote a client, so line breaks in it become
// spaces. Otherwise the receiver would take the next line for another reply.
func appendLine(buf []byte, text string) []byte {
	from := len(buf)
	buf = append(buf, text...)
	for i, c := range buf[from:] {
		if c == '\r' || c == '\n' {
			buf[from+i] = ' '
		}
	}
	return append(buf, '\r', '\n')
}
