package flow

import (
	"sync/atomic"
	"time"
)

// Disks has the usual time of the syncs that a commit needs; see Flight.Sync. The zero value knows
// none. Its methods are safe for concurrent use.
type Disks struct{ sync atomic.Int64 }

// SetSync sets the time.
func (d *Disks) SetSync(usual time.Duration) { d.sync.Store(int64(usual)) }

// Sync returns the time, or 0.
func (d *Disks) Sync() time.Duration { return time.Duration(d.sync.Load()) }
