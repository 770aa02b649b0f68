package tree

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/rig/seedtest"
)

type record struct {
	value []byte
	kind  keyspace.Kind
}

// memory is a Store that counts what is read and written.
type memory struct {
	records      map[string]record
	reads, bytes int
}

func newMemory() *memory { return &memory{records: map[string]record{}} }

func (m *memory) Read(key []byte) []byte { m.reads++; return m.records[string(key)].value }
func (m *memory) Fail(err error)         { panic(err) }
func (m *memory) Delete(key []byte)      { m.bytes += len(key); delete(m.records, string(key)) }
func (m *memory) Write(key, value []byte, kind keyspace.Kind) {
	m.bytes += len(key) + len(value)
	m.records[string(key)] = record{value, kind}
}

func (m *memory) Slot() uint16 { return 7 }

func (m *memory) open() *Tree { return Open(m, m.records["head"].value) }

// change runs fn as one command, and returns the bytes that it has written.
func (m *memory) change(fn func(t *Tree)) int {
	m.reads, m.bytes = 0, 0
	t, kind := m.open(), keyspace.List
	if fn(t); t.HasNodes() {
		kind |= keyspace.HasNodes
	}
	m.Write([]byte("head"), t.Save(), kind)
	return m.bytes
}

func (m *memory) problems() error {
	var a Audit
	for key, r := range m.records {
		if err := a.Add([]byte(key), r.value, r.kind); err != nil {
			return err
		}
	}
	return errors.Join(a.Problems()...)
}

// collect collects one record of trash, and reports whether there was one.
func (m *memory) collect() bool {
	for key, r := range m.records {
		if r.kind == keyspace.Trash {
			Collect(m, []byte(key), 100)
			return true
		}
	}
	return false
}

func (m *memory) collectAll() {
	for more := true; more; {
		more = m.collect()
	}
}

func (m *memory) discard() {
	if key, value, ok := Discard(m.records["head"].value); ok {
		m.Write(key, value, keyspace.Trash)
	}
	m.Delete([]byte("head"))
}

func failure(fn func()) (err error) {
	defer func() {
		if reason := recover(); reason != nil {
			if err, _ = reason.(error); !errors.Is(err, ErrDamaged) && !errors.Is(err, ErrTooMuch) {
				panic(reason)
			}
		}
	}()
	fn()
	return nil
}

func same(a, b Item) bool { return bytes.Equal(a.Key, b.Key) && bytes.Equal(a.Value, b.Value) }

// model changes a tree and a slice alike.
type model struct {
	*testing.T
	*rand.Rand
	keyed bool
	small bool // items are short, so that a leaf has many
	long  bool // many items are read in parts
	items []Item
	sent  [][]byte // the keys and values that the tree has got
}

// send returns a copy for the tree.
func (m *model) send(b []byte) []byte {
	m.sent = append(m.sent, bytes.Clone(b))
	return m.sent[len(m.sent)-1]
}

func (m *model) value() []byte {
	size := []int{0, 3, 40, 300, 300, 600, 600, 1500}[m.IntN(8)]
	if m.small {
		size /= 8
	}
	if m.long && m.IntN(2) == 0 {
		size = longLeafBytes + size%2
	}
	return bytes.Repeat([]byte{byte(m.Uint32())}, size)
}

// key returns short keys, and long ones that differ only around and beyond the longest separator.
func (m *model) key() []byte {
	if len(m.items) > 0 && m.IntN(4) == 0 {
		return m.items[m.IntN(len(m.items))].Key
	}
	common := []int{0, 0, maxSeparatorBytes - 2, maxSeparatorBytes, 200, 1200}[m.IntN(6)]
	if m.small {
		common /= 16
	}
	if m.long && m.IntN(3) == 0 {
		common = []int{startBytes - 6, longLeafBytes}[m.IntN(2)]
	}
	return fmt.Append([]byte(strings.Repeat("5", common)), m.IntN(5000))
}

