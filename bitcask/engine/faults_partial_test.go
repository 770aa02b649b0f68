package engine

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/raftcask/raftcask/internal/sys/vfs/simdisk"
)

// TestAppendOnAFullDiskTellsWhatStayed: entries that a failed Append left in the log can come back
// after a restart, so the caller must not report them as not applied.
func TestAppendOnAFullDiskTellsWhatStayed(t *testing.T) {
	fs := simdisk.NewMem()
	options := replicatedOptions(fs)
	options.SegmentBytes = 64 << 10
	s := mustOpen(t, options)
	value := string(make([]byte, 40<<10)) // a segment has room for only one such value
	must(t, s.Append([]Entry{dataEntry(1, 1, 1, "a", value)}))
	must(t, s.reserves.resize(logReserveName, 0)) // as if it had been used up
	s.reserves.logBytes = 0

	three := []Entry{dataEntry(2, 1, 1, "b", value), dataEntry(3, 1, 1, "c", value), dataEntry(4, 1, 1, "d", value)}
	var err error
	for room := int64(4 << 10); s.LastIndex() == 1; room += 4 << 10 {
		if errors.Is(err, ErrIncomplete) {
			t.Fatalf("an append that left nothing: %v", err)
		}
		fs.SetLimit(fs.Used() + room)
		err = s.Append(three)
	}
	if last := s.LastIndex(); last == 4 {
		t.Fatal("all fitted: this test needs an append that fails half-way")
	}
	if !errors.Is(err, ErrNoSpace) || !errors.Is(err, ErrIncomplete) {
		t.Fatalf("append on a full disk: %v", err)
	}
	fs.SetLimit(0)
	must(t, s.TruncateAfter(1))
	must(t, s.Append([]Entry{dataEntry(2, 2, 2, "b", "again")}))
}

// TestGroupedWritesBesideAClear: several writers share a commit, and one of them clears the store.
// The writes before the clear are gone, and those after it stay.
func TestGroupedWritesBesideAClear(t *testing.T) {
	s := mustOpen(t, tinyOptions(simdisk.NewMem()))
	for round := range 200 {
		var writers sync.WaitGroup
		for n := range 8 {
			var b Batch
			if n == 4 {
				b.DeleteAll()
			}
			must(t, b.Put(fmt.Append(nil, round, n), nil, 0))
			writers.Go(func() {
				if err := s.Write(&b); err != nil {
					t.Error(err)
				}
			})
		}
		writers.Wait()
		wantValue(t, s, fmt.Sprint(round, 4), "")
		if keys := s.Len(); keys > 8 {
			t.Fatalf("round %d: %d keys", round, keys)
		}
	}
}

// TestCloseDuringMergeLeavesTheDirectoryAlone: the next process that opens the store must not find
// a merge at work there.
func TestCloseDuringMergeLeavesTheDirectoryAlone(t *testing.T) {
	disk := simdisk.NewMem()
	var s *Store
	var closed atomic.Bool
	var once sync.Once
	merging := make(chan struct{})
	o := tinyOptions(simdisk.NewFaulty(disk, func(op simdisk.Op) *simdisk.Fault {
		if closed.Load() {
			t.Errorf("after Close the merge does %s of %s", op.Kind, op.Name)
		}
		if op.Kind != simdisk.OpCreate || s == nil {
			return nil
		}
		if s.merges.lock.TryLock() {
			s.merges.lock.Unlock()
			return nil
		}
		once.Do(func() { // the output of the merge
			close(merging)
			<-s.ctx.Done() // Close has begun
		})
		return nil
	}))
	o.Merge.BytesPerSecond = 1 // so the merge takes very long, and Close must not wait for it
	s = mustOpen(t, o)
	must(t, s.Put([]byte("first"), nil)) // the merge copies it immediately, and waits after that
	must(t, s.Put([]byte("k"), []byte("old")))
	must(t, s.Put([]byte("k"), []byte("new")))
	merged := make(chan error, 1)
	go func() { merged <- s.Merge(t.Context()) }()
	<-merging
	must(t, s.Close())
	closed.Store(true)
	if err := <-merged; !errors.Is(err, ErrClosed) {
		t.Errorf("Close waited until the merge had done its work, which ended with %v", err)
	}
	wantValue(t, mustOpen(t, tinyOptions(disk)), "k", "new")
}
