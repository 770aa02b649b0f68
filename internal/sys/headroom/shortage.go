package headroom

import (
	"math"
	"sync/atomic"
	"time"
)

// AwaitsRoom stands in place of the id of a long command, for a command that waits until garbage
// has left the index.
const AwaitsRoom uint64 = math.MaxUint64

// Shortage tells those who can remove garbage that commands wait for it.
type Shortage struct{ last atomic.Pointer[time.Time] }

// Note records that a command waits now. A nil Shortage does nothing.
func (s *Shortage) Note() {
	if s != nil {
		s.last.Store(new(time.Now()))
	}
}

// Lasts reports whether a command has waited within the last second.
func (s *Shortage) Lasts() bool {
	last := s.last.Load()
	return last != nil && time.Since(*last) < time.Second
}
