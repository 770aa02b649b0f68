package tree

import (
	"bytes"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/rig/seedtest"
)

// through runs fn as one command on a tree from the cache. It saves the tree if fn returns true.
func (m *memory) through(c *Cache, fn func(t *Tree) (save bool)) {
	defer c.Release()
	t, kind := c.Open(m, m.records["head"].value), keyspace.List
	if !fn(t) {
		return
	}
	if t.HasNodes() {
		kind |= keyspace.HasNodes
	}
	m.Write([]byte("head"), t.Save(), kind)
}

// Commands are kept, undone after Save, or given up before it. Their arguments are overwritten
// afterwards, as a connection's buffer is.
func TestCacheNeverShowsWhatWasNotStored(t *testing.T) {
	seed := seedtest.New(t)
	for _, keyed := range []bool{false, true} {
		m, store, cache := &model{T: t, Rand: rand.New(rand.NewPCG(seed, 0)), keyed: keyed, small: true}, newMemory(), &Cache{}
		for round := range 2000 {
			records, items, fate := maps.Clone(store.records), slices.Clone(m.items), m.IntN(4)
			store.through(cache, func(tree *Tree) bool {
				for range 1 + m.IntN(3) {
					m.step(tree)
				}
				return fate != 0
			})
			if fate <= 1 {
				store.records, m.items = records, items
			}
			for _, arg := range m.sent {
				clear(arg)
			}
			m.sent = nil
			store.through(cache, func(tree *Tree) bool {
				from := m.IntN(len(m.items) + 1)
				m.compare(tree, from, from+30)
				return false
			})
			if round%100 == 99 {
				m.compare(store.open(), 0, len(m.items))
				if err := store.problems(); err != nil {
					t.Fatalf("round %d: %v", round, err)
				}
			}
		}
	}
}

func numbered(n int) *memory {
	store := newMemory()
	store.change(func(t *Tree) {
		for i := range n {
			t.Append(Item{Value: fmt.Appendf(nil, "job %05d", i)})
		}
	})
	return store
}

func TestUndoneChangeBelowAnUnchangedHeadIsGone(t *testing.T) {
	store, cache := numbered(1000), &Cache{}
	before := maps.Clone(store.records)
	store.through(cache, func(t *Tree) bool { t.Replace(500, []byte("undone")); return true })
	if !bytes.Equal(store.records["head"].value, before["head"].value) {
		t.Fatal("the head has changed, so the test proves nothing")
	}
	store.records = before
	if got := cache.Open(store, before["head"].value).At(500).Value; string(got) != "job 00500" {
		t.Errorf("item 500 is %q", got)
	}
}

func TestEqualCollectionsShareNoNode(t *testing.T) {
	store, cache := numbered(20), &Cache{}
	store.through(cache, func(*Tree) bool { return false })
	a, b := cache.Open(store, store.records["head"].value), cache.Open(store, store.records["head"].value)
	a.Replace(0, []byte("changed"))
	if got := b.At(0).Value; string(got) != "job 00000" {
		t.Errorf("the other collection has %q", got)
	}
}

func TestQueueIsDecodedOnce(t *testing.T) {
	store, cache := numbered(1000), &Cache{}
	var pushedTo *node
	store.through(cache, func(t *Tree) bool {
		t.Append(Item{Value: []byte("new")})
		pushedTo = t.RefAt(t.Len() - 1).leaf
		return true
	})
	// The root may have taken the slot of the leaf, but they cannot both be gone.
	kept := slices.DeleteFunc(slices.Clone(cache.slots), func(n *node) bool { return n == nil })
	tree := cache.Open(store, store.records["head"].value)
	leaf := tree.RefAt(tree.Len() - 1).leaf
	if !slices.Contains(kept, tree.root) || len(kept) == 2 && leaf != pushedTo {
		t.Error("the next command has decoded the nodes again")
	}
}

func TestCacheKeepsNoLargeNodeAndFewOfACommand(t *testing.T) {
	kept := func(store *memory) (nodes int) {
		cache := &Cache{}
		store.through(cache, func(t *Tree) bool {
			for rank := range t.Len() {
				t.At(rank)
			}
			return false
		})
		for _, n := range cache.slots {
			if n != nil {
				nodes++
			}
		}
		return nodes
	}
	if n := kept(numbered(10_000)); n > maxLeftNodes {
		t.Errorf("one command has left %d nodes", n)
	}
	if n := kept(filled(10, 1<<20)); n != 1 {
		t.Errorf("%d nodes of a list of large items are kept, want only the root", n)
	}
}

func TestReleasedTreePanicsWhileItRests(t *testing.T) {
	var cache Cache
	empty := Open(nil, nil).Save()
	released := cache.Open(nil, empty)
	cache.Release()
	for range restingTrees - 1 {
		if cache.Open(nil, empty) == released {
			t.Fatal("the released tree is lent again")
		}
		cache.Release()
	}
	defer func() {
		if recover() == nil {
			t.Error("a released tree can be read")
		}
	}()
	released.Get([]byte("key"))
}
