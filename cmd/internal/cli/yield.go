package cli

import (
	"context"
	"time"

	"github.com/raftcask/raftcask/internal/sys/wait"
)

const (
	// restFactor is how many times as long as a step took the command rests after it.
	restFactor = 4
	// maxRest limits a rest. A command that mostly waits for a slow network or pipe does little
	// harm, and need not become five times as slow.
	maxRest = 20 * time.Millisecond
	// quietTime is how long the node's log must stand still before the command stops resting.
	quietTime = time.Second
)

// Yielder lets a long command rest between its steps while the cluster takes writes. A step takes a
// few milliseconds: a MiB of a backup, or a page of keys. The client rests, and not the node,
// because the client may share processors and a disk with the nodes. The zero value does not rest.
type Yielder struct {
	index    int64         // of the last entry that the node has applied; 0 until it has told one
	grown    bool          // the index has changed during the present step
	until    time.Time     // the cluster counts as busy until then
	stepFrom time.Time     // when the present step began
	Rested   time.Duration // in all
}

// Note takes the index of the last entry that the node has applied.
func (y *Yielder) Note(index int64) {
	y.index, y.grown = index, y.grown || y.index != 0 && index != y.index
}

// Rest ends a step.
func (y *Yielder) Rest(ctx context.Context) {
	now := time.Now()
	if y.grown {
		y.grown, y.until = false, now.Add(quietTime)
	}
	if now.Before(y.until) && !y.stepFrom.IsZero() {
		wait.For(ctx, min(restFactor*now.Sub(y.stepFrom), maxRest))
		y.Rested += time.Since(now)
	}
	y.stepFrom = time.Now()
}
