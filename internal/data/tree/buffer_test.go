package tree

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/rig/seedtest"
)

// buffering is change for a tree that buffers changes.
func (m *memory) buffering(fn func(t *Tree)) int {
	return m.change(func(t *Tree) {
		t.Buffers = true
		fn(t)
	})
}

// survey returns the number of nodes with buffered changes, and the size of the largest record.
func (m *memory) survey() (withBuffers, largest int) {
	for _, r := range m.records {
		if r.kind == keyspace.Node && r.value[0]&buffered != 0 {
			withBuffers++
		}
		largest = max(largest, len(r.value))
	}
	return withBuffers, largest
}

// ranked returns a key of 20 bytes, as in the order of scores.
func ranked(n int) []byte { return fmt.Appendf(nil, "%08d------------", n) }

// spaced returns a tree whose keys are ranked 0, 1000, 2000 and so on.
func spaced(n int) *memory {
	store := newMemory()
	store.change(func(t *Tree) {
		t.Fill(func(yield func(Item) bool) {
			for i := range n {
				yield(Item{Key: ranked(1000 * i)})
			}
		})
	})
	return store
}

// bufferedWriter changes a buffered tree and a slice alike.
type bufferedWriter struct {
	model
	common int // bytes with which all keys begin; long separators make a tree high
	focus  int // if it is not 0, most changes are near this key
	shrink bool
}

func (p *bufferedWriter) key() []byte {
	n := p.IntN(1 << 20)
	if p.focus > 0 && p.IntN(8) > 0 {
		n = p.focus + p.IntN(1<<12)
	}
	key := fmt.Appendf([]byte(strings.Repeat("5", p.common)), "%07d", n)
	if p.IntN(6) == 0 { // too long for a buffered change, and alike up to the end of a separator
		key = fmt.Append(append(key[:len(key)-5], strings.Repeat("5", maxSeparatorBytes)...), p.IntN(100))
	}
	return key
}

func (p *bufferedWriter) step(t *Tree) {
	key := p.key()
	rank, found := slices.BinarySearchFunc(p.items, key, func(it Item, key []byte) int { return bytes.Compare(it.Key, key) })
	switch op := p.IntN(1000); {
	case op < 50:
		if r, f := t.Rank(key); r != rank || f != found {
			p.Fatalf("Rank = %d, %t, want %d, %t", r, f, rank, found)
		}
	case op < 600 && !found && !p.shrink:
		t.PutMissing(p.send(key))
		p.items = slices.Insert(p.items, rank, Item{Key: key})
	case rank == len(p.items):
	case op > 900 && op < 950:
		p.items[rank].Value = p.value()
		t.Put(p.items[rank].Key, p.send(p.items[rank].Value))
	case op > 997 && p.shrink:
		to := min(rank+p.IntN(len(p.items)), len(p.items))
		t.Delete(rank, to)
		p.items = slices.Delete(p.items, rank, to)
	case op >= 950 || len(p.items[rank].Value) > 0:
		t.Remove(p.items[rank].Key)
		p.items = slices.Delete(p.items, rank, rank+1)
	case p.shrink || op < 700:
		t.RemovePresent(p.send(p.items[rank].Key))
		p.items = slices.Delete(p.items, rank, rank+1)
	}
}

// A crash loses the commands that were not committed, and the cache. A new leader or a rollback
// loses such commands too, while the cache keeps their nodes.
func TestBufferedTreeBehavesLikeASliceAcrossCrashes(t *testing.T) {
	seed := seedtest.New(t)
	withBuffers, highest := 0, uint8(0)
	for _, common := range []int{0, 20, 38} {
		p := &bufferedWriter{model: model{T: t, Rand: rand.New(rand.NewPCG(seed, uint64(common))), small: true}, common: common}
		store, cache := newMemory(), new(Cache)
		committed, committedItems := maps.Clone(store.records), p.items
		for round := range 5000 {
			if round%400 == 0 {
				p.focus, p.shrink = p.IntN(1<<20)*p.IntN(2), round%3600 >= 2800
			}
			tree := p.command(store, cache)
			highest = max(highest, tree)
			if p.IntN(100) > 0 {
				continue
			}
			if p.IntN(5) == 0 {
				store.records, p.items = committed, committedItems
				cache = []*Cache{cache, new(Cache), {Brief: true}}[p.IntN(3)]
			}
			p.compare(store.open(), 0, len(p.items))
			store.collect()
			if err := store.problems(); err != nil {
				t.Fatalf("round %d: %v", round, err)
			}
			n, _ := store.survey()
			withBuffers = max(withBuffers, n)
			committed, committedItems = maps.Clone(store.records), slices.Clone(p.items)
		}
		store.discard()
		if err := store.problems(); err != nil {
			t.Fatal(err)
		}
		if store.collectAll(); len(store.records) != 0 {
			t.Errorf("%d records are left", len(store.records))
		}
	}
	if withBuffers < 10 || highest < 3 {
		t.Errorf("the trees had buffered changes in %d nodes at most, and reached level %d", withBuffers, highest)
	}
}

