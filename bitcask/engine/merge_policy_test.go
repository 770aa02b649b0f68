package engine

import (
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftcask/raftcask/bitcask/internal/disk"
	"github.com/raftcask/raftcask/internal/rig/vtime"
	"github.com/raftcask/raftcask/internal/sys/vfs/simdisk"
)

// TestMergesAtStartAreNoStorm: a store that opens with much to merge does one merge at a time, and
// all of them together read no faster than the policy says.
func TestMergesAtStartAreNoStorm(t *testing.T) {
	fs := simdisk.NewMem()
	before := mustOpen(t, tinyOptions(fs))
	for i := range 40 { // 40 segments, each with few live bytes
		must(t, before.Put(fmt.Append(nil, "stays", i), make([]byte, 20)))
		for range 5 {
			must(t, before.Put([]byte("k"), make([]byte, 100)))
		}
		seal(t, before)
	}
	must(t, before.Close())
	vtime.Test(t, func(t *testing.T) {
		var bytes atomic.Int64
		counted := simdisk.NewFaulty(fs, func(op simdisk.Op) *simdisk.Fault {
			if op.Kind == simdisk.OpRead && op.Len > disk.SegmentHeaderBytes {
				bytes.Add(int64(op.Len))
			}
			return nil
		})
		o := tinyOptions(counted)
		const perSecond = 2000 // merges run at full speed, because nearly all is dead
		o.Merge = MergePolicy{BytesPerSecond: perSecond / maxMergeHaste}
		o.Scrub.Disabled = true
		s := mustOpen(t, o)
		synctest.Wait()
		opened, merges := bytes.Load(), s.Stats().Merges
		for second := range int64(60) {
			time.Sleep(time.Second)
			synctest.Wait()
			if limit, read := (second+2)*perSecond+4096, bytes.Load()-opened; read > limit {
				t.Fatalf("%d s after the opening merges have read %d bytes, at most %d were allowed", second+1, read, limit)
			}
		}
		if s.Stats().Merges == merges {
			t.Fatal("nothing was merged")
		}
	})
}

// TestMergesHurryWhenGarbageComesFaster: merges run at normal speed until there are half as many
// dead bytes as live ones. Above that they speed up.
func TestMergesHurryWhenGarbageComesFaster(t *testing.T) {
	o := tinyOptions(simdisk.NewMem())
	o.SegmentBytes = 32 << 10
	s := mustOpen(t, o)
	for n := range 200 {
		must(t, s.Put(fmt.Append(nil, "k", n), make([]byte, 1000)))
	}
	seal(t, s)
	last := s.merges.haste()
	if last != 1 {
		t.Fatalf("a store without garbage is merged in haste %g", last)
	}
	for n := range 300 {
		must(t, s.Put(fmt.Append(nil, "k", n%200), make([]byte, 1000)))
		must(t, s.merges.buildHints(s.ctx))
		st, haste := s.Stats(), s.merges.haste()
		if haste < last || haste > maxMergeHaste || (st.DeadBytes < st.LiveBytes/2 && haste != 1) {
			t.Fatalf("with %d bytes dead and %d alive the haste goes from %g to %g", st.DeadBytes, st.LiveBytes, last, haste)
		}
		last = haste
	}
	if last != maxMergeHaste {
		t.Fatalf("with more dead than alive the haste is %g", last)
	}
}
