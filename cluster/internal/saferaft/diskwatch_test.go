package saferaft

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftcask/raftcask/internal/sys/vfs/simdisk"
)

func TestNodeOutlivesANewSegmentAtSyncsOfFourSeconds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var ended atomic.Bool
		watch := NewDiskWatch(10*time.Second, func(error) { ended.Store(true) })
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
	synctest.Test(t, func(t *testing.T) {
		watch := NewDiskWatch(10*time.Second, func(error) {})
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
	synctest.Test(t, func(t *testing.T) {
		watch := NewDiskWatch(10*time.Second, func(error) {})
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
