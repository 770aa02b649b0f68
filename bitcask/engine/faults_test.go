package engine

import (
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/raftcask/raftcask/bitcask/internal/disk"
	"github.com/raftcask/raftcask/internal/rig/vtime"
	"github.com/raftcask/raftcask/internal/sys/vfs/simdisk"
)

// TestEveryFailedSyncPoisons: each sync of some puts, a merge and a checkpoint fails in turn. After
// the failure the store accepts no writes, although the disk works again. Reads go on.
func TestEveryFailedSyncPoisons(t *testing.T) {
	failed := map[string]int{}
	for nth, name := 1, "the first"; name != ""; nth++ {
		name = ""
		syncs := 0
		fs := simdisk.NewFaulty(simdisk.NewMem(), func(op simdisk.Op) *simdisk.Fault {
			if op.Kind == simdisk.OpSync || op.Kind == simdisk.OpSyncDir {
				if syncs++; syncs == nth {
					name = op.Name
					return &simdisk.Fault{Err: syscall.EIO}
				}
			}
			return nil
		})
		s, err := Open("db", tinyOptions(fs))
		if err != nil {
			continue // Open needs this sync
		}
		acked := ""
		for i := range 30 {
			if value := strings.Repeat("v", 300+i); s.Put([]byte("k"), []byte(value)) == nil {
				acked = value
			}
		}
		_, _ = s.Merge(t.Context()), saveCheckpoint(s, 1)
		if name != "" {
			if err := s.Put([]byte("k"), nil); !errors.Is(err, ErrPoisoned) {
				t.Errorf("sync %d, of %s, failed, and the next write gives %v", nth, name, err)
			}
			if err := s.Merge(t.Context()); !errors.Is(err, ErrPoisoned) {
				t.Errorf("sync %d, of %s, failed, and the next merge gives %v", nth, name, err)
			}
			if acked != "" {
				wantValue(t, s, "k", acked)
			}
		}
		failed[filepath.Ext(name)]++
		_ = s.Close() // poisoned
	}
	if failed[".tmp"] == 0 || failed[".seg"] == 0 {
		t.Errorf("not every kind of file was tried: %v", failed)
	}
}

// TestManifestWithoutRoomIsACleanRefusal: some file systems report a full disk only when the file
// is synced.
func TestManifestWithoutRoomIsACleanRefusal(t *testing.T) {
	for _, kind := range []simdisk.OpKind{simdisk.OpCreate, simdisk.OpWrite, simdisk.OpSync} {
		fs, full := breakable(simdisk.NewMem(), simdisk.Fault{Err: syscall.ENOSPC}, func(op simdisk.Op) bool {
			return op.Kind == kind && filepath.Base(op.Name) == disk.ManifestName+".tmp"
		})
		s := mustOpen(t, tinyOptions(fs))
		full.Store(true)
		if err := saveCheckpoint(s, 1); !errors.Is(err, ErrNoSpace) {
			t.Errorf("%v: a checkpoint without room for its manifest: %v", kind, err)
		}
		full.Store(false)
		must(t, s.Put([]byte("a"), []byte("2")))
		must(t, saveCheckpoint(s, 1))
	}
}

// TestRefusedWriteIsNotThereAfterAPowerLoss: the disk has room for only half of a value of zeros.
// The rest of the preallocated file reads as zeros too, so the record is valid, and the store must
// cut it off. Before this was fixed, the store did not sync the file after the cut, so a power loss
// brought the record back.
func TestRefusedWriteIsNotThereAfterAPowerLoss(t *testing.T) {
	mem := simdisk.NewMem()
	full := false
	var left *simdisk.Mem // what a power loss may leave: everything but the cut
	fs := simdisk.NewFaulty(mem, func(op simdisk.Op) *simdisk.Fault {
		switch {
		case full && op.Kind == simdisk.OpWrite:
			return &simdisk.Fault{Err: syscall.ENOSPC, PartialBytes: op.Len / 2}
		case full && op.Kind == simdisk.OpTruncate:
			left = mem.KillClone()
		case full && op.Kind == simdisk.OpSync:
			left = nil
		}
		return nil
	})
	s := mustOpen(t, tinyOptions(fs))
	full = true
	if err := s.Put([]byte("k"), make([]byte, 1000)); !errors.Is(err, ErrNoSpace) {
		t.Fatalf("a write on a full disk: %v", err)
	}
	full = false
	if left != nil {
		wantNoValue(t, mustOpen(t, tinyOptions(left)), "k")
	}
	must(t, s.Put([]byte("k"), make([]byte, 1000)))
}

