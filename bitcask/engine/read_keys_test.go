package engine

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/raftcask/raftcask/internal/data/keyspace"
)

// TestEachKeyShowsARenamedKeyOnce: between the pages, keys are renamed, written and flushed.
func TestEachKeyShowsARenamedKeyOnce(t *testing.T) {
	const keys = 4 * pageKeys
	name := func(i int) string { return string(keyspace.InDatabase(1, fmt.Append(nil, i))) }
	for _, inOrder := range []bool{true, false} {
		for _, event := range []string{"renames", "flush", "clear"} {
			rng := seeded(t)
			s, err := Open(t.TempDir(), &Options{Ordered: true})
			must(t, err)
			s.visible.completeOrders(t.Context())
			var b Batch
			want := map[string]bool{}
			must(t, b.Put(keyspace.Level, []byte("2"), 0))
			for i := range keys {
				must(t, b.Put([]byte(name(i)), nil, 0))
				if strings.HasPrefix(name(i), name(1)) {
					want[name(i)] = true
				}
			}
			must(t, s.Write(&b))

			var got []string
			pin := s.Pin()
			must(t, pin.EachKey([]byte(name(1)), inOrder, func(key []byte, it Item) Step {
				if it.ExpireAt != Flushed {
					got = append(got, string(key))
				}
				b.Reset(0, 0)
				switch {
				case len(got) == 3 && event == "flush":
					must(t, b.Put(keyspace.Scope(1).Marker(), nil, 0))
				case len(got) == 3 && event == "clear":
					b.DeleteAll()
				case len(got)%200 != 1:
					return Step{}
				}
				for range 400 {
					must(t, b.Delete([]byte(name(rng.IntN(keys)))))
					must(t, b.Put([]byte(name(rng.IntN(4*keys))), nil, 0))
				}
				must(t, s.Write(&b))
				return Step{}
			}))
			pin.Close()
			if slices.Sort(got); !slices.Equal(got, slices.Sorted(maps.Keys(want))) {
				t.Errorf("in order %t, beside %s: %d keys, of which %d differ; the pin has %d", inOrder, event, len(got), len(slices.Compact(got)), len(want))
			}
			must(t, s.Close())
		}
	}
}
