package command

// A long command sends the leaves of a new collection ahead, but those of an old one must fit into
// its last log entry. So a script that moves a large backlog to a queue would work only while that
// queue is empty. Instead, such a collection moves to a new tree, as with COPY.

import (
	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/sys/threshold"
)

const (
	// A collection moves when a transaction or script has added moveAfterBytes to it, unless it
	// then seems to have more than mostMovedBytes.
	moveAfterBytes = 32 << 20
	mostMovedBytes = 192 << 20
)

// grownCollections has what a long transaction or script has added to collections.
type grownCollections struct {
	byKey map[string]*growth
	due   []*collection
}

type growth struct {
	bytes        int
	from         int  // the length after the first addition
	staysInPlace bool // the tree is new, or too large to move
}

// noteAdded is called before a collection is saved.
func (c *collection) noteAdded() {
	b := c.tx.Bounds()
	if b == nil || !c.Grew() || c.tx.Timing() != Long {
		return
	}
	if b.grown == nil {
		b.grown = &grownCollections{byKey: map[string]*growth{}}
	}
	key := string(keyspace.InDatabase(databaseOf(c.tx), c.key))
	g := b.grown.byKey[key]
	if g == nil {
		g = &growth{from: c.Len(), staysInPlace: !c.exists}
		b.grown.byKey[key] = g
	}
	if g.staysInPlace {
		return
	}
	if g.bytes += c.Growth(); g.bytes >= threshold.Bytes(moveAfterBytes) {
		if g.staysInPlace = true; g.bytes/max(c.Len()-g.from, 1) <= mostMovedBytes/max(c.Len(), 1) {
			b.grown.due = append(b.grown.due, c)
		}
	}
}

// moveGrown is called after each command, when its collections are closed.
func moveGrown(tx Tx) {
	b := tx.Bounds()
	if b == nil || b.grown == nil {
		return
	}
	due := b.grown.due
	b.grown.due = nil
	for _, c := range due {
		tx.NodeCache().Release()
		if meta, found := c.tx.Lookup(c.key); found && meta.Kind.Type() == c.kind {
			copyCollection(c.tx, c.key, c.tx, c.key, meta)
		}
	}
}

// copyCollection stores the members of a collection in a new tree, under any key.
func copyCollection(from Tx, key []byte, to Tx, newKey []byte, meta Meta) {
	source, copied := openCollection(from, key, meta.Kind.Type()), replaceCollection(to, newKey, meta.Kind.Type())
	copied.FillFrom(source.Tree)
	copied.Extra, copied.expireAt = source.Extra, meta.ExpireAt
	if copied.save(); meta.Kind.Type() == keyspace.Hash {
		adoptHash(to, newKey)
	}
}