// TestUnreadableSegmentDoesNotStopTheMergesOfOthers: one segment cannot be read for a while. The
// others are merged and get their hints, and nothing is lost. When the segment can be read again,
// it is merged too.
func TestUnreadableSegmentDoesNotStopTheMergesOfOthers(t *testing.T) {
	for name, merge := range bothMerges {
		t.Run(name, func(t *testing.T) {
			vtime.Test(t, func(t *testing.T) { mergeAroundUnreadable(t, merge) })
		})
	}
}

func mergeAroundUnreadable(t *testing.T, merge func(s *Store) error) {
	reads := 0
	fs, bad := breakable(simdisk.NewMem(), simdisk.Fault{Err: syscall.EIO}, func(op simdisk.Op) bool {
		if op.Kind != simdisk.OpRead || op.Name != disk.SegmentName("db", 1) {
			return false
		}
		reads++
		return true
	})
	s := mustOpen(t, tinyOptions(fs))
	must(t, s.Put([]byte("first"), []byte("only in the first segment")))
	for n := range 100 {
		must(t, s.Put(fmt.Append(nil, "k", n%5), []byte(strings.Repeat("v", 100))))
	}
	check := func() {
		t.Helper()
		if got := contents(t, s); len(got) != 6 || got["first"] != "only in the first segment" {
			t.Fatalf("the store holds %v", got)
		}
	}
	bad.Store(true)
	if err := merge(s); !errors.Is(err, syscall.EIO) || !strings.Contains(err.Error(), disk.SegmentName("db", 1)+" at offset 64") {
		t.Errorf("the segment that cannot be read is reported as %v", err)
	}
	if left := s.Stats().Segments; left > 4 {
		t.Errorf("one segment cannot be read, and %d are left", left)
	}
	for _, seg := range disk.ByID(s.visible.liveSegments()) {
		if seg.ID != 1 && !seg.active.Load() && !seg.hinted.Load() {
			t.Errorf("%s has no hint", seg.Name)
		}
	}
	reads = 0
	must(t, s.merges.maintainOnce())
	if reads > 0 {
		t.Errorf("it was tried again at once, %d times", reads)
	}
	bad.Store(false)
	check()
	s.ReadAgain()
	must(t, s.merges.maintainOnce())
	if s.visible.liveSegments()[1] != nil {
		t.Error("it can be read again, and was not merged")
	}
	check()
}

// TestFailedWriteOfAMergeBlamesNoSegment: if a merge cannot write its output, the next merge takes
// the same inputs again.
func TestFailedWriteOfAMergeBlamesNoSegment(t *testing.T) {
	for _, cause := range []error{syscall.EIO, syscall.ENOSPC} {
		fs, bad := breakable(simdisk.NewMem(), simdisk.Fault{Err: cause}, func(op simdisk.Op) bool { return op.Kind == simdisk.OpWrite })
		s := mustOpen(t, tinyOptions(fs))
		for n := range 100 {
			must(t, s.Put(fmt.Append(nil, "k", n%5), []byte(strings.Repeat("v", 100))))
		}
		bad.Store(true)
		if err := s.merges.maintainOnce(); !errors.Is(err, cause) {
			t.Fatalf("a merge that cannot write gave %v", err)
		}
		bad.Store(false)
		must(t, s.merges.maintainOnce())
		if st := s.Stats(); st.Merges == 0 || st.Segments > 4 {
			t.Fatalf("%v: writes work again, and after %d merges %d segments are left", cause, st.Merges, st.Segments)
		}
	}
}

