package disk

// Some systems cannot tell what is cached, and some call everything cached, as gVisor does. So a
// sample of the reads of cached records is timed. While many of a segment's reads are slow, all use
// system calls and are timed.

import (
	"math/rand/v2"
	"sync/atomic"
	"time"
)

const (
	// One in sampledReads reads is timed.
	sampledReads = 128
	// A read from memory takes less than slowRead, and slowByte for each byte.
	slowRead = 80 * time.Microsecond
	slowByte = 4 * time.Nanosecond
	// If more than one in slowShare reads is slow, system calls are faster than the map.
	slowShare = 20
)

// slowReads rises by slowShare with each slow read, and falls by 1 with any other. A lost update
// does no harm.
type slowReads struct{ score atomic.Int32 }

// frequent lets two slow reads pass, which a busy machine may cause.
func (r *slowReads) frequent() bool { return r.score.Load() > 2*slowShare }

// wantsSample reports whether the next read should be timed.
func (r *slowReads) wantsSample() bool { return r.score.Load() > 0 || rand.Uint32()%sampledReads == 0 }

func (r *slowReads) note(took time.Duration, size uint32) {
	switch score := r.score.Load(); {
	case took > slowRead+time.Duration(size)*slowByte:
		r.score.Store(min(score+slowShare, 10*slowShare))
	case score > 0:
		r.score.Store(score - 1)
	}
}
