package client

// One try has four steps. It waits for room among the writes in flight (outflow.go), borrows a
// connection (lend.go), gives its writes tickets (once.go), and exchanges the requests for answers.
//
// However a try ends, each request has an outcome, and the room and the connection are given back.
// A failure before the last step has sent nothing.

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/raftcask/raftcask/client/internal/renewal"
)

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
	mayBeLongWrite := o.overdue > 0 && way.lane != readLane
	if mayBeLongWrite {
		way.quick = false // on a shared connection, it would hold up the others again
	}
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
	case f.pass != nil && way.large():
		// A large write may wait in the leader's queue, so silence is no sign of a fault.
		l.settleAt = o.settleAt()
	case way.quick && !o.gaveUp:
		// Silence is suspect for a quick call, and there is still time to ask another node.
		l.silence = c.silenceLimitAt(e.attempts)
	}
	e.node = c.node.addr
	o.core.receipts.stamp(requests) // only now, because the first connection tells whether there are receipts
	c.noteDeliveries(requests)
	var sent time.Time
	if f.pass != nil {
		sent = time.Now()
	}
	err = o.exchange(c, requests, outcomes, l)
	carriedOut := err == nil && outcomes[len(outcomes)-1].fate == answered
	if carriedOut {
		f.arrive(sent, o.core.opts.AttemptTimeout)
	} else {
		f.cancel()
	}
	noteEmptyWaits(requests, outcomes)
	o.core.nodes.giveBack(c, way, err == nil)
	o.core.nodes.report(c.node, outcomes)
	return err
}

// limits has the time limits of one try, beside AttemptTimeout and the end of the operation.
type limits struct {
	silence  time.Duration // It becomes call.silenceLimit.
	delay    time.Duration // It becomes call.delay.
	settleAt time.Time     // Unless it is zero, writes with receipts stop waiting then.
}

// exchange sends requests on a connection and waits for the outcomes. It returns an error if a
// request was not answered.
func (o *operation) exchange(c *conn, requests []request, outcomes []outcome, l limits) error {
	call := o.newCall(requests, outcomes, l)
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
	if ended != nil {
		if call.pops && o.mayHaveGrace() {
			return o.finishPop(c, call, requests, outcomes)
		}
		abandoned := c.abandon(call, c.node.because(ended))
		if abandoned { // otherwise the call has just ended, and its outcomes count
			return ended
		}
	}
	o.wasLate = o.wasLate || call.late
	if call.stuck {
		o.overdue++
	}
	return call.failure(outcomes)
}

// newCall tells a connection what it must know about a try.
func (o *operation) newCall(requests []request, outcomes []outcome, l limits) *call {
	last := &requests[len(requests)-1]
	// The receipt of EXEC covers all commands of its transaction.
	execHasReceipt := last.name == "EXEC" && last.slot != nil
	call := &call{
		requests:     requests,
		outcomes:     outcomes,
		expected:     len(requests),
		done:         make(chan struct{}),
		silenceLimit: l.silence,
		delay:        l.delay,
		reads:        !slices.ContainsFunc(requests, request.writes),
		movable:      execHasReceipt || !slices.ContainsFunc(requests, request.needsAnswer),
		renews:       last.renewal != renewal.None,
		waits:        last.waits,
		confirms:     last.confirms,
		pops:         o.pop != nil && !o.settling,
		written:      o.written,
		held:         o.held,
	}
	if call.pops {
		call.began = time.Now()
	}
	quickRead := call.reads && l.silence != 0
	switch {
	case call.renews:
		// A renewal gets four times AttemptTimeout. Its spares deal with a silent node, and on slow
		// disks a new try would only be answered later.
		call.overdue = 2
	case !quickRead:
		// A long read starts anew with each try, and so does the wait for slow disks. Such a call
		// can only succeed if it gets more time than before.
		call.overdue = o.overdue
	}
	return call
}

// failure returns an error if a call that has ended lacks an answer.
func (call *call) failure(outcomes []outcome) error {
	if call.left {
		return outcomes[len(outcomes)-1].err
	}
	return nil
}
