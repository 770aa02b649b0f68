package disklog

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/rig/vtime"
	"github.com/raftcask/raftcask/internal/sys/vfs/simdisk"
)

func TestNodeOutlivesANewSegmentAtSyncsOfFourSeconds(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		var ended atomic.Bool
		watch := NewWatch(10*time.Second, func(error) { ended.Store(true) })
		go watch.Run(t.Context())
		defer watch.Begin("append to the log")()
		disk := watch.Listen(simdisk.NewFaulty(simdisk.NewMem(), func(op simdisk.Op) *simdisk.Fault {
			if op.Kind == simdisk.OpSync || op.Kind == simdisk.OpSyncDir {
				time.Sleep(4 * time.Second)
			}
			return nil
		}))
		time.Sleep(4 * time.Second) // the old segment
		for _, name := range []string{"segment", "manifest"} {
			file, err := disk.Create(name)
			if err != nil || file.Sync() != nil || disk.SyncDir("/") != nil || ended.Load() {
				t.Fatalf("%s: %v; the node has ended: %v", name, err, ended.Load())
			}
		}
	})
}

func TestOneSlowSyncMakesNoSlowDisk(t *testing.T) {
	const ms = time.Millisecond
	vtime.Test(t, func(t *testing.T) {
		watch := NewWatch(10*time.Second, func(error) {})
		go watch.Run(t.Context())
		for i, step := range []struct{ took, usual, longest time.Duration }{
			{ms, ms, ms}, {ms, ms, ms}, {ms, ms, ms},
			{900 * ms, ms, 900 * ms}, {800 * ms, ms, 900 * ms}, {700 * ms, 700 * ms, 900 * ms},
			{2 * ms, 2 * ms, 900 * ms},
		} {
			done := watch.BeginSyncs("sync the log", 1)
			time.Sleep(step.took)
			if done(); watch.Syncs().Usual != step.usual || watch.Syncs().Longest != step.longest {
				t.Errorf("after sync %d: %+v, want %v and %v", i, watch.Syncs(), step.usual, step.longest)
			}
		}
	})
}

func TestIdleNodeForgetsASyncThatHungLongAgo(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		watch := NewWatch(10*time.Second, func(error) {})
		go watch.Run(t.Context())
		for _, took := range []time.Duration{time.Millisecond, time.Millisecond, 2200 * time.Millisecond} {
			done := watch.BeginSyncs("sync the log", 1)
			time.Sleep(took)
			done()
		}
		if time.Sleep(time.Minute); watch.Syncs().Longest != time.Millisecond {
			t.Errorf("the others would wait longer for a leader whose disk hangs: %+v", watch.Syncs())
		}
	})
}

// TestPausedNodeDoesNotBlameItsDisk: before this was fixed, a node that was paused for twelve
// seconds in the middle of a write ended with "the disk does not answer".
func TestPausedNodeDoesNotBlameItsDisk(t *testing.T) {
	w := NewWatch(10*time.Second, func(error) {})
	done := w.Begin("a write of the log")
	defer done()
	w.pass(100 * time.Millisecond)
	w.pass(12 * time.Second)
	if what, age := w.Oldest(); age < 100*time.Millisecond || age > time.Second {
		t.Errorf("%s is said to have been running for %s, and for 12 s the process was paused", what, age)
	}
}

func TestNodeWithASlowDiskOutlivesAnAppendOfManySyncs(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		var ended atomic.Bool
		watch := NewWatch(10*time.Second, func(error) { ended.Store(true) })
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
