package tree

import (
	"math/rand/v2"
	"testing"
)

func TestLookupsDecodeNoWholeNode(t *testing.T) {
	const keys = 20_000
	tree := spaced(keys).open()
	for i := 0; i < keys; i += 997 {
		tree.Get(ranked(1000 * i))
		tree.Rank(ranked(1000*i + 1))
		tree.At(i)
		tree.Ascend(i, i+10)(func(int, Item) bool { return true })
	}
	var check func(n *node)
	check = func(n *node) {
		if len(n.items)+len(n.children) > 0 {
			t.Fatalf("a node of level %d is decoded", n.level)
		}
		for i := range n.numChildren() {
			if below := *n.below(i); below != nil {
				check(below)
			}
		}
	}
	check(tree.root)
}

// BenchmarkLookup opens a tree of 100,000 keys, and finds one, as a command that reads does.
func BenchmarkLookup(b *testing.B) {
	const keys = 100_000
	store, cache := spaced(keys), &Cache{Brief: true}
	head, wanted := store.records["head"].value, make([][]byte, 1024)
	for i := range wanted {
		wanted[i] = ranked(1000 * rand.IntN(keys))
	}
	b.ReportAllocs()
	for i := 0; b.Loop(); i++ {
		cache.Open(store, head).Get(wanted[i%len(wanted)])
		cache.Release()
	}
}

// BenchmarkChange is BenchmarkLookup for a command that adds or removes a key.
func BenchmarkChange(b *testing.B) {
	const keys = 100_000
	store, cache := spaced(keys), &Cache{}
	wanted := make([][]byte, 1024)
	for i := range wanted {
		wanted[i] = ranked(1000*rand.IntN(keys) + 1)
	}
	b.ReportAllocs()
	for i := 0; b.Loop(); i++ {
		store.through(cache, func(t *Tree) bool {
			if key := wanted[i%len(wanted)]; i/len(wanted)%2 == 0 {
				t.Put(key, nil)
			} else {
				t.Remove(key)
			}
			return true
		})
	}
}
