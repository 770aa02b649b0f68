package propose

// The effects of a long command are not in the proposer's overlay, so other operations see them
// only once they are applied. Therefore the command's last entry is in flight alone, and the
// proposer evaluates nothing meanwhile. This time is called the standstill.
//
// The command's goroutine begins the standstill in commitLong. When no entry is in flight any more,
// the proposer's goroutine admits the last entry and submits it. The standstill is over when the
// command has ended and its entry is no longer in flight. Requests that time out in the queue
// because of a standstill get ErrHeld, so that their callers can send them again.

import (
	"slices"
	"time"

	"github.com/raftcask/raftcask/bitcask/engine"
)

// longestStandstill is how long the last entry of a long command may hold up other writes before
// these get errors.
const longestStandstill = time.Minute

// commitLong hands the last entry to the proposer's goroutine, and waits for its outcome.
func (p *Proposer) commitLong(l *long) error {
	l.entry.largeSince = time.Now()
	l.entry.noteWriters()
	l.data = mustEncode(new(engine.Batch), l.entry, l.term, l.now)
	p.mu.Lock()
	p.long.finishing = l
	p.long.stillFrom = time.Now()
	p.mu.Unlock()
	p.wake.Notify()
	<-l.decided
	if err := l.failed(); err != nil {
		return err
	}
	<-l.request.done
	if l.request.errs != nil {
		return l.request.errs[0]
	}
	return nil
}

// admitLongLocked reports whether the last entry of a long command is to be proposed now. If so,
// the entry is in flight from now on, and the caller must call submitLong. A command that has lost
// its leadership or missed its deadline is aborted, so that decide refuses it.
func (p *Proposer) admitLongLocked(l *long) bool {
	deposed := p.term == 0 || p.epoch != l.epoch
	if deposed {
		l.abort(errDeposed)
	}
	mustWait := len(p.inFlight) > 0 || p.paused
	if mustWait {
		return false
	}
	// Settle must see each entry in flight whose deadline has passed. The time is read under mu, so
	// a Settle that does not see this entry began before the deadline.
	now := time.Now()
	deadline := p.queueDeadline(now, int64(len(l.data)))
	if l.Deadline != nil {
		if callers := l.Deadline(); callers.Before(deadline) {
			deadline = callers
		}
	}
	if !now.Before(deadline) {
		l.abort(errSettled)
	}
	admitted := l.decide()
	if !admitted {
		return false
	}
	l.entry.deadline = deadline
	l.entry.largeSince = now
	l.request.deadline = deadline
	l.request.awaitUntil = now.Add(l.OutcomeTimeout)
	p.queue.watch(l.request)
	p.inFlight = append(p.inFlight, l.entry)
	return true
}

// submitLong gives the entry that admitLongLocked has admitted to raft.
func (p *Proposer) submitLong(b *builder) {
	l := b.long
	b.long = nil
	// The entry bypasses the proposer's overlay, and may add keys and receipts. So the proposer
	// must measure the memory again, and forget the numbers of receipts that it has cached.
	b.memory.cancelCredit()
	own := &b.overlay.ledger
	own.highest = nil
	own.slots += l.added.slots
	own.bytes += l.added.bytes
	own.longBytes += l.added.longBytes
	p.send(l.entry, l.data)
}

// stillLocked reports whether a long command keeps the proposer from evaluating.
func (p *Proposer) stillLocked() bool {
	return p.long.finishing != nil || slices.ContainsFunc(p.inFlight, func(e *entry) bool { return e.alone })
}

// standstill reports whether the last entry of a long command explains why requests are late. While
// the command is finishing, standstill also returns its request, which must not time out.
func (p *Proposer) standstill() (still bool, exempt *request) {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch c := &p.long; {
	case p.term == 0:
		return false, nil
	case c.finishing == nil:
		wasLong := c.stillTo.Sub(c.stillFrom) > p.opts.Timeout/5
		return wasLong && time.Since(c.stillTo) < p.opts.Timeout, nil
	case time.Since(c.stillFrom) < longestStandstill:
		return true, c.finishing.request
	}
	return false, nil
}
