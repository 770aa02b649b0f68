package tree

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/rig/seedtest"
)

func (m *memory) Size(key []byte) int { return len(m.records[string(key)].value) }

func (m *memory) ReadPart(key []byte, from, to int) []byte {
	m.reads++
	return m.records[string(key)].value[from:to:to]
}

func TestTreeOfLongItemsBehavesLikeASlice(t *testing.T) {
	seed := seedtest.New(t)
	for _, keyed := range []bool{false, true} {
		m, store, cache := &model{T: t, Rand: rand.New(rand.NewPCG(seed, 0)), keyed: keyed, long: true}, newMemory(), &Cache{}
		for round := range 600 {
			store.through(cache, func(tree *Tree) bool {
				tree.maxKept = []int{0, maxKeptBytes}[m.IntN(2)]
				for range 1 + m.IntN(3) {
					m.step(tree)
				}
				if round%2 == 0 {
					m.appendItem(tree, round)
				}
				if round%150 == 149 { // few items make the root change its level
					tree.Delete(1, tree.Len())
					m.items = m.items[:min(len(m.items), 1)]
				}
				return true
			})
			m.sent = nil
			from := m.IntN(len(m.items) + 1)
			m.compare(store.open(), from, from+5)
			if err := store.problems(); err != nil {
				t.Fatalf("round %d: %v", round, err)
			}
		}
	}
}

// appendItem appends an item. Its key follows those of model.key, and those of earlier rounds.
func (m *model) appendItem(t *Tree, round int) {
	item := Item{Value: m.value()}
	if m.keyed {
		item.Key = fmt.Appendf(nil, "a%s%05d", strings.Repeat("-", maxSeparatorBytes*(round/300)), round)
		item.Key[0] += byte(round / 300)
	}
	t.Append(item)
	m.items = append(m.items, item)
}

// compareRef asks in a random order, because each answer may read more of the item.
func (m *model) compareRef(rank int, ref Ref) {
	want, n := m.items[rank], m.IntN(3*startBytes)
	other := Item{want.Key, bytes.Clone(want.Value)}
	if len(other.Value) > 0 {
		other.Value[m.IntN(2)*(len(other.Value)-1)]++
	}
	checks := []func() bool{
		func() bool { return ref.Size() == want.size() },
		func() bool { return ref.ValueLen() == len(want.Value) },
		func() bool { return bytes.Equal(ref.KeyStart(n), want.Key[:min(n, len(want.Key))]) },
		func() bool { return bytes.Equal(ref.Key(), want.Key) },
		func() bool { return bytes.Equal(ref.Value(), want.Value) },
		func() bool { return ref.is(want) },
		func() bool { return ref.is(other) == same(other, want) },
	}
	for _, i := range m.Perm(len(checks)) {
		if !checks[i]() {
			m.Fatalf("the Ref is wrong at rank %d, in check %d", rank, i)
		}
	}
}

func TestDamagedLongLeafIsNoticedWithoutItsValue(t *testing.T) {
	long := make([]byte, 2*longLeafBytes)
	leaf := func(items ...Item) []byte { return (&node{items: items}).encode() }
	for name, damaged := range map[string][]byte{
		"another item follows a long value": leaf(Item{[]byte("k"), long}, Item{Key: []byte("l")}),
		"another item follows a long key":   leaf(Item{Key: long}, Item{Key: []byte("l")}),
		"the value is cut off":              leaf(Item{[]byte("k"), long})[:len(long)],
		"the key is cut off":                leaf(Item{Key: long})[:len(long)],
		"it is no leaf":                     append([]byte{1}, leaf(Item{[]byte("k"), long})[1:]...),
		"it is missing":                     nil,
	} {
		store := newMemory()
		store.change(func(t *Tree) { t.Put([]byte("k"), long) })
		store.Write(recordKey(keyspace.NodePrefix, store.open().id, 1), damaged, keyspace.Node)
		if err := failure(func() { store.open().Find([]byte("k")) }); !errors.Is(err, ErrDamaged) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// FuzzLongLeaf checks that a read in parts agrees with a read of the whole record.
func FuzzLongLeaf(f *testing.F) {
	f.Add([]byte{0, 1, 'k', 0x80, 0x80, 1}, []byte{})
	f.Add([]byte{0, 0x80, 0x80, 1}, []byte{1, 'v'})
	f.Fuzz(func(t *testing.T, before, after []byte) {
		store := filled(1, longLeafBytes)
		record := bytes.Join([][]byte{before, after}, make([]byte, longLeafBytes))
		store.Write(recordKey(keyspace.NodePrefix, store.open().id, 1), record, keyspace.Node)
		var want Item
		damaged := failure(func() { want = store.open().At(0) }) != nil
		valueLen, key := 0, []byte(nil)
		refused := failure(func() {
			ref := store.open().RefAt(0)
			valueLen, key = ref.ValueLen(), ref.KeyStart(2*startBytes)
		}) != nil
		if damaged && !refused || !refused && (valueLen != len(want.Value) || !bytes.HasPrefix(want.Key, key)) {
			t.Errorf("the value has %d bytes, not %d; the record is damaged: %t", valueLen, len(want.Value), damaged)
		}
	})
}
