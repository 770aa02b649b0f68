package engine

import (
	"errors"
	"fmt"
	"path/filepath"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftcask/raftcask/bitcask/internal/disk"
	"github.com/raftcask/raftcask/internal/rig/vtime"
	"github.com/raftcask/raftcask/internal/sys/vfs/simdisk"
)

func TestSnapshotSavedAfterAMergeSurvivesAnOrderlyStop(t *testing.T) {
	for _, saved := range []bool{true, false} {
		o := tinyOptions(simdisk.NewMem())
		s := mustOpen(t, o)
		for i := range 100 {
			must(t, s.Put(fmt.Append(nil, "k", i%10), make([]byte, 100)))
		}
		if saved {
			must(t, saveCheckpoint(s, 1)) // names the same files as the checkpoint "late"
		}
		c, err := s.Checkpoint()
		must(t, err)
		must(t, s.Merge(t.Context()))
		must(t, c.Save("late", nil))
		c.Release()
		must(t, s.Close())
		mustOpen(t, o)
	}
}

// TestWritersDoNotWaitForFilesToBeRemoved: a file system takes long to remove a large file. Writers
// must be able to seal segments meanwhile. A merge can remove a file, and so can saving or adopting
// a checkpoint.
func TestWritersDoNotWaitForFilesToBeRemoved(t *testing.T) {
	for name, remove := range map[string]func(s *Store) error{
		"merge": func(s *Store) error { return s.Merge(t.Context()) },
		"checkpoint": func(s *Store) error {
			return errors.Join(saveCheckpoint(s, 1), s.Merge(t.Context()), saveCheckpoint(s, 2))
		},
		"adoption": func(s *Store) error { return adoptCopy(s, 1) },
	} {
		removing, written := make(chan struct{}), make(chan struct{})
		var once sync.Once
		var opened atomic.Bool
		s := mustOpen(t, tinyOptions(simdisk.NewFaulty(simdisk.NewMem(), func(op simdisk.Op) *simdisk.Fault {
			if opened.Load() && op.Kind == simdisk.OpRemove && filepath.Base(op.Name) == "00000001.seg" {
				once.Do(func() { close(removing) })
				select {
				case <-written:
				case <-time.After(time.Minute):
					t.Errorf("%s: writers wait for a file that is being removed", name)
				}
			}
			return nil
		})))
		opened.Store(true)
		write := func() {
			for range 40 {
				must(t, s.Put([]byte("k"), make([]byte, 100)))
			}
		}
		write()
		removed := make(chan error, 1)
		go func() { removed <- remove(s) }()
		select {
		case <-removing:
			write()
			close(written)
			must(t, <-removed)
		case err := <-removed:
			t.Errorf("%s: no file was removed: %v", name, err)
		}
	}
}

// TestCheckpointSavedWhileTheStoreClosesIsNotWrittenOverItsNextOwner: after Close, another process
// may own the store. A manifest that is written then would name files that the other process has
// merged away, and would lack its writes.
func TestCheckpointSavedWhileTheStoreClosesIsNotWrittenOverItsNextOwner(t *testing.T) {
	var s *Store
	var armed, syncHeld atomic.Bool
	var manifests atomic.Int32
	syncing, closed := make(chan struct{}), make(chan struct{})
	o := tinyOptions(simdisk.NewFaulty(simdisk.NewMem(), func(op simdisk.Op) *simdisk.Fault {
		switch {
		case !armed.Load():
		case op.Kind == simdisk.OpSync && !syncHeld.Swap(true):
			close(syncing)
			for !s.health.closed.Load() {
				time.Sleep(time.Millisecond)
			}
		case op.Kind == simdisk.OpCreate && filepath.Base(op.Name) == disk.ManifestName+".tmp" && manifests.Add(1) == 2:
			select {
			case <-closed:
				t.Error("a manifest is written after Close")
			case <-time.After(100 * time.Millisecond):
			}
		}
		return nil
	}))
	o.Durability = Never
	s = mustOpen(t, o)
	must(t, s.Put([]byte("k"), []byte("v")))
	c, err := s.Checkpoint()
	must(t, err)
	armed.Store(true)
	saved := make(chan error, 1)
	go func() { saved <- c.Save("late", nil) }()
	<-syncing
	must(t, s.Close())
	close(closed)
	if err := <-saved; err != nil && !errors.Is(err, ErrClosed) {
		t.Error(err)
	}
	c.Release()
}

