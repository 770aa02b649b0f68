// Package cpulimit limits how many long computations run at the same time, so that short requests do
// not wait for a processor. It does the same for a crowd of short ones, so that Raft does not.
package cpulimit

import (
	"runtime"
	"sync/atomic"
	"time"
)

// Limiter is a semaphore for long computations. A write passes through a dozen goroutines, and each
// may wait up to 10 ms until Go's scheduler interrupts a long computation. So a few long reads
// could make all writes a hundred times slower.
//
// A long computation must hold a CPU slot while it runs. There is one slot for every two
// processors, and at least one. While other computations wait, each slot stays empty half of the
// time. A nil Limiter limits nothing.
type Limiter struct {
	slots   chan struct{}
	waiting atomic.Int32 // how many goroutines wait for a slot
	crowd   crowd
}

// New returns a Limiter for a process that has the given number of processors.
func New(processors int) *Limiter {
	return &Limiter{slots: make(chan struct{}, max(1, processors/2))}
}

// timeSlice is how long a goroutine may hold its slot. After that, Take gives others a chance.
const timeSlice = time.Millisecond

// Slot is one goroutine's handle for a CPU slot. The goroutine must not hold the slot while it
// waits for anything.
type Slot struct {
	of     *Limiter
	since  time.Time // when the slot was taken; zero while it is not held
	paused bool
}

// Slot returns a Slot that is not held yet.
func (l *Limiter) Slot() Slot { return Slot{of: l} }

// Take waits for the slot, unless it is held already. If it has been held for longer than
// timeSlice, Take first gives it back.
func (s *Slot) Take() {
	switch {
	case s.of == nil:
		return
	case !s.since.IsZero() && time.Since(s.since) <= timeSlice:
		return
	case !s.since.IsZero():
		s.End()
		runtime.Gosched()
	}
	s.of.waiting.Add(1)
	s.of.slots <- struct{}{}
	s.of.waiting.Add(-1)
	s.since = time.Now()
}

// End gives the slot back. If other goroutines wait, the slot first stays empty for as
// long as it was held.
func (s *Slot) End() {
	s.paused = false
	if s.since.IsZero() {
		return
	}
	used, slots := time.Since(s.since), s.of.slots
	s.since = time.Time{}
	if s.of.waiting.Load() == 0 {
		<-slots
		return
	}
	time.AfterFunc(used, func() { <-slots })
}

// Held reports whether the slot is held.
func (s *Slot) Held() bool { return !s.since.IsZero() }

// Pause gives the slot back until Resume, if it is held.
func (s *Slot) Pause() {
	if s.Held() {
		s.End()
		s.paused = true
	}
}

// Resume waits for the slot, if Pause has given it back.
func (s *Slot) Resume() {
	if s.paused {
		s.paused = false
		s.Take()
	}
}
