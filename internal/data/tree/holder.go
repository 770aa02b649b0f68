package tree

// A large new tree may be stored in several log entries, its leaves first. Until its head is
// stored, records of trash reach these leaves.

import (
	"encoding/binary"

	"github.com/raftcask/raftcask/internal/data/keyspace"
)

// ID tells the nodes of one tree from those of all others.
type ID [idBytes]byte

// IDOfHead returns the id of a tree. It returns false if the head has no nodes, or is malformed.
func IDOfHead(head []byte) (id ID, ok bool) {
	var t Tree
	if t.decodeHead(head) != nil || !t.HasNodes() {
		return id, false
	}
	return ID(t.id), true
}

// IDOfLeaf returns the id of a leaf's tree. It returns false for any other record.
func IDOfLeaf(key string, value []byte) (id ID, ok bool) {
	if !keyspace.IsNode(key) || len(key) <= len(keyspace.NodePrefix)+idBytes || len(value) == 0 || value[0] != 0 {
		return id, false
	}
	copy(id[:], key[len(keyspace.NodePrefix):])
	return id, true
}

// Holder makes a record of trash that reaches leaves of one tree. The zero value is ready for use.
type Holder struct {
	id       ID
	children []child
}

// Add adds a leaf that Save has written.
func (h *Holder) Add(key string, value []byte) {
	h.id, _ = IDOfLeaf(key, value)
	number, _ := binary.Uvarint([]byte(key[len(keyspace.NodePrefix)+idBytes:]))
	d := decoder{rest: value}
	leaf := d.entries(d.level())
	h.children = append(h.children, child{number: number, count: leaf.count()})
	recycle(leaf)
}

// Record returns the record of trash. At least one leaf must have been added.
func (h *Holder) Record() (key, value []byte) {
	n := &node{level: 1, children: h.children}
	return trashKey(h.id[:], n), n.encode()
}
