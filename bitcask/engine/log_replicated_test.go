package engine

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"math/rand/v2"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/raftcask/raftcask/bitcask/internal/disk"
	"github.com/raftcask/raftcask/internal/rig/vtime"
	"github.com/raftcask/raftcask/internal/sys/vfs"
	"github.com/raftcask/raftcask/internal/sys/vfs/simdisk"
)

// dataEntry returns an entry that sets key to value, or deletes key if value is empty. The
// parameter valid is the term in which the write was evaluated.
func dataEntry(index, term, valid uint64, key, value string) Entry {
	var b Batch
	b.Reset(valid, int64(index))
	if value == "" {
		_ = b.Delete([]byte(key))
	} else {
		_ = b.Put([]byte(key), []byte(value), 0)
	}
	return Entry{Index: index, Term: term, Kind: KindData, Data: b.Detach()}
}

func TestAppendedEntryIsInvisibleUntilCommit(t *testing.T) {
	s := mustOpen(t, replicatedOptions(simdisk.NewMem()))
	must(t, s.Append([]Entry{dataEntry(1, 1, 1, "a", "1"), dataEntry(2, 1, 1, "a", "2")}))
	wantNoValue(t, s, "a")
	must(t, s.Commit(1))
	wantValue(t, s, "a", "1")
	must(t, s.Commit(2))
	must(t, s.Commit(1)) // again: changes nothing
	wantValue(t, s, "a", "2")
	if err := s.Commit(3); err == nil {
		t.Fatal("an entry that is not there was committed")
	}
	if err := s.Put([]byte("a"), nil); !errors.Is(err, ErrReplicated) {
		t.Fatalf("a direct write gave %v", err)
	}
}

// TestEntryOfAnotherTermIsVoidForEver: a batch that was evaluated in term 1 and stored in term 2
// has no effect when it is committed, reopened, hinted or merged.
func TestEntryOfAnotherTermIsVoidForEver(t *testing.T) {
	fs := simdisk.NewMem()
	s := mustOpen(t, replicatedOptions(fs))
	must(t, s.Append([]Entry{dataEntry(1, 1, 1, "a", "good"), dataEntry(2, 2, 1, "a", "void"), dataEntry(3, 2, 1, "b", "void")}))
	must(t, s.Commit(3))
	check := func(when string) {
		t.Helper()
		wantContents(t, s, map[string]string{"a": "good"})
	}
	check("committed")
	must(t, s.Close())
	s = mustOpen(t, replicatedOptions(fs))
	check("reopened")
	s.ForgetBefore(4)
	must(t, s.Merge(context.Background()))
	check("merged")
	must(t, s.Close())
	s = mustOpen(t, replicatedOptions(fs))
	check("merged and reopened")
}

// logModel is what a replicated store should hold.
type logModel struct {
	entries   map[uint64]Entry
	last      uint64
	committed uint64
	forgotten uint64
}

func (m *logModel) contents(upTo uint64) map[string]string {
	out := map[string]string{}
	for i := uint64(1); i <= upTo; i++ {
		e := m.entries[i]
		if e.Kind != KindData {
			continue
		}
		if term, _ := BatchTerm(e.Data); term != e.Term {
			continue
		}
		_ = disk.EachRecord(e.Data, func(_ int, r disk.Record) {
			switch {
			case r.Flags&disk.FlagClear != 0:
				clear(out)
			case r.Flags&disk.FlagDelete != 0:
				delete(out, string(r.Key))
			default:
				out[string(r.Key)] = string(r.Value)
			}
		})
	}
	return out
}

// checkReplicated compares a store with the model. synced is the last index whose Append returned.
func checkReplicated(t *testing.T, s *Store, m *logModel, synced uint64) {
	t.Helper()
	applied, _ := s.Applied()
	if applied > m.last {
		t.Fatalf("applied is %d, the last entry %d", applied, m.last)
	}
	if got, want := contents(t, s), m.contents(applied); !maps.Equal(got, want) {
		t.Fatalf("at index %d the store holds\n%v\nshould hold\n%v", applied, got, want)
	}
	last := max(s.LastIndex(), applied)
	if last < synced {
		t.Fatalf("the log ends at %d, %d was stored", last, synced)
	}
	for i := s.FirstIndex(); i != 0 && i <= s.LastIndex(); i++ {
		e, err := s.Entry(i)
		want := m.entries[i]
		if err != nil || e.Term != want.Term || e.Kind != want.Kind || !bytes.Equal(e.Data, want.Data) || !bytes.Equal(e.Ext, want.Ext) {
			t.Fatalf("entry %d is %+v, %v; should be %+v", i, e, err, want)
		}
	}
	if f := s.FirstIndex(); f > m.forgotten+1 {
		t.Fatalf("the log begins at %d, only entries up to %d were forgotten", f, m.forgotten)
	}
}

