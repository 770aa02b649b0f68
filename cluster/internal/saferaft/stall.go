package saferaft

import (
	"sync/atomic"
	"time"

	"github.com/raftcask/raftcask/cluster/internal/saferaft/disklog"
)

// DiskWatch is the watch on the disk, and a switch for this node's messages. In raft, a leader
// whose disk hangs still sends heartbeats, and so keeps a leadership that it cannot use
// (hashicorp/raft#503, #614). Here the owner checks the times, and can stall the node.
type DiskWatch struct {
	*disklog.Watch
	stalled atomic.Pointer[error]
}

// NewDiskWatch returns a watch that calls onFatal if an operation exceeds the limit.
func NewDiskWatch(limit time.Duration, onFatal func(error)) *DiskWatch {
	return &DiskWatch{Watch: disklog.NewWatch(limit, onFatal)}
}

// SetStalled says why this node must send no heartbeats or entries, and ask for no votes. nil takes
// that back.
func (w *DiskWatch) SetStalled(reason error) { w.stalled.Store(&reason) }

// Stalled returns the argument of the last call of SetStalled.
func (w *DiskWatch) Stalled() error {
	if reason := w.stalled.Load(); reason != nil {
		return *reason
	}
	return nil
}
