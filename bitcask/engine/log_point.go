package engine

import (
	"runtime"
	"sync/atomic"
)

// commitPoint says how far the log is visible. It never goes back (I4), and is replaced as a whole.
type commitPoint struct {
	index, term uint64
	cleared     uint64 // index of the last clear: records with a lower version are gone
	time        int64  // highest leader time so far, ms since 1970
	// segment (an id) and end (an offset) say where the frame of the last visible entry ends.
	// Checkpoints end there. segment is 0 if no log segment holds that entry.
	segment uint32
	end     int64
}

// sharedPoint holds a commitPoint under a sequence lock. Readers write to no shared memory, and a
// commit allocates nothing. The zero value holds the zero point.
type sharedPoint struct {
	stores atomic.Uint64 // odd during Store

	index, term, cleared atomic.Uint64
	time, end            atomic.Int64
	segment              atomic.Uint32
}

// Load returns the point that was stored last.
func (c *sharedPoint) Load() commitPoint {
	for {
		stores := c.stores.Load()
		p := commitPoint{
			index: c.index.Load(), term: c.term.Load(), cleared: c.cleared.Load(),
			time: c.time.Load(), segment: c.segment.Load(), end: c.end.Load(),
		}
		if stores&1 == 0 && c.stores.Load() == stores {
			return p
		}
		runtime.Gosched() // Store never blocks, but its goroutine may have been preempted
	}
}

// Store replaces the point. The caller holds committer.mu, or has the store to itself.
func (c *sharedPoint) Store(p commitPoint) {
	old := c.Load()
	c.stores.Add(1)
	c.index.Store(p.index)
	c.end.Store(p.end)
	old.index, old.end = p.index, p.end
	if old != p { // rare in an embedded store
		c.term.Store(p.term)
		c.cleared.Store(p.cleared)
		c.time.Store(p.time)
		c.segment.Store(p.segment)
	}
	c.stores.Add(1)
}
