package engine

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/rig/seedtest"
	"github.com/raftcask/raftcask/internal/sys/vfs/simdisk"
)

// TestOrderFollowsEveryWrite compares the orders with a map. Each round opens the store again, and
// writes while the keys are being sorted.
func TestOrderFollowsEveryWrite(t *testing.T) {
	seed := seedtest.New(t)
	rng, dir := rand.New(rand.NewPCG(seed, 0)), t.TempDir()
	const now = 1_000_000
	expiries := map[string]int64{}
	for round := range 5 {
		s, err := Open(dir, &Options{Ordered: true, Durability: Never, Merge: MergePolicy{Disabled: true}, Now: func() time.Time { return time.UnixMilli(now) }})
		must(t, err)
		for i := range 6000 {
			var b Batch
			key := fmt.Sprint("k/", rng.IntN(8000))
			switch at := []int64{0, 0, now + 1 + rng.Int64N(100), 1 << 60}[rng.IntN(4)]; {
			case round == 3 && i == 10:
				b.DeleteAll()
				clear(expiries)
			case rng.IntN(4) == 0:
				must(t, b.Delete([]byte(key)))
				delete(expiries, key)
			default:
				must(t, b.Put([]byte(key), []byte("of "+key), at))
				expiries[key] = at
			}
			must(t, s.Write(&b))
		}
		var got, due []string
		must(t, s.Range([]byte("k/1"), func(key, value []byte) error {
			if got = append(got, string(key)); string(value) != "of "+string(key) {
				return fmt.Errorf("%s has the value %q", key, value)
			}
			return nil
		}))
		all := slices.Sorted(maps.Keys(expiries))
		if want := slices.DeleteFunc(slices.Clone(all), func(key string) bool { return !strings.HasPrefix(key, "k/1") }); !slices.Equal(got, want) {
			t.Fatalf("round %d: Range has %d keys, want %d, or other ones", round, len(got), len(want))
		}
		expired, err := s.ExpiredKeys(now+50, len(all))
		must(t, err)
		for _, key := range expired {
			due = append(due, string(key))
		}
		if !slices.IsSortedFunc(due, func(a, b string) int { return int(expiries[a] - expiries[b]) }) {
			t.Errorf("round %d: the earliest keys are not first", round)
		}
		slices.Sort(due)
		if want := slices.DeleteFunc(all, func(key string) bool { return expiries[key] == 0 || expiries[key] > now+50 }); !slices.Equal(due, want) {
			t.Fatalf("round %d: %d keys have expired, want %d, or other ones", round, len(due), len(want))
		}
		must(t, s.Close())
	}
}

// TestOrderHasEveryKeyAfterSnapshotsInARow adopts snapshots, each while the keys of the one before
// may still be sorted.
func TestOrderHasEveryKeyAfterSnapshotsInARow(t *testing.T) {
	const keys = 20_000
	s := mustOpen(t, &Options{FS: simdisk.NewMem(), Ordered: true})
	var b Batch
	for i := range keys {
		must(t, b.Put(fmt.Append(nil, i), nil, 0))
	}
	must(t, s.Write(&b))
	var snapshots []*Staging
	for range 3 {
		c, err := s.Checkpoint()
		must(t, err)
		in, err := copyOf(c, s)
		must(t, err)
		snapshots = append(snapshots, in)
	}
	for i, in := range snapshots {
		must(t, s.Adopt(in, CheckpointInfo{Name: fmt.Sprint(i)}))
	}
	found := 0
	must(t, s.Range(nil, func(_, _ []byte) error { found++; return nil }))
	if found != keys {
		t.Errorf("Range finds %d of %d keys", found, keys)
	}
}

// TestLongRandomKeyIsHeldOnce also looks at the keys after deletions, and after a start.
func TestLongRandomKeyIsHeldOnce(t *testing.T) {
	const keys = 5000
	rng, o := seeded(t), tinyOptions(simdisk.NewMem())
	o.Ordered, o.SegmentBytes, o.Durability = true, mib, Never
	s := mustOpen(t, o)
	var want []string
	for n := range keys {
		key := fmt.Sprintf("%016x%-200d", rng.Uint64(), n)
		must(t, s.Put([]byte(key), []byte(key[:16])))
		if n%3 == 0 {
			must(t, s.Delete([]byte(key)))
		} else {
			want = append(want, key)
		}
	}
	slices.Sort(want)
	for range 2 {
		var got []string
		must(t, s.Range(nil, func(key, value []byte) error {
			if got = append(got, string(key)); string(value) != string(key[:16]) {
				t.Fatalf("%q has the value %q", key, value)
			}
			return nil
		}))
		if bytes := s.Stats().OrderBytes; !slices.Equal(got, want) || bytes > 64*keys {
			t.Errorf("the order has %d of %d keys, in %d bytes", len(got), len(want), bytes)
		}
		must(t, s.Close())
		s = mustOpen(t, o)
	}
}
