// Package turns limits how many long computations run at the same time, so that short requests do
// not wait for a processor. It does the same for a crowd of short ones, so that Raft does not.
package turns

import (
	"runtime"
	"sync/atomic"
	"time"
)

// Turns is a semaphore for long computations. A write passes through a dozen goroutines, and each
// may wait up to 10 ms until Go's scheduler interrupts a long computation. So a few long reads
// could make all writes a hundred times slower.
//
// A long computation must hold a place while it runs. There is one place for every two processors,
// and at least one. While other computations wait for a place, each place stays empty half of the
// time. A nil Turns limits nothing.
type Turns struct {
	places  chan struct{}
	waiting atomic.Int32 // how many turns wait for a place
	crowd   crowd
}

// New returns Turns for a process that has the given number of processors.
func New(processors int) *Turns { return &Turns{places: make(chan struct{}, max(1, processors/2))} }

// length is how long a turn may keep its place. After that, Take gives other turns a chance.
const length = time.Millisecond

// Turn is the use of a place by one goroutine. The goroutine must not keep the place while it waits
// for anything.
type Turn struct {
	of     *Turns
	since  time.Time // when the place was taken; zero while there is none
	paused bool
}

// Turn returns a Turn that has no place yet.
func (t *Turns) Turn() Turn { return Turn{of: t} }

// Take waits for a place, unless the turn has one already. If the turn has kept its place for
// longer than the constant length, Take first gives the place back.
func (t *Turn) Take() {
	switch {
	case t.of == nil:
		return
	case !t.since.IsZero() && time.Since(t.since) <= length:
		return
	case !t.since.IsZero():
		t.End()
		runtime.Gosched()
	}
	t.of.waiting.Add(1)
	t.of.places <- struct{}{}
	t.of.waiting.Add(-1)
	t.since = time.Now()
}

// End gives the place back. If other turns wait for a place, this place first stays empty for as
// long as the turn has used it.
func (t *Turn) End() {
	t.paused = false
	if t.since.IsZero() {
		return
	}
	used, places := time.Since(t.since), t.of.places
	t.since = time.Time{}
	if t.of.waiting.Load() == 0 {
		<-places
		return
	}
	time.AfterFunc(used, func() { <-places })
}

// Held reports whether the turn has a place.
func (t *Turn) Held() bool { return !t.since.IsZero() }

// Pause gives the place back until Resume, if the turn has one.
func (t *Turn) Pause() {
	if t.Held() {
		t.End()
		t.paused = true
	}
}

// Resume waits for a place, if Pause has given one back.
func (t *Turn) Resume() {
	if t.paused {
		t.paused = false
		t.Take()
	}
}