// command makes a few changes, and returns the level of the root.
func (p *bufferedWriter) command(store *memory, cache *Cache) (level uint8) {
	tree := cache.Open(store, store.records["head"].value)
	tree.Buffers, tree.maxKept = true, []int{0, maxKeptBytes}[p.IntN(2)]
	for range 1 + p.IntN(8)/7 { // a tree may be used after Save
		for range []int{1, 1, 2, 3, 3, 20}[p.IntN(6)] {
			p.step(tree)
		}
		if from := p.IntN(len(p.items) + 1); p.IntN(8) == 0 {
			p.compare(tree, from, from+p.IntN(30))
		}
		kind := keyspace.SortedSet
		if tree.HasNodes() {
			kind |= keyspace.HasNodes
		}
		store.Write([]byte("head"), tree.Save(), kind)
	}
	level = tree.root.level
	cache.Release()
	for _, sent := range p.sent { // a connection uses its buffer again
		clear(sent)
	}
	p.sent = nil
	return level
}

// A full memory refuses every command that adds a record.
func TestRemovalAddsNoRecord(t *testing.T) {
	const keys = 10_000
	store, r := spaced(keys), rand.New(rand.NewPCG(1, 2))
	for i := range 3000 {
		store.buffering(func(t *Tree) { t.PutMissing(fmt.Append(ranked(1000*r.IntN(keys)), i)) })
	}
	for range 2000 {
		before := len(store.records)
		store.buffering(func(t *Tree) { t.Remove(t.At(r.IntN(t.Len())).Key) })
		if len(store.records) > before {
			t.Fatalf("a removal has added %d records", len(store.records)-before)
		}
	}
}

func TestRisingKeysFillTheirNodesDespiteTheBuffer(t *testing.T) {
	var written, records [2]int
	for i, buffers := range []bool{false, true} {
		store := spaced(5000)
		for n := range 5000 {
			written[i] += store.change(func(t *Tree) {
				t.Buffers = buffers
				t.PutMissing(ranked(1000 * (5000 + n)))
			})
			written[i] += store.change(func(t *Tree) { t.Delete(0, 1) })
		}
		records[i] = len(store.records)
	}
	if written[0] != written[1] || records[0] != records[1] {
		t.Errorf("without and with the buffer, a queue writes %v bytes, and takes %v records", written, records)
	}
}

// The scores of heartbeats only rise, so buffered changes empty the old leaves, and no write comes
// there again.
func TestLeavesThatBufferedChangesHaveEmptiedAreFreed(t *testing.T) {
	const keys = 5000
	store := spaced(keys)
	before := len(store.records)
	for n := range 3 * keys {
		store.buffering(func(t *Tree) {
			t.RemovePresent(ranked(1000 * n))
			t.PutMissing(ranked(1000 * (keys + n)))
		})
	}
	if store.collectAll(); len(store.records) > before+before/10 {
		t.Errorf("%d records have become %d", before, len(store.records))
	}
}

func TestNoNodeGrowsWithoutLimit(t *testing.T) {
	const target = 1000 * 1000
	for name, carry := range map[string]func(t *Tree, n int){
		"its neighbor carries the buffered changes down": func(t *Tree, n int) { t.Put(ranked(target+100_000), fmt.Append(nil, n)) },
		"only removals reach the leaf": func(t *Tree, n int) {
			if n%2 == 1 {
				t.Remove(fmt.Append(ranked(target), n))
			}
		},
	} {
		store, largest := spaced(20_000), 0
		for n := range 3000 {
			store.buffering(func(t *Tree) { t.PutMissing(fmt.Append(ranked(target), n)) })
			store.buffering(func(t *Tree) { carry(t, n) })
			if n%50 == 0 {
				_, size := store.survey()
				largest = max(largest, size)
			}
		}
		if largest > 2*crowdedBufferBytes {
			t.Errorf("%s: a record has %d bytes", name, largest)
		}
	}
}

func TestDamageFailsOnlyTheWritesThatLeadToIt(t *testing.T) {
	const keys = 10_000
	store, r := spaced(keys), rand.New(rand.NewPCG(1, 2))
	perLeaf := maxLeafBytes / Item{Key: ranked(0)}.size()
	store.Delete(recordKey(keyspace.NodePrefix, store.open().id, 3)) // the third leaf
	refused := 0
	for n := range 6000 {
		at := r.IntN([]int{keys, 5 * perLeaf}[n%2])
		err := failure(func() { store.buffering(func(t *Tree) { t.PutMissing(fmt.Append(ranked(1000*at), n)) }) })
		switch {
		case err == nil:
		case at/perLeaf == 2 && errors.Is(err, ErrDamaged):
			refused++
		default:
			t.Fatalf("write %d, to leaf %d: %v", n, at/perLeaf+1, err)
		}
	}
	if _, largest := store.survey(); refused == 0 || largest > 2*crowdedBufferBytes {
		t.Errorf("%d writes were refused, and a record has %d bytes", refused, largest)
	}
	if err := store.problems(); !errors.Is(err, ErrDamaged) {
		t.Errorf("the audit says %v", err)
	}
}