func randomEntries(rng *rand.Rand, m *logModel, n int, term uint64) []Entry {
	var batch []Entry
	for i := range 1 + rng.IntN(4) {
		index := m.last + 1 + uint64(i)
		switch rng.IntN(12) {
		case 0:
			batch = append(batch, Entry{Index: index, Term: term, Kind: 5, Data: []byte("configuration"), Ext: []byte("x")})
		case 1:
			batch = append(batch, Entry{Index: index, Term: term, Kind: 1})
		case 2:
			var b Batch
			b.Reset(term, 0)
			b.DeleteAll()
			_ = b.Put([]byte("k0"), []byte("cleared"), 0)
			batch = append(batch, Entry{Index: index, Term: term, Data: b.Detach()})
		case 3:
			batch = append(batch, dataEntry(index, term, term+7, "k"+strconv.Itoa(rng.IntN(8)), "void"))
		case 4:
			batch = append(batch, dataEntry(index, term, term, "k"+strconv.Itoa(rng.IntN(8)), ""))
		default:
			value := fmt.Sprintf("v%d-%d-%s", n, i, bytes.Repeat([]byte("y"), rng.IntN(150)))
			batch = append(batch, dataEntry(index, term, term, "k"+strconv.Itoa(rng.IntN(8)), value))
		}
	}
	return batch
}

// fillReplicated writes n committed entries, and a few more that stay uncommitted.
func fillReplicated(t *testing.T, s *Store, n, uncommitted uint64) {
	t.Helper()
	for i := uint64(1); i <= n+uncommitted; i++ {
		must(t, s.Append([]Entry{dataEntry(i, 1, 1, "key"+strconv.FormatUint(i%17, 10), fmt.Sprintf("value %d", i))}))
	}
	must(t, s.Commit(n))
}

func receive(t *testing.T, to *Store, stream []byte) (*Staging, error) {
	t.Helper()
	return to.Receive(bytes.NewReader(stream), acceptAny)
}

func acceptAny([]byte) error { return nil }

// streamOf returns a snapshot of a store's present state.
func streamOf(t *testing.T, s *Store) []byte {
	t.Helper()
	c, err := s.Checkpoint()
	must(t, err)
	defer c.Release()
	st, size, err := c.Stream()
	must(t, err)
	var b bytes.Buffer
	written, err := copyAll(&b, st)
	if err != nil || written != size {
		t.Fatalf("the stream has %d bytes, promised %d: %v", written, size, err)
	}
	return b.Bytes()
}

// After a snapshot has replaced the log, raft may still append an entry that follows the old log.
// If the store accepted it, the entries between the snapshot and this entry would be lost.
func TestNothingIsMissingBehindASnapshot(t *testing.T) {
	fs := simdisk.NewMem()
	s := mustOpen(t, replicatedOptions(fs))
	fillReplicated(t, s, 10, 0)
	must(t, adoptCopy(s, 1))
	if err := s.Append([]Entry{dataEntry(13, 1, 1, "k", "v")}); err == nil {
		t.Error("entry 13 was taken after a snapshot that ends at 10")
	}
	s.log.last = 12 // as in older versions, which accepted entry 13
	must(t, s.Append([]Entry{dataEntry(13, 1, 1, "k", "v")}))
	must(t, s.Close())
	if _, err := Open("db", replicatedOptions(fs)); !errors.Is(err, ErrCorrupt) {
		t.Errorf("opened without entries 11 and 12: %v", err)
	}
}

// TestSnapshotTakenDuringAnAppendEndsBeforeIt: a snapshot with part of an append would be useless,
// because no node could adopt it.
func TestSnapshotTakenDuringAnAppendEndsBeforeIt(t *testing.T) {
	var s *Store
	var c *Checkpoint
	appending := false
	s = mustOpen(t, replicatedOptions(simdisk.NewFaulty(simdisk.NewMem(), func(op simdisk.Op) *simdisk.Fault {
		if appending && op.Kind == simdisk.OpSync {
			var err error
			c, err = s.Checkpoint()
			must(t, err)
			appending = false
		}
		return nil
	})))
	fillReplicated(t, s, 3, 0)
	appending = true
	must(t, s.Append([]Entry{dataEntry(4, 1, 1, "k", "v")}))
	in, err := copyOf(c, s)
	must(t, err)
	in.Abort()
}

