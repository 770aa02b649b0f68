package headroom

import (
	"sync/atomic"
	"time"
)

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
