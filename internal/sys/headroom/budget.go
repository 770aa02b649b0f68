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
// for its result to grow, and to be copied. Most commands stay small, and never ask.
package headroom

import (
	"sync"
	"sync/atomic"
	"time"
)

// Budget is the memory that the commands and the clients of one node may still take. It is safe for
// concurrent use.
type Budget struct {
	spare      func() int64
	collect    func()
	line       chan struct{} // holds a token while a command that waits is the next
	unabsorbed atomic.Int64  // bytes of requests and replies since Absorb last looked

	mu          sync.Mutex // held during a collection, so that nobody allocates much meanwhile
	claimed     int64
	measured    int64 // the last result of spare
	measuredAt  time.Time
	collectedAt time.Time
	releasedAt  time.Time // when a command last ended that had a claim
}

const (
	// fillRate is more bytes than a process can fill in a microsecond. A measurement loses its
	// worth at that rate, so a node with much memory seldom measures.
	fillRate = 8 << 10
	// leastGain must be left after a collection, or the next megabyte would cause another one.
	leastGain = 4 << 20
	// A command waits while others have claims, or had some within drainTime, in which their
	// replies are sent. It looks again after each waitPause. It gives up after it has been the next
	// for nextTime, or has stood in line for lineTime.
	drainTime = 300 * time.Millisecond
	waitPause = 2 * time.Millisecond
	nextTime  = time.Second
	lineTime  = 10 * time.Second
	// collectPause lies between two collections for commands that can wait.
	collectPause = 50 * time.Millisecond
)

// NewBudget returns a budget. The function spare tells how much more memory the process may take
// now, and collect frees its garbage.
func NewBudget(spare func() int64, collect func()) *Budget {
	return &Budget{spare: spare, collect: collect, line: make(chan struct{}, 1)}
}

// LargeBytes is the size from which a request or a reply is worth a call of Absorb.
const LargeBytes = 32 << 10

// Absorb is called when a client has taken so many bytes. If no memory is to spare after a megabyte
// of these, it collects the garbage before it returns, so clients cannot outrun the collector. It
// returns false if that was in vain. A nil Budget does nothing.
func (b *Budget) Absorb(bytes int64) bool {
	if b == nil || b.unabsorbed.Add(bytes) < stepBytes {
		return true
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.unabsorbed.Load() < stepBytes { // another caller has just looked
		return true
	}
	defer b.unabsorbed.Store(0) // until then, others queue up here
	return b.hasLocked(0, 0)
}

// BeforeRead is Absorb for the replies since the last call. A crowd of reads makes garbage faster
// than Go collects it. A read that waited after its work would hold its reply meanwhile.
func (b *Budget) BeforeRead() {
	if b != nil && b.unabsorbed.Load() >= stepBytes {
		b.Absorb(0)
	}
}

// AfterRead tells the size of a reply.
func (b *Budget) AfterRead(bytes int) {
	if b != nil && bytes >= LargeBytes {
		b.unabsorbed.Add(int64(bytes))
	}
}

// exchange gives held bytes back, and claims wanted bytes if there is room for them. If pause is
// not nil, exchange may call it, and then wait for other commands. A command that holds bytes keeps
// them meanwhile, and does not stand in line: all before it would begin, and hold memory too.
func (b *Budget) exchange(held, wanted int64, pause func()) (granted bool) {
	b.await(pause, held == 0, func(patient bool) (done bool) {
		others := b.claimed - held
		busy := patient && (others > 0 || time.Since(b.releasedAt) < drainTime)
		rest := time.Duration(0)
		if busy {
			rest = collectPause
		}
		granted = b.hasLocked(others+wanted, rest)
		switch {
		case granted:
			b.claimed = others + wanted
		case !busy:
			b.claimed = others
		}
		return granted || !busy
	})
	return granted
}

// takeTurn claims so many bytes when there is room for them, or else when no other command has a
// claim. It returns false if the line was too long.
func (b *Budget) takeTurn(wanted int64, pause func()) bool {
	return b.await(pause, true, func(patient bool) (done bool) {
		done = b.claimed == 0 || !patient || b.hasLocked(b.claimed+wanted, collectPause)
		if done {
			b.claimed += wanted
		}
		return done
	})
}

// await calls try with mu held until that is done: once at once, and then as the next in line, or
// beside it. try must be done if it may not be patient. await returns false if the line was too
// long.
func (b *Budget) await(pause func(), inLine bool, try func(patient bool) (done bool)) bool {
	locked := func(patient bool) bool {
		b.mu.Lock()
		defer b.mu.Unlock()
		return try(patient)
	}
	if locked(pause != nil) {
		return true
	}
	pause()
	if inLine {
		select {
		case b.line <- struct{}{}:
			defer func() { <-b.line }()
		case <-time.After(lineTime):
			return false
		}
	}
	for end := time.Now().Add(nextTime); !locked(time.Now().Before(end)); {
		time.Sleep(waitPause)
	}
	return true
}

func (b *Budget) release(held int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.claimed -= held
	b.releasedAt = time.Now()
}

// hasLocked reports whether so many bytes are to spare. If it must, it collects the garbage, unless
// that was done less than a pause ago.
func (b *Budget) hasLocked(bytes int64, pause time.Duration) bool {
	age := min(time.Since(b.measuredAt), time.Hour)
	if b.measured-age.Microseconds()*fillRate > bytes {
		return true
	}
	b.measureLocked()
	if b.measured > bytes {
		return true
	}
	if time.Since(b.collectedAt) < pause {
		return false
	}
	b.collect()
	b.collectedAt = time.Now()
	b.measureLocked()
	return b.measured >= bytes+leastGain
}

func (b *Budget) measureLocked() {
	b.measuredAt = time.Now()
	b.measured = b.spare()
}
