package propose

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/raftcask/raftcask/internal/sys/wait"
)

// A leader that is deposed does not know what becomes of its entries in flight. But it follows the
// next leader, whose log tells. So it waits for that, and its clients need no receipts.

// doubtLook is the time between two looks at the log.
const doubtLook = 5 * time.Millisecond

// outcomeOf waits for the outcome of a proposed entry.
func (p *Proposer) outcomeOf(f *proposal) error {
	err := f.future.Error()
	if err == nil {
		return entryOutcome(nil, f.future.Response())
	}
	if !errors.Is(err, raft.ErrLeadershipLost) || p.opts.Fate == nil {
		return entryOutcome(err, nil)
	}
	look := time.NewTicker(doubtLook)
	defer look.Stop()
	for slices.ContainsFunc(f.entry.spans, span.waits) { // the method expire ends the requests in time
		last, _ := p.store.Applied()
		switch applied, known := p.opts.Fate(f.future.Index(), f.entry.term, f.data); {
		case known && applied:
			return nil
		case known:
			return fmt.Errorf("%w: leadership was lost, and the next leader has dropped the write", ErrNotLeader)
		case last >= f.future.Index() && time.Now().After(f.entry.deadline): // a snapshot hides it for good
			return entryOutcome(err, nil)
		}
		select {
		case <-look.C:
		case <-p.stop:
			return entryOutcome(err, nil)
		}
	}
	return entryOutcome(err, nil)
}

// AwaitFates returns when nobody waits for an entry of a closed proposer any more, or when ctx
// ends. If raft is only restarted, the next instance fills the same log, which still tells their
// outcome.
func (p *Proposer) AwaitFates(ctx context.Context) {
	for ctx.Err() == nil && len(p.queue.outstanding(time.Time{})) > 0 {
		wait.For(ctx, doubtLook)
	}
}

// waits reports whether somebody waits for the outcome of the operations.
func (s span) waits() bool {
	s.req.mu.Lock()
	defer s.req.mu.Unlock()
	return !s.req.closed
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
	if !s.last.IsZero() && now.Sub(s.last) > period && s.last.After(s.graceUntil) {
		s.graceUntil = now.Add(period)
	}
	s.last = now
	return now.Before(s.graceUntil)
}
