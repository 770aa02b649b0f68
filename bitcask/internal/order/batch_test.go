package order

import (
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/raftcask/raftcask/internal/rig/seedtest"
)

// TestBatchBringsNoRemovedKeyBack inserts batches while the set changes, beside a map. The keys
// repeat, are prefixes of each other, and differ only in zeros at their end.
func TestBatchBringsNoRemovedKeyBack(t *testing.T) {
	seed := seedtest.New(t)
	rng := rand.New(rand.NewPCG(seed, 0))
	randomKey := func() string {
		key := []string{"", "seven..", "eight...", strings.Repeat("x", 200)}[rng.IntN(4)]
		for range rng.IntN(7) {
			key += []string{"\x00", "a", "b", "\xff", "ccccccc"}[rng.IntN(5)]
		}
		return key
	}
	var s Set
	defer s.Clear()
	model := map[string]bool{}
	for round := range 8 {
		b := s.NewBatch()
		for range 1500 {
			key := randomKey()
			b.Add([]byte(key))
			model[key] = true
		}
		b.Sort()
		switch round {
		case 1:
			s.Clear()
			clear(model)
		case 4:
			s.RemoveRange([]byte("eight...a"), []byte("seven.."))
			s.RemoveRange([]byte("xx"), nil)
			maps.DeleteFunc(model, func(key string, _ bool) bool { return key >= "eight...a" && key < "seven.." || key >= "xx" })
		}
		for more := true; more; more = b.Insert(1 + rng.IntN(100)) {
			gone, added := randomKey(), randomKey()
			s.Remove([]byte(gone))
			delete(model, gone)
			s.Add([]byte(added))
			model[added] = true
		}
		var got []string
		s.Ascend(nil, func(key []byte) bool { got = append(got, string(key)); return true })
		if want := slices.Sorted(maps.Keys(model)); !slices.Equal(got, want) {
			t.Fatalf("round %d: the set has %d keys, want %d, or other ones", round, len(got), len(want))
		}
	}
}
