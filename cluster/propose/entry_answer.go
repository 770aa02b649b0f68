package propose

import (
	"context"
	"slices"
	"time"

	"github.com/hashicorp/raft"
)

// The reply of an operation is known once it is evaluated, but it rests on effects that may yet be
// lost. So the caller waits for the outcome of the entry. Two invariants hold:
//
//   - Proposed entries get their outcomes in the order in which they were proposed.
//   - After an entry has failed, no other one is begun on its overlay.
//
// One goroutine, complete, waits for raft's answers. It does not touch the overlay: it leaves the
// applied entries in Proposer.applied, and run removes their effects.

// proposal is an entry whose operations are not answered yet.
type proposal struct {
	entry *entry
	data  []byte
	sent  time.Time
	// aheadBytes is how many bytes were in flight when the entry was sent, including its own.
	aheadBytes int
	// alone is true if one entry had nearly all of those bytes.
	alone bool
	// future is nil if raft did not get the entry, because its operations only read or were refused.
	future raft.ApplyFuture
}

// complete takes the entries out of flight in their order, until run ends. If raft shuts down while
// an entry is on its way to the state machine, raft may never answer that entry, and then complete
// does not return.
func (p *Proposer) complete() {
	for f := range p.proposed {
		if f.entry.onlyReads() {
			p.noteAnswer(f, p.completeReads(f.entry))
			continue
		}
		var outcome error
		if f.future != nil {
			outcome = p.outcomeOf(f)
			if outcome == nil {
				p.noteApplied(f)
			}
		}
		p.answer(f.entry, outcome)
		p.noteAnswer(f, outcome)
	}
}

// noteApplied must be called before the clients of an applied entry get their answers. They may at
// once WATCH a key that they have written, which needs the entry's index, or write again.
func (p *Proposer) noteApplied(f *proposal) {
	p.noteFlight(f)
	f.entry.index.Store(f.future.Index())
	// Where entries overlap, no client waits for a whole entry, so the filler would gain nothing.
	if p.gap() == 0 {
		p.fill.begin(f.entry, p.queue.len(), time.Since(f.sent))
	}
}

// answer gives the operations of an entry their outcome.
func (p *Proposer) answer(e *entry, outcome error) {
	for _, s := range e.spans {
		complete := s.req.answer(s.from, s.to, s.outcome(outcome))
		if complete {
			p.queue.finish(s.req)
		}
	}
}

// noteAnswer notes the outcome of an entry. After a failure nothing more is evaluated in its epoch,
// because the overlay holds effects that will never be applied.
func (p *Proposer) noteAnswer(f *proposal, outcome error) {
	p.mu.Lock()
	p.answeredLocked(f.entry)
	sameEpoch := p.epoch == f.entry.epoch
	halted := outcome != nil && sameEpoch && p.term != 0
	switch {
	case outcome == nil && sameEpoch:
		p.applied = append(p.applied, f.entry)
	case halted:
		p.term = 0
	}
	p.mu.Unlock()
	if halted {
		p.abortLong(errDeposed)
		p.queue.refuseAll(errDeposed)
	}
	p.wake.Notify()
}

// answeredLocked notes that an entry is no longer in flight.
func (p *Proposer) answeredLocked(e *entry) {
	p.inFlight = slices.DeleteFunc(p.inFlight, func(other *entry) bool { return other == e })
	if len(p.inFlight) == 0 {
		p.storing = false // also if raft refused the entry and stored nothing
	}
	if p.answered != nil {
		close(p.answered)
		p.answered = nil
	}
}

// awaitAnswers waits until which(e) is false for every entry e in flight.
func (p *Proposer) awaitAnswers(ctx context.Context, which func(e *entry) bool) error {
	for {
		p.mu.Lock()
		if !slices.ContainsFunc(p.inFlight, which) {
			p.mu.Unlock()
			return nil
		}
		if p.answered == nil {
			p.answered = make(chan struct{})
		}
		answered := p.answered
		p.mu.Unlock()
		select {
		case <-answered:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// NoteCommitted is called with committed entries before the engine shows them. Clients can then
// read the new revisions of the keys, and send them back, before raft answers the proposer. So the
// overlay must know these revisions already. Otherwise SET with IFREV would refuse them.
func (p *Proposer) NoteCommitted(logs []*raft.Log) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, e := range p.inFlight {
		for _, log := range logs {
			if len(log.Data) > 0 && e.data == &log.Data[0] {
				e.index.Store(log.Index)
			}
		}
	}
}
