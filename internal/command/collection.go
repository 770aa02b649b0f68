package command

// This file opens and saves collections: lists, hashes, sets, sorted sets and streams. Each is a
// tree (package tree) whose head is the record under the client's key.

import (
	"errors"
	"fmt"
	"hash/maphash"

	"github.com/raftcask/raftcask/internal/command/internal/members"
	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/data/tree"
	"github.com/raftcask/raftcask/internal/sys/headroom"
)

var errWrongType = Err("WRONGTYPE Operation against a key holding the wrong kind of value")

// collection is an open collection. A command changes it in memory, and then calls save. Every
// failure ends the command with panic(reply).
type collection struct {
	*tree.Tree
	key      []byte
	exists   bool // false if the key is missing, or is to be replaced
	expireAt int64
	drains   bool // the change is allowed on a full disk, even if it adds bytes

	tx       Tx
	kind     keyspace.Kind // without HasNodes
	replaces bool
	reads    int // of nodes
	items    int // that it had when it was opened
}

// openCollection returns the collection under a key, or an empty one if the key is missing. A
// command must not open one key twice; see openCollections.
func openCollection(tx Tx, key []byte, kind keyspace.Kind) *collection {
	holdSnapshot(tx)
	meta, found := tx.Lookup(key)
	if !found {
		return newCollection(tx, key, kind, nil)
	}
	if meta.Kind.Type() != kind {
		panic(errWrongType)
	}
	head, meta, found := fetchAny(tx, key)
	c := newCollection(tx, key, kind, head)
	c.exists, c.expireAt, c.items = found, meta.ExpireAt, c.Len()
	return c
}

// replaceCollection returns an empty collection without expiry. Its save replaces whatever the key
// holds.
func replaceCollection(tx Tx, key []byte, kind keyspace.Kind) *collection {
	c := newCollection(tx, key, kind, nil)
	c.replaces = true
	return c
}

func newCollection(tx Tx, key []byte, kind keyspace.Kind, head []byte) *collection {
	c := &collection{tx: tx, key: key, kind: kind}
	c.Tree = tx.NodeCache().Open((*nodes)(c), head)
	return c
}

// save writes the changes. It deletes an empty collection, unless that is a stream. Returning
// an error undoes nothing, so save must come after all checks.
func (c *collection) save() {
	empty := c.Len() == 0 && c.kind != keyspace.Stream
	if c.replaces {
		discardValue(c.tx, c.key, c.kind)
		c.replaces = false
	}
	if !empty && !c.drains && (c.Grew() || !c.exists) {
		noteGrowth(c.tx)
	}
	if c.drains || c.Len() < c.items {
		claimOf(c.tx).Raise(headroom.Consumer)
	}
	c.noteAdded()
	head, kind := c.Save(), c.kind
	if c.HasNodes() {
		kind |= keyspace.HasNodes
	}
	switch {
	case !empty:
		writeKind(c.tx, c.key, head, c.expireAt, kind)
	case c.exists:
		deleteHead(c.tx, c.key, c.kind)
		c.expireAt = 0
	}
	c.exists = !empty
}

// discardValue frees a key's value before the caller writes a head of the given kind there. A string
// in pieces inherits the key's attributes, as every string does. A collection can have none.
func discardValue(tx Tx, key []byte, next keyspace.Kind) {
	if _, found := tx.Lookup(key); !found {
		return
	}
	if next.Type() == keyspace.String {
		must(tx.Put(key, nil, 0))
		return
	}
	must(tx.Delete(key))
}

// deleteHead deletes a head whose nodes are deleted already, or belong to another head now. It
// first writes a head without nodes, so that Delete finds nothing for the trash.
func deleteHead(tx Tx, key []byte, kind keyspace.Kind) {
	writeKind(tx, key, nil, 0, kind.Type())
	must(tx.Delete(key))
}

// rewrite stores a value that was read with fetchAny, whatever its kind.
func rewrite(tx Tx, key, value []byte, expireAt int64, kind keyspace.Kind) {
	if kind == keyspace.String {
		must(tx.Put(key, value, expireAt))
		return
	}
	noteGrowth(tx)
	writeKind(tx, key, value, expireAt, kind)
}

func writeKind(tx Tx, key, value []byte, expireAt int64, kind keyspace.Kind) {
	must(tx.Write(key, value, expireAt, kind))
}

