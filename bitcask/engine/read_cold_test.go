package engine

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftcask/raftcask/bitcask/internal/disk"
	"github.com/raftcask/raftcask/internal/rig/vtime"
	"github.com/raftcask/raftcask/internal/sys/vfs/simdisk"
)

// Preload holds no reference to a segment. Still, a merge must not close the file meanwhile. If
// Preload were just mapping it, the map would stay, and so would the disk space of the file.
func TestMergeClosesNoFileThatPreloadUses(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		var mapping, closed atomic.Bool
		resume := make(chan struct{})
		s := mustOpen(t, tinyOptions(simdisk.NewFaulty(simdisk.NewMem(), func(op simdisk.Op) *simdisk.Fault {
			if op.Name != disk.SegmentName("db", 1) {
				return nil
			}
			if op.Kind == simdisk.OpMap {
				mapping.Store(true)
				<-resume
			}
			if op.Kind == simdisk.OpClose {
				closed.Store(true)
			}
			return nil
		})))
		must(t, s.Put([]byte("k"), []byte("old")))
		must(t, s.Put([]byte("k"), []byte("new")))
		go s.Preload([][]byte{[]byte("k")})
		synctest.Wait()
		if !mapping.Load() {
			t.Fatal("Preload does not map the file")
		}

		merged := make(chan error, 1)
		go func() { merged <- s.Merge(t.Context()) }()
		time.Sleep(time.Second) // of virtual time, in which the merge gets as far as it can
		if closed.Load() {
			t.Error("the merge has closed a file that Preload still uses")
		}

		close(resume)
		must(t, <-merged)
		if !closed.Load() {
			t.Error("the file is still open after Preload and the merge")
		}
		wantValue(t, s, "k", "new")
	})
}
