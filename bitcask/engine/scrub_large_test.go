package engine

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/rig/vtime"
	"github.com/raftcask/raftcask/internal/sys/vfs/simdisk"
)

const scrubbedKeys = 100

// halfScrubbed returns a store whose first pass takes about 100 s, after 60 s of it.
func halfScrubbed(t *testing.T) (*Store, *Options) {
	o := &Options{FS: simdisk.NewMem(), SegmentBytes: 256 << 10, MaxValueBytes: 64 << 10, Merge: MergePolicy{Disabled: true}, Scrub: ScrubPolicy{BytesPerSecond: 32 << 10}}
	s := mustOpen(t, o)
	for i := range scrubbedKeys {
		must(t, s.Put(fmt.Append(nil, i), make([]byte, 32<<10)))
	}
	time.Sleep(firstScrubAfter + time.Minute)
	if stats := s.Stats(); stats.ScrubPasses != 0 || stats.ScrubbedBytes == 0 {
		t.Fatalf("no pass is under way: %+v", stats)
	}
	return s, o
}

func TestScrubKeepsNoDeletedDataOnDisk(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		s, o := halfScrubbed(t)
		defer s.Close()
		for i := range scrubbedKeys {
			must(t, s.Delete(fmt.Append(nil, i)))
		}
		must(t, s.Merge(t.Context()))
		names, err := o.FS.List(s.path)
		must(t, err)
		names = slices.DeleteFunc(names, func(name string) bool { return !strings.HasSuffix(name, ".seg") })
		if live := s.Stats().Segments; len(names) > live+1 {
			t.Errorf("%d segments are live, and the disk has %v", live, names)
		}
	})
}

func TestScrubGoesOnAfterARestart(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		s, o := halfScrubbed(t)
		first := s.Stats().ScrubbedBytes
		must(t, s.Close())
		s = mustOpen(t, o)
		defer s.Close()
		time.Sleep(time.Hour)
		rest := s.Stats().ScrubbedBytes
		time.Sleep(scrubInterval)
		if whole := s.Stats().ScrubbedBytes - rest; first+rest != whole {
			t.Errorf("%d bytes before the restart and %d after it, but a whole pass has %d", first, rest, whole)
		}
	})
}
