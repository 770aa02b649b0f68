package engine

import (
	"context"
	"errors"
	"path/filepath"
	"testing"

	"github.com/raftcask/raftcask/bitcask/internal/disk"
	"github.com/raftcask/raftcask/internal/sys/vfs/simdisk"
)

// seal ends the active segment and returns it. A merge may then take this segment.
func seal(t *testing.T, s *Store) *segment {
	t.Helper()
	s.appender.mu.Lock()
	sealed := s.appender.active
	err := s.rotate()
	s.appender.mu.Unlock()
	must(t, errors.Join(err, s.merges.buildHints(s.ctx)))
	return sealed
}

// TestDeletedKeyStaysDeletedAfterPartialMerge: in Riak's Bitcask, a merge dropped a tombstone
// although the old value was in a file outside the merge. The next start found the old value again
// (basho/bitcask#82).
func TestDeletedKeyStaysDeletedAfterPartialMerge(t *testing.T) {
	fs := simdisk.NewMem()
	s := mustOpen(t, tinyOptions(fs))
	must(t, s.Put([]byte("k"), []byte("old")))
	must(t, s.Put([]byte("other"), []byte("keeps the segment alive")))
	seal(t, s)
	must(t, s.Delete([]byte("k")))
	tombstone := seal(t, s)
	must(t, s.merges.mergeSegments(context.Background(), []*segment{tombstone}))
	must(t, s.Close())
	s = mustOpen(t, tinyOptions(fs))
	if v, err := s.Get([]byte("k")); !errors.Is(err, ErrNotFound) {
		t.Fatalf("a deleted key is back after a partial merge: %q, %v", v, err)
	}
	// A merge that includes the old value makes the tombstone unnecessary.
	must(t, s.Merge(context.Background()))
	if st := s.Stats(); st.TombstoneBytes != 0 || st.Keys != 1 {
		t.Fatalf("after a full merge %d bytes of tombstones and %d keys are left", st.TombstoneBytes, st.Keys)
	}
}

// A merge drops the record that has deleted all keys, while an older segment stays.
func TestFlushedKeyStaysDeletedInAnUnmergedSnapshot(t *testing.T) {
	s := mustOpen(t, tinyOptions(simdisk.NewMem()))
	must(t, s.Put([]byte("old"), []byte("1")))
	seal(t, s)
	var flush Batch
	flush.DeleteAll()
	must(t, s.Write(&flush))
	must(t, s.merges.mergeSegments(t.Context(), []*segment{seal(t, s)}))
	must(t, s.Put([]byte("new"), []byte("2")))

	c, err := s.Checkpoint()
	must(t, err)
	to := mustOpen(t, replicatedOptions(simdisk.NewMem()))
	in, err := copyOf(c, to)
	c.Release()
	must(t, err)
	must(t, to.Adopt(in, CheckpointInfo{Name: "copy"}))
	wantContents(t, to, map[string]string{"new": "2"})
}

// TestOldValueGoesWhenTheNewOneIsOnDisk: in a store that does not sync each write, a newer record
// must be synced before a merge drops the old one, and before a checkpoint is saved.
func TestOldValueGoesWhenTheNewOneIsOnDisk(t *testing.T) {
	rng, mem := seeded(t), simdisk.NewMem()
	o := tinyOptions(mem)
	o.Durability = Never
	s := mustOpen(t, o)
	must(t, s.Put([]byte("k"), []byte("old")))
	sealed := seal(t, s)
	for value, step := range map[string]func() error{
		"merged": func() error { return s.merges.mergeSegments(t.Context(), []*segment{sealed}) },
		"saved":  func() error { return saveCheckpoint(s, 1) },
	} {
		must(t, errors.Join(s.Put([]byte("k"), []byte(value)), step()))
		for range 20 {
			wantValue(t, mustOpen(t, tinyOptions(mem.CrashClone(rng))), "k", value)
		}
	}
}

// TestMergeKeepsADamagedSegment: when in doubt, nothing is deleted (I7).
func TestMergeKeepsADamagedSegment(t *testing.T) {
	fs := simdisk.NewMem()
	s := mustOpen(t, tinyOptions(fs))
	must(t, s.Put([]byte("a"), []byte("first")))
	must(t, s.Put([]byte("b"), []byte("second")))
	must(t, s.Put([]byte("b"), []byte("third")))
	sealed := seal(t, s)
	flip(t, fs, sealed.Name, disk.SegmentHeaderBytes+70)
	var damage *CorruptError
	if err := s.Merge(context.Background()); !errors.As(err, &damage) || damage.File != sealed.Name {
		t.Fatalf("a merge of a damaged segment says %v", err)
	}
	if _, err := fileSize(fs, sealed.Name); err != nil {
		t.Fatalf("the damaged segment is gone: %v", err)
	}
	if found := s.Stats().Damage; len(found) != 1 || found[0].File != sealed.Name {
		t.Errorf("Stats name %v as damaged", found)
	}
	wantValue(t, s, "b", "third")
}

// TestWriteDuringMergeWins: a merge copies a key that is deleted or put meanwhile. The newer write
// wins, also after a restart that finds the copy.
func TestWriteDuringMergeWins(t *testing.T) {
	var s *Store
	merging := false
	o := tinyOptions(simdisk.NewFaulty(simdisk.NewMem(), func(op simdisk.Op) *simdisk.Fault {
		if merging && op.Kind == simdisk.OpRename && op.To == filepath.Join("db", disk.ManifestName) {
			merging = false // the copies are written, but the keydir does not point to them yet
			must(t, s.Delete([]byte("deleted")))
			must(t, s.Put([]byte("put"), []byte("new")))
		}
		return nil
	}))
	s = mustOpen(t, o)
	for _, key := range []string{"deleted", "put", "kept", "dead"} {
		must(t, s.Put([]byte(key), []byte("old")))
	}
	must(t, s.Delete([]byte("dead")))
	sealed := seal(t, s)
	merging = true
	must(t, s.merges.mergeSegments(t.Context(), []*segment{sealed}))
	for range 2 {
		wantContents(t, s, map[string]string{"put": "new", "kept": "old"})
		must(t, s.Close())
		s = mustOpen(t, o)
	}
}
