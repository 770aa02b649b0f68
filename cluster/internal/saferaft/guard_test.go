package saferaft

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/raftcask/raftcask/cluster/internal/saferaft/disklog"
	"github.com/raftcask/raftcask/internal/rig/vtime"
)

func noWatch() *DiskWatch { return NewDiskWatch(time.Hour, func(error) {}) }

// raft looks for this interface with a type assertion. Without the interface, an installed snapshot
// would leave a gap in the log.
var _ raft.MonotonicLogStore = (*disklog.Log)(nil)

func TestStalledDisk(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		var fatal atomic.Pointer[error]
		watch := NewDiskWatch(10*time.Second, func(err error) { fatal.Store(&err) })
		ctx, cancel := context.WithCancel(context.Background())
		done := make(chan struct{})
		go func() { watch.Run(ctx); close(done) }()
		stored := watch.Begin("append to the log")

		time.Sleep(2500 * time.Millisecond)
		watch.SetStalled(disklog.ErrStalled)
		// A leader with a stalled disk sends no heartbeats, and cannot win an election.
		trans := &Transport{watch: watch, logs: noReplicas{}}
		if err := trans.AppendEntries("x", "x", &raft.AppendEntriesRequest{}, nil); !errors.Is(err, disklog.ErrStalled) {
			t.Errorf("a heartbeat went out: %v", err)
		}
		if err := trans.RequestVote("x", "x", &raft.RequestVoteRequest{}, &raft.RequestVoteResponse{}); !errors.Is(err, disklog.ErrStalled) {
			t.Errorf("it asks for votes: %v", err)
		}
		if fatal.Load() != nil {
			t.Errorf("fatal too early: %v", *fatal.Load())
		}
		time.Sleep(9 * time.Second)
		if err := fatal.Load(); err == nil || !errors.Is(*err, disklog.ErrStalled) {
			t.Error("after 11.5 s the process still runs")
		}
		stored()
		cancel()
		<-done
	})
}
