package propose

import (
	"sync/atomic"
	"time"
)

const (
	// entryTime is how long an entry takes further operations. Without it, thousands of operations
	// that are each too quick to count as slow (slowPart) would hold up the first one for seconds.
	entryTime = 50 * time.Millisecond
	// opsPerLook is the number of operations between two looks at the clock.
	opsPerLook = 8
)

// progress tells other goroutines whether evaluation advances. Only run writes to it.
type progress struct {
	evaluating atomic.Bool
	// steps counts the entries begun, the operations finished, and the values read from the disk.
	steps atomic.Uint64
}

// Progress returns a number that grows as evaluation advances, and whether the proposer is
// evaluating. The proposer is stuck if it is evaluating, and the number stays the same for long.
// Waiting for operations, for raft or for room on the disk is not evaluating. Each value that is
// read counts as an advance, so many slow reads do not look like a stuck operation. A long
// command is stuck if it does not end after it was aborted.
func (p *Proposer) Progress() (steps uint64, evaluating bool) {
	if l := p.long.running.Load(); l != nil && l.stuck() {
		return 0, true
	}
	// Load evaluating first, because build counts a step before it sets the flag.
	evaluating = p.progress.evaluating.Load()
	return p.progress.steps.Load(), evaluating
}

// advance counts a step. p may be nil.
func (p *progress) advance() {
	if p != nil {
		p.steps.Add(1)
	}
}

// finishOp counts an operation that was evaluated, and closes the entry when its time is over.
func (tx *Tx) finishOp() {
	tx.progress.advance()
	tx.entry.ops++
	looksAtClock := tx.entry.ops%opsPerLook == 0 && !tx.entry.closeAt.IsZero()
	if looksAtClock && time.Now().After(tx.entry.closeAt) {
		tx.entry.closed = true
	}
}
