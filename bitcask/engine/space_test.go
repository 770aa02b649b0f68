package engine

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/sys/vfs/simdisk"
)

// churn does the given number of puts. Each one sets one of n keys, chosen at random.
func churn(t *testing.T, s *Store, rng *rand.Rand, n, puts int) {
	t.Helper()
	for range puts {
		must(t, s.Put(fmt.Append(nil, "key", rng.IntN(n)), make([]byte, 1000)))
	}
}

// fillKeys puts each of n keys once.
func fillKeys(t *testing.T, s *Store, n int) {
	t.Helper()
	for i := range n {
		must(t, s.Put(fmt.Append(nil, "key", i), make([]byte, 1000)))
	}
}

// TestSmallStoreIsNotMostlyOneActiveSegment: a merge cannot remove dead records from the active
// segment. So while much data is dead, the store seals segments that are small compared with the
// live data. While little is dead, it fills them.
func TestSmallStoreIsNotMostlyOneActiveSegment(t *testing.T) {
	const keys = 400 // 400 KB alive
	o := tinyOptions(simdisk.NewMem())
	o.SegmentBytes = 256 << 10
	o.Merge = MergePolicy{BytesPerSecond: 1} // so slow that the test ends before any merge
	s := mustOpen(t, o)
	fillKeys(t, s, keys)
	if st := s.Stats(); st.Segments != 2 {
		t.Fatalf("%d segments hold %d bytes without garbage, should be 2", st.Segments, st.DiskBytes)
	}
	churn(t, s, rand.New(rand.NewPCG(1, 1)), keys, 3*keys)
	live, small := s.Stats().LiveBytes, 0
	for _, seg := range s.visible.liveSegments() {
		if seg.ID <= 3 {
			continue
		}
		if size := seg.Size.Load(); size > live/segmentsOfLive+4096 {
			t.Errorf("segment %d has %d bytes, %d are alive in all", seg.ID, size, live)
		}
		small++
	}
	if small < 15 {
		t.Errorf("%d small segments", small)
	}
}

// TestGarbageThatIsSpreadThinIsMergedToo: no segment passes a trigger of its own, but all of them
// together hold more dead bytes than a store may have. Merges reduce these bytes, and then stop.
func TestGarbageThatIsSpreadThinIsMergedToo(t *testing.T) {
	o := tinyOptions(simdisk.NewMem())
	o.SegmentBytes = 64 << 10
	o.Merge.FragmentationTrigger, o.Merge.FragmentationThreshold = 100, 90
	s := mustOpen(t, o)
	rng := rand.New(rand.NewPCG(2, 2))
	fillKeys(t, s, 400)
	for {
		churn(t, s, rng, 400, 10)
		if st := s.Stats(); st.DeadBytes*10 > st.LiveBytes*7 {
			break
		}
	}
	must(t, s.merges.maintainOnce())
	debt := s.space.debt(s.space.occupancy())
	if st := s.Stats(); debt >= 1 || st.Merges == 0 || st.Merges > 20 {
		t.Fatalf("after %d merges %d bytes are dead and %d alive", st.Merges, st.DeadBytes, st.LiveBytes)
	}
	if again := s.merges.pick(); again != nil {
		t.Fatalf("%d segments are merged again with debt %.2f", len(again), debt)
	}
}

