package propose

import (
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

// requestQueue passes requests from their callers to the proposer. It keeps two invariants:
//
//   - A request counts in bytes from add until left, also after the proposer has taken it.
//   - A request is in open until it is complete. So a deadline, a lost leadership or a shutdown can
//     end it wherever it is.
//
// The limit refuses only requests without Proposal.OutcomeTimeout, such as the node's own writes.
// Those of clients have it (request.entersFullQueue): they would keep their memory wherever they
// waited, and only here is the order fair.
type requestQueue struct {
	// limit is the size in bytes at which the queue is full. Large requests may use only half of it.
	limit int64
	// bytes is the total size of the requests that are not completely evaluated.
	bytes atomic.Int64
	// renewals is how many of those requests only renew leases or locks.
	renewals atomic.Int64
	// evaluating is the request whose operations run now, or nil.
	evaluating atomic.Pointer[request]

	// mu guards all fields below it.
	mu     sync.Mutex
	closed bool
	// waiting has the requests that the proposer has not taken yet.
	waiting waiting
	// open has all requests that are not complete.
	open map[*request]struct{}
}

// A request of at most limit/smallRequests bytes enters even a full queue. That costs little,
// because each client has only one request at a time.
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
	exempt := r.renews || r.entersFullQueue || r.bytes <= q.limit/smallRequests
	waiting := q.bytes.Load()
	overflows := waiting > 0 && waiting+r.bytes > limit
	if overflows && !exempt {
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
// must call q.left for each request once it is fully evaluated or has ended.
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
		q.refuse(r, reason)
	}
}

// refuse is request.refuse, and wakes the caller if that completes the request.
func (q *requestQueue) refuse(r *request, reason error) {
	complete := r.refuse(reason)
	if complete {
		q.finish(r)
	}
}

// abandon is request.abandon, and wakes the caller unless the request was complete already.
func (q *requestQueue) abandon(r *request, reason error, unknown string) {
	abandoned := r.abandon(reason, unknown)
	if abandoned {
		q.finish(r)
	}
}

// endOverdue ends requests in two steps. After a request's deadline, it refuses the operations that
// are not evaluated. After awaitUntil too, it gives those in flight an unknown outcome. It skips
// exempt, which may be nil. It also skips the request that is being evaluated, whose lock a stuck
// operation would hold.
//
// It returns the time until the next request needs the second step, or ahead if that is shorter.
func (q *requestQueue) endOverdue(now time.Time, ahead time.Duration, reason error, exempt *request) (next time.Duration) {
	next = ahead
	for _, r := range q.outstanding(now.Add(ahead)) {
		switch {
		case r == exempt || r == q.evaluating.Load():
		case now.Before(r.deadline):
			next = min(next, max(r.deadline.Sub(now), r.awaitUntil.Sub(now)))
		case now.Before(r.awaitUntil):
			next = min(next, r.awaitUntil.Sub(now))
			q.refuse(r, reason)
		default:
			q.abandon(r, reason, "its time was over")
		}
	}
	return next
}

// abandonAll ends all requests. The caller must have stopped the evaluation.
func (q *requestQueue) abandonAll(reason error, unknown string) {
	for _, r := range q.outstanding(time.Time{}) {
		q.abandon(r, reason, unknown)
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

	// These sums count only the large requests.
	largeRequests, largeOps int
	largeBytes              int64
}

// hasSmall reports whether a request waits that is not large.
func (w *waiting) hasSmall() bool { return w.requests > w.largeRequests }

// count adds a request to the sums if n is 1, and subtracts it if n is -1.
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
	w.head = r.queued
	r.queued = nil
	if w.head == nil {
		w.tail = nil
	}
}