func (m *model) step(t *Tree) {
	n, value, op := len(m.items), m.value(), m.IntN(1000)
	rank := []int{0, n, m.IntN(n + 1)}[m.IntN(3)]
	key, found := []byte(nil), false
	if m.keyed {
		key = m.key()
		rank, found = slices.BinarySearchFunc(m.items, key, func(it Item, key []byte) int { return bytes.Compare(it.Key, key) })
		if r, f := t.Rank(key); r != rank || f != found {
			m.Fatalf("Rank = %d, %t, want %d, %t", r, f, rank, found)
		}
		if _, ok := t.Find(key); ok != found {
			m.Fatalf("Find has a wrong result at rank %d", rank)
		}
		if m.IntN(2) == 0 { // otherwise a long leaf is changed without being read
			if v, ok := t.Get(key); ok != found || ok && !bytes.Equal(v, m.items[rank].Value) {
				m.Fatalf("Get has a wrong result at rank %d", rank)
			}
		}
	}
	switch {
	case op < 400 && found:
		t.Put(m.send(key), m.send(value))
		m.items[rank].Value = value
	case op < 750 && found:
		if old, existed := t.Swap(m.send(key), m.send(value)); !existed || !bytes.Equal(old, m.items[rank].Value) {
			m.Fatal("Swap did not return the old value")
		}
		m.items[rank].Value = value
	case op < 750:
		if m.keyed {
			t.Put(m.send(key), m.send(value))
		} else {
			t.Insert(rank, m.send(value))
		}
		m.items = slices.Insert(m.items, rank, Item{key, value})
	case rank == n:
	case op < 850:
		t.Replace(rank, m.send(value))
		m.items[rank].Value = value
	case found && op < 920:
		t.Remove(key)
		m.items = slices.Delete(m.items, rank, rank+1)
	case found:
		if old, existed := t.Take(key); !existed || !bytes.Equal(old, m.items[rank].Value) {
			m.Fatal("Take did not return the old value")
		}
		m.items = slices.Delete(m.items, rank, rank+1)
	default:
		to := rank + 1 + m.IntN(3)
		if op == 999 && m.IntN(3) == 0 {
			to += m.IntN(n)
		}
		t.Delete(rank, to)
		m.items = slices.Delete(m.items, rank, min(to, n))
	}
}

func (m *model) compare(t *Tree, from, to int) {
	if t.Len() != len(m.items) {
		m.Fatalf("Len = %d, want %d", t.Len(), len(m.items))
	}
	for rank, ref := range t.Refs(from, min(to, from+30), m.IntN(2) == 0) {
		m.compareRef(rank, ref)
	}
	if from >= 0 && from < min(to, len(m.items)) && m.items[from].Key == nil {
		m.compareMatches(t, m.items[from].Value, from, min(to, len(m.items)))
	}
	next, end := max(from, 0), max(min(to, len(m.items)), from, 0)
	for rank, it := range t.Ascend(from, to) {
		if rank != next || !same(it, m.items[rank]) || !same(it, t.At(rank)) {
			m.Fatalf("Ascend(%d, %d) is wrong at rank %d", from, to, next)
		}
		next++
	}
	if next != end {
		m.Fatalf("Ascend(%d, %d) ended at %d", from, to, next)
	}
	for rank, it := range t.Descend(from, to) {
		if next--; rank != next || !same(it, m.items[rank]) {
			m.Fatalf("Descend(%d, %d) is wrong at rank %d", from, to, next)
		}
	}
	if next != max(from, 0) {
		m.Fatalf("Descend(%d, %d) ended at %d", from, to, next)
	}
}

func (m *model) compareMatches(t *Tree, value []byte, from, to int) {
	var want []int
	for rank := from; rank < to; rank++ {
		if bytes.Equal(m.items[rank].Value, value) {
			want = append(want, rank)
		}
	}
	if got := slices.Collect(t.Matches(value, from, to, false)); !slices.Equal(got, want) {
		m.Fatalf("Matches is wrong at rank %d: %v, want %v", from, got, want)
	}
}

func TestTreeBehavesLikeASlice(t *testing.T) {
	seed := seedtest.New(t)
	for _, keyed := range []bool{false, true} {
		m, store := &model{T: t, Rand: rand.New(rand.NewPCG(seed, 0)), keyed: keyed}, newMemory()
		for round := 0; round < 1000 || len(m.items) > 0; round++ {
			store.change(func(tree *Tree) {
				if round%3 == 0 {
					tree.maxKept = m.IntN(10_000)
				}
				for range 1 + m.IntN(20) {
					m.step(tree)
				}
				if round >= 1000 {
					from := m.IntN(len(m.items)+1) * m.IntN(2)
					to := min(from+len(m.items)/3+40, len(m.items))
					tree.Delete(from, to)
					m.items = slices.Delete(m.items, from, to)
				}
				from := m.IntN(len(m.items)+5) - 2
				m.compare(tree, from, from+m.IntN(30))
			})
			if round%100 == 0 || round >= 1000 {
				m.compare(store.open(), 0, len(m.items))
				store.collect()
				if err := store.problems(); err != nil {
					t.Fatalf("round %d: %v", round, err)
				}
			}
		}
		store.collectAll()
		if len(store.records) != 1 {
			t.Errorf("an empty tree has %d records", len(store.records))
		}
	}
}

func filled(n, size int) *memory {
	store, value := newMemory(), make([]byte, size)
	store.change(func(t *Tree) {
		for range n {
			t.Append(Item{Value: value})
		}
	})
	return store
}

// HRANDFIELD, HMGET and SINTER look up many items.
func TestLookupsDoNotBringACollectionIntoMemory(t *testing.T) {
	const size = 10_000
	tree := filled(1000, size).open()
	tree.maxKept = 100 * size
	tree.Replace(500, []byte("changed"))
	for rank := range tree.Len() {
		tree.At(rank)
	}
	var held func(n *node) int
	held = func(n *node) int {
		sum := n.size
		for i := range n.numChildren() {
			if c := *n.below(i); c != nil {
				sum += held(c)
			}
		}
		return sum
	}
	if got := held(tree.root); got > tree.maxKept+2*size {
		t.Errorf("the tree holds %d bytes", got)
	}
	if got := tree.At(500).Value; string(got) != "changed" {
		t.Errorf("the change is lost: %.20q", got)
	}
}

