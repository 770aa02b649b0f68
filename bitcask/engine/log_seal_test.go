package engine

import (
	"fmt"
	"testing"

	"github.com/raftcask/raftcask/internal/sys/vfs/simdisk"
)

// Sealing cuts off the preallocated rest of a segment. That needs a sync even if all frames are
// durable: Open does not shorten a sealed segment, and merges do not count the rest as dead.
func TestSealedSegmentsWasteNoDiskAfterAPowerLoss(t *testing.T) {
	mem := simdisk.NewMem()
	o := tinyOptions(mem)
	s := mustOpen(t, o)
	const sealed = 3
	for i := range sealed + 1 {
		must(t, s.Put(fmt.Append(nil, i), make([]byte, o.SegmentBytes/2))) // only one fits into a segment
		must(t, s.Sync())
	}

	crashed := mem.CrashClone(nil)
	restarted := mustOpen(t, tinyOptions(crashed))
	wantContents(t, restarted, contents(t, s))
	segments := restarted.visible.liveSegments()
	if len(segments) != sealed+1 {
		t.Fatalf("the store has %d segments, should have %d", len(segments), sealed+1)
	}
	for _, seg := range segments {
		size, err := fileSize(crashed, seg.Name)
		must(t, err)
		if !seg.active.Load() && size != seg.Size.Load() {
			t.Errorf("%s takes %d bytes of the disk, but holds %d", seg.Name, size, seg.Size.Load())
		}
	}
}
