package engine

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	"github.com/raftcask/raftcask/bitcask/internal/disk"
	"github.com/raftcask/raftcask/bitcask/internal/keydir"
	"github.com/raftcask/raftcask/internal/sys/vfs/simdisk"
)

// checkAccounts compares the counters of each segment with the keydir and the files.
func checkAccounts(t *testing.T, s *Store) {
	t.Helper()
	s.merges.lock.Lock()
	defer s.merges.lock.Unlock()
	s.appender.mu.Lock()
	defer s.appender.mu.Unlock()
	type account struct{ liveBytes, liveRecords, tombstoneBytes int64 }
	want, point := map[uint32]account{}, s.committer.point.Load()
	s.visible.keys.View().Range(nil, func(_ []byte, it keydir.Item) {
		a := want[it.Segment]
		a.liveBytes += int64(it.Size)
		a.liveRecords++
		want[it.Segment] = a
	})
	for id, seg := range s.visible.liveSegments() {
		a := want[id]
		must(t, seg.Scan(func(_ *disk.Frame, p *disk.Entry) error {
			for i := range p.Records {
				r := &p.Records[i]
				if r.Flags&disk.FlagDelete != 0 && r.Version >= point.cleared && r.Version <= point.index {
					a.tombstoneBytes += int64(r.Size)
				}
			}
			return nil
		}))
		delete(want, id)
		got := account{seg.liveBytes.Load(), seg.liveRecords.Load(), seg.tombstoneBytes.Load()}
		if got != a {
			t.Errorf("%s counts %+v, there is %+v", seg.Name, got, a)
		}
	}
	for id := range want {
		t.Errorf("keys point at segment %d, which is not live", id)
	}
}

// TestDeadBytesAreExact: the store decides by its counts of dead bytes when to merge. They must
// stay exact while several writers work, and after merges.
func TestDeadBytesAreExact(t *testing.T) {
	rng := seeded(t)
	o := tinyOptions(simdisk.NewMem())
	o.SegmentBytes, o.Merge.Disabled = 4096, false
	for round := range 10 {
		o.Durability = []Durability{Always, Never}[round%2]
		s := mustOpen(t, o)
		checkAccounts(t, s)
		var writers sync.WaitGroup
		for range 3 {
			own := rand.New(rand.NewPCG(rng.Uint64(), 0))
			writers.Go(func() {
				for range 400 {
					if err := writeAnything(s, own); err != nil {
						t.Error(err)
					}
				}
			})
		}
		writers.Wait()
		checkAccounts(t, s)
		must(t, s.Merge(t.Context()))
		checkAccounts(t, s)
		must(t, s.Close())
	}
}

func writeAnything(s *Store, rng *rand.Rand) error {
	key := func() []byte { return fmt.Append(nil, "key", rng.IntN(40)) }
	value := make([]byte, rng.IntN(200))
	switch r := rng.IntN(100); {
	case r < 50:
		return s.Put(key(), value)
	case r < 60:
		return s.PutWithTTL(key(), value, time.Duration(1+rng.IntN(5))*time.Millisecond)
	case r < 85:
		return s.Delete(key())
	}
	var b Batch
	if rng.IntN(10) == 0 {
		b.DeleteAll()
	}
	return errors.Join(b.Put(key(), value, 0), b.Delete(key()), b.Put(key(), nil, 0), s.Write(&b))
}

// TestMergedSegmentIsNotMergedAgain: merges must end even if the policy allows less garbage than a
// merge leaves.
func TestMergedSegmentIsNotMergedAgain(t *testing.T) {
	o := tinyOptions(simdisk.NewMem())
	o.Merge.FragmentationTrigger, o.Merge.FragmentationThreshold = 1, 1
	s := mustOpen(t, o)
	for i := range 400 {
		must(t, s.Put(fmt.Append(nil, "key", i%100), make([]byte, 100)))
	}
	must(t, s.merges.buildHints(s.ctx))
	merges := 0
	for inputs := s.merges.pick(); len(inputs) > 0; inputs = s.merges.pick() {
		if merges++; merges > 50 {
			t.Fatal("the same segments are merged again and again")
		}
		must(t, s.merges.mergeSegments(t.Context(), inputs))
	}
	if merges == 0 {
		t.Fatal("nothing was merged")
	}
}