func TestQueuesFillTheirNodes(t *testing.T) {
	for _, atFront := range []bool{false, true} {
		store := newMemory()
		for i := range 3000 {
			if atFront {
				i = 0
			}
			store.change(func(t *Tree) { t.Insert(i, make([]byte, 300)) })
		}
		if n := len(store.records); n > 1040 {
			t.Errorf("3,000 items, of which three fit into a leaf, take %d records", n)
		}
	}
}

func TestLargeItemsAreWrittenOnce(t *testing.T) {
	store, large := newMemory(), strings.Repeat("m", 1<<20)
	for _, key := range []string{large + "a", large + "c", large + "b"} {
		if n := store.change(func(t *Tree) { t.Put([]byte(key), nil) }); n > len(large)+500 {
			t.Errorf("adding a large item wrote %d bytes", n)
		}
	}
	for _, key := range []string{"a", "z", "mmm", large[:100]} {
		if n := store.change(func(t *Tree) { t.Put([]byte(key), nil) }); n > 500 {
			t.Errorf("adding a small item wrote %d bytes", n)
		}
	}
	if n := store.change(func(t *Tree) { t.Remove([]byte(large + "b")) }); n > 500 {
		t.Errorf("removing a large item wrote %d bytes", n)
	}
}

func TestDeletingARangeCostsALogarithmAndTheSpaceComesBack(t *testing.T) {
	store := filled(30_000, 600)
	if n := store.change(func(t *Tree) { t.Delete(1, t.Len()-1) }); n > 8000 || store.reads > 10 {
		t.Errorf("wrote %d bytes, and read %d nodes", n, store.reads)
	}
	if err := store.problems(); err != nil {
		t.Fatal(err)
	}
	store.discard()
	store.collectAll()
	if len(store.records) != 0 {
		t.Errorf("%d records are left", len(store.records))
	}
}

func TestTooLargeAChangeIsRefusedBeforeAnythingIsWritten(t *testing.T) {
	store, value := newMemory(), make([]byte, 1<<20)
	err := failure(func() {
		store.change(func(t *Tree) {
			for range MaxWriteBytes>>20 + 6 {
				t.Insert(0, value)
			}
		})
	})
	if !errors.Is(err, ErrTooMuch) || len(store.records) != 0 {
		t.Errorf("%v, with %d records", err, len(store.records))
	}
}

func TestDamageIsNoticedAndCanBeDeleted(t *testing.T) {
	for name, damage := range map[string]func(m *memory, key []byte){
		"missing":  (*memory).Delete,
		"outdated": func(m *memory, key []byte) { m.Write(key, (&node{items: []Item{{}}}).encode(), keyspace.Node) },
	} {
		store := filled(300, 300)
		damage(store, recordKey(keyspace.NodePrefix, store.open().id, 5))
		err := failure(func() {
			store.open().Ascend(0, 300)(func(int, Item) bool { return true })
		})
		if audit := store.problems(); !errors.Is(err, ErrDamaged) || !errors.Is(audit, ErrDamaged) {
			t.Errorf("%s node: reading says %v, and the audit %v", name, err, audit)
		}
		store.discard()
		store.collectAll()
		if len(store.records) != 0 {
			t.Errorf("%s node: %d records are left", name, len(store.records))
		}
	}
}

func TestAuditFindsNodesWithoutAHeadAndWithTwo(t *testing.T) {
	store := filled(30, 300)
	store.records["twin"] = store.records["head"]
	if err := store.problems(); err == nil || !strings.Contains(err.Error(), "several parents") {
		t.Errorf("with two heads: %v", err)
	}
	delete(store.records, "twin")
	delete(store.records, "head")
	if err := store.problems(); err == nil || !strings.Contains(err.Error(), "no collection") {
		t.Errorf("without a head: %v", err)
	}
}

// FuzzRecords uses the same bytes for every node.
func FuzzRecords(f *testing.F) {
	f.Add(filled(2, 3).records["head"].value, []byte{})
	f.Add(filled(2, 600).records["head"].value, []byte{0, 0, 1, 'x'})
	f.Fuzz(func(_ *testing.T, head, record []byte) {
		store := anyNode{newMemory(), record}
		_ = failure(func() { // any other panic fails the test
			t := Open(store, head)
			t.Rank([]byte("l"))
			t.Descend(t.Len()-3, t.Len())(func(int, Item) bool { return true })
			t.Put([]byte("k"), make([]byte, 700))
			t.At(t.Len() - 1)
			t.Delete(0, 1)
			t.Save()
		})
		if key, _, ok := Discard(head); ok {
			Collect(store, key, 100)
		}
	})
}

type anyNode struct {
	*memory
	record []byte
}

func (s anyNode) Read([]byte) []byte { return s.record }
