package engine

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/rig/vtime"
	"github.com/raftcask/raftcask/internal/sys/vfs"
	"github.com/raftcask/raftcask/internal/sys/vfs/simdisk"
)

func TestThrottledDiskPutsOffTheNextSegment(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		var slow atomic.Bool
		s := mustOpen(t, replicatedOptions(simdisk.NewFaulty(simdisk.NewMem(), func(op simdisk.Op) *simdisk.Fault {
			if slow.Load() && op.Kind == simdisk.OpSync && strings.HasSuffix(op.Name, ".seg") {
				time.Sleep(time.Second)
			}
			return nil
		})))
		index := uint64(0)
		add := func() time.Duration {
			began := time.Now()
			index++
			commit(t, s, dataEntry(index, 1, 1, "key", strings.Repeat("v", 100)))
			return time.Since(began)
		}
		slow.Store(true)
		for full := s.opts.SegmentBytes; s.Stats().DiskBytes < full+full/4; {
			if took := add(); took != time.Second {
				t.Fatalf("entry %d took %v", index, took)
			}
		}
		for s.Stats().Segments == 1 {
			if add(); s.Stats().DiskBytes > 2*s.opts.SegmentBytes {
				t.Fatal("the segment grows for ever")
			}
		}
		slow.Store(false)
	})
}

// A write that waited for the rotations of the leader and of all followers could outlast a lock.
func TestReplicasOnSlowDisksBeginSegmentsAtDifferentEntries(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		const replicas = 20
		rotations := map[uint64]int{}
		for range replicas {
			o := replicatedOptions(simdisk.NewFaulty(simdisk.NewMem(), func(op simdisk.Op) *simdisk.Fault {
				if op.Kind == simdisk.OpSync {
					time.Sleep(time.Second)
				}
				return nil
			}))
			o.SegmentBytes = 32 << 10
			s, index := mustOpen(t, o), uint64(0)
			for s.Stats().Segments == 1 {
				index++
				commit(t, s, dataEntry(index, 1, 1, "key", strings.Repeat("v", 100)))
			}
			rotations[index]++
			must(t, s.Close())
		}
		if len(rotations) < replicas/4 {
			t.Errorf("%d replicas have begun a segment at these entries: %v", replicas, rotations)
		}
	})
}

// docs/reference/limits.md states this number.
func TestNextSegmentHoldsUpAWriteForFiveSyncs(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		const syncTime = time.Second
		s := mustOpen(t, replicatedOptions(simdisk.NewFaulty(simdisk.NewMem(), func(op simdisk.Op) *simdisk.Fault {
			if op.Kind == simdisk.OpSync || op.Kind == simdisk.OpSyncDir {
				time.Sleep(syncTime)
			}
			return nil
		})))
		var longest time.Duration
		for index := uint64(1); s.Stats().Segments < 5; index++ {
			began := time.Now()
			commit(t, s, dataEntry(index, 1, 1, "key", strings.Repeat("v", 100)))
			longest = max(longest, time.Since(began))
		}
		if beyondItsOwn := int(longest/syncTime) - 1; beyondItsOwn != 5 {
			t.Errorf("a write has waited for %d syncs besides its own", beyondItsOwn)
		}
	})
}

// Each write of the manifest takes syncs from the log, and a rotation must wait for it.
func TestBusyStoreOnASlowDiskDoesNotRewriteItsManifest(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		var rewrites atomic.Int64
		o := replicatedOptions(simdisk.NewFaulty(simdisk.NewMem(), func(op simdisk.Op) *simdisk.Fault {
			switch op.Kind {
			case simdisk.OpSync:
				time.Sleep(time.Second)
			case simdisk.OpSyncDir:
				rewrites.Add(1)
			}
			return nil
		}))
		o.SegmentBytes, o.noCommitNotes = 1<<20, false
		s := mustOpen(t, o)
		rewrites.Store(0)
		for index := range uint64(20) {
			commit(t, s, dataEntry(index+1, 1, 1, "key", "value"))
		}
		if n := rewrites.Load(); n != 0 {
			t.Errorf("the busy store has rewritten its manifest %d times", n)
		}
		time.Sleep(5 * time.Second)
		if n := rewrites.Load(); n != 1 {
			t.Errorf("the manifest was rewritten %d times when the store is at rest, want once", n)
		}
	})
}

// A leader appends while its last entry is being synced.
func TestFirstSlowSyncPutsOffTheNextSegment(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		var slow atomic.Bool
		s := mustOpen(t, replicatedOptions(simdisk.NewFaulty(simdisk.NewMem(), func(op simdisk.Op) *simdisk.Fault {
			if op.Kind == simdisk.OpSync && slow.Swap(false) {
				time.Sleep(time.Second)
			}
			return nil
		})))
		value := strings.Repeat("v", int(s.opts.SegmentBytes/2))
		must(t, s.AppendUnsynced([]Entry{dataEntry(1, 1, 1, "key", value)}))
		slow.Store(true)
		synced := make(chan error)
		go func() { synced <- s.Sync() }()
		time.Sleep(2 * slowSync)
		must(t, s.AppendUnsynced([]Entry{dataEntry(2, 1, 1, "key", value)}))
		must(t, <-synced)
		if n := s.Stats().Segments; n != 1 {
			t.Errorf("the store has %d segments", n)
		}
	})
}