// TestMergeInHasteNeedsNoHints: when merges cannot keep up, no time is spent on hints of segments
// that will soon be removed.
func TestMergeInHasteNeedsNoHints(t *testing.T) {
	o := tinyOptions(simdisk.NewMem())
	o.SegmentBytes = 64 << 10
	s := mustOpen(t, o)
	fillKeys(t, s, 200)
	churn(t, s, rand.New(rand.NewPCG(3, 3)), 200, 600)
	hinted := func() (n int) {
		for _, seg := range s.visible.liveSegments() {
			if seg.hinted.Load() {
				n++
			}
		}
		return n
	}
	more, err := s.merges.maintainNext()
	must(t, err)
	if merges := s.Stats().Merges; !more || merges != 1 || hinted() != 1 {
		t.Fatalf("the first thing to do was no merge: %d merges, %d hints", merges, hinted())
	}
	must(t, s.merges.maintainOnce())
	if n := hinted(); n != s.Stats().Segments-1 {
		t.Fatalf("%d of %d segments have a hint at the end", n, s.Stats().Segments)
	}
	for i := range 200 {
		if v, err := s.Get(fmt.Append(nil, "key", i)); err != nil || len(v) != 1000 {
			t.Fatalf("key%d: %d bytes, %v", i, len(v), err)
		}
	}
}

func TestNothingIsMergedWhileMergesAreOff(t *testing.T) {
	o := tinyOptions(simdisk.NewMem())
	o.SegmentBytes, o.Merge = 64<<10, MergePolicy{Disabled: true}
	s := mustOpen(t, o)
	fillKeys(t, s, 100)
	churn(t, s, rand.New(rand.NewPCG(6, 6)), 100, 1000)
	if st := s.Stats(); st.Merges > 0 || st.DeadBytes < 4*st.LiveBytes {
		t.Errorf("%d merges, %d bytes are dead", st.Merges, st.DeadBytes)
	}
}

// TestTrickleIntoASmallStoreDoesNotRewriteIt: all segments of a small store are small, which is no
// reason to merge them again and again.
func TestTrickleIntoASmallStoreDoesNotRewriteIt(t *testing.T) {
	const keys, puts = 100, 200
	o := tinyOptions(simdisk.NewMem())
	o.SegmentBytes = 256 << 10
	s := mustOpen(t, o)
	rng := rand.New(rand.NewPCG(4, 4))
	fillKeys(t, s, keys)
	churn(t, s, rng, keys, 10*keys)
	must(t, s.merges.maintainOnce())
	before := s.Stats()
	for range puts {
		churn(t, s, rng, keys, 1)
		must(t, s.merges.maintainOnce())
	}
	after := s.Stats()
	if merged := after.MergedBytes - before.MergedBytes; merged > 3*puts*1000 {
		t.Errorf("%d merges wrote %d bytes for %d that were put", after.Merges-before.Merges, merged, puts*1000)
	}
}

// TestKeysThatComeAndGoLeaveNothingBehind: most keys are deleted or expire, and a few stay. One
// dead record beside those that stay must not keep the tombstones of all other keys.
func TestKeysThatComeAndGoLeaveNothingBehind(t *testing.T) {
	o := tinyOptions(simdisk.NewMem())
	o.SegmentBytes = 16 << 10
	now := time.Now()
	o.Now = func() time.Time { return now }
	s := mustOpen(t, o)
	for i := range 100 {
		must(t, s.Put(fmt.Append(nil, "stays", i), make([]byte, 100)))
	}
	for round := range 20 {
		var b Batch
		for i := range 500 {
			must(t, b.Put(fmt.Append(nil, "job", round, i), make([]byte, 20), 0))
			must(t, b.Put(fmt.Append(nil, "session", round, i), make([]byte, 20), now.UnixMilli()+1000))
		}
		must(t, s.Write(&b))
		b.Reset(0, 0)
		for i := range 500 {
			must(t, b.Delete(fmt.Append(nil, "job", round, i)))
		}
		must(t, b.Put([]byte("stays7"), make([]byte, 100), 0)) // one dead record in a segment that is alive
		must(t, s.Write(&b))
		now = now.Add(time.Minute)
		must(t, s.sweeper.deleteExpired(t.Context(), 0))
		must(t, s.merges.maintainOnce())
	}
	if st := s.Stats(); st.Keys != 100 || st.TombstoneBytes > 60_000 || st.DiskBytes > 150_000 {
		t.Errorf("%d keys, and deletes of others take %d of %d bytes", st.Keys, st.TombstoneBytes, st.DiskBytes)
	}
}
