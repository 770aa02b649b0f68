package propose

import (
	"context"
	"slices"
	"time"

	"github.com/raftcask/raftcask/internal/sys/wait"
)

// A caller needs an answer in time, even if raft gives none. If that answer is ErrUnknown, the
// client will read to find out what has happened, and the write must not take effect after that
// read. Two invariants ensure this:
//
//   - No entry takes a request after the request's deadline (noteDeadline).
//   - A read waits for each entry in flight that has an overdue or abandoned request (Settle).
//
// Requests have no timers of their own. One goroutine, expire, ends all that are overdue.

// expire ends the requests whose time is over.
func (p *Proposer) expire() {
	period := max(p.opts.Timeout/30, time.Millisecond)
	timer := time.NewTimer(period)
	defer timer.Stop()
	var still stillness
	for {
		select {
		case <-p.stop:
			return
		case now := <-timer.C:
			tick := wait.UntilTick(period)
			timer.Reset(tick)
			inGrace := still.grace(max(p.opts.Timeout/3, stillTime))
			if inGrace {
				continue
			}
			reason := errQueuedTooLong
			held, exempt := p.standstill()
			if held {
				reason = ErrHeld
			}
			next := p.queue.endOverdue(now, tick, reason, exempt)
			if next < tick {
				// A caller's time ends before the next tick. Look again then, but not too often,
				// because each look walks all requests.
				timer.Reset(max(next, period/10))
			}
			if p.queue.bytes.Load() > 0 {
				p.pruning.Store(true)
				p.wake.Notify()
			}
		}
	}
}

// noteDeadline notes the deadline of a request on its entry, and reports whether the request may
// still be evaluated. If it is too late, the method expire ends it.
func (p *Proposer) noteDeadline(r *request, e *entry) (inTime bool) {
	if !time.Now().Before(r.deadline) {
		return false
	}
	earliest := e.deadline.IsZero() || r.deadline.Before(e.deadline)
	if !earliest {
		return true
	}
	p.mu.Lock()
	e.deadline = r.deadline
	p.mu.Unlock()
	// Check the time again. Settle may have looked at the entry before it had this deadline, and so
	// does not wait for the request. If the deadline had passed by then, the request must not be
	// evaluated.
	return time.Now().Before(r.deadline)
}

// Settle waits for each operation in flight whose deadline has passed, or whose caller has given
// up. The client of such an operation was told that the outcome is unknown. If it reads now, what
// it sees must be final. Settle fails when ctx ends, or after Options.Timeout.
func (p *Proposer) Settle(ctx context.Context) error {
	now := time.Now() // read the time before looking at the entries: see noteDeadline
	overdue := func(e *entry) bool {
		late := !e.deadline.IsZero() && !e.deadline.After(now)
		return late || e.abandoned
	}
	p.mu.Lock()
	settled := !slices.ContainsFunc(p.inFlight, overdue)
	p.mu.Unlock()
	if settled {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, p.opts.Timeout+p.slack())
	defer cancel()
	return p.awaitAnswers(ctx, overdue)
}

// stillness notices that the whole process was stopped for a while. The requests in flight are
// overdue then, but their outcome is only a few messages away, and their clients have waited long
// already.
type stillness struct{ last, graceUntil time.Time }

// stillTime is the shortest stop that counts, so that a busy machine does not look stopped.
const stillTime = 500 * time.Millisecond

// grace reports whether overdue requests get more time. It must be called far more often than once
// in each period. A grace does not follow another one.
func (s *stillness) grace(period time.Duration) bool {
	now := time.Now()
	wasStopped := !s.last.IsZero() && now.Sub(s.last) > period
	if wasStopped && s.last.After(s.graceUntil) {
		s.graceUntil = now.Add(period)
	}
	s.last = now
	return now.Before(s.graceUntil)
}
