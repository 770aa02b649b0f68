package tree

// A long item has a leaf of its own. A search needs only the beginning of its key, and many callers
// need only its key or its size. So such a long leaf is read in parts, and only as far as needed.

import (
	"bytes"
	"math"

	"github.com/raftcask/raftcask/internal/sys/threshold"
)

const (
	// A record of more than longLeafBytes is read in parts. A shorter one takes no longer as a whole.
	longLeafBytes = 16 << 10
	// startBytes is the first part. It has at least the maxSeparatorBytes that a separator needs.
	startBytes = 512
)

// Partial is a Store that can read a part of a record.
type Partial interface {
	// Size returns the length of a record without reading it, or 0 if the record is missing.
	Size(key []byte) int
	// ReadPart returns the bytes from … to-1 of a record that has them.
	ReadPart(key []byte, from, to int) []byte
}

// longItem is what is known of the item in a long leaf.
type longItem struct {
	store     Partial
	number    uint64 // of the leaf
	recordKey []byte

	// The rest is set by Ref.readStart.
	started       bool
	keyAt, keyLen int
	key, value    []byte // their beginnings
	valueLen      int
}

// longLeaf returns the leaf of an entry without reading it, or nil if that leaf is not long.
func (t *Tree) longLeaf(c *child, recordKey []byte) *node {
	if c.count > 1 || len(c.changes) > 0 {
		return nil
	}
	store, ok := t.store.(Partial)
	if !ok {
		return nil
	}
	size := store.Size(recordKey)
	if size <= threshold.Bytes(longLeafBytes) {
		return nil
	}
	t.largestRead = max(t.largestRead, size)
	return &node{size: size - 1, long: &longItem{store: store, number: c.number, recordKey: recordKey}}
}

// readWhole turns a long leaf into a packed one. It leaves any other node alone.
func (t *Tree) readWhole(n *node) {
	if n.long != nil {
		*n = *t.read(n.long.recordKey, 1, &child{number: n.long.number, count: 1}, nil)
		t.kept += n.size
	}
}

// Ref refers to an item, and reads no more of a long one than its caller asks for. A Ref is valid
// until the tree changes, or its walk goes on. The bytes that it returns stay valid, and nobody may
// modify them.
type Ref struct {
	tree *Tree
	leaf *node
	i    int
}

// Item returns the whole item.
func (r Ref) Item() Item {
	if r.leaf.long != nil {
		r.tree.readWhole(r.leaf)
	}
	return r.leaf.item(r.i)
}

// Value returns the whole value.
func (r Ref) Value() []byte { return r.Item().Value }

// Key returns the whole key.
func (r Ref) Key() []byte { return r.KeyStart(math.MaxInt) }

// KeyStart returns the first n bytes of the key, or all if it has fewer.
func (r Ref) KeyStart(n int) []byte {
	var key []byte
	if r.leaf.long == nil {
		key = r.leaf.key(r.i)
	} else {
		key = r.readKey(n)
	}
	n = min(n, len(key))
	return key[:n:n]
}

// ValueLen returns the length of the value.
func (r Ref) ValueLen() int {
	if r.leaf.long == nil {
		return len(r.Value())
	}
	return r.readStart().valueLen
}

// Size returns the bytes that the item takes in its leaf. It reads nothing.
func (r Ref) Size() int {
	if r.leaf.long == nil {
		return r.Item().size()
	}
	return r.leaf.size
}

// is reports whether the item equals another one.
func (r Ref) is(other Item) bool {
	if long := r.leaf.long; long != nil {
		if r.Size() != other.size() {
			return false
		}
		if long.started && !bytes.HasPrefix(other.Value, long.value) {
			return false
		}
	}
	item := r.Item()
	return bytes.Equal(item.Value, other.Value) && bytes.Equal(item.Key, other.Key)
}

// compare is bytes.Compare for the item's key and another one.
func (r Ref) compare(key []byte) int {
	if len(key) > maxSeparatorBytes {
		if order := bytes.Compare(r.KeyStart(maxSeparatorBytes), key[:maxSeparatorBytes]); order != 0 {
			return order
		}
	}
	return bytes.Compare(r.KeyStart(len(key)+1), key)
}

// readKey returns at least the first n bytes of a long item's key, or all if it has fewer.
func (r Ref) readKey(n int) []byte {
	long := r.readStart()
	n = min(n, long.keyLen)
	switch {
	case n <= len(long.key):
	case n > r.leaf.size/2:
		return r.Item().Key
	default:
		long.key = long.store.ReadPart(long.recordKey, long.keyAt, long.keyAt+n)
		r.tree.kept += n
	}
	return long.key
}

// readStart reads the beginning of a long leaf, and the lengths of its item. Like Tree.read, it
// checks that the record is a leaf with exactly one item.
func (r Ref) readStart() *longItem {
	long, size := r.leaf.long, 1+r.leaf.size
	if long.started {
		return long
	}
	start := long.store.ReadPart(long.recordKey, 0, min(size, threshold.Bytes(startBytes)))
	r.tree.kept += longLeafBytes // the part may keep a larger block in memory
	keyLen, keyAt := uvarintAt(start, 1)
	if start[0] != 0 || keyAt > len(start) || keyLen >= uint64(size-keyAt) {
		r.tree.store.Fail(errMisfit(long.number))
	}
	keyEnd := keyAt + int(keyLen)
	known := min(keyEnd, len(start))
	rest := start[known:]
	if want := min(size-keyEnd, maxLengthBytes); len(rest) < want {
		rest = long.store.ReadPart(long.recordKey, keyEnd, keyEnd+want)
	}
	valueLen, valueAt := uvarintAt(rest, 0)
	if valueAt > len(rest) || valueLen != uint64(size-keyEnd-valueAt) {
		r.tree.store.Fail(errMisfit(long.number))
	}
	long.started, long.keyAt, long.keyLen, long.valueLen = true, keyAt, int(keyLen), int(valueLen)
	long.key, long.value = start[keyAt:known:known], rest[valueAt:]
	return long
}

// maxLengthBytes is the most that the length of a field takes.
const maxLengthBytes = 5
