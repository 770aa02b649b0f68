// Package members lays out hashes, sets and sorted sets as the items of a tree. It knows nothing of
// commands or replies. A list needs no layout: its elements are the items.
//
//	hash, set    hash(6) name      → value, which is empty in a set
//	sorted set   m hash(6) member  → score(8)
//	             s score(8) member → nothing
//
// The hash is the first 48 bits of the name's XXH64. It is also the cursor of a scan, so a scan can
// go on at any node, and misses nothing while others write. A score is stored so that its bytes
// sort as its number does. fields.go adds the times at which the fields of a hash expire. This
// layout is on disk: it must never change.
package members

import (
	"encoding/binary"
	"iter"

	"github.com/cespare/xxhash/v2"

	"github.com/raftcask/raftcask/internal/data/tree"
)

// Hash is a set, or a hash without times; Fields reads hashes. Its names have ranks, in an order
// that means nothing.
type Hash struct{ Tree *tree.Tree }

const (
	hashBytes = 6
	// Cursors is the number of different hashes.
	Cursors = 1 << (8 * hashBytes)
)

// Cursor returns the hash of a name, which is the cursor at which a scan finds it.
func Cursor(name []byte) uint64 { return xxhash.Sum64(name) >> 16 }

// hashed returns the key of a name, after a prefix.
func hashed(prefix string, name []byte) []byte {
	key := make([]byte, 0, len(prefix)+8+len(name))
	return append(appendHash(append(key, prefix...), Cursor(name)), name...)
}

func appendHash(dst []byte, hash uint64) []byte {
	return binary.BigEndian.AppendUint64(dst, hash<<16)[:len(dst)+hashBytes]
}

// Len counts the names.
func (h Hash) Len() int { return h.Tree.Len() }

// Has reports whether the name exists.
func (h Hash) Has(name []byte) bool {
	_, ok := h.Tree.Find(hashed("", name))
	return ok
}

// Put sets the value of a name, and reports whether the name is new.
func (h Hash) Put(name, value []byte) (added bool) { return !h.Tree.Put(hashed("", name), value) }

// Remove deletes a name, and reports whether it existed.
func (h Hash) Remove(name []byte) bool { return h.Tree.Remove(hashed("", name)) }

// NameAt returns the name with that rank.
func (h Hash) NameAt(rank int) []byte { return h.Name(h.Tree.At(rank)) }

// Name returns the name in an item of the tree.
func (Hash) Name(item tree.Item) []byte { return item.Key[hashBytes:] }

// All yields the names with their values.
func (h Hash) All() iter.Seq2[[]byte, []byte] {
	return func(yield func(name, value []byte) bool) {
		for _, item := range h.Tree.Ascend(0, h.Len()) {
			if !yield(item.Key[hashBytes:], item.Value) {
				return
			}
		}
	}
}

// Names is All without the values.
func (h Hash) Names() iter.Seq[[]byte] {
	return func(yield func(name []byte) bool) {
		for _, item := range h.Tree.Ascend(0, h.Len()) {
			if !yield(h.Name(item)) {
				return
			}
		}
	}
}

// Fill puts names with their values into an empty hash; see Tree.Fill. A name that comes twice
// counts once.
func (h Hash) Fill(fields iter.Seq2[[]byte, []byte]) {
	var pile Pile
	for name, value := range fields {
		pile.Add(Cursor(name), name, value)
	}
	h.Tree.Fill(func(yield func(tree.Item) bool) {
		pile.byName("")(func(key, value []byte) bool { return yield(tree.Item{Key: key, Value: value}) })
	})
}

// Scan visits names from a cursor on, until visit returns false. It returns the next cursor, or 0
// at the end. A scan begins with 0.
func (h Hash) Scan(cursor uint64, visit func(name, value []byte) (more bool)) (next uint64) {
	return scan(h.Tree, "", h.Len(), cursor, func(name []byte, item tree.Ref) bool { return visit(name, item.Value()) })
}

// scan visits the items whose keys begin with the prefix and a hash. They end at the rank end. It
// does not stop between two names with the same hash, because no cursor could name that place.
func scan(t *tree.Tree, prefix string, end int, cursor uint64, visit func(name []byte, item tree.Ref) bool) uint64 {
	if cursor>>(8*hashBytes) != 0 {
		return 0
	}
	from, _ := t.Rank(appendHash([]byte(prefix), cursor))
	more := true
	for _, item := range t.Refs(from, end, false) {
		var hash [8]byte
		copy(hash[8-hashBytes:], item.KeyStart(len(prefix) + hashBytes)[len(prefix):])
		next := binary.BigEndian.Uint64(hash[:])
		if !more && next != cursor {
			return next
		}
		cursor = next
		more = visit(item.Key()[len(prefix)+hashBytes:], item) && more
	}
	return 0
}
