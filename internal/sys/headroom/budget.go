// Package headroom shares out the memory that a node has left.
//
//	budget := headroom.NewBudget(spare, debug.FreeOSMemory)
//	claim := new(headroom.Claim)
//	claim.Begin(budget)
//	defer claim.End()
//	if !claim.Fits(len(result)) { … refuse with ErrShort … }
//
// The budget keeps no account of what the index, the clients and the caches hold. It asks the
// system, so nothing can be forgotten. A command claims only what it will need besides that: room
// for its result to grow, and to be copied. Most commands stay small, and never ask.
//
// What is to spare leaves out a reserve. But another program may have taken that reserve, and no
// collection brings it back. So one command at a time may also use half of what is really free.
package headroom

import (
	"sync"
	"sync/atomic"
	"time"
)

// Budget is the memory that the commands and the clients of one node may still take. It is safe for
// concurrent use.
type Budget struct {
	// Free is like spare, but includes the reserve. If it is nil, no command may use the reserve.
	Free func() int64

	spare      func() int64
	collect    func()
	line       chan struct{} // holds a token while a command that waits is the next
	retrying   chan struct{} // holds a token while a command runs again; see Claim.Retry
	refusals   atomic.Uint64
	unabsorbed atomic.Int64 // bytes of requests and replies since Absorb last looked

	mu          sync.Mutex // held during a collection, so that nobody allocates much meanwhile
	claimed     int64
	measured    int64 // the last result of spare
	measuredAt  time.Time
	collectedAt time.Time
	collected   int64     // what was to spare after the last collection
	restUntil   time.Time // see restFactor
	releasedAt  time.Time // when a command last ended that had a claim
	largeAt     time.Time // the same for a claim of more than turnBytes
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
	// A command that runs again waits retryFactor times as long for the others.
	retryFactor = 4
	// leastFree is the part of the reserve that no command gets.
	leastFree = 32 << 20
	// A collection that leaves nothing to spare is followed by a rest, which lasts restFactor times
	// as long, and leastRest at least. New garbage ends it.
	restFactor = 50
	leastRest  = time.Second
)

// NewBudget returns a budget. The function spare tells how much more memory the process may take
// now, and collect frees its garbage. collect is nil if the heap belongs to another program.
func NewBudget(spare func() int64, collect func()) *Budget {
	return &Budget{spare: spare, collect: collect, line: make(chan struct{}, 1), retrying: make(chan struct{}, 1)}
}

// Refusals counts the commands that were refused. A nil Budget refuses none.
func (b *Budget) Refusals() uint64 {
	if b == nil {
		return 0
	}
	return b.refusals.Load()
}

// Scarce returns how much memory is free if the reserve is in use, and 0 otherwise.
func (b *Budget) Scarce() int64 {
	if b == nil || b.spare() >= 0 {
		return 0
	}
	return b.free()
}

func (b *Budget) free() int64 {
	if b.Free == nil {
		return 0
	}
	return b.Free()
}

// LargeBytes is the size from which a request or a reply is worth a call of Absorb.
const LargeBytes = 32 << 10

// Absorb is called when a client has taken so many bytes. If no memory is to spare after a megabyte
// of these, it collects the garbage before it returns, so clients cannot outrun the collector. It
// returns false if the memory stays nearly full. A nil Budget does nothing.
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
	return b.hasLocked(0, 0, func(free int64) bool { return free > 2*leastFree })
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