// Records take more room in a merged segment than in the log. Before this was fixed, followers
// refused every snapshot of a store with small values and the largest segments.
func TestSnapshotOfTheLargestSegmentsIsTaken(t *testing.T) {
	key := []byte("k")
	inLog, merged := len(disk.AppendRecord(nil, 0, key, nil, 0, 0)), len(disk.AppendRecord(nil, disk.FlagVersion, key, nil, 0, 1))
	size := int64(maxSegmentBytes) * int64(merged) / int64(inLog)
	head, err := encodeStreamHeader(&streamHeader{Checkpoint: disk.Checkpoint{Segments: []disk.SegmentMeta{{Kind: disk.MergedSegment, Size: size}}}, HintBytes: []int64{0}})
	must(t, err)
	if _, err := readStreamHeader(bytes.NewReader(head)); err != nil {
		t.Errorf("a segment of %d bytes, of a full one: %v", size, err)
	}
}

// Before this was fixed, if a node sent a wrong hint with its snapshots, the keys that were missing
// in the hint disappeared on every replica.
func TestWrongHintDoesNotSpread(t *testing.T) {
	fs := simdisk.NewMem()
	from, to := mustOpen(t, replicatedOptions(fs)), mustOpen(t, replicatedOptions(simdisk.NewMem()))
	commit(t, from, dataEntry(1, 1, 1, "key", "value"))
	c, err := from.Checkpoint()
	must(t, err)
	defer c.Release()
	seg := c.segments[0]
	w, err := disk.NewHintWriter(fs, "db", seg.Segment)
	must(t, err)
	must(t, w.Finish(seg.Size.Load())) // no key at all
	hint, err := vfs.ReadFile(fs, disk.HintName("db", seg.ID))
	must(t, err)
	head, err := encodeStreamHeader(&streamHeader{Checkpoint: c.meta, HintBytes: []int64{int64(len(hint))}}) // as older versions do
	must(t, err)
	stream, err := io.ReadAll(io.MultiReader(bytes.NewReader(head), sumReader(io.NewSectionReader(seg.File, 0, seg.Size.Load())), sumReader(bytes.NewReader(hint))))
	must(t, err)
	in, err := receive(t, to, stream)
	must(t, err)
	must(t, to.Adopt(in, CheckpointInfo{Name: "snapshot"}))
	wantValue(t, to, "key", "value")
}

// TestBrokenStreamLeavesTheStoreAlone cuts off or damages a snapshot's stream at many places. The
// receiver refuses it and keeps its own contents.
func TestBrokenStreamLeavesTheStoreAlone(t *testing.T) {
	fs := simdisk.NewMem()
	to := mustOpen(t, replicatedOptions(fs))
	fillReplicated(t, to, 5, 2)
	stream, want := snapshot(t, 40), contents(t, to)
	refuse := func(bad []byte, at int) {
		if _, err := receive(t, to, bad); err == nil {
			t.Fatalf("a stream broken at byte %d of %d was accepted", at, len(stream))
		}
	}
	for at := 0; at < len(stream); at += 13 {
		refuse(stream[:at], at)
		flipped := slices.Clone(stream)
		flipped[at] ^= 0x40
		refuse(flipped, at)
	}
	refuse(append(slices.Clone(stream), 0), len(stream))
	must(t, to.Close())
	wantContents(t, mustOpen(t, replicatedOptions(fs)), want)
}

// TestWriteForgottenBeforeItsCommitStaysReadable: after a crash, the manifest may tell the log to
// forget entries that are not known to be committed. Merges must leave these entries alone.
func TestWriteForgottenBeforeItsCommitStaysReadable(t *testing.T) {
	o := replicatedOptions(simdisk.NewMem())
	o.SegmentBytes = 400
	s := mustOpen(t, o)
	fillReplicated(t, s, 10, 50)
	s.ForgetBefore(51)
	must(t, s.merges.maintainOnce())
	must(t, s.Merge(t.Context()))
	must(t, s.Commit(60))
	for i := 44; i <= 60; i++ {
		wantValue(t, s, fmt.Sprint("key", i%17), fmt.Sprint("value ", i))
	}
}

