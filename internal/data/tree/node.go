package tree

// This file reads and writes heads and nodes.

import (
	"encoding/binary"
	"fmt"
	"math/bits"
	"math/rand/v2"

	"github.com/raftcask/raftcask/internal/data/keyspace"
)

const idBytes = 10

// node is a leaf with items, or an inner node with children. Only the root may be empty.
type node struct {
	level    uint8 // 0 is a leaf
	form     uint8 // the level as it is encoded, perhaps with the bit buffered
	dirty    bool  // Save must visit it; then its parent is dirty too
	passed   bool  // it is dirty only because a node below it is, so Save need not write it
	merged   bool  // it has taken buffered changes since it was read, and so differs from its record
	size     int   // of the encoded items
	items    []Item
	children []child
	emptied  []child // its record has these children too, but buffered changes have removed all their items
	// encoded has the entries as they were last read or saved. Until the node changes, all its keys,
	// values and separators are parts of these bytes.
	encoded []byte

	// A packed node has these in place of items and children; see packed.go.
	starts []uint32 // of the items in encoded
	links  []link
	loaded []*node // for each link; nil until it is read
	// A long leaf has only this and its size; see long.go.
	long *longItem
}

type child struct {
	number    uint64 // 0 until Save gives it one
	count     int    // of its items, after the buffered changes
	separator []byte // means nothing in the first child
	changes   []byte // changes that its record lacks; see buffer.go
	crowded   bool   // it, or a node below it
	node      *node  // nil until it is read
}

// extent says how much of a long leaf a caller is sure to need.
type extent bool

const (
	inParts extent = false
	asWhole extent = true
)

// child returns child i of n, and keeps it in memory.
func (t *Tree) child(n *node, i int, need extent) *node {
	const entryBytes = 64 // about that of an Item or a child
	if *n.below(i) == nil {
		c := t.peek(n, i, need, t.cache)
		*n.below(i) = c
		if c.long == nil {
			t.kept += max(c.size, len(c.encoded))
		}
		t.kept += nodeBytes + entryBytes*(c.numItems()+c.numChildren())
	}
	return *n.below(i)
}

// nodeBytes is about the memory of a node without entries.
const nodeBytes = 256

// forget lets go of the unchanged nodes below n.
func (n *node) forget() {
	for i := range n.numChildren() {
		if c := n.below(i); *c != nil && (*c).dirty {
			(*c).forget()
		} else {
			*c = nil
		}
	}
}

// peek returns child i of n. A caller that does not keep the node passes no cache.
func (t *Tree) peek(n *node, i int, need extent, cache *Cache) *node {
	c := n.entry(i)
	if c.node != nil {
		return c.node
	}
	key := t.keyOf(&c)
	if n.level == 1 && need == inParts {
		if leaf := t.longLeaf(&c, key); leaf != nil {
			return leaf
		}
	}
	return t.read(key, n.level, &c, cache)
}

// read reads a child whose parent has the given level. Salvage can leave a node missing or
// outdated, so read compares it with what its parent says.
func (t *Tree) read(key []byte, level uint8, c *child, cache *Cache) *node {
	record := t.store.Read(key)
	t.largestRead = max(t.largestRead, len(record))
	n, err := decodeChild(record, level, c, cache)
	if err != nil {
		t.store.Fail(err)
	}
	return n
}

// Save writes the nodes that have changed, and returns the head. It reads nothing.
func (t *Tree) Save() (head []byte) {
	for _, number := range t.freed {
		t.store.Delete(recordKey(keyspace.NodePrefix, t.id, number))
	}
	for _, n := range t.trash {
		t.store.Write(trashKey(t.id, n), n.encode(), keyspace.Trash)
	}
	t.freed, t.trash, t.written, t.largest, t.growth = nil, nil, 0, 0, 0

	switch {
	case !t.HasNodes():
		t.id, t.last = nil, 0
	case t.id == nil:
		t.id = t.newID()
	}
	t.root.unpack()
	t.saveChildren(t.root)
	t.root.dirty, t.root.passed = false, false
	head = make([]byte, 0, len(t.Extra)+idBytes+16+t.root.chooseForm())
	head = append(appendBytes(head, t.Extra), t.root.form)
	if t.HasNodes() {
		head = binary.AppendUvarint(append(head, t.id...), t.last)
	}
	t.unsaved = false
	return t.root.appendEntries(head)
}

func (t *Tree) saveChildren(n *node) {
	for i := range n.children {
		c := &n.children[i]
		if c.node == nil || !c.node.dirty {
			continue
		}
		if c.number == 0 {
			t.last++
			c.number = t.last
		}
		t.saveChildren(c.node)
		if !c.node.passed {
			t.store.Write(recordKey(keyspace.NodePrefix, t.id, c.number), c.node.encode(), keyspace.Node)
			c.changes, c.crowded = nil, c.node.isCrowded()
		}
		c.node.dirty, c.node.passed = false, false
	}
}

func recordKey(prefix string, id []byte, number uint64) []byte {
	key := make([]byte, 0, len(prefix)+idBytes+uvarintSize(number))
	return binary.AppendUvarint(append(append(key, prefix...), id...), number)
}

func (n *node) encode() []byte {
	record := make([]byte, 0, 1+n.chooseForm())
	return n.appendEntries(append(record, n.form))
}

