package logging

import (
	"bytes"
	"io"
	"sync"
	"sync/atomic"
	"time"
)

// maxQueueBytes has room for about 5,000 lines.
const maxQueueBytes = 1 << 20

// Queue is a writer that never blocks. It passes each line on in the background. While 1 MiB of
// lines wait, it drops further ones and counts them.
//
// Its goroutine runs only while lines wait. Nobody waits for the end of that goroutine, because a
// write to a full pipe cannot be interrupted.
type Queue struct {
	// OnGap, if not nil, is told how many lines were dropped, once lines get through again. It may
	// write to the Queue. Set it before the first Write.
	OnGap func(lines uint64)

	to       io.Writer
	dropped  atomic.Uint64
	reported uint64 // the part of dropped that OnGap knows; only the goroutine uses it

	mu    sync.Mutex // guards the fields below
	lines [][]byte
	bytes int
	idle  chan struct{} // closed when the goroutine ends; nil while there is none
	began time.Time     // when the current write began
}

// NewQueue returns a Queue that writes to w, through Lines.
func NewQueue(w io.Writer) *Queue { return &Queue{to: NewLines(w)} }

// Write adds a line, and never fails.
func (q *Queue) Write(line []byte) (int, error) {
	q.Add(line)
	return len(line), nil
}

// Add adds a line. It returns false if the line was dropped.
func (q *Queue) Add(line []byte) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.bytes+len(line) > maxQueueBytes {
		q.dropped.Add(1)
		return false
	}
	q.lines, q.bytes = append(q.lines, bytes.Clone(line)), q.bytes+len(line)
	if q.idle == nil {
		q.idle, q.began = make(chan struct{}), time.Now()
		go q.drain()
	}
	return true
}

// Dropped counts the lines that found no room, or that the writer refused.
func (q *Queue) Dropped() uint64 { return q.dropped.Load() }

// Flush waits until all lines are written, but no longer than timeout. The time that the current
// write has already taken counts, so a writer that hangs delays only the first callers.
func (q *Queue) Flush(timeout time.Duration) {
	q.mu.Lock()
	idle, began := q.idle, q.began
	q.mu.Unlock()
	if idle == nil {
		return
	}
	limit := time.NewTimer(timeout - time.Since(began))
	defer limit.Stop()
	select {
	case <-idle:
	case <-limit.C:
	}
}

func (q *Queue) drain() {
	for {
		line, ok := q.next()
		if !ok {
			return
		}
		if _, err := q.to.Write(line); err != nil {
			q.dropped.Add(1)
		} else if dropped := q.dropped.Load(); dropped > q.reported && q.OnGap != nil && q.empty() {
			q.OnGap(dropped - q.reported)
			q.reported = dropped
		}
	}
}

// next takes the oldest line. If there is none, the goroutine must end.
func (q *Queue) next() (line []byte, ok bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.lines) == 0 {
		close(q.idle)
		q.lines, q.idle = nil, nil
		return nil, false
	}
	line, q.lines[0] = q.lines[0], nil
	q.lines, q.bytes, q.began = q.lines[1:], q.bytes-len(line), time.Now()
	return line, true
}

func (q *Queue) empty() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return len(q.lines) == 0
}
