package client

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/raftcask/raftcask/client/internal/renewal"
	"github.com/raftcask/raftcask/internal/sys/flow"
)

const (
	firstPause   = 4 * time.Millisecond
	longestPause = 100 * time.Millisecond
)

// operation is one call of a method, with all its tries.
type operation struct {
	core     *core
	ctx      context.Context
	deadline time.Time
	timer    *time.Timer      // nil if ctx has a deadline
	expired  <-chan time.Time // the channel of timer
	// overdue counts the tries that had no answer within AttemptTimeout, although no other call was
	// before them. The command may be a long one, or wait for one.
	overdue int
	tried   map[*node]int32 // how often a spare renewal has gone to each node
	// gaveUp says that the cluster is too busy for another try in the time that is left.
	gaveUp   bool
	settling bool      // the present try asks for the outcome of an earlier one
	queuedAt time.Time // when its first try came to an outflow
	pop      *popping  // It is nil unless the operation pops.
	written  func()    // If it is not nil, it is called whenever a try is written to its socket.
}

// operate begins an operation, which gets Options.Timeout if ctx has no deadline. Operations reuse
// timers: a new context with a deadline would take a third of the processor time of a Get.
func (c *core) operate(ctx context.Context) operation {
	o := operation{core: c, ctx: ctx}
	var limited bool
	if o.deadline, limited = ctx.Deadline(); limited {
		return o
	}
	o.deadline = time.Now().Add(c.opts.Timeout)
	if o.timer, limited = c.timers.Get().(*time.Timer); limited {
		o.timer.Reset(c.opts.Timeout)
	} else {
		o.timer = time.NewTimer(c.opts.Timeout)
	}
	o.expired = o.timer.C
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

// limits has the time limits of one try, beside AttemptTimeout and the end of the operation.
type limits struct {
	silence  time.Duration // see call.silenceLimit
	delay    time.Duration // see call.delay
	settleAt time.Time     // when writes with receipts stop waiting for their answers; zero: never
}

// exchange sends requests on a connection and waits for the outcomes. It returns an error if a
// request was not answered.
func (o *operation) exchange(c *conn, requests []request, outcomes []outcome, l limits) error {
	call := &call{
		requests: requests, outcomes: outcomes, expected: len(requests), silenceLimit: l.silence, delay: l.delay,
		reads: !slices.ContainsFunc(requests, request.writes), done: make(chan struct{}), written: o.written,
	}
	call.pops = o.pop != nil && !o.settling
	if call.pops {
		call.began = time.Now()
	}
	last := &requests[len(requests)-1]
	call.renews, call.waits = last.renewal != renewal.None, last.waits
	call.movable = !slices.ContainsFunc(requests, request.needsAnswer) || last.name == "EXEC" && last.slot != nil
	switch {
	case call.renews:
		call.overdue = 2 // its spares deal with a silent node, and on slow disks a new try only comes later
	case !call.reads || l.silence == 0:
		call.overdue = o.overdue // a long read starts anew with each try, and so does the wait for slow disks
	}
	if err := c.send(call); err != nil {
		err = c.node.because(err)
		fill(outcomes, outcome{fate: notApplied, err: err})
		return err
	}
	var late <-chan time.Time
	if call.movable && !l.settleAt.IsZero() {
		timer := time.NewTimer(time.Until(l.settleAt))
		defer timer.Stop()
		late = timer.C
	}
	var ended error
	select {
	case <-call.done:
	case <-late:
		ended = o.giveUp()
	case <-o.expired:
		ended = context.DeadlineExceeded
	case <-o.ctx.Done():
		ended = o.ctx.Err()
	}
	if ended != nil && call.pops && o.mayHaveGrace() {
		return o.finishPop(c, call, requests, outcomes)
	}
	if ended != nil && c.abandon(call, c.node.because(ended)) {
		return ended
	}
	if call.stuck {
		o.overdue++
	}
	return call.failure(outcomes)
}

// failure returns an error if a call that has ended lacks an answer.
func (call *call) failure(outcomes []outcome) error {
	if call.left {
		return outcomes[len(outcomes)-1].err
	}
	return nil
}

func fill(outcomes []outcome, with outcome) {
	for i := range outcomes {
		outcomes[i] = with
	}
}

// effort describes the tries of an operation.
type effort struct {
	attempts int
	elapsed  time.Duration
	ended    error  // why there was no further try
	node     string // the node that was asked last
}

// run sends requests in order until their fates are final. To keep the order, it repeats only the
// end of the list: the requests after the last one whose fate is final.
func (o *operation) run(requests []request, outcomes []outcome) (e effort) {
	start, from := time.Now(), 0
	var slowest time.Duration // the longest time that an answer took
	defer o.core.receipts.release(requests)
	o.beginPop(requests)
	defer o.endPop()
	for from < len(requests) {
		if e.ended = o.again(e.attempts); e.ended != nil {
			break
		}
		if o.tooLate(requests[from:], slowest) {
			e.ended = context.DeadlineExceeded
			break
		}
		e.attempts++
		begin := time.Now()
		if o.try(requests[from:], outcomes[from:], &e) {
			slowest = max(slowest, time.Since(begin))
		}
		if e.ended = o.settle(requests[from:], outcomes[from:], begin); e.ended != nil {
			break
		}
		from = unsettled(requests, outcomes)
		if from < len(requests) && o.gaveUp {
			e.ended = context.DeadlineExceeded
			break
		}
		if from < len(requests) && o.core.nodes.useless() {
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
	return slowest > 0 && time.Until(o.deadline) <= slowest && slices.ContainsFunc(requests, request.writes) && requests[0].renewal == renewal.None
}

// try sends the requests to one node once, and reports whether the node answered.
func (o *operation) try(requests []request, outcomes []outcome, e *effort) bool {
	fresh := make([]outcome, len(requests))
	err := o.send(requests, fresh, e)
	for i := range fresh {
		o.core.receipts.noteRefusal(&requests[i], &fresh[i])
		fresh[i].follow(&outcomes[i], !requests[i].read)
		outcomes[i] = fresh[i]
	}
	return err == nil
}

// send waits for room and for a connection, and then for the outcomes. It returns an error if a
// request was not answered.
func (o *operation) send(requests []request, outcomes []outcome, e *effort) error {
	way := route(requests)
	f, err := o.awaitRoom(way)
	if err != nil {
		fill(outcomes, outcome{fate: notApplied, err: err})
		return err
	}
	way.quick = way.quick && (o.overdue == 0 || way.lane == readLane) // or else it holds others up again
	c, err := o.core.nodes.lend(o, way)
	if err != nil {
		f.cancel()
		if login, ok := errors.AsType[loginError](err); ok {
			fill(outcomes, outcome{fate: refused, err: login.errorReply})
		} else {
			fill(outcomes, outcome{fate: notApplied, err: err})
		}
		return err
	}
	l := limits{delay: f.delay}
	switch {
	case f.pass != nil && way.large(): // it may wait in the leader's queue, so silence is no sign of a fault
		l.settleAt = o.settleAt()
	case way.quick && !o.gaveUp: // otherwise there is no time to ask another node
		l.silence = c.silenceLimitAt(e.attempts)
	}
	e.node = c.node.addr
	o.core.receipts.stamp(requests) // only now, because the first connection tells the feature level
	c.noteDeliveries(requests)
	var sent time.Time
	if f.pass != nil {
		sent = time.Now()
	}
	err = o.exchange(c, requests, outcomes, l)
	if err == nil && outcomes[len(outcomes)-1].fate == answered {
		f.arrive(sent, o.core.opts.AttemptTimeout)
	} else {
		f.cancel()
	}
	noteEmptyWaits(requests, outcomes)
	o.core.nodes.giveBack(c, way, err == nil)
	o.core.nodes.report(c.node, outcomes)
	return err
}

// follow keeps what earlier tries have shown about a request: that a write may have been applied,
// or an error that explains more than a time-out does.
func (o *outcome) follow(before *outcome, write bool) {
	switch {
	case before.unknown != nil:
		o.unknown = before.unknown
	case o.fate == unknown && write:
		o.unknown = o.err
	case before.err != nil && o.err != nil && isTime(o.err):
		o.err = before.err // the caller learns anyway that time is over; the earlier error says why
	}
}

func isTime(err error) bool {
	return errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled)
}

// way describes the connection that requests need.
type way struct {
	lane   lane
	anyone bool // any node may answer
	near   bool // the nearest node should
	quick  bool // the requests can share a connection; otherwise they need one of their own
	waits  bool // that connection does not count against PoolSize
	spare  bool // a renewal beside one that has no answer yet
	bytes  int  // about the size of the requests
}

// large reports whether the requests would delay small ones on the same connection.
func (w way) large() bool { return w.bytes > flow.SmallBytes }

const (
	maxShared      = 1000    // a call with more requests gets a connection of its own
	maxSharedBytes = 1 << 20 // a call with more bytes of arguments gets one too
)

func route(requests []request) way {
	w := way{lane: readLane, anyone: true, near: true, quick: true}
	bytes := 0
	for i := range requests {
		r := &requests[i]
		switch {
		case r.renewal != renewal.None:
			w.lane, w.spare = renewalLane, r.renewal == renewal.Spare
		case r.confirms:
			w.lane = confirmLane
		case !r.read:
			w.lane = writeLane
		}
		w.anyone = w.anyone && (r.stale != "" || r.reach != toLeader)
		w.near = w.near && r.reach == nearest
		w.quick, w.waits = w.quick && r.quick, r.waits
		for _, arg := range r.args {
			bytes += len(arg)
		}
	}
	w.quick = w.quick && len(requests) <= maxShared && bytes <= maxSharedBytes
	w.bytes = bytes + len(requests)*requestBytes
	if w.lane == writeLane && w.quick && w.large() {
		w.lane = bulkLane
	}
	return w
}

// unsettled returns the index of the first request to try again, or len(requests) if there is none.
// After a write with an unknown outcome, later requests are tried again only together with that
// write. Otherwise the write might be applied after them.
func unsettled(requests []request, outcomes []outcome) int {
	from := len(requests)
	for from > 0 && repeats(&requests[from-1], &outcomes[from-1]) {
		from--
	}
	for i := range from {
		if !requests[i].read && outcomes[i].fate == unknown {
			return len(requests)
		}
	}
	return from
}

// repeats reports whether the client sends a request again after this outcome.
func repeats(r *request, o *outcome) bool {
	switch o.fate {
	case notApplied:
		return true
	case unknown:
		return r.read || r.repeatable
	default:
		return false
	}
}

// conclude turns the last outcome of a request into the result for its caller.
func conclude(r *request, o *outcome, e *effort) Result {
	if o.fate == answered {
		return Result{Value: o.reply}
	}
	if o.fate == refused && o.unknown == nil {
		return Result{Err: &ServerError{Command: r.describe(), Text: o.err.Error()}}
	}
	cause := o.err
	if e.ended != nil {
		cause = e.ended
		if o.err != nil && !errors.Is(o.err, e.ended) {
			cause = fmt.Errorf("%w (%w)", o.err, e.ended)
		}
	}
	switch {
	case o.unknown != nil:
		if !errors.Is(cause, o.unknown) {
			cause = fmt.Errorf("%w; an earlier try: %w", cause, o.unknown)
		}
		return Result{Err: &UnknownError{Command: r.describe(), Cause: cause}}
	case !r.read:
		return Result{Err: &NotAppliedError{Command: r.describe(), Attempts: e.attempts, Elapsed: e.elapsed, Cause: cause}}
	default:
		return Result{Err: &UnavailableError{Command: r.describe(), Attempts: e.attempts, Elapsed: e.elapsed, Cause: cause}}
	}
}
