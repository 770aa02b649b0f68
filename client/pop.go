package client

// The reply to a pop has the only copy of a job, so a call must not walk away from it.
//
// When its context ends or the Client closes, a pop stops: it makes no further try, but gets a grace
// period to learn the outcome of the try in flight. If that try has taken a job, the caller gets the
// job and no error. The client never pushes a job back, so its user needs no further rights.
//
// If the program dies, or if no leader answers in the grace period, confirm.go applies.

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"
)

const (
	// closeTime is how long Close waits for pops at most. It outlasts an election.
	closeTime = 3 * time.Second
	// answerTime is how long a stopped pop waits for its answer before it settles its ticket.
	answerTime = time.Second
	// blockedAnswerTime replaces answerTime for a blocking pop, whose queue is probably empty.
	blockedAnswerTime = 100 * time.Millisecond
)

var (
	blockingPops  = set("BLMOVE BLMPOP BLPOP BRPOP BRPOPLPUSH BZMPOP BZPOPMAX BZPOPMIN")
	immediatePops = set("LMOVE LMPOP LPOP RPOP RPOPLPUSH SPOP ZMPOP ZPOPMAX ZPOPMIN")
)

func (r request) pops() bool { return !r.read && (immediatePops[r.name] || r.blocks()) }

func (r request) blocks() bool { return blockingPops[r.name] }

// popGroup has the running pops of a Client.
type popGroup struct {
	mu      sync.Mutex      // It must be held to add a pop to running, or to call stop.
	closing context.Context // It ends when Close begins.
	stop    context.CancelFunc
	running sync.WaitGroup
}

// enter adds a pop to the group, unless the Client is closing.
func (g *popGroup) enter() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.closing.Err() != nil {
		return false
	}
	g.running.Add(1)
	return true
}

// close stops all pops and waits for them. After closeTime it calls abort, which must end them.
func (g *popGroup) close(abort func()) {
	g.mu.Lock()
	g.stop()
	g.mu.Unlock()
	timer := time.AfterFunc(closeTime, abort)
	defer timer.Stop()
	g.running.Wait()
}

// popping is the state of an operation between beginPop and endPop.
type popping struct {
	before  operation // endPop restores its context and its deadline.
	stopped error     // It says why the pop has stopped, and is nil before the grace period.
	cleanup []func()
}

// beginPop makes the operation a pop, if one of its requests is one. The caller must call endPop.
func (o *operation) beginPop(requests []request) {
	if !slices.ContainsFunc(requests, request.pops) {
		return
	}
	o.pop = &popping{before: *o}
	group := &o.core.pops
	entered := group.enter()
	if !entered {
		o.pop.stopped = ErrClosed
		return
	}
	ctx, cancel := context.WithCancel(o.ctx)
	detach := context.AfterFunc(group.closing, cancel)
	o.ctx = ctx
	o.pop.cleanup = []func(){func() { detach() }, cancel, group.running.Done}
	if len(requests) > 1 {
		o.holdJobs()
	}
}

func (o *operation) endPop() {
	if o.pop == nil {
		return
	}
	for _, clean := range o.pop.cleanup {
		clean()
	}
	o.ctx = o.pop.before.ctx
	o.deadline = o.pop.before.deadline
	o.expired = o.pop.before.expired
	o.pop = nil
	o.held = nil
}

// popOver returns an error if a pop must end. In its grace period, it may still settle.
func (o *operation) popOver() error {
	switch {
	case o.pop == nil:
		return nil
	case o.pop.stopped == nil && o.core.pops.closing.Err() != nil:
		return ErrClosed
	case o.settling && time.Now().Before(o.deadline):
		return nil
	}
	return o.pop.stopped
}

// mayHaveGrace reports whether the operation is a pop that is over and has had no grace period.
func (o *operation) mayHaveGrace() bool {
	return o.pop != nil && o.pop.stopped == nil && o.over() != nil
}

func (o *operation) beginGrace() {
	o.pop.stopped = o.over()
	o.deadline = time.Now().Add(answerTime + o.core.opts.AttemptTimeout)
	ctx, cancel := context.WithDeadline(context.WithoutCancel(o.ctx), o.deadline)
	o.ctx = ctx
	o.expired = nil
	o.pop.cleanup = append(o.pop.cleanup, cancel)
}

// finishPop is the rest of exchange for a pop that stops in flight. It keeps the connection while
// it settles, because a long reply does not fit into a receipt.
func (o *operation) finishPop(c *conn, call *call, requests []request, outcomes []outcome) error {
	o.beginGrace()
	wait := answerTime
	if slices.ContainsFunc(requests, request.blocks) {
		wait = blockedAnswerTime
	}
	select {
	case <-call.done:
		return call.failure(outcomes)
	case <-time.After(wait):
	}
	settled := make([]outcome, len(requests))
	for i := range requests {
		if requests[i].slot != nil {
			settled[i].fate = unknown
		}
	}
	_ = o.settle(requests, settled, call.began) // after an error, the fates stay unknown
	if !call.movable || slices.ContainsFunc(settled, outcome.lacksReply) {
		select {
		case <-call.done:
		case <-o.ctx.Done():
		}
	}
	c.abandon(call, c.node.because(o.pop.stopped))
	err := call.failure(outcomes)
	for i := range requests {
		learned := requests[i].slot != nil && settled[i].fate != unknown
		if learned && !outcomes[i].hasJob() {
			outcomes[i] = settled[i]
		}
	}
	return err
}

// lacksReply reports whether the node's own answer may say more than this outcome of settling.
func (o outcome) lacksReply() bool { return o.fate == unknown || o.fate == refused }

// stoppedEmpty reports whether a pop has taken nothing, and its context has ended.
func stoppedEmpty(ctx context.Context, err error) bool {
	return ctx.Err() != nil && errors.Is(err, ErrNotApplied)
}
