package engine

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftcask/raftcask/internal/rig/vtime"
	"github.com/raftcask/raftcask/internal/sys/vfs"
	"github.com/raftcask/raftcask/internal/sys/vfs/simdisk"
)

// slowSyncs returns a disk whose syncs take a millisecond, and counts its writes.
func slowSyncs(fs vfs.FS) (_ vfs.FS, writes *atomic.Int64) {
	writes = new(atomic.Int64)
	return simdisk.NewFaulty(fs, func(op simdisk.Op) *simdisk.Fault {
		switch op.Kind {
		case simdisk.OpSync:
			time.Sleep(time.Millisecond)
		case simdisk.OpWrite:
			writes.Add(1)
		}
		return nil
	}), writes
}

// TestWritersShareAWriteAndASync: two groups that took turns would have 32 writers each.
func TestWritersShareAWriteAndASync(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		const writers, each = 64, 50
		fs, writes := slowSyncs(simdisk.NewMem())
		o := tinyOptions(fs)
		o.SegmentBytes = mib
		s := mustOpen(t, o)
		writes.Store(0)
		var all sync.WaitGroup
		for w := range writers {
			all.Go(func() {
				key := fmt.Append(nil, w)
				for n := range each {
					err := s.Put(key, []byte{byte(n)})
					if got, _ := s.Get(key); err != nil || len(got) != 1 || got[0] != byte(n) {
						t.Errorf("after put %d, writer %d reads %v; error %v", n, w, got, err)
					}
				}
			})
		}
		all.Wait()
		if syncs := int64(s.Stats().Syncs.Count); writers*each/syncs < 48 || writes.Load() != syncs {
			t.Errorf("%d puts took %d writes and %d syncs", writers*each, writes.Load(), syncs)
		}
	})
}

func TestLoneWriterWaitsOnlyForItsSync(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		fs, _ := slowSyncs(simdisk.NewMem())
		s, began := mustOpen(t, tinyOptions(fs)), time.Now()
		for range 10 {
			must(t, s.Put([]byte("k"), nil))
		}
		if took := time.Since(began); took != 10*time.Millisecond {
			t.Errorf("10 puts took %s of simulated time", took)
		}
	})
}

// putAsGroup puts each value under its number, all in one group and in this order. It calls before
// when the group is about to be written. The syncs of the store must take simulated time.
func putAsGroup(t *testing.T, s *Store, before func(), values ...string) []error {
	errs := make([]error, len(values))
	var all sync.WaitGroup
	all.Go(func() {
		if err := s.Put([]byte("first"), nil); err != nil {
			t.Error(err)
		}
	})
	synctest.Wait()
	for i, value := range values {
		all.Go(func() { errs[i] = s.Put(fmt.Append(nil, i), []byte(value)) })
		synctest.Wait()
	}
	before()
	all.Wait()
	return errs
}

// TestValueThatFindsNoRoomFailsAlone also has a group that spans several segments.
func TestValueThatFindsNoRoomFailsAlone(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		rng, mem := seeded(t), simdisk.NewMem()
		fs, _ := slowSyncs(mem)
		s, medium := mustOpen(t, tinyOptions(fs)), strings.Repeat("m", 1200)
		errs := putAsGroup(t, s, func() { mem.SetLimit(mem.Used() + 64<<10) }, medium, medium, strings.Repeat("L", 100<<10), "small")
		if !errors.Is(errs[2], ErrNoSpace) || errors.Join(errs[0], errs[1], errs[3]) != nil {
			t.Fatalf("only the third put should fail: %v", errs)
		}
		want := map[string]string{"first": "", "0": medium, "1": medium, "3": "small"}
		wantContents(t, s, want)
		for range 10 {
			wantContents(t, mustOpen(t, tinyOptions(mem.CrashClone(rng))), want)
		}
	})
}

func TestFailedSyncFailsItsWholeGroup(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		slow, _ := slowSyncs(simdisk.NewMem())
		fs, broken := breakable(slow, simdisk.Fault{Err: syscall.EIO}, func(op simdisk.Op) bool { return op.Kind == simdisk.OpSync })
		s := mustOpen(t, tinyOptions(fs))
		for i, err := range putAsGroup(t, s, func() { broken.Store(true) }, "a", "b", "c") {
			if !errors.Is(err, ErrPoisoned) {
				t.Errorf("put %d: %v", i, err)
			}
		}
		wantContents(t, s, map[string]string{"first": ""})
	})
}

func TestCommitPointIsReadWhole(t *testing.T) {
	var shared sharedPoint
	point := func(n uint64) commitPoint {
		return commitPoint{index: n, term: n / 2, cleared: n / 3, time: int64(n / 4), segment: uint32(n / 5), end: int64(n)}
	}
	beside(t, func() error {
		if got := shared.Load(); got != point(got.index) {
			return fmt.Errorf("a mixture of points: %+v", got)
		}
		return nil
	})
	for n := range uint64(200_000) {
		shared.Store(point(n))
	}
}
