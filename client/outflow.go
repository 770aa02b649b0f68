package client

import (
	"errors"
	"sync/atomic"
	"time"

	"github.com/raftcask/raftcask/internal/sys/flow"
)

// A write that waits in a socket has an unknown outcome if its time ends there. So a Client sends
// only as much as the cluster answers in a short time. All other writes wait in the Client, where
// they are certainly not applied.

const (
	// mostFlightBytes limits the window of an outflow.
	mostFlightBytes = 64 << 20
	// requestBytes is about what a request costs beside its arguments, with its ticket.
	requestBytes = 64
	// A large write keeps between these times to ask for its outcome; see settleAt.
	leastSettleTime, mostSettleTime = 1200 * time.Millisecond, 2 * time.Second
	// memoryTime is how long the time of an answer says something about the next one.
	memoryTime = 5 * time.Second
)

var errOverloaded = errors.New("it waited behind other writes, because more arrive than the cluster can store")

// outflow bounds the writes that are in flight. A Client has one for small writes and one for large
// writes. The leader lets the small ones overtake, so their times say nothing about the others.
type outflow struct {
	gate  *flow.Gate
	began time.Time

	took       atomic.Int64 // The last write that was answered took this many nanoseconds.
	answeredAt atomic.Int64 // Its answer came this many nanoseconds after began.
}

func newOutflow() *outflow { return &outflow{gate: flow.NewGate(mostFlightBytes), began: time.Now()} }

// delay returns how long an answer may take now without a fault: twice as long as the last one. It
// is 0 if there was none lately.
func (f *outflow) delay() time.Duration {
	took := time.Duration(f.took.Load())
	if time.Since(f.began)-time.Duration(f.answeredAt.Load()) > memoryTime+took {
		return 0
	}
	return 2 * took
}

// outflowFor returns the outflow of the requests that take a way, or nil if they need none.
// PoolSize bounds the small writes that have connections of their own.
func (c *core) outflowFor(w way) *outflow {
	switch {
	case w.lane == readLane, w.lane == renewalLane, w.lane == confirmLane, w.waits:
		return nil
	case w.large():
		return c.largeWrites
	case w.quick:
		return c.smallWrites
	}
	return nil
}

// flight is one try of requests, from the gate to the answer. The zero value needs no room.
type flight struct {
	outflow *outflow
	pass    *flow.Pass
	delay   time.Duration // It is what outflow.delay returned for this try.
}

// awaitRoom waits until requests may be sent. It gives up while the rest of the operation's time
// would still be enough for an answer.
func (o *operation) awaitRoom(w way) (flight, error) {
	f := flight{outflow: o.core.outflowFor(w)}
	if f.outflow == nil {
		return f, nil
	}
	f.delay = f.outflow.delay()
	if o.settling { // it is the rest of a try that has had its turn
		// Its request waits for the large writes in flight. Starting anew would use up its time.
		f.delay = max(f.delay, o.core.largeWrites.delay())
		return f, nil
	}
	lateAgain := w.large() && o.wasLate
	if lateAgain && o.settleAt().IsZero() {
		return f, o.giveUp() // this try would be late too, and leave no time to ask for its outcome
	}
	if o.queuedAt.IsZero() {
		o.queuedAt = time.Now()
	}
	f.pass = f.outflow.gate.Enter(o.ctx, o.queuedAt, o.lastStart(), w.bytes)
	if f.pass == nil {
		return f, o.giveUp()
	}
	if !f.pass.Waited() {
		return f, nil
	}
	before := f.delay
	f.delay = f.outflow.delay()
	if time.Until(o.deadline) < min(before, f.delay) { // one late answer may only have met a pause
		f.pass.Cancel()
		return f, o.giveUp()
	}
	return f, nil
}

// lastStart returns until when a write may wait for its turn. The rest is for its answer.
func (o *operation) lastStart() time.Time {
	return o.deadline.Add(-min(time.Until(o.deadline)/4, o.core.opts.AttemptTimeout))
}

// giveUp lets the operation make no further try, and returns the reason.
func (o *operation) giveUp() error {
	if err := o.over(); err != nil {
		return err
	}
	o.gaveUp = true
	return errOverloaded
}

// settleAt returns when a large write that leaves now stops waiting for its answer, or zero. The
// writes of other clients may keep it in the leader's queue for longer than it has. The request for
// its outcome is small, and overtakes them.
func (o *operation) settleAt() time.Time {
	kept := min(time.Until(o.deadline)/2, mostSettleTime)
	if kept < leastSettleTime {
		return time.Time{}
	}
	return o.deadline.Add(-kept)
}

// arrive ends a flight whose writes were carried out. They were sent at the given time.
func (f flight) arrive(sent time.Time, attemptTimeout time.Duration) {
	if f.pass == nil {
		return
	}
	took := time.Since(sent)
	f.outflow.took.Store(int64(took))
	f.outflow.answeredAt.Store(int64(sent.Sub(f.outflow.began) + took))
	// The window keeps the shortest time as the usual one, and allows three times as much. If other
	// clients fill the leader's queue, even the shortest time is long.
	f.pass.Arrive(min(took, attemptTimeout/3), 0)
}

// cancel ends a flight without a measurement: a refusal or a failure says nothing about the rate.
func (f flight) cancel() {
	if f.pass != nil {
		f.pass.Cancel()
	}
}
