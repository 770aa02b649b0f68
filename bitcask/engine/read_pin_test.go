package engine

import (
	"errors"
	"fmt"
	"maps"
	"math"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/raftcask/raftcask/internal/sys/vfs/simdisk"
)

// TestPinShowsOneSnapshotWhateverHappens: writes, deletes, clears, merges and Adopt go on meanwhile.
func TestPinShowsOneSnapshotWhateverHappens(t *testing.T) {
	rng, s, h := seeded(t), mustOpen(t, tinyOptions(simdisk.NewMem())), &history{acked: map[string]string{}}
	open := map[*Pin]map[string]string{}
	for n := range 600 {
		switch r := rng.IntN(100); {
		case r < 10:
			open[s.Pin()] = maps.Clone(h.acked)
		case r < 15:
			must(t, mergeSome(s, rng))
		case r < 17:
			must(t, adoptCopy(s, n))
		default:
			must(t, h.do(s, randomChange(rng, n)...))
		}
		for pin, want := range open {
			for i := range 12 {
				key := fmt.Sprint("k", i)
				value, it, err := pin.Read([]byte(key), math.MaxInt)
				_, found := pin.Lookup([]byte(key))
				if v, ok := want[key]; ok != found || ok != (err == nil) || string(value) != v || it.Kind != kindFor(v) || !ok && !errors.Is(err, ErrNotFound) {
					t.Fatalf("step %d: at entry %d, %s is %.20q, %v; want %.20q, %t", n, pin.Index, key, value, err, v, ok)
				}
			}
			if (pin.Index+uint64(n))%40 == 0 {
				pin.Close()
				delete(open, pin)
			}
		}
	}
	for pin := range open {
		pin.Close()
	}
	for _, seg := range s.visible.liveSegments() {
		if refs := seg.refs.Load(); refs > 2 { // the live set, and the adopted checkpoint
			t.Errorf("segment %d has %d references after all pins were closed", seg.ID, refs)
		}
	}
}

// TestPinsSeeBatchesWholeBesideWritersAndMerges: each batch gives all keys one value.
func TestPinsSeeBatchesWholeBesideWritersAndMerges(t *testing.T) {
	rng, s := seeded(t), mustOpen(t, tinyOptions(simdisk.NewMem()))
	var done atomic.Bool
	var readers sync.WaitGroup
	defer readers.Wait()
	defer done.Store(true)
	for range 2 {
		readers.Go(func() {
			for !done.Load() {
				pin, values := s.Pin(), map[string]bool{}
				for key := range byte(8) {
					value, _, err := pin.Read([]byte{key}, math.MaxInt)
					values[fmt.Sprint(string(value), err)] = true
					runtime.Gosched()
				}
				if pin.Close(); len(values) > 1 {
					t.Errorf("one pin saw %v", values)
					return
				}
			}
		})
	}
	for n := range 300 {
		var b Batch
		if n%20 == 0 {
			b.DeleteAll()
		}
		for key := range byte(8) {
			must(t, b.Put([]byte{key}, fmt.Append(nil, n), 0))
		}
		if must(t, s.Write(&b)); n%10 == 0 {
			must(t, mergeSome(s, rng))
		}
	}
}