func TestSecondOpenNamesTheHolder(t *testing.T) {
	dir := t.TempDir()
	for range 2 {
		s, err := Open(dir, nil)
		must(t, err)
		if _, err := Open(dir, nil); !errors.Is(err, ErrLocked) || !strings.Contains(err.Error(), fmt.Sprint("process ", os.Getpid())) {
			t.Errorf("the second Open gave %v", err)
		}
		must(t, s.Close())
	}
}

func TestOpenOnAFileIsAClearError(t *testing.T) {
	name := filepath.Join(t.TempDir(), "file")
	must(t, os.WriteFile(name, []byte("not a directory"), 0o600))
	if _, err := Open(name, nil); err == nil || !strings.Contains(err.Error(), name) {
		t.Fatalf("Open on a file gave %v", err)
	}
}

func TestLimitsAreRefusedBeforeAnythingIsWritten(t *testing.T) {
	o := tinyOptions(simdisk.NewMem())
	o.MaxValueBytes = 1000
	s := mustOpen(t, o)
	for _, c := range []struct {
		key, value int // bytes
		want       error
	}{
		{0, 1, ErrEmptyKey},
		{MaxKeyBytes + 1, 0, ErrTooLarge},
		{1, 1001, ErrTooLarge},
		{1, 70 * mib, ErrTooLarge}, // beyond the limit of every store
		{MaxKeyBytes, 1000, nil},   // larger than a segment
		{2, 0, nil},
	} {
		err := s.Put(make([]byte, c.key), make([]byte, c.value))
		if !errors.Is(err, c.want) || c.value > 1000 && !strings.Contains(err.Error(), "the limit is 1000 (Options.MaxValueBytes)") {
			t.Errorf("key of %d, value of %d bytes: %v, should be %v", c.key, c.value, err, c.want)
		}
	}
	if got := contents(t, s); len(got) != 2 {
		t.Errorf("%d keys were stored, should be 2", len(got))
	}
}

// TestClearedValueIsNotTooLarge: Clear removes earlier values from the batch, so their size no
// longer matters.
func TestClearedValueIsNotTooLarge(t *testing.T) {
	o := tinyOptions(simdisk.NewMem())
	o.MaxValueBytes = 1000
	s := mustOpen(t, o)
	var b Batch
	must(t, b.Put([]byte("k"), make([]byte, 1001), 0))
	if err := s.Write(&b); !errors.Is(err, ErrTooLarge) {
		t.Errorf("a batch with a value that is too large: %v", err)
	}
	b.DeleteAll()
	must(t, errors.Join(b.Put([]byte("k"), []byte("small"), 0), s.Write(&b)))
	wantValue(t, s, "k", "small")
}

// Before this was fixed, the store used the lowest segment id after the highest one, and no longer
// opened.
func TestStoreOpensAfterTheLastSegmentID(t *testing.T) {
	fs := simdisk.NewMem()
	s := mustOpen(t, tinyOptions(fs))
	s.files.manifest.NextID = math.MaxUint32 - 2
	stored := 0
	for stored < 1000 && s.Put(fmt.Append(nil, stored), make([]byte, 100)) == nil {
		stored++
	}
	_ = s.Close() // writes have failed, so Close may fail too
	s = mustOpen(t, tinyOptions(fs))
	if s.Len() != stored || stored == 0 || stored == 1000 {
		t.Errorf("%d keys, %d were stored", s.Len(), stored)
	}
}