// A node needs Stats to answer the others, who would otherwise take it for dead.
func TestStatsDoNotWaitForTheManifest(t *testing.T) {
	var store atomic.Pointer[Store]
	looks := 0
	s := mustOpen(t, replicatedOptions(simdisk.NewFaulty(simdisk.NewMem(), func(op simdisk.Op) *simdisk.Fault {
		if s := store.Load(); s != nil && op.Kind == simdisk.OpSyncDir {
			looks += s.Stats().Segments
		}
		return nil
	})))
	commit(t, s, dataEntry(1, 1, 1, "key", "value"))
	c, err := s.Checkpoint()
	must(t, err)
	defer c.Release()
	store.Store(s)
	must(t, c.Save("snapshot", nil))
	if store.Store(nil); looks == 0 {
		t.Error("the manifest was not synced")
	}
}

// largeAppend returns the options and the entries of an append that needs several writes.
func largeAppend(fs vfs.FS) (*Options, []Entry) {
	o := replicatedOptions(fs)
	o.SegmentBytes, o.MaxValueBytes = 64*mib, 2*mib
	var entries []Entry
	for i := range uint64(14) {
		entries = append(entries, dataEntry(i+1, 1, 1, fmt.Sprint("key", i), strings.Repeat("v", mib)))
	}
	return o, entries
}

// Otherwise a follower with slow syncs could never catch up with fast writers.
func TestLargeAppendNeedsOneSync(t *testing.T) {
	var syncs atomic.Int32
	o, entries := largeAppend(simdisk.NewFaulty(simdisk.NewMem(), func(op simdisk.Op) *simdisk.Fault {
		if op.Kind == simdisk.OpSync && strings.HasSuffix(op.Name, ".seg") {
			syncs.Add(1)
		}
		return nil
	}))
	s := mustOpen(t, o)
	syncs.Store(0)
	must(t, s.Append(entries))
	if n := syncs.Load(); n != 1 || s.LastIndex() != 14 {
		t.Errorf("%d entries have needed %d syncs", s.LastIndex(), n)
	}
}

func TestEntriesThatALargeAppendLeavesOnAFullDiskAreDurable(t *testing.T) {
	for _, failing := range []simdisk.OpKind{simdisk.OpWrite, simdisk.OpPreallocate} {
		mem, writes := simdisk.NewMem(), -1000
		o, entries := largeAppend(simdisk.NewFaulty(mem, func(op simdisk.Op) *simdisk.Fault {
			if !strings.HasSuffix(op.Name, ".seg") {
				return nil
			}
			if op.Kind == failing && writes >= 2 {
				return &simdisk.Fault{Err: syscall.ENOSPC}
			}
			if op.Kind == simdisk.OpWrite {
				writes++
			}
			return nil
		}))
		for i := range uint64(14) { // beyond the first allocation
			entries = append(entries, dataEntry(i+15, 1, 1, "key", strings.Repeat("v", mib)))
		}
		s := mustOpen(t, o)
		writes = 0
		if err := s.Append(entries); !errors.Is(err, ErrIncomplete) || !errors.Is(err, ErrNoSpace) {
			t.Fatalf("the append has ended with %v", err)
		}
		o, _ = largeAppend(mem.CrashClone(rand.New(rand.NewPCG(1, 1))))
		if kept := mustOpen(t, o).LastIndex(); kept != s.LastIndex() {
			t.Errorf("the log had %d entries, and after a power cut %d", s.LastIndex(), kept)
		}
	}
}

func TestOverwritesOnASlowerDiskBeginFewerSegments(t *testing.T) {
	rotations := func(syncTime time.Duration) (n int) {
		vtime.Test(t, func(t *testing.T) {
			opts := replicatedOptions(simdisk.NewFaulty(simdisk.NewMem(), func(op simdisk.Op) *simdisk.Fault {
				if op.Kind == simdisk.OpSync && strings.HasSuffix(op.Name, ".seg") {
					time.Sleep(syncTime)
				}
				return nil
			}))
			opts.SegmentBytes = 256 << 10
			opts.Merge.Disabled = false
			s := mustOpen(t, opts)
			for index := range uint64(70) {
				commit(t, s, dataEntry(index+1, 1, 1, "key", strings.Repeat("v", 1000)))
			}
			n = s.Stats().Segments - 1
		})
		return n
	}
	if fast, slower := rotations(0), rotations(60*time.Millisecond); fast < 3 || slower != 0 {
		t.Errorf("%d segments begin on a fast disk, and %d with syncs of 60 ms", fast, slower)
	}
}