// Write counts the record, and passes it on. See Put.
func (b *Bounded) Write(key, value []byte, expireAt int64, kind keyspace.Kind) error {
	if kind != keyspace.Node || b.Timing() == Untimed { // a node limits these itself, and allows more
		if err := b.writeOnce(key, len(value)); err != nil {
			return err
		}
	}
	return b.Tx.Write(key, value, expireAt, kind)
}

// writeOnce counts a record that replaces its earlier versions in the log entry. A thousand pushes
// write the head of their list a thousand times, but only the last version is logged.
func (b *Bounded) writeOnce(key []byte, valueLen int) error {
	if b.longest == nil {
		b.longest = &longestValues{seed: maphash.MakeSeed(), bytes: make(map[uint64]int, b.writes)}
	}
	hash := maphash.Bytes(b.longest.seed, key)
	before, again := b.longest.bytes[hash]
	if again && valueLen <= before {
		return nil
	}
	n := len(key) + valueLen
	if again {
		n = valueLen - before - changeOverhead
	}
	if err := b.write(n); err != nil {
		return err
	}
	b.longest.bytes[hash] = valueLen
	return nil
}

// longestValues has the longest value that Bounded.Write has got for each key, by the key's hash.
type longestValues struct {
	seed  maphash.Seed
	bytes map[uint64]int
}

// noteGrowth tells tx that the command needs more space, so that a full disk refuses it.
func noteGrowth(tx Tx) { tx.NoteGrowth() }

// holdSnapshot makes all further reads of the command see one read snapshot. A write needs no help
// for that.
func holdSnapshot(tx Tx) { tx.HoldSnapshot() }

// nodes is the tree.Store of a collection.
type nodes collection

var _ tree.Slotted = (*nodes)(nil)

func (n *nodes) Slot() uint16 { return uint16(KeySlot(n.key)) }

func (n *nodes) Read(key []byte) []byte {
	n.countRead()
	value, _, _ := fetchAny(n.tx, key)
	return value
}

var _ tree.Partial = (*nodes)(nil)

func (n *nodes) Size(key []byte) int {
	n.countRead()
	meta, _ := n.tx.Lookup(key)
	return meta.ValueLen
}

func (n *nodes) ReadPart(key []byte, from, to int) []byte {
	n.countRead()
	part, _, _ := fetchPart(n.tx, key, from, to)
	if len(part) != to-from {
		n.Fail(tree.ErrDamaged)
	}
	return part
}

// countRead ends a transaction or a script that would walk on after its time.
func (n *nodes) countRead() {
	n.reads++
	if n.reads%256 != 0 {
		return
	}
	if b := n.tx.Bounds(); b != nil {
		if b.checkTime(); b.refusal != nil {
			panic(*b.refusal)
		}
	}
}

var _ tree.Paged = (*nodes)(nil)

func (n *nodes) InDryRun() bool { return n.tx.Env().InDryRun }

func (n *nodes) ColdDisk() tree.Disk {
	if disk := n.tx.Env().Disk; disk != nil && disk.Cold() {
		return disk
	}
	return nil
}

func (n *nodes) Write(key, value []byte, kind keyspace.Kind) { writeKind(n.tx, key, value, 0, kind) }

func (n *nodes) Delete(key []byte) { must(n.tx.Delete(key)) }

func (n *nodes) Fail(err error) {
	if errors.Is(err, tree.ErrTooMuch) {
		panic(*refuse("the command would write more than %d bytes of one collection", tree.MaxWriteBytes))
	}
	if errors.Is(err, members.ErrLastHash) {
		panic(*refuse("%v", err))
	}
	if b := n.tx.Bounds(); b != nil {
		b.noteError(err)
	}
	panic(Err(fmt.Sprintf("ERR key '%s': %v; DEL removes it", Quote(n.key), err)))
}

// replySize returns a function that counts an element of n bytes, of a reply or of another result
// that is kept in memory. It ends the command if the result becomes too long.
func replySize(tx Tx) (add func(n int)) {
	r, size := room{tx: tx}, 0
	return func(n int) {
		const overhead = 16
		if size > 0 {
			r.need(size + n + overhead)
		}
		size += n + overhead
	}
}

// stored is replySize for a result that may be stored, and so may be larger than a reply.
func stored(tx Tx) func(n int) {
	claim, size := claimOf(tx), 0
	return func(n int) {
		const overhead = 16
		spend(tx, n)
		if size += n + overhead; size > tree.MaxWriteBytes {
			panic(*refuse("the result would take more than %d bytes", tree.MaxWriteBytes))
		}
		needMemory(claim.Fits(size))
	}
}
