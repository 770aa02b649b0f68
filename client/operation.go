package client

// Nodes fail and leaders change while a call is under way. An operation hides that from the caller
// by trying again. It keeps three invariants:
//
//   - A write goes again only if it was certainly not applied, or if it is marked as repeatable.
//   - A request never goes again after a later request of the same call has got its final outcome.
//   - The operation ends with its context, its deadline or the Client. Only a pop stays longer, to
//     learn whether it has taken a job (pop.go).
//
// The method run is the loop. Each round pauses, makes one try (operation_try.go), asks the cluster
// about the writes whose answers were lost (once.go), and finds what is left to send (outcome.go).

import (
	"context"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/raftcask/raftcask/client/internal/renewal"
)

const (
	// The pause between two tries doubles from about firstPause up to longestPause.
	firstPause   = 4 * time.Millisecond
	longestPause = 100 * time.Millisecond
)

// operation is one call of a method, with all its tries. It belongs to the caller's goroutine.
type operation struct {
	core     *core
	ctx      context.Context
	deadline time.Time

	// If ctx has no deadline, timer fires at the operation's deadline, and expired is its channel.
	// Otherwise both are nil. So a wait must select on both expired and ctx.Done.
	timer   *time.Timer
	expired <-chan time.Time

	// overdue counts the tries that had no answer within AttemptTimeout, although no other call was
	// before them. The command may be a long one, or wait for one.
	overdue int
	// wasLate says that the connection of a try has ended for its silence, whichever call was first.
	wasLate bool
	// tried counts how often a spare renewal has gone to each node.
	tried map[*node]int32
	// queuedAt says when the first try came to an outflow. Later tries queue with the same time.
	queuedAt time.Time
	// gaveUp says that the cluster is too busy for another try in the time that is left.
	gaveUp bool
	// settling says that the present try asks for the outcome of an earlier one.
	settling bool

	pop     *popping  // It is nil unless the operation pops.
	held    *heldJobs // It is nil unless the operation pops and has several requests.
	written func()    // If it is not nil, it is called whenever a try is written to its socket.
}

// operate begins an operation, which gets Options.Timeout if ctx has no deadline. Operations reuse
// timers: a new context with a deadline would take a third of the processor time of a Get.
func (c *core) operate(ctx context.Context) operation {
	o := operation{core: c, ctx: ctx}
	if deadline, limited := ctx.Deadline(); limited {
		o.deadline = deadline
		return o
	}
	o.deadline = time.Now().Add(c.opts.Timeout)
	timer, reused := c.timers.Get().(*time.Timer)
	if reused {
		timer.Reset(c.opts.Timeout)
	} else {
		timer = time.NewTimer(c.opts.Timeout)
	}
	o.timer = timer
	o.expired = timer.C
	return o
}

// end gives the timer back.
func (o *operation) end() {
	if o.timer != nil {
		o.timer.Stop()
		o.core.timers.Put(o.timer)
	}
}

// over returns an error if the operation must end.
func (o *operation) over() error {
	if o.core.ctx.Err() != nil {
		return ErrClosed
	}
	if err := o.popOver(); err != nil {
		return err
	}
	if err := o.ctx.Err(); err != nil {
		return err
	}
	if !time.Now().Before(o.deadline) {
		return context.DeadlineExceeded
	}
	return nil
}

// The method again pauses before each try except the first one, longer each time. It returns an
// error if the operation is over.
func (o *operation) again(tries int) error {
	if err := o.over(); err != nil || tries == 0 {
		return err
	}
	pause := min(firstPause<<min(tries, 8), longestPause)
	err := o.pause(pause/2+rand.N(pause/2), nil)
	if err == nil {
		o.core.stats.retries.Add(1)
	}
	return err
}

// pause waits for the duration d, or until the given channel is closed. The channel may be nil. If
// the operation is over, pause returns an error immediately.
func (o *operation) pause(d time.Duration, changed <-chan struct{}) error {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-changed:
	case <-o.expired:
	case <-o.ctx.Done():
	case <-o.core.ctx.Done():
	}
	return o.over()
}

// effort describes the tries of an operation.
type effort struct {
	attempts int
	elapsed  time.Duration
	ended    error  // It says why there was no further try.
	node     string // This node was asked last.
}

// run sends requests in order until their fates are final. To keep the order, it repeats only the
// end of the list: the requests after the last one whose fate is final.
func (o *operation) run(requests []request, outcomes []outcome) (e effort) {
	start := time.Now()
	from := 0                 // the requests before this index are finished
	var slowest time.Duration // the longest time that an answer took
	defer o.core.receipts.release(requests)
	o.beginPop(requests)
	defer o.endPop()
	for from < len(requests) {
		e.ended = o.again(e.attempts)
		if e.ended != nil {
			break
		}
		if o.tooLate(requests[from:], slowest) {
			e.ended = context.DeadlineExceeded
			break
		}
		e.attempts++
		begin := time.Now()
		nodeAnswered := o.try(requests[from:], outcomes[from:], &e)
		if nodeAnswered {
			slowest = max(slowest, time.Since(begin))
		}
		e.ended = o.settle(requests[from:], outcomes[from:], begin)
		if e.ended != nil {
			break
		}
		from = unsettled(requests, outcomes)
		if from == len(requests) {
			break
		}
		if o.gaveUp {
			e.ended = context.DeadlineExceeded
			break
		}
		if o.core.nodes.useless() {
			break
		}
	}
	o.confirmJobs(requests, outcomes)
	e.elapsed = time.Since(start)
	return e
}

// tooLate reports whether requests include a write that would probably get no answer in time,
// estimated from the slowest answer so far. Sending such a write would only make its outcome
// unknown. That does a renewal no harm.
func (o *operation) tooLate(requests []request, slowest time.Duration) bool {
	hasTime := slowest <= 0 || time.Until(o.deadline) > slowest
	if hasTime {
		return false
	}
	renews := requests[0].renewal != renewal.None
	return !renews && slices.ContainsFunc(requests, request.writes)
}
