package propose

import (
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// requestQueue holds the requests that wait for the proposer, up to a number of bytes. The
// writes of clients enter a full queue too: they would keep their memory wherever they waited, and
// only here is the order fair. The queue also knows every request that is not complete, so that
// each ends in time.
type requestQueue struct {
	limit int64        // large requests may use only half of it
	bytes atomic.Int64 // total size of the requests that are not completely evaluated

	renewals   atomic.Int64            // how many of these requests renew
	evaluating atomic.Pointer[request] // the request whose operations run now, or nil

	mu      sync.Mutex
	closed  bool
	waiting waiting
	open    map[*request]struct{} // all requests that are not complete
}

// smallRequests of equal size would fill the queue. One that is so small enters even a full queue:
// each client has only one at a time.
const smallRequests = 1 << 16

// add queues a request.
func (q *requestQueue) add(r *request) error {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.closed {
		return fmt.Errorf("%w: the node is closing", ErrNotLeader)
	}
	limit := q.limit
	if r.large {
		limit /= 2
	}
	exempt := r.renews || r.awaited || r.bytes <= q.limit/smallRequests
	if waiting := q.bytes.Load(); waiting > 0 && waiting+r.bytes > limit && !exempt {
		return fmt.Errorf("%w: %d KiB of writes are waiting already", ErrOverloaded, waiting>>10)
	}
	q.bytes.Add(r.bytes)
	if r.renews {
		q.renewals.Add(1)
	}
	q.waiting.add(r)
	q.open[r] = struct{}{}
	return nil
}

// take removes and returns the waiting requests, as a list linked by request.queued. The caller
// must call q.left for each request that no longer waits.
func (q *requestQueue) take() *request {
	q.mu.Lock()
	defer q.mu.Unlock()
	r := q.waiting.head
	q.waiting = waiting{}
	return r
}

// left subtracts the bytes of a request that no longer waits.
func (q *requestQueue) left(r *request) {
	q.bytes.Add(-r.bytes)
	if r.renews {
		q.renewals.Add(-1)
	}
}

// empty reports whether nothing waits.
func (q *requestQueue) empty() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.waiting.head == nil
}

// len returns the number of requests that wait and were not taken yet.
func (q *requestQueue) len() int {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.waiting.requests
}

// finish wakes the caller of a complete request.
func (q *requestQueue) finish(r *request) {
	q.forget(r)
	close(r.done) // a request completes once
}

// forget removes a complete request from q.open.
func (q *requestQueue) forget(r *request) {
	q.mu.Lock()
	defer q.mu.Unlock()
	delete(q.open, r)
}

// outstanding returns the requests whose deadline is before the given time. For the zero time, it
// returns all requests. Some may be complete before the caller looks at them.
func (q *requestQueue) outstanding(before time.Time) []*request {
	q.mu.Lock()
	defer q.mu.Unlock()
	var rs []*request
	for r := range q.open {
		if before.IsZero() || r.deadline.Before(before) {
			rs = append(rs, r)
		}
	}
	return rs
}

// refuseAll refuses all operations that are not evaluated yet. They are certainly not applied.
// The request that is being evaluated comes last, so that a stuck operation holds up no other.
func (q *requestQueue) refuseAll(reason error) {
	rs := q.outstanding(time.Time{})
	if i := slices.Index(rs, q.evaluating.Load()); i >= 0 {
		rs[i], rs[len(rs)-1] = rs[len(rs)-1], rs[i]
	}
	for _, r := range rs {
		if r.refuse(reason) {
			q.finish(r)
		}
	}
}

// endOverdue refuses what is not evaluated of the requests whose deadline has passed. It ends those
// whose callers wait no longer for operations in flight. It leaves the request that is being
// evaluated to a later call, so that a stuck operation holds up no other. exempt may be nil.
//
// It returns the time until the next caller waits no longer, but ahead at most.
func (q *requestQueue) endOverdue(now time.Time, ahead time.Duration, reason error, exempt *request) (next time.Duration) {
	next = ahead
	for _, r := range q.outstanding(now.Add(ahead)) {
		switch {
		case r == exempt || r == q.evaluating.Load():
		case now.Before(r.deadline):
			next = min(next, max(r.deadline.Sub(now), r.awaitUntil.Sub(now)))
		case now.Before(r.awaitUntil):
			next = min(next, r.awaitUntil.Sub(now))
			if r.refuse(reason) {
				q.finish(r)
			}
		case r.abandon(reason, "its time was over"):
			q.finish(r)
		}
	}
	return next
}

// abandonAll ends all requests. Nothing may be evaluated any more.
func (q *requestQueue) abandonAll(reason error, unknown string) {
	for _, r := range q.outstanding(time.Time{}) {
		if r.abandon(reason, unknown) {
			q.finish(r)
		}
	}
}

// watch adds a request that is evaluated already, so that it ends in time.
func (q *requestQueue) watch(r *request) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.open[r] = struct{}{}
}

func (q *requestQueue) close() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.closed = true
}

// waiting is a list of requests, linked by request.queued.
type waiting struct {
	head, tail *request
	requests   int
	bytes      int64

	// The part of the large requests.
	largeRequests, largeOps int
	largeBytes              int64
}

// hasSmall reports whether a request waits that is not large.
func (w *waiting) hasSmall() bool { return w.requests > w.largeRequests }

// count adds a request to the sums n times.
func (w *waiting) count(r *request, n int) {
	w.requests += n
	w.bytes += int64(n) * r.bytes
	if r.large {
		w.largeRequests += n
		w.largeOps += n * r.n
		w.largeBytes += int64(n) * r.bytes
	}
}

func (w *waiting) add(r *request) {
	r.queued = nil
	w.count(r, 1)
	if w.tail == nil {
		w.head = r
	} else {
		w.tail.queued = r
	}
	w.tail = r
}

// push is add at the front.
func (w *waiting) push(r *request) {
	w.count(r, 1)
	r.queued = w.head
	w.head = r
	if w.tail == nil {
		w.tail = r
	}
}

// drop removes the first request.
func (w *waiting) drop() {
	r := w.head
	w.count(r, -1)
	w.head, r.queued = r.queued, nil
	if w.head == nil {
		w.tail = nil
	}
}
