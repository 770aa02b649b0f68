package dispatch

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/raftcask/raftcask/internal/sys/wait"
)

const (
	// frozenTime is the gap between two ticks, a second apart, that counts as a freeze.
	frozenTime = 2 * time.Second
	// thawTime is how long a node may need to find the leader, and to read its sockets.
	thawTime = 3 * time.Second
)

// freezeWatch finds out that the process has stood still.
type freezeWatch struct {
	ticked atomic.Pointer[time.Time] // nil unless WatchFreezes runs
	thawed atomic.Pointer[time.Time] // nil before the first freeze
}

// WatchFreezes lets the dispatcher notice that the process has stood still, until ctx ends.
func (d *Dispatcher) WatchFreezes(ctx context.Context) {
	w := &d.freezes
	w.ticked.Store(new(time.Now()))
	defer w.ticked.Store(nil)
	for wait.Tick(ctx, time.Second) {
		now := time.Now()
		if now.Sub(*w.ticked.Load()) >= frozenTime {
			w.thawed.Store(&now)
		}
		w.ticked.Store(&now)
	}
}

// sinceThaw returns false unless a freeze has just ended. It does not need the next tick for that.
func (w *freezeWatch) sinceThaw(now time.Time) (since time.Duration, recent bool) {
	if ticked := w.ticked.Load(); ticked != nil && now.Sub(*ticked) >= frozenTime {
		return 0, true
	}
	thawed := w.thawed.Load()
	if thawed == nil {
		return 0, false
	}
	since = max(now.Sub(*thawed), 0)
	return since, since < thawTime
}
