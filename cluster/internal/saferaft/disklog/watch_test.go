package disklog

import (
	"slices"
	"sync"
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

// A leader appends while it syncs, so both can wait for one new segment, or for one hang.
func TestOneDelayOfALeadersDiskIsReportedOnce(t *testing.T) {
	const ms = time.Millisecond
	type span struct{ from, to time.Duration }
	for name, c := range map[string]struct {
		write, sync span
		want        []time.Duration
	}{
		"the sync waits for the write": {span{50 * ms, 3050 * ms}, span{150 * ms, 3550 * ms}, []time.Duration{3400 * ms}},
		"the write waits for the sync": {span{150 * ms, 3150 * ms}, span{50 * ms, 3050 * ms}, []time.Duration{3000 * ms}},
		"the write waits alone":        {span{50 * ms, 3050 * ms}, span{3150 * ms, 3650 * ms}, []time.Duration{3000 * ms, 500 * ms}},
		"the write outlasts the sync":  {span{150 * ms, 3050 * ms}, span{50 * ms, 550 * ms}, []time.Duration{500 * ms, 2500 * ms}},
	} {
		vtime.Test(t, func(t *testing.T) {
			watch, reported := NewWatch(10*time.Second, func(error) {}), make(chan time.Duration, 2)
			watch.OnSync = func(took time.Duration) { reported <- took }
			go watch.Run(t.Context())
			run := func(s span, begin func() (done func())) {
				time.Sleep(s.from)
				done := begin()
				time.Sleep(s.to - s.from)
				done()
			}
			var both sync.WaitGroup
			both.Go(func() { run(c.write, func() func() { return watch.BeginWrite("append to the log") }) })
			both.Go(func() { run(c.sync, func() func() { return watch.BeginSyncs("sync the log", 1) }) })
			both.Wait()
			close(reported)
			var got []time.Duration
			for took := range reported {
				got = append(got, took)
			}
			if !slices.Equal(got, c.want) {
				t.Errorf("%s: the delays are %v, want %v", name, got, c.want)
			}
		})
	}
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