// appendEntries encodes the entries, and makes the node refer to the result. So the node lets go of
// the bytes that a client has sent, which may be used for another request.
func (n *node) appendEntries(b []byte) []byte {
	first := len(b)
	for i := range n.items {
		it := &n.items[i]
		b, it.Key = appendField(b, it.Key)
		b, it.Value = appendField(b, it.Value)
	}
	for i := range n.children {
		c := &n.children[i]
		b, c.separator = appendField(binary.AppendUvarint(binary.AppendUvarint(b, c.number), uint64(c.count)), c.separator)
		if n.form&buffered != 0 {
			b = c.appendBuffer(b)
		}
	}
	n.encoded, n.merged = b[first:], false
	return b
}

func appendBytes(b, field []byte) []byte {
	b = binary.AppendUvarint(b, uint64(len(field)))
	if len(field) > 0 { // half of the fields of a list or a set are empty
		b = append(b, field...)
	}
	return b
}

// appendField is appendBytes, and also returns the copy of the field.
func appendField(b, field []byte) (longer, copied []byte) {
	b = appendBytes(b, field)
	return b, b[len(b)-len(field) : len(b) : len(b)]
}

func (it Item) size() int {
	return uvarintSize(uint64(len(it.Key))) + len(it.Key) + uvarintSize(uint64(len(it.Value))) + len(it.Value)
}

func sizeOf(items []Item) (size int) {
	for _, it := range items {
		size += it.size()
	}
	return size
}

// innerSize returns the size of the encoded children. It assumes three bytes for a number that is
// not known yet.
func (n *node) innerSize() (size int) {
	for i := range n.children {
		c := &n.children[i]
		if c.number == 0 {
			size += 2
		}
		size += uvarintSize(c.number) + uvarintSize(uint64(c.count)) + 1 + len(c.separator)
	}
	return size
}

func uvarintSize(x uint64) int { return (bits.Len64(x|1) + 6) / 7 }

// decodeHead may leave the root packed.
func (t *Tree) decodeHead(head []byte) error {
	d := decoder{rest: head, cache: t.cache}
	t.Extra = d.bytes()
	form := d.level()
	if form > 0 {
		t.id, t.last = d.take(idBytes), d.uvarint()
	}
	if t.root = d.entries(form); d.bad {
		return fmt.Errorf("%w: its head is malformed", ErrDamaged)
	}
	return nil
}

// decodeChild decodes the record of a child whose parent has the given level. The result may be
// packed.
func decodeChild(record []byte, level uint8, c *child, cache *Cache) (*node, error) {
	if record == nil {
		return nil, fmt.Errorf("%w: node %d is missing", ErrDamaged, c.number)
	}
	d := decoder{rest: record, cache: cache}
	n := d.entries(d.level())
	fits := !d.bad && n.level == level-1
	if fits && len(c.changes) > 0 {
		fits = n.take(c.changes)
	}
	if !fits || n.count() != c.count {
		return nil, errMisfit(c.number)
	}
	return n, nil
}

func errMisfit(number uint64) error {
	return fmt.Errorf("%w: node %d does not fit its parent", ErrDamaged, number)
}

// decodeNode returns an unpacked node. That of a malformed record is empty.
func decodeNode(record []byte) (n *node, ok bool) {
	d := decoder{rest: record}
	n = d.entries(d.level())
	n.unpack()
	return n, !d.bad
}

// decoder reads fields. After the first mistake, bad is true and nothing is left to read.
type decoder struct {
	rest  []byte
	bad   bool
	cache *Cache // may be nil
}

func (d *decoder) fail() { d.rest, d.bad = nil, true }

func (d *decoder) uvarint() uint64 {
	if len(d.rest) > 0 && d.rest[0] < 0x80 {
		x := d.rest[0]
		d.rest = d.rest[1:]
		return uint64(x)
	}
	x, n := binary.Uvarint(d.rest)
	if n <= 0 {
		d.fail()
		return 0
	}
	d.rest = d.rest[n:]
	return x
}

func (d *decoder) take(n uint64) []byte {
	if n > uint64(len(d.rest)) {
		d.fail()
		return nil
	}
	b := d.rest[:n:n]
	d.rest = d.rest[n:]
	return b
}

func (d *decoder) bytes() []byte {
	return d.take(d.uvarint())
}

func (d *decoder) level() uint8 {
	if b := d.take(1); b != nil {
		return b[0]
	}
	return 0
}

// entries reads the rest as a node, which is packed unless the cache has it.
func (d *decoder) entries(form uint8) *node {
	if n := d.cache.take(form, d.rest); n != nil {
		return n
	}
	level := form &^ buffered
	n, spare := spares(level).Get().(*node)
	if !spare {
		n = new(node)
	}
	n.level, n.form, n.encoded = level, form, d.rest
	var ok bool
	switch {
	case level > 0:
		ok = n.indexChildren()
	case form == 0: // a leaf has no buffered changes
		ok = n.indexItems()
	}
	if !ok {
		d.fail()
		return new(node)
	}
	return n
}

func (t *Tree) newID() []byte {
	var slot uint16
	if store, ok := t.store.(Slotted); ok {
		slot = store.Slot()
	}
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint16(nil, slot), rand.Uint64())
}
