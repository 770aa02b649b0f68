package tree

import (
	"encoding/binary"
	"fmt"

	"github.com/raftcask/raftcask/internal/data/keyspace"
)

// Audit checks that exactly one head, or one record of trash, reaches each node of a store, and
// that each node fits its parent. Give it every live record with Add, in any order, and then call
// Problems. It keeps about 200 bytes for each node. The zero value is ready for use.
type Audit struct {
	nodes map[string]*audited
}

type audited struct {
	stored, claimed shape
	exists          bool
	parents         int
	parent          string // the key of one parent
	owner           string // the key of a head of the same tree, if that parent is one
}

type shape struct {
	level uint8
	count int
}

// Add notes a record. It returns an error if the record is malformed.
func (a *Audit) Add(key, value []byte, kind keyspace.Kind) error {
	if kind == keyspace.String {
		return nil
	}
	if kind.Collection() {
		var t Tree
		if err := t.decodeHead(value); err != nil {
			return fmt.Errorf("key %q: %w", key, err)
		}
		if t.HasNodes() != (kind&keyspace.HasNodes != 0) {
			return fmt.Errorf("key %q: %w: its head does not fit its kind", key, ErrDamaged)
		}
		t.root.unpack()
		a.claim(key, t.id, t.root, string(key))
		return nil
	}
	n, ok := decodeNode(value)
	if !ok || len(key) <= len(keyspace.NodePrefix)+idBytes {
		return fmt.Errorf("%w: the %v %q is malformed", ErrDamaged, kind, key)
	}
	if kind == keyspace.Node {
		at := a.node(key)
		at.exists, at.stored = true, shape{n.level, n.count()}
	}
	a.claim(key, key[len(keyspace.NodePrefix):][:idBytes], n, "")
	return nil
}

func (a *Audit) claim(key, id []byte, n *node, owner string) {
	parent := string(key)
	for _, c := range n.children {
		at := a.node(recordKey(keyspace.NodePrefix, id, c.number))
		at.parents++
		at.claimed, at.parent, at.owner = shape{n.level - 1, c.storedCount()}, parent, owner
	}
}

func (a *Audit) node(key []byte) *audited {
	at := a.nodes[string(key)]
	if at == nil {
		if at = new(audited); a.nodes == nil {
			a.nodes = map[string]*audited{}
		}
		a.nodes[string(key)] = at
	}
	return at
}

// Problems returns what is wrong with the nodes, in no particular order. A problem that a client
// can meet names the key of the collection, and wraps ErrDamaged. The others only waste space.
func (a *Audit) Problems() (problems []error) {
	for key, at := range a.nodes {
		var what string
		switch {
		case at.parents == 0:
			what = "belongs to no collection"
		case at.parents > 1:
			what = "has several parents"
		case !at.exists:
			what = "is missing"
		case at.stored != at.claimed:
			what = "does not fit its parent"
		default:
			continue
		}
		name := key[len(keyspace.NodePrefix):]
		number, _ := binary.Uvarint([]byte(name[idBytes:]))
		if owner := a.ownerOf(at); owner != "" {
			problems = append(problems, fmt.Errorf("key %q: %w: node %d %s", owner, ErrDamaged, number, what))
		} else {
			problems = append(problems, fmt.Errorf("node %d of tree %x %s", number, name[:idBytes], what))
		}
	}
	return problems
}

// ownerOf returns the key of the head above a node, or "" if there is none.
func (a *Audit) ownerOf(at *audited) string {
	for depth := 0; at != nil && depth < 256; depth++ { // damaged nodes may form a cycle
		if at.owner != "" {
			return at.owner
		}
		at = a.nodes[at.parent]
	}
	return ""
}