// exchange gives the bytes of a claim back, and claims wanted bytes if there is room for them. If
// the command may pause, exchange may wait for other commands. A command that holds bytes keeps
// them meanwhile, and does not stand in line: all before it would begin, and hold memory too.
func (b *Budget) exchange(c *Claim, wanted int64) (granted bool) {
	factor := 1
	if c.again {
		factor = retryFactor
	}
	b.await(c.Pause, c.held == 0 && !c.again, time.Duration(factor)*nextTime, func(mayWait bool) (done bool) {
		others, quiet := b.claimed-c.held, time.Since(b.releasedAt)
		c.outbid = c.outbid || others > turnBytes || time.Since(b.largeAt) < retryFactor*drainTime
		busy := mayWait && (others > 0 || quiet < time.Duration(factor)*drainTime)
		rest := time.Duration(0)
		if busy {
			rest = collectPause
		}
		if len(b.retrying) > 0 && c.mayRetry() { // waiting, it would keep what the other read needs
			busy, c.outbid = false, true
		}
		granted = b.hasLocked(others+wanted, rest, func(free int64) bool {
			c.floor = max(c.floor, free/2, leastFree)
			hasTurn := others == 0 || c.Pause == nil // a command that must not wait goes beside them
			return hasTurn && free-others-wanted >= c.floor
		})
		c.floor = max(c.floor, b.measured/2) // a command that has used up much gets no more
		switch {
		case granted:
			b.claimed = others + wanted
		case !busy:
			b.claimed = others
			if c.outbid && c.held > 0 { // the others wait until it has dropped its result
				b.releasedAt = time.Now()
			}
		}
		return granted || !busy
	})
	return granted
}

// takeTurn claims so many bytes when there is room for them, or else when no other command has a
// claim. It returns false if the line was too long.
func (b *Budget) takeTurn(wanted int64, pause func()) bool {
	return b.await(pause, true, nextTime, func(mayWait bool) (done bool) {
		done = b.claimed == 0 || !mayWait || b.hasLocked(b.claimed+wanted, collectPause, func(int64) bool { return false })
		if done {
			b.claimed += wanted
		}
		return done
	})
}

// await calls try with mu held until that is done: once at once, and then as the next in line, or
// beside it. try must be done if it may not wait. await returns false if the line was too
// long.
func (b *Budget) await(pause func(), inLine bool, timeout time.Duration, try func(mayWait bool) (done bool)) bool {
	locked := func(mayWait bool) bool {
		b.mu.Lock()
		defer b.mu.Unlock()
		return try(mayWait)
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
	for end := time.Now().Add(timeout); !locked(time.Now().Before(end)); {
		time.Sleep(waitPause)
	}
	return true
}

func (b *Budget) release(held int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.claimed -= held
	b.releasedAt = time.Now()
	if held > turnBytes {
		b.largeAt = b.releasedAt
	}
}

// hasLocked reports whether so many bytes are to spare, or else whether the free memory is enough
// for the caller. It first collects the garbage, unless that was done less than a pause ago.
func (b *Budget) hasLocked(bytes int64, pause time.Duration, enough func(free int64) bool) bool {
	age := min(time.Since(b.measuredAt), time.Hour)
	if b.measured-age.Microseconds()*fillRate > bytes {
		return true
	}
	b.measureLocked()
	if b.measured > bytes {
		return true
	}
	free := b.free()
	if b.collect == nil || time.Since(b.collectedAt) < pause {
		return enough(free)
	}
	// Memory can turn into garbage unnoticed, so only a caller that can wait is refused during a rest.
	if b.restsLocked(free) && (pause > 0 || enough(free)) {
		return enough(free)
	}
	b.collectLocked()
	return b.measured >= bytes+leastGain || enough(b.free())
}

// restsLocked reports whether the last collection has left the reserve in use, and little has been
// allocated since.
func (b *Budget) restsLocked(free int64) bool {
	return time.Now().Before(b.restUntil) && b.collected-b.measured < (free-leastFree)/8
}

func (b *Budget) collectLocked() {
	began := time.Now()
	b.collect()
	b.collectedAt, b.restUntil = time.Now(), time.Time{}
	b.measureLocked()
	b.collected = b.measured
	if b.measured < leastGain {
		b.restUntil = b.collectedAt.Add(max(restFactor*b.collectedAt.Sub(began), leastRest))
	}
}

func (b *Budget) measureLocked() {
	b.measuredAt = time.Now()
	b.measured = b.spare()
}
