package tree

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/raftcask/raftcask/internal/rig/seedtest"
)

func TestFilledTreeIsLikeOneThatHasGrown(t *testing.T) {
	for _, tc := range []struct{ items, commonBytes, valueBytes int }{
		{0, 0, 0}, {3, 0, 10}, {1, 0, 5000}, {50, 0, 5000}, {100, 0, 10}, {20_000, 0, 100}, {3000, 2 * maxSeparatorBytes, 100},
	} {
		items := make([]Item, tc.items)
		for i := range items {
			items[i] = Item{fmt.Appendf(make([]byte, tc.commonBytes), "%06d", i), bytes.Repeat([]byte{byte(i)}, tc.valueBytes)}
		}
		filled, grown := newMemory(), newMemory()
		filled.change(func(tree *Tree) { tree.Fill(slices.Values(items)) })
		grown.change(func(tree *Tree) {
			for _, item := range items {
				tree.Append(item)
			}
		})
		if err := filled.problems(); err != nil || len(filled.records) > len(grown.records)+1 {
			t.Fatalf("%+v: %d records instead of %d, %v", tc, len(filled.records), len(grown.records), err)
		}
		tree := filled.open()
		for i, item := range items {
			if rank, found := tree.Rank(item.Key); !found || rank != i || !same(tree.At(i), item) {
				t.Fatalf("%+v: item %d has the rank %d, found: %t", tc, i, rank, found)
			}
		}
		if tree.Len() != len(items) || len(filled.records["head"].value) > maxLeafBytes+32 {
			t.Errorf("%+v: %d items, and a head of %d bytes", tc, tree.Len(), len(filled.records["head"].value))
		}
		filled.discard()
		if filled.collectAll(); len(filled.records) > 0 {
			t.Errorf("%+v: %d records outlast the tree", tc, len(filled.records))
		}
	}
}

func TestCopyHasTheLeavesThatFillMakes(t *testing.T) {
	m, source := &model{T: t, Rand: rand.New(rand.NewPCG(seedtest.New(t), 0)), keyed: true, small: true}, newMemory()
	for range 20 {
		source.change(func(tree *Tree) {
			for range 100 {
				m.step(tree)
			}
		})
		copied, filled := newMemory(), newMemory()
		copied.change(func(tree *Tree) { tree.FillFrom(source.open()) })
		filled.change(func(tree *Tree) { tree.Fill(slices.Values(m.items)) })
		m.compare(copied.open(), 0, len(m.items))
		for rank, item := range m.items {
			if got, found := copied.open().Rank(item.Key); got != rank || !found {
				t.Fatalf("item %d has the rank %d in the copy, and exists: %t", rank, got, found)
			}
		}
		if err := copied.problems(); err != nil || copied.bytes != filled.bytes {
			t.Fatalf("the copy has %d bytes, want %d: %v", copied.bytes, filled.bytes, err)
		}
	}
}
