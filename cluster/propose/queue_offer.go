package propose

import (
	"context"
	"errors"
	"time"

	"github.com/raftcask/raftcask/internal/sys/wait"
)

// TimePerMiB is how much longer a write may take for each MiB.
const TimePerMiB = wait.TimePerMiB

// Proposal is the argument of Offer.
type Proposal struct {
	// Eval is called for i = 0 … N-1, in order, on another goroutine.
	N    int
	Eval func(tx *Tx, i int)
	// Bytes is roughly what the operations add to the log.
	Bytes int64
	// No operation is evaluated after Deadline, nor after Options.Timeout and the slack. It may be
	// zero.
	Deadline time.Time
	// OutcomeTimeout is how long the caller waits for operations that are proposed, if that is
	// longer. A deposed leader learns their outcome from the next one. A caller with OutcomeTimeout
	// answers for the memory of its operations, and may wait in a full queue.
	OutcomeTimeout time.Duration
	// Renews says that the operations only renew leases or locks, which are worthless when late. They
	// go before all that waits, also in a full queue. No Attempt takes them back as slow, and they
	// may use the room that full disks keep for deletes.
	Renews bool
}

// Propose evaluates n operations in order, and replicates their effects. The argument size is
// roughly how many bytes they add to the log. Propose returns nil if all operations were applied,
// and otherwise one outcome for each.
//
// An operation that a long command holds up is evaluated again when that has ended, after the other
// operations.
func (p *Proposer) Propose(ctx context.Context, n int, size int64, eval func(tx *Tx, i int)) []error {
	errs := p.Offer(ctx, Proposal{N: n, Bytes: size, Eval: eval})
	failed := false
	for i := range errs {
		for errors.Is(errs[i], ErrHeld) {
			released := p.AwaitLong(ctx, HeldBy(errs[i]))
			if !released {
				break
			}
			again := p.Offer(ctx, Proposal{N: 1, Bytes: size / int64(n), Eval: func(tx *Tx, _ int) { eval(tx, i) }})
			errs[i] = errors.Join(again...)
		}
		failed = failed || errs[i] != nil
	}
	if !failed {
		return nil
	}
	return errs
}

// Offer is Propose for a caller that deals with long commands itself: an operation that one of them
// holds up ends with ErrHeld.
func (p *Proposer) Offer(ctx context.Context, o Proposal) []error {
	r := p.requestFor(ctx, o)
	if err := p.queue.add(r); err != nil {
		if errors.Is(err, ErrOverloaded) {
			p.opts.Counters.Overloaded.Add(1)
		}
		return SameError(o.N, err)
	}
	gathered := p.fill.arrive()
	beginsEntry := gathered && p.idle.Load()
	// On slow disks a renewal may get an entry although there is no room (entry_renewals.go).
	if beginsEntry || (o.Renews && p.slack() > 0) {
		p.wake.Notify()
	}
	wait.NoteQueued(ctx)
	select {
	case <-r.done:
	case <-ctx.Done():
		if errors.Is(context.Cause(ctx), wait.ErrAbandoned) && r.hasBegun() {
			<-r.done // the queue ends it at awaitUntil
			break
		}
		cause := CauseText(ctx.Err())
		abandoned := r.abandon(gaveUp(ctx, "while the operation was queued"), cause)
		if abandoned {
			p.queue.forget(r)
			p.noteAbandoned(r)
			return r.errs
		}
		<-r.done
	}
	if r.errs != nil && errors.Is(r.errs[o.N-1], errQueuedTooLong) {
		p.opts.Counters.Overloaded.Add(1)
	}
	return r.errs
}

// requestFor returns the request for a proposal that arrives now. Its deadline is the earliest of
// the queue's, the context's and the proposal's.
func (p *Proposer) requestFor(ctx context.Context, o Proposal) *request {
	now := time.Now()
	deadline := p.queueDeadline(now, o.Bytes)
	if callers, ok := ctx.Deadline(); ok && callers.Before(deadline) {
		deadline = callers
	}
	if !o.Deadline.IsZero() && o.Deadline.Before(deadline) {
		deadline = o.Deadline
	}
	r := newRequest(o.N, o.Bytes+int64(o.N)*effectOverhead, deadline, o.Eval)
	r.awaitUntil = now.Add(o.OutcomeTimeout)
	r.entersFullQueue = o.OutcomeTimeout > 0
	r.renews = o.Renews
	r.large = r.hint > p.opts.EntryBytes && !r.renews
	r.arrived = wait.Arrival(ctx, now)
	return r
}

// noteAbandoned is called when the caller of a request gives up. It makes reads wait for the
// request's operations in flight (Settle).
func (p *Proposer) noteAbandoned(r *request) {
	if r.last == nil { // none of its operations was evaluated, and none will be
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	r.last.abandoned = true // earlier entries are answered before this one
}

// queueDeadline returns when the leader refuses operations of this size that arrive now, if they are
// still in its queue.
func (p *Proposer) queueDeadline(now time.Time, bytes int64) time.Time {
	return now.Add(p.opts.Timeout + p.slack() + wait.SizeTime(bytes) + wait.BacklogTime(p.Backlog()))
}

func (p *Proposer) slack() time.Duration {
	if p.opts.Slack == nil {
		return 0
	}
	return p.opts.Slack()
}
