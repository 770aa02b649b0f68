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

// A deposed leader does not know whether its entries in flight will be committed. Its clients would
// get ErrUnknown, and could not safely repeat their writes.
//
// An outcome is reported as certain only if the applied log proves it, and no request waits beyond
// its deadline.
//
// The node now follows the next leader, so its own log soon tells. It asks Options.Fate until that
// knows the answer. If the log cannot tell, the outcome stays unknown.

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
	// The loop is bounded, because Proposer.expire ends each request in time.
	for slices.ContainsFunc(f.entry.spans, span.waits) {
		// This must precede Fate. Otherwise the index could pass between the two calls, and an
		// outcome that the next look would find would count as lost.
		last, _ := p.store.Applied()
		passed := last >= f.future.Index()
		applied, known := p.opts.Fate(f.future.Index(), f.entry.term, f.data)
		switch {
		case known && applied:
			return nil
		case known:
			return fmt.Errorf("%w: leadership was lost, and the next leader has dropped the write", ErrNotLeader)
		case passed && time.Now().After(f.entry.deadline):
			// A snapshot has replaced that part of the log, so the log will never tell.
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
