package bitcask

import (
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftcask/raftcask/internal/sys/vfs/simdisk"
)

func TestThrottledDiskPutsOffTheNextSegment(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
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
