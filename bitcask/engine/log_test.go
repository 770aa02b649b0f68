package engine

import (
	"errors"
	"syscall"
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/rig/vtime"
	"github.com/raftcask/raftcask/internal/sys/vfs/simdisk"
)

// TestWriteDuringASyncIsSyncedByTheNext: a sync can miss a write that arrives while it runs, so the
// next sync must not be skipped. Two syncs must not run at the same time: the kernel reports a
// failed write to only one of them, and the other would report success.
func TestWriteDuringASyncIsSyncedByTheNext(t *testing.T) {
	var s *Store
	writing, syncs := false, 0
	o := tinyOptions(simdisk.NewFaulty(simdisk.NewMem(), func(op simdisk.Op) *simdisk.Fault {
		if !writing || op.Kind != simdisk.OpSync {
			return nil
		}
		if s.syncer.mu.TryLock() {
			s.syncer.mu.Unlock()
			t.Error("another sync could begin")
		}
		if syncs++; syncs == 1 {
			must(t, s.Put([]byte("b"), []byte("during the sync")))
		}
		return nil
	}))
	o.Durability = Never
	s = mustOpen(t, o)
	must(t, s.Put([]byte("a"), []byte("before it")))
	writing = true
	must(t, s.Sync())
	must(t, s.Sync())
	writing = false
	if syncs != 2 {
		t.Errorf("%d syncs, should be one for each write", syncs)
	}
}

// TestHalfAFrameThatStaysEndsAllWrites: after a restart, the store would not find what was written
// after the half frame.
func TestHalfAFrameThatStaysEndsAllWrites(t *testing.T) {
	fs, full := breakable(simdisk.NewMem(), simdisk.Fault{Err: syscall.ENOSPC, PartialBytes: 30}, func(op simdisk.Op) bool {
		return op.Kind == simdisk.OpWrite || op.Kind == simdisk.OpTruncate
	})
	s := mustOpen(t, tinyOptions(fs))
	must(t, s.Put([]byte("a"), []byte("1")))
	for _, broken := range []bool{true, false} {
		full.Store(broken)
		if err := s.Put([]byte("b"), []byte("2")); !errors.Is(err, ErrPoisoned) {
			t.Errorf("disk full: %t; a write beside half a frame: %v", broken, err)
		}
	}
}

// TestIntervalStoreLosesNoMoreThanItsInterval: older writes survive a power loss.
func TestIntervalStoreLosesNoMoreThanItsInterval(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		rng, fs := seeded(t), simdisk.NewMem()
		o := tinyOptions(fs)
		o.Durability, o.SyncInterval = Interval, time.Second
		s := mustOpen(t, o)
		must(t, s.Put([]byte("k"), []byte("v")))
		time.Sleep(1500 * time.Millisecond)
		for range 10 {
			wantValue(t, mustOpen(t, tinyOptions(fs.CrashClone(rng))), "k", "v")
		}
	})
}

// TestPowerLossLeavesTheOldOrTheNewContents: a batch replaces the whole contents of a store that
// does not sync each write. Then the manifest is written, here because the disk is full. Before
// this was fixed, a power loss could leave an empty store.
func TestPowerLossLeavesTheOldOrTheNewContents(t *testing.T) {
	rng, mem := seeded(t), simdisk.NewMem()
	o := tinyOptions(mem)
	o.Durability = Never
	s := mustOpen(t, o)
	must(t, s.Put([]byte("k"), []byte("old")))
	must(t, saveCheckpoint(s, 1))
	var b Batch
	b.DeleteAll()
	must(t, b.Put([]byte("k"), []byte("new"), 0))
	must(t, s.Write(&b))
	must(t, s.files.emptyCheckpoint())
	for range 20 {
		value, err := mustOpen(t, tinyOptions(mem.CrashClone(rng))).Get([]byte("k"))
		if got := string(value); got != "old" && got != "new" {
			t.Errorf("after a power loss the value is %q, %v", got, err)
		}
	}
}

// TestWhatTheSearchForExpiredKeysShowsIsOnDisk: the search for expired keys deletes some while a
// put still waits for its sync. The deletes make the put visible, so it must be synced first.
func TestWhatTheSearchForExpiredKeysShowsIsOnDisk(t *testing.T) {
	rng, mem := seeded(t), simdisk.NewMem()
	s := mustOpen(t, tinyOptions(mem))
	var put Batch
	must(t, put.Put([]byte("k"), []byte("v"), 0))
	s.appender.mu.Lock()
	_, err := s.appendOwn(put.Bytes())
	s.appender.mu.Unlock()
	must(t, errors.Join(err, s.sweeper.deleteIfExpired([][]byte{[]byte("expired")})))
	wantValue(t, s, "k", "v")
	for range 20 {
		wantValue(t, mustOpen(t, tinyOptions(mem.CrashClone(rng))), "k", "v")
	}
}

// TestSearchForExpiredKeysSyncsNothing: if a store leaves syncs to the system, so does the search.
// If a key is put again after the search has looked at it, the search keeps the new value.
func TestSearchForExpiredKeysSyncsNothing(t *testing.T) {
	o, now := tinyOptions(simdisk.NewMem()), time.UnixMilli(1_000_000)
	o.Durability, o.Now = Never, func() time.Time { return now }
	s := mustOpen(t, o)
	must(t, s.PutWithTTL([]byte("k"), []byte("v"), time.Second))
	must(t, s.sweeper.deleteIfExpired([][]byte{[]byte("k")})) // the search saw an older value
	for want := 1; want >= 0; want-- {
		must(t, s.sweeper.deleteExpired(t.Context(), 0))
		if st := s.Stats(); st.Keys != want || st.Syncs.Count > 0 {
			t.Errorf("%d keys are left, want %d; there were %d syncs", st.Keys, want, st.Syncs.Count)
		}
		now = now.Add(time.Minute)
	}
}
