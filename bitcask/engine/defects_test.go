package engine

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/raftcask/raftcask/bitcask/internal/disk"
	"github.com/raftcask/raftcask/internal/sys/vfs/simdisk"
)

// This list names defects of other Bitcasks and similar stores, and the tests that would find them
// here. The stores that had a defect are in parentheses, some with a commit or an issue.
//
//   - TestCrashSoak: a sync that does not sync (rosedb, lotusdb); names that are not durable (all
//     except saclark and badger); a merge that is not synced, or that removes its inputs before its
//     outputs are valid (rosedb, prologic, octu0, barreldb, pogreb, nutsdb MergeV2, saclark); a
//     good hint that an unfinished merge has overwritten (rosedb); a merge that drops an old record
//     before the newer one is synced; half a batch after a crash (prologic, buntdb); a store that
//     looks empty after a crash at the wrong moment (octu0); a lock that a crash left, and that
//     blocks Open, also because its pid was used again or its file is empty (barreldb, basho
//     e85a710); an old value that wins by the order of the files (nutsdb #392), or because a clock
//     went back (basho fa7c52c, d721439); an empty value mistaken for a delete (prologic); a file
//     id that is used again (basho f085660, 0c37606).
//   - TestMetamorphic: times to live dropped by a merge (barreldb); a read that finds an expired
//     value, and deletes a newer one (saclark; basho 860eb0d); stats of deleted files (basho
//     925c2f7, 35b7967).
//   - TestEveryOperationFailsOnceAndForEver: a failed write that panics (nutsdb), is ignored
//     (buntdb, badger), or leaves a wrong hint (basho d3e12ad).
//   - TestEveryFailedSyncPoisons: a failed sync that is tried again (ferricstore).
//   - TestEveryFlippedByteIsNoticed: a damaged hint that loses a key (basho 46ebecd); keys from
//     records with a bad CRC (basho 15007b6).
//   - TestScanIsOneSnapshotWhileAllIsRewritten: an iterator that fails on a key deleted meanwhile
//     (prologic); a merge that deletes what a fold (a scan) still reads (basho aab5137, 6dc6cad,
//     de71701); a fold that blocks others, or is blocked (basho dc39004, 4e0a0ff, bdfdeac); a
//     writer that misses its own put during a fold (basho af31ffc, fa7fa18, 091fea6).
//   - TestCallerMayReuseItsBuffers: an index that keeps the caller's key (rosedb).
//   - TestUnreadableSegmentDoesNotStopTheMergesOfOthers: a merge that ends at a read error, and
//     removes its inputs all the same (prologic, nutsdb; basho 956cec0).
//   - TestMergeKeepsADamagedSegment: a merge that drops everything after a damaged record (basho,
//     nutsdb).
//   - TestDamagedOldSegmentIsNeverCut: any segment cut at its first bad record (pogreb).
//   - TestReadErrorThatStaysIsDamage: a short read that is "not found" (basho); a fold that goes on
//     after a read error (basho 7501a34).
//   - TestOpenAndCloseLeakNoFile: files that leak at a failed or repeated open (basho c174af6,
//     52bce9c, #249), and so block the next open for ever (basho 4862bf6).
//   - TestWriteDuringMergeWins: puts and deletes that are lost during merges (basho c6b1b25,
//     b176d8f, #82).
//   - TestSecondOpenNamesTheHolder: an open during a close, which misses data (basho 40abe26).
//   - TestDeletedKeyStaysDeletedAfterPartialMerge: a tombstone dropped by a partial merge (basho
//     #82).
//   - TestRecordsAtTheBordersOfTheReadBufferAreRead: records skipped at a buffer's border (basho
//     e3ae214).
//   - TestMergeNeverTakesASegmentThatIsJustBeginning: the active file as input of a merge (basho
//     694480f).
//   - TestStoreOnADiskAgreesWithAMap: two I/O modes that differ (basho a1568ae).
//   - TestScanThatPanicsFreezesNothing: a keydir that stays frozen after a fold has died (basho
//     4e0a0ff).
//   - TestMergesAtStartAreNoStorm: merges of all stores at the same time (basho #42).
//   - TestMergedSegmentIsNotMergedAgain: a file that is merged over and over (basho #205).

func TestCallerMayReuseItsBuffers(t *testing.T) {
	s := mustOpen(t, tinyOptions(simdisk.NewMem()))
	key, value := []byte("key-0"), []byte("value-0")
	must(t, s.Put(key, value))
	copy(key, "xxxxx")
	copy(value, "xxxxxxx")
	got, err := s.Get([]byte("key-0"))
	must(t, err)
	copy(got, "yyyyyyy") // Get returned a copy, so this changes nothing in the store
	if all := contents(t, s); !maps.Equal(all, map[string]string{"key-0": "value-0"}) {
		t.Errorf("the store holds %v", all)
	}
}

