package saferaft

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/raftcask/raftcask/bitcask"
	"github.com/raftcask/raftcask/cluster/internal/clustertest"
	"github.com/raftcask/raftcask/fsm"
	"github.com/raftcask/raftcask/internal/sys/vfs/simdisk"
)

func noWatch() *DiskWatch { return NewDiskWatch(time.Hour, func(error) {}) }

func TestFailedAppendIsFatalButForAFullDisk(t *testing.T) {
	for _, c := range []struct {
		err   error
		fatal bool
	}{
		{nil, false},
		{fmt.Errorf("append: %w", bitcask.ErrNoSpace), false},
		{bitcask.ErrClosed, false},
		{new(fsm.DivergedError), false}, // the nodes find out which one must stop
		{bitcask.ErrPoisoned, true},
		{bitcask.ErrCorrupt, true},
		{errors.New("something new"), true},
	} {
		var fatal error
		l := &Log{LogStore: &fsm.LogStore{OnFatal: func(err error) { fatal = err }}}
		if err := l.check(c.err, "append to the log"); !errors.Is(err, c.err) {
			t.Errorf("%v: raft is told %v", c.err, err)
		}
		if (fatal != nil) != c.fatal {
			t.Errorf("%v: fatal is %v", c.err, fatal)
		}
	}
}

// raft looks for this interface with a type assertion. Without the interface, an installed snapshot
// would leave a gap in the log.
var _ raft.MonotonicLogStore = (*Log)(nil)

func TestFirstEntryIsRemembered(t *testing.T) {
	disk, first := simdisk.NewMem(), 0
	store, err := bitcask.Open("cask", &bitcask.Options{FS: disk, Replicated: true, Logger: clustertest.Quiet()})
	must(t, err)
	defer func() { _ = store.Close() }()
	l := NewLog(fsm.NewLogStore(store), noWatch(), func() error { first++; return nil }, func() bool { return false })
	for i, want := range []int{0, 1, 1} {
		full := i == 0
		disk.SetLimit(map[bool]int64{true: 1}[full])
		err := l.StoreLog(&raft.Log{Index: uint64(max(i, 1)), Term: 1, Type: raft.LogNoop})
		if (err != nil) != full || first != want {
			t.Errorf("after append %d: %v; remembered %d times, want %d", i, err, first, want)
		}
	}
}

// TestPausedNodeDoesNotBlameItsDisk: before this was fixed, a node that was paused for twelve
// seconds in the middle of a write ended with "the disk does not answer".
func TestPausedNodeDoesNotBlameItsDisk(t *testing.T) {
	w := NewDiskWatch(10*time.Second, func(error) {})
	done := w.Begin("a write of the log")
	defer done()
	w.pass(100 * time.Millisecond)
	w.pass(12 * time.Second)
	if what, age := w.Oldest(); age < 100*time.Millisecond || age > time.Second {
		t.Errorf("%s is said to have been running for %s, and for 12 s the process was paused", what, age)
	}
}

func TestNodeWithASlowDiskOutlivesAnAppendOfManySyncs(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var ended atomic.Bool
		watch := NewDiskWatch(10*time.Second, func(error) { ended.Store(true) })
		go watch.Run(t.Context())
		defer watch.Begin("append to the log")()
		disk := watch.Listen(simdisk.NewMem())
		for range 5 {
			time.Sleep(9 * time.Second)
			if err := disk.SyncDir("/"); err != nil || ended.Load() {
				t.Fatalf("the node has ended: %v; the sync: %v", ended.Load(), err)
			}
		}
		if time.Sleep(11 * time.Second); !ended.Load() {
			t.Error("the disk hangs, and the node still runs")
		}
	})
}

func TestStalledDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var fatal atomic.Pointer[error]
		watch := NewDiskWatch(10*time.Second, func(err error) { fatal.Store(&err) })
		ctx, cancel := context.WithCancel(context.Background())
		done := make(chan struct{})
		go func() { watch.Run(ctx); close(done) }()
		stored := watch.Begin("append to the log")

		time.Sleep(2500 * time.Millisecond)
		watch.SetStalled(ErrStalled)
		// A leader with a stalled disk sends no heartbeats, and cannot win an election.
		trans := &Transport{watch: watch, logs: noReplicas{}}
		if err := trans.AppendEntries("x", "x", &raft.AppendEntriesRequest{}, nil); !errors.Is(err, ErrStalled) {
			t.Errorf("a heartbeat went out: %v", err)
		}
		if err := trans.RequestVote("x", "x", &raft.RequestVoteRequest{}, &raft.RequestVoteResponse{}); !errors.Is(err, ErrStalled) {
			t.Errorf("it asks for votes: %v", err)
		}
		if fatal.Load() != nil {
			t.Errorf("fatal too early: %v", *fatal.Load())
		}
		time.Sleep(9 * time.Second)
		if err := fatal.Load(); err == nil || !errors.Is(*err, ErrStalled) {
			t.Error("after 11.5 s the process still runs")
		}
		stored()
		cancel()
		<-done
	})
}