// TestStoreOpensAfterACheckpointFailed: the sync of the directory fails, so either manifest may be
// on disk. The new manifest names segments that a merge has replaced meanwhile, or is about to
// replace. Before this was fixed, the merge removed them, and the store did not open any more.
func TestStoreOpensAfterACheckpointFailed(t *testing.T) {
	for _, merging := range []bool{false, true} {
		mem := simdisk.NewMem()
		fs, broken := breakable(mem, simdisk.Fault{Err: syscall.EIO}, func(op simdisk.Op) bool { return op.Kind == simdisk.OpSyncDir })
		s := mustOpen(t, tinyOptions(fs))
		for range 20 {
			must(t, s.Put([]byte("k"), make([]byte, 300)))
		}
		c, err := s.Checkpoint()
		must(t, err)
		reader := s.visible.readers.enter() // the merge waits for this reader before it removes anything
		merged := make(chan error, 1)
		go func() { merged <- s.Merge(t.Context()) }()
		if !merging {
			reader.leave()
			must(t, <-merged)
		}
		for s.visible.liveSegments()[c.segments[0].ID] != nil {
			if !merging || len(merged) > 0 {
				t.Fatal("the merge replaced nothing")
			}
			time.Sleep(time.Millisecond)
		}
		broken.Store(true)
		if err := c.Save("1", nil); !errors.Is(err, ErrPoisoned) {
			t.Fatalf("a failed sync of the directory gave %v", err)
		}
		if merging {
			reader.leave()
			_ = <-merged
		}
		c.Release()
		killed := mem.KillClone()
		_ = s.Close() // it is poisoned
		wantValue(t, mustOpen(t, tinyOptions(killed)), "k", string(make([]byte, 300)))
	}
}

// TestWriteAfterAFailedSyncSurvivesAPowerLoss: after a failed sync, Linux marks the pages as clean.
// After a restart they can still be read, but the next sync does not write them. A power loss could
// then leave a hole before entries that were acknowledged later, or bring back an older manifest.
// So the store writes the unsynced bytes again. On a full disk, a copy-on-write file system may
// refuse that.
func TestWriteAfterAFailedSyncSurvivesAPowerLoss(t *testing.T) {
	rng, renamed := seeded(t), false
	for what, fails := range map[string]func(op simdisk.Op) bool{
		"the log": func(op simdisk.Op) bool { return op.Kind == simdisk.OpSync },
		"the directory, after a new manifest": func(op simdisk.Op) bool {
			renamed = renamed || op.Kind == simdisk.OpRename
			return renamed && op.Kind == simdisk.OpSyncDir
		},
	} {
		mem, failing := simdisk.NewMem(), false
		s := mustOpen(t, tinyOptions(simdisk.NewFaulty(mem, func(op simdisk.Op) *simdisk.Fault {
			if !failing || !fails(op) {
				return nil
			}
			mem.FailSync(op.Name)
			return &simdisk.Fault{Err: syscall.EIO}
		})))
		failing = true
		var err error
		for err == nil { // until a segment is full
			err = s.Put([]byte("k"), make([]byte, 300))
		}
		if !errors.Is(err, ErrPoisoned) {
			t.Fatalf("a failed sync of %s gave %v", what, err)
		}
		killed := mem.KillClone()
		_ = s.Close() // it is poisoned
		for _, full := range []bool{false, true} {
			left := killed.KillClone()
			fs, noRoom := breakable(left, simdisk.Fault{Err: syscall.ENOSPC}, func(op simdisk.Op) bool { return op.Kind == simdisk.OpWrite })
			noRoom.Store(full)
			if full && what == "the log" {
				if _, err := Open("db", replicatedOptions(fs)); !errors.Is(err, ErrNoSpace) {
					t.Errorf("a replica would acknowledge what may not be on disk: %v", err)
				}
			}
			s := mustOpen(t, tinyOptions(fs))
			noRoom.Store(false)
			must(t, s.Put([]byte("after"), []byte("the restart")))
			for range 20 {
				wantValue(t, mustOpen(t, tinyOptions(left.CrashClone(rng))), "after", "the restart")
			}
		}
	}
}

