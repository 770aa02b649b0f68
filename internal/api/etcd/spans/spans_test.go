package spans

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/raftcask/raftcask/internal/data/mvcc"
)

func TestIndexFindsExactlyTheSpansThatHoldAKey(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	key := func() []byte { return []byte{byte(random.IntN(20)), byte(random.IntN(2))}[:1+random.IntN(2)] }
	var index Index[*mvcc.Span]
	var entries []*Entry[*mvcc.Span]
	for step := range 3000 {
		if len(entries) > random.IntN(200) {
			i := random.IntN(len(entries))
			index.Remove(entries[i])
			entries = slices.Delete(entries, i, i+1)
		} else {
			span := &mvcc.Span{Key: key(), End: [][]byte{nil, nil, key(), key(), {0}}[random.IntN(5)]}
			entries = append(entries, index.Add(*span, span))
		}
		wanted, found := key(), map[*mvcc.Span]int{}
		index.Holding(wanted, func(span *mvcc.Span) { found[span]++ })
		for _, e := range entries {
			if e.value.Has(wanted) != (found[e.value] == 1) {
				t.Fatalf("step %d: %q is found %d times for %q", step, *e.value, found[e.value], wanted)
			}
			delete(found, e.value)
		}
		if len(found) > 0 || len(index.Values()) != len(entries) || index.Empty() != (len(entries) == 0) {
			t.Fatalf("step %d: removed spans are left", step)
		}
	}
}
