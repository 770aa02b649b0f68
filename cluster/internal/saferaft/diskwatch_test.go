package saferaft

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftcask/raftcask/internal/sys/vfs/simdisk"
)

func TestLeaderStaysIfTheOthersAreAsSlow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		watch := NewDiskWatch(2*time.Second, 10*time.Second, func(error) {})
		go watch.Run(t.Context())
		defer watch.Begin("sync the log")()
		watch.SetOthers(3 * time.Second)
		if time.Sleep(4 * time.Second); watch.Stalled() != nil {
			t.Errorf("the others need 3 s for a sync, and this node may not lead: %v", watch.Stalled())
		}
		if watch.SetOthers(time.Millisecond); watch.Stalled() == nil {
			t.Error("the others are fast, and this node still leads")
		}
	})
}

func TestNodeOutlivesANewSegmentAtSyncsOfFourSeconds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var ended atomic.Bool
		watch := NewDiskWatch(2*time.Second, 10*time.Second, func(error) { ended.Store(true) })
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
		watch := NewDiskWatch(2*time.Second, 10*time.Second, func(error) {})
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

func TestLeaderDoesNotComeAndGoAtSyncsJustAboveTheLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		watch := NewDiskWatch(2*time.Second, 10*time.Second, func(error) {})
		go watch.Run(t.Context())
		for i, step := range []struct {
			took    time.Duration
			stalled bool
		}{{2300 * time.Millisecond, true}, {time.Second, true}, {time.Second, false}} {
			done := watch.BeginSyncs("sync the log", 1)
			if time.Sleep(step.took); (watch.Stalled() != nil) != step.stalled {
				t.Errorf("after %v of sync %d: %v", step.took, i, watch.Stalled())
			}
			done()
		}
	})
}

func TestIdleNodeForgetsASyncThatHungLongAgo(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		watch := NewDiskWatch(2*time.Second, 10*time.Second, func(error) {})
		go watch.Run(t.Context())
		for _, took := range []time.Duration{time.Millisecond, time.Millisecond, 2200 * time.Millisecond} {
			done := watch.BeginSyncs("sync the log", 1)
			time.Sleep(took)
			done()
		}
		if time.Sleep(time.Minute); watch.Syncs().Longest != time.Millisecond {
			t.Errorf("the others would wait longer for a leader whose disk hangs: %+v", watch.Syncs())
		}
		defer watch.BeginSyncs("sync the log", 1)()
		if time.Sleep(time.Second); watch.Stalled() != nil {
			t.Errorf("the leader stops its heartbeats: %v", watch.Stalled())
		}
	})
}