// TestSnapshotAfterACutAtTheForgottenEndIsWhole: after a restart, the store knows only the places
// of entries that are still needed as log. A truncation that removes all of these from a segment
// does not make the segment empty.
func TestSnapshotAfterACutAtTheForgottenEndIsWhole(t *testing.T) {
	fs := simdisk.NewMem()
	s := mustOpen(t, replicatedOptions(fs))
	fillReplicated(t, s, 8, 2)
	want := contents(t, s)
	s.ForgetBefore(9)
	must(t, saveCheckpoint(s, 1)) // so that the manifest says which entries are forgotten
	must(t, s.Close())
	s = mustOpen(t, replicatedOptions(fs))
	must(t, s.TruncateAfter(8))
	commit(t, s, dataEntry(9, 2, 2, "key9", "other"))
	want["key9"] = "other"
	for range 2 {
		wantContents(t, s, want)
		must(t, adoptCopy(s, 2))
	}
}

// TestEntryOfACutLogIsThereOrIsNot: while a truncation removes a file, a reader of one of its
// entries learns that there is no such entry, and gets no other error. Appends do not wait for the
// removal.
func TestEntryOfACutLogIsThereOrIsNot(t *testing.T) {
	var s *Store
	removing := ""
	fs := simdisk.NewFaulty(simdisk.NewMem(), func(op simdisk.Op) *simdisk.Fault {
		if removing == "" || op.Kind != simdisk.OpRemove || op.Name != removing {
			return nil
		}
		removing = ""
		for index := uint64(1); index <= 10; index++ {
			if _, err := s.Entry(index); (index <= 3) != (err == nil) || (err != nil && !errors.Is(err, ErrNoEntry)) {
				t.Errorf("entry %d: %v", index, err)
			}
		}
		must(t, s.Append([]Entry{dataEntry(4, 2, 2, "k", "appended meanwhile")}))
		return nil
	})
	o := replicatedOptions(fs)
	o.SegmentBytes = 400
	s = mustOpen(t, o)
	fillReplicated(t, s, 2, 8)
	removing = s.appender.active.Name
	must(t, s.TruncateAfter(3))
	if removing != "" {
		t.Fatal("the active segment was not removed")
	}
}

// TestStoreAtRestTellsWhatIsCommitted: when a store is at rest, its files show everything that was
// acknowledged. Before that, a reader of the files learns how many entries are not shown.
func TestStoreAtRestTellsWhatIsCommitted(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		fs := simdisk.NewMem()
		o := replicatedOptions(fs)
		o.noCommitNotes = false
		s := mustOpen(t, o)
		fillReplicated(t, s, 9, 1)
		for want := range uint64(2) {
			time.Sleep(time.Second)
			view, err := OpenReadOnly("db", replicatedOptions(fs))
			must(t, err)
			if applied, _ := view.Applied(); applied != 9+want || view.Uncommitted() != 1-want {
				t.Errorf("after Commit(%d) entries up to %d are shown, and %d are said to be left out", 9+want, applied, view.Uncommitted())
			}
			must(t, view.Close())
			must(t, s.Commit(10))
		}
	})
}

// TestCutSegmentNeverLooksCommittedWithWhatWasCutOff: before this was fixed, a merge that began
// during a truncation could copy a delete that was being cut off. After a restart, the key was
// gone.
func TestCutSegmentNeverLooksCommittedWithWhatWasCutOff(t *testing.T) {
	for range 2000 / oneIn(5) {
		s := mustOpen(t, replicatedOptions(simdisk.NewMem()))
		commit(t, s, dataEntry(1, 1, 1, "k", "v"))
		seg := s.appender.active
		end := seg.Size.Load()
		must(t, s.Append([]Entry{dataEntry(2, 1, 1, "k", "")}))
		s.ForgetBefore(2)
		stop := beside(t, func() error {
			s.log.mu.RLock()
			defer s.log.mu.RUnlock()
			if s.log.committedLocked(seg) && seg.Size.Load() != end {
				return errors.New("the segment counts as committed, and still has the entry that was cut off")
			}
			return nil
		})
		must(t, s.TruncateAfter(1))
		stop()
		must(t, s.Close())
	}
}

// snapshot is the stream of a store with n entries.
func snapshot(t *testing.T, n uint64) []byte {
	t.Helper()
	s := mustOpen(t, replicatedOptions(simdisk.NewMem()))
	fillReplicated(t, s, n, 0)
	return streamOf(t, s)
}