// TestValueIsThereBeforeAndAfterACrashDuringItsReplacement: a merge ends while a large entry
// becomes visible, and drops a value that this entry has just replaced. Then the process is killed.
// Before this was fixed, the store could open with the state before the entry, and lacked both
// values until the entry was committed again.
func TestValueIsThereBeforeAndAfterACrashDuringItsReplacement(t *testing.T) {
	mem := simdisk.NewMem()
	var s *Store
	var inputs []*segment
	var killed *simdisk.Mem
	committed := make(chan error, 1)
	begun, installed := false, false
	options := replicatedOptions(simdisk.NewFaulty(mem, func(op simdisk.Op) *simdisk.Fault {
		switch {
		case len(inputs) == 0 || killed != nil:
		case op.Kind == simdisk.OpRead && op.Name == inputs[1].Name && !begun: // the merge has not seen the old value yet
			begun = true
			go func() { committed <- s.Commit(3) }()
			for it, _ := s.visible.keys.Get([]byte("k")); it.Version != 3; it, _ = s.visible.keys.Get([]byte("k")) {
				time.Sleep(10 * time.Microsecond)
			}
		case op.Kind == simdisk.OpRename && filepath.Base(op.To) == disk.ManifestName:
			installed = true
		case op.Kind == simdisk.OpSyncDir && installed:
			killed = mem.KillClone()
		}
		return nil
	}))
	options.SegmentBytes = 64 << 20
	s = mustOpen(t, options)
	must(t, s.Append([]Entry{dataEntry(1, 1, 1, "other", "v")}))
	must(t, s.seal(s.visible.liveSegments()))
	must(t, s.Append([]Entry{dataEntry(2, 1, 1, "k", "old")}))
	must(t, s.seal(s.visible.liveSegments()))
	must(t, s.Commit(2))
	s.ForgetBefore(3)
	var large Batch
	large.Reset(1, 3)
	must(t, large.Put([]byte("k"), []byte("new"), 0))
	for i := range 300_000 { // so that the merge ends first
		must(t, large.Put(fmt.Append(nil, i), nil, 0))
	}
	must(t, s.Append([]Entry{{Index: 3, Term: 1, Kind: KindData, Data: large.Detach()}}))
	inputs = s.merges.mergeables()
	must(t, s.merges.mergeSegments(t.Context(), inputs))
	must(t, <-committed)

	after := mustOpen(t, replicatedOptions(killed))
	applied, _ := after.Applied()
	wantValue(t, after, "k", map[uint64]string{2: "old", 3: "new"}[applied])
}

func TestMergeReportsNoFullDiskAfterAnotherMergeHasMadeRoom(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		var full atomic.Bool
		s := mustOpen(t, tinyOptions(simdisk.NewFaulty(simdisk.NewMem(), func(op simdisk.Op) *simdisk.Fault {
			if op.Kind == simdisk.OpCreate && full.Load() {
				return &simdisk.Fault{Err: syscall.ENOSPC}
			}
			return nil
		})))
		must(t, s.Put([]byte("k"), []byte("old")))
		must(t, s.Put([]byte("k"), []byte("new")))
		full.Store(true)
		s.merges.makingRoom.Lock() // as the background merge does
		merged := make(chan error)
		go func() { merged <- s.Merge(t.Context()) }()
		synctest.Wait()
		full.Store(false)
		made, err := s.merges.makeRoomLocked(t.Context(), 0)
		s.merges.makingRoom.Unlock()
		if err := errors.Join(err, <-merged); err != nil || !made {
			t.Fatalf("room was made: %v; %v", made, err)
		}
		wantContents(t, s, map[string]string{"k": "new"})
	})
}
