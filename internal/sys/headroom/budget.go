// Package headroom shares out the memory that a node has left.
//
//	budget := headroom.NewBudget(spare, debug.FreeOSMemory)
//	claim := headroom.Of(tx)
//	claim.Begin(budget)
//	defer claim.End()
//	if !claim.Fits(len(result)) { … refuse with ErrShort … }
//
// The budget keeps no account of what the index, the clients and the caches hold. It asks the
// system, so nothing can be forgotten. A command claims only what it will need besides that: room
// for its result to grow, and to be copied. Most commands stay below a megabyte, and never ask.
package headroom

import (
	"sync"
	"time"
)

// Budget is the memory that the commands of one node may still take. It is safe for concurrent use.
type Budget struct {
	spare   func() int64
	collect func()

	mu       sync.Mutex // held during a collection, so that those who are short of memory share one
	claimed  int64
	measured int64 // the last result of spare
	at       time.Time
}

const (
	// fillRate is more bytes than a process can fill in a microsecond. A measurement loses its worth
	// at that rate, so a node with much memory seldom measures.
	fillRate = 8 << 10
	// leastGain must be left after a collection, or the next megabyte would cause another one.
	leastGain = 4 << 20
)

// NewBudget returns a budget. The function spare tells how much more memory the process may take
// now, and collect frees its garbage.
func NewBudget(spare func() int64, collect func()) *Budget {
	return &Budget{spare: spare, collect: collect}
}

// exchange gives held bytes back, and claims wanted bytes if there is room for them.
func (b *Budget) exchange(held, wanted int64) (granted bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.claimed -= held
	if wanted > 0 && !b.hasLocked(b.claimed+wanted) {
		return false
	}
	b.claimed += wanted
	return true
}

func (b *Budget) hasLocked(bytes int64) bool {
	age := min(time.Since(b.at), time.Hour)
	if b.measured-age.Microseconds()*fillRate >= bytes {
		return true
	}
	b.measureLocked()
	if b.measured >= bytes {
		return true
	}
	b.collect()
	b.measureLocked()
	return b.measured >= bytes+leastGain
}

func (b *Budget) measureLocked() {
	b.at = time.Now()
	b.measured = b.spare()
}