// TestWriteOnADiskWithoutInodesSurvivesAPowerLoss: a sync of the directory failed, and after the
// restart no file can be created. Before this was fixed, the store took its manifest for durable,
// and a power loss brought back an older one.
func TestWriteOnADiskWithoutInodesSurvivesAPowerLoss(t *testing.T) {
	rng := seeded(t)
	for _, hasReserve := range []bool{false, true} {
		mem, failing, renamed := simdisk.NewMem(), false, false
		s := mustOpen(t, tinyOptions(simdisk.NewFaulty(mem, func(op simdisk.Op) *simdisk.Fault {
			renamed = failing && (renamed || op.Kind == simdisk.OpRename)
			if !renamed || op.Kind != simdisk.OpSyncDir {
				return nil
			}
			mem.FailSync(op.Name)
			return &simdisk.Fault{Err: syscall.EIO}
		})))
		if hasReserve {
			must(t, s.reserves.resize(reserveName, 1<<20))
		}
		failing = true
		for err := error(nil); err == nil; { // until a segment is full
			err = s.Put([]byte("k"), make([]byte, 300))
		}
		left := mem.KillClone()
		_ = s.Close() // it is poisoned
		fs, noInodes := breakable(left, simdisk.Fault{Err: syscall.ENOSPC}, func(op simdisk.Op) bool { return op.Kind == simdisk.OpCreate })
		noInodes.Store(true)
		s = mustOpen(t, tinyOptions(fs))
		put := func() error { return s.Put([]byte("after"), []byte("the restart")) }
		if !hasReserve && errors.Is(put(), ErrNoSpace) {
			noInodes.Store(false)
		}
		must(t, put())
		for range 20 {
			wantValue(t, mustOpen(t, tinyOptions(left.CrashClone(rng))), "after", "the restart")
		}
	}
}

// TestStoreOpenedWithoutInodesSurvivesAPowerLoss: a merge is killed before its manifest is durable,
// and the next Open cannot confirm that manifest. It must keep the segments that were merged.
func TestStoreOpenedWithoutInodesSurvivesAPowerLoss(t *testing.T) {
	rng, mem := seeded(t), simdisk.NewMem()
	var merging, renamed bool
	var killed []*simdisk.Mem
	s := mustOpen(t, tinyOptions(simdisk.NewFaulty(mem, func(op simdisk.Op) *simdisk.Fault {
		if renamed = merging && (renamed || op.Kind == simdisk.OpRename); renamed && op.Kind == simdisk.OpSyncDir {
			killed, renamed = append(killed, mem.KillClone()), false
		}
		return nil
	})))
	for range 40 {
		must(t, s.Put([]byte("k"), make([]byte, 300)))
	}
	merging = true
	must(t, s.Merge(t.Context()))
	merging = false
	for _, left := range killed {
		_ = left.Remove(filepath.Join("db", reserveName)) // it may be missing already
		fs, noInodes := breakable(left, simdisk.Fault{Err: syscall.ENOSPC}, func(op simdisk.Op) bool { return op.Kind == simdisk.OpCreate })
		noInodes.Store(true)
		mustOpen(t, tinyOptions(fs))
		for range 20 {
			wantValue(t, mustOpen(t, tinyOptions(left.CrashClone(rng))), "k", string(make([]byte, 300)))
		}
	}
}

// TestBatchOfATermIsRefused: a batch that names a term has no effect in a store without raft. If
// the store accepted the batch, an acknowledged write would be lost.
func TestBatchOfATermIsRefused(t *testing.T) {
	s := mustOpen(t, tinyOptions(simdisk.NewMem()))
	var b Batch
	b.Reset(7, 0)
	if err := errors.Join(b.Put([]byte("k"), nil, 0), s.Write(&b)); err == nil || !strings.Contains(err.Error(), "term 7") || s.Len() > 0 {
		t.Errorf("a batch of term 7: %v", err)
	}
}
