package transport

import (
	"errors"
	"net"
	"runtime"
	"slices"
	"sync"
	"time"

	"github.com/raftcask/raftcask/internal/sys/wait"
)

const (
	// outboxBytes is the size at which the queue of frames is full. Until then it accepts a frame
	// of any size, or a stream of small frames would keep a large one out for ever.
	outboxBytes = 4 << 20

	// writeBytes is the size of one Write: large enough to make system calls rare, small enough to
	// encode under the lock.
	writeBytes = 256 << 10

	// keepBufferBytes is the largest write buffer that is kept for the next Write.
	keepBufferBytes = 1 << 20

	// writeTimeout limits each Write. A long Write gets one more second per MiB.
	writeTimeout = 10 * time.Second
)

// outbox queues the frames of many goroutines. The frames that arrive during a Write are sent
// together with the next Write, so many small frames need few system calls.
type outbox struct {
	wake       wait.Signal // there is a frame in the queue, or the outbox was closed
	shareBytes int         // frames share a Write up to this size
	// writer holds the connection's writer while run has begun and no goroutine writes.
	writer chan *writer

	mu sync.Mutex
	// mu guards the following fields. The writer also holds mu while it encodes frames, so a caller
	// may reuse a payload when its frame has left the queue.
	queue  []frame
	bytes  int           // size of the queue
	room   chan struct{} // closed when the queue has shrunk; nil if nobody waits
	closed bool
}

// writer belongs to the goroutine that has taken it from outbox.writer.
type writer struct {
	conn  net.Conn
	wrote func() // called after each successful write
	buf   []byte
	err   error // of the first write that has failed
}

// newOutbox returns the outbox of a connection of a kind. Control messages share no Write: where a
// link loses large packets, two of them would hang the connection by which the nodes find that out.
func newOutbox(kind Kind) *outbox {
	o := &outbox{wake: wait.NewSignal(), writer: make(chan *writer, 1)}
	if kind != KindControl {
		o.shareBytes = writeBytes
	}
	return o
}

// push queues a frame. If the queue is full, push waits for room. It returns errOutboxFull if the
// channel done is closed first, and errConnDead if the outbox is closed.
func (o *outbox) push(done <-chan struct{}, f frame) error {
	err := o.enqueue(done, f)
	o.wake.Notify()
	return err
}

// pushNow is push, but the caller writes the frame itself unless a write is under way. That saves a
// hand-off. It is for a short frame, when the socket is known to have room.
func (o *outbox) pushNow(done <-chan struct{}, f frame) error {
	if err := o.enqueue(done, f); err != nil {
		return err
	}
	select {
	case w := <-o.writer:
		more := o.writeSome(w) || w.err != nil
		o.writer <- w
		if !more {
			return nil
		}
	default:
	}
	o.wake.Notify()
	return nil
}

func (o *outbox) enqueue(done <-chan struct{}, f frame) error {
	size := frameHeadBytes + len(f.payload)
	for {
		o.mu.Lock()
		if o.closed {
			o.mu.Unlock()
			return errConnDead
		}
		if o.bytes < outboxBytes {
			o.queue = append(o.queue, f)
			o.bytes += size
			o.mu.Unlock()
			return nil
		}
		if o.room == nil {
			o.room = make(chan struct{})
		}
		room := o.room
		o.mu.Unlock()

		select {
		case <-room:
		case <-done:
			return errOutboxFull
		}
	}
}

var errOutboxFull = errors.New("the connection is congested")

// remove takes back a frame. It returns false if the frame was already encoded, or dropped by
// close.
func (o *outbox) remove(id uint64) bool {
	o.mu.Lock()
	defer o.mu.Unlock()
	for i, f := range o.queue {
		if f.id == id {
			o.drop(i, i+1)
			return true
		}
	}
	return false
}

// close drops everything in the queue and refuses new frames. It returns the ids of the dropped
// frames.
func (o *outbox) close() (unsent []uint64) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for _, f := range o.queue {
		unsent = append(unsent, f.id)
	}
	o.closed = true
	o.drop(0, len(o.queue))
	o.wake.Notify()
	return unsent
}

// run writes until the outbox is closed or a write fails. It calls the function wrote after each
// successful write.
func (o *outbox) run(conn net.Conn, wrote func()) error {
	o.writer <- &writer{conn: conn, wrote: wrote}
	for range o.wake {
		runtime.Gosched() // other goroutines can queue their frames first: this makes 64 callers 1.7 times as fast, and a single one not slower
		w := <-o.writer
		for more := true; more; {
			more = o.writeSome(w)
		}
		if errors.Is(w.err, errConnDead) {
			return nil
		}
		if w.err != nil {
			return w.err
		}
		o.writer <- w
	}
	return nil
}

// writeSome makes one Write, and reports whether frames are left for another.
func (o *outbox) writeSome(w *writer) (more bool) {
	if w.err != nil {
		return false
	}
	w.buf, more, w.err = o.take(w.buf[:0])
	if len(w.buf) == 0 {
		return false
	}
	w.err = w.conn.SetWriteDeadline(time.Now().Add(writeTimeout + time.Duration(len(w.buf)>>20)*time.Second))
	if w.err == nil {
		_, w.err = w.conn.Write(w.buf)
	}
	if w.err != nil {
		return false
	}
	w.wrote()
	if cap(w.buf) > keepBufferBytes {
		w.buf = nil
	}
	return more
}

// take encodes the first frames of the queue. It returns errConnDead if the outbox is closed.
func (o *outbox) take(buf []byte) (_ []byte, more bool, err error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.closed {
		return buf, false, errConnDead
	}
	n := 0
	for n < len(o.queue) && (n == 0 || len(buf)+frameHeadBytes+len(o.queue[n].payload) <= o.shareBytes) {
		buf = appendFrame(buf, o.queue[n])
		n++
	}
	o.drop(0, n)
	return buf, len(o.queue) > 0, nil
}

// drop deletes queue[i:j] and lets waiting pushers try again. The caller holds mu.
func (o *outbox) drop(i, j int) {
	for _, f := range o.queue[i:j] {
		o.bytes -= frameHeadBytes + len(f.payload)
	}
	o.queue = slices.Delete(o.queue, i, j) // this also clears the tail, so that payloads can be collected
	if o.room != nil && (i < j || o.closed) {
		close(o.room)
		o.room = nil
	}
}