// TestDamagedOldSegmentIsNeverCut: Open reads a sealed segment that has no hint, and finds a
// damaged byte. It reports the damage and changes nothing. It does not mistake the damage for the
// end of the log.
func TestDamagedOldSegmentIsNeverCut(t *testing.T) {
	fs, want := smallStore(t)
	name, at := damageMiddle(t, fs)
	must(t, removeHints(fs))
	_, openErr := Open("db", tinyOptions(fs))
	_, viewErr := OpenReadOnly("db", tinyOptions(noWrites(t, fs)))
	for _, err := range []error{openErr, viewErr} {
		var damage *CorruptError
		if !errors.As(err, &damage) || damage.File != name || damage.Offset != at {
			t.Errorf("%v, want damage in %s at %d", err, name, at)
		}
	}
	flip(t, fs, name, at+disk.FrameHeaderBytes+disk.BatchHeaderBytes+disk.RecordHeaderBytes) // undo
	wantContents(t, mustOpen(t, tinyOptions(fs)), want)
}

// TestOpenAndCloseLeakNoFile: each file operation of Open, a merge and Close fails in turn.
// Afterwards all files are closed, and the directory is unlocked.
func TestOpenAndCloseLeakNoFile(t *testing.T) {
	original, _ := smallStore(t)
	for nth, last := int64(0), int64(0); nth <= last; nth++ {
		mem, open, failed := original.KillClone(), 0, ""
		fs := simdisk.NewFaulty(mem, func(op simdisk.Op) *simdisk.Fault {
			switch {
			case op.Kind == simdisk.OpClose:
				open--
			case op.Seq == nth:
				failed = fmt.Sprint(op.Kind, " of ", op.Name)
				return &simdisk.Fault{Err: syscall.EIO}
			case opens(mem, op):
				open++
			}
			return nil
		})
		if s, err := Open("db", tinyOptions(fs)); err == nil {
			_ = s.Merge(t.Context())
			_ = s.Close()
		}
		if open != 0 {
			t.Fatalf("%s failed: %d files are open", failed, open)
		}
		must(t, mustOpen(t, tinyOptions(mem)).Close())
		last = fs.Ops()
	}
}

// TestRecordsAtTheBordersOfTheReadBufferAreRead: frames end before, at and after each border of the
// scan's buffer of 128 KiB.
func TestRecordsAtTheBordersOfTheReadBufferAreRead(t *testing.T) {
	frame := disk.FrameBytes(disk.BatchHeaderBytes + disk.RecordHeaderBytes + 1) // for a key of one byte without a value
	for _, shift := range []int{-64, -8, 0, 8, 64} {
		fs := simdisk.NewMem()
		o := tinyOptions(fs)
		o.SegmentBytes = 8 * mib
		s := mustOpen(t, o)
		for i := range byte(3) {
			must(t, s.Put([]byte{'a' + i}, make([]byte, 128<<10-int(frame)+shift)))
			must(t, s.Put([]byte{'x' + i}, []byte("small")))
		}
		o.FS = fs.KillClone() // without a hint, Open scans the segment
		wantContents(t, mustOpen(t, o), contents(t, s))
	}
}

// TestMergeNeverTakesASegmentThatIsJustBeginning: a writer seals one segment after another, and a
// merge never chooses the active one.
func TestMergeNeverTakesASegmentThatIsJustBeginning(t *testing.T) {
	o := tinyOptions(simdisk.NewMem())
	o.Durability = Never
	s := mustOpen(t, o)
	beside(t, func() error { return s.Put([]byte("k"), make([]byte, 1500)) })
	for deadline := time.Now().Add(time.Second); time.Now().Before(deadline); {
		list := s.merges.mergeables()
		s.appender.mu.Lock()
		active := s.appender.active
		s.appender.mu.Unlock()
		if slices.Contains(list, active) {
			t.Fatal("a merge would take the active segment")
		}
		if len(list) > 100 {
			must(t, s.merges.mergeSegments(t.Context(), list))
		}
	}
}

// opens reports whether an operation will open a file.
func opens(mem *simdisk.Mem, op simdisk.Op) bool {
	_, err := fileSize(mem, op.Name)
	return op.Kind == simdisk.OpLock || op.Kind == simdisk.OpOpen && err == nil || op.Kind == simdisk.OpCreate && err != nil
}
