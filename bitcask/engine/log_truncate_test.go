package engine

import (
	"math/rand/v2"
	"reflect"
	"sync/atomic"
	"testing"

	"github.com/raftcask/raftcask/bitcask/internal/disk"
	"github.com/raftcask/raftcask/internal/sys/vfs/simdisk"
)

func TestCommittedEntryIsNeverTruncated(t *testing.T) {
	s := mustOpen(t, replicatedOptions(simdisk.NewMem()))
	fillReplicated(t, s, 10, 2)
	if err := s.TruncateAfter(9); err == nil || s.LastIndex() != 12 {
		t.Errorf("entry 10 is committed and was truncated: %v; the log ends at %d", err, s.LastIndex())
	}
}

// TestLogCanBeEmptiedFromBothEnds: the next entry then follows the last committed one.
func TestLogCanBeEmptiedFromBothEnds(t *testing.T) {
	s := mustOpen(t, replicatedOptions(simdisk.NewMem()))
	fillReplicated(t, s, 10, 2)
	s.ForgetBefore(11)
	generation := s.LogGeneration()
	must(t, s.TruncateAfter(10))
	if s.FirstIndex() != 0 || s.LastIndex() != 0 {
		t.Errorf("an empty log is %d to %d", s.FirstIndex(), s.LastIndex())
	}
	if s.LogGeneration() == generation {
		t.Error("caches of entries are not told of the truncation")
	}
	if err := s.Append([]Entry{dataEntry(10, 1, 1, "k", "again")}); err == nil {
		t.Error("an applied entry was appended again")
	}
	must(t, s.Append([]Entry{dataEntry(11, 2, 2, "k", "next")}))
	if st := s.Stats(); st.LogFirst != 11 || st.LogEntries != 1 {
		t.Errorf("the log has %d entries from %d on, should have 1 from 11 on", st.LogEntries, st.LogFirst)
	}
}

// TestPartsOfTheLogAddUp: a cluster's health shows how many bytes of the log a node lacks. This
// number must be right whichever entry the node needs next.
func TestPartsOfTheLogAddUp(t *testing.T) {
	s := mustOpen(t, replicatedOptions(simdisk.NewMem()))
	fillReplicated(t, s, 300, 2)
	s.ForgetBefore(7)
	st := s.Stats()
	for middle := uint64(0); middle <= 302; middle++ {
		if old, late := s.LogBytes(0, middle), s.LogBytes(middle+1, 400); old+late != st.LogBytes {
			t.Fatalf("%d bytes up to entry %d and %d after it are not %d", old, middle, late, st.LogBytes)
		}
	}
	if st.Segments < 3 || s.LogBytes(100, 100) < 40 {
		t.Errorf("%d segments, and entry 100 has %d bytes", st.Segments, s.LogBytes(100, 100))
	}
}

// TestLogSkipsEntries: only an empty log can skip entries. It then continues after them, also after
// a restart or a crash.
func TestLogSkipsEntries(t *testing.T) {
	fs := simdisk.NewMem()
	s := mustOpen(t, replicatedOptions(fs))
	fillReplicated(t, s, 10, 0)
	if err := s.SkipTo(1000); err == nil {
		t.Error("a log with entries has a gap")
	}
	s.ForgetBefore(11)
	must(t, s.SkipTo(1000))
	if err := s.SkipTo(999); err == nil {
		t.Error("the log went back")
	}
	for i := range uint64(2) {
		if err := s.Append([]Entry{dataEntry(11+i, 2, 2, "k", "old")}); err == nil {
			t.Errorf("entry %d was appended", 11+i)
		}
		must(t, s.Append([]Entry{dataEntry(1001+i, 2, 2, "k", "next")}))
		crashed := mustOpen(t, replicatedOptions(fs.CrashClone(rand.New(rand.NewPCG(i, 0)))))
		if last := crashed.LastIndex(); last != 1001+i {
			t.Errorf("after a crash the log ends at %d, want %d", last, 1001+i)
		}
		must(t, crashed.Close())
		must(t, s.Commit(1001+i))
		if i == 1 {
			seal(t, s)
		}
		must(t, s.Close())
		s = mustOpen(t, replicatedOptions(fs))
		if first, last := s.FirstIndex(), s.LastIndex(); first != 1001 || last != 1001+i {
			t.Errorf("after a restart the log has entries %d to %d, want 1001 to %d", first, last, 1001+i)
		}
		if e, err := s.Entry(1001 + i); err != nil || e.Index != 1001+i {
			t.Errorf("entry %d: %+v, %v", 1001+i, e, err)
		}
	}
}

func TestSkipToACheckpointIsWholeOrNothingAfterACrash(t *testing.T) {
	fs := simdisk.NewMem()
	var skipping atomic.Bool
	cuts := make(chan *simdisk.Mem, 1000)
	s := mustOpen(t, replicatedOptions(simdisk.NewFaulty(fs, func(op simdisk.Op) *simdisk.Fault {
		if skipping.Load() {
			cuts <- fs.CrashClone(rand.New(rand.NewPCG(uint64(op.Seq), 0)))
		}
		return nil
	})))
	fillReplicated(t, s, 10, 0)
	keys, as := s.Len(), CheckpointInfo{Name: "far", Index: 1000, Term: 50, Info: []byte("info")}
	must(t, s.Append([]Entry{dataEntry(11, 2, 2, "k", "v")}))
	if err := s.SkipToCheckpoint(as); err == nil {
		t.Fatal("an entry that is not committed was skipped")
	}
	must(t, s.TruncateAfter(10))
	skipping.Store(true)
	must(t, s.SkipToCheckpoint(as))
	skipping.Store(false)
	must(t, s.Close())
	for cuts <- fs; len(cuts) > 0; {
		crash := <-cuts
		s := mustOpen(t, replicatedOptions(crash))
		must(t, s.Commit(10))
		index, term := s.Applied()
		skipped := index == 1000 && term == 50 && s.LastIndex() == 0 && reflect.DeepEqual(s.Checkpoints(), []CheckpointInfo{as})
		untouched := index == 10 && s.LastIndex() == 10 && len(s.Checkpoints()) == 0 && crash != fs
		if s.Len() != keys || (!skipped && !untouched) {
			t.Errorf("%d keys at entry %d of term %d, with %+v", s.Len(), index, term, s.Checkpoints())
		}
		must(t, s.Close())
	}
}

// TestSkippedEntriesStaySkipped: the manifest is written again and again while the log skips
// entries. Before this was fixed, a crash could undo the skip.
func TestSkippedEntriesStaySkipped(t *testing.T) {
	s := mustOpen(t, replicatedOptions(simdisk.NewMem()))
	end := beside(t, func() error { return s.files.edit(func(*disk.Manifest) {}) }) // as at the end of a merge
	defer end()
	for i := range uint64(2000) {
		must(t, s.SkipTo(i))
		m, err := disk.ReadManifest(s.fs, s.path)
		must(t, err)
		if m.AppliedIndex != i || m.Forgotten != i {
			t.Fatalf("the log has skipped %d entries, but the manifest says %d", i, m.AppliedIndex)
		}
	}
}
