package tree

// This file lets the disk read what a queue's consumers will take next. Dry runs cannot find that,
// because those of all consumers see the same first item. None of it changes a result.

import (
	"bytes"
	"encoding/binary"
	"math/bits"

	"github.com/raftcask/raftcask/internal/data/keyspace"
)

const (
	// Each time that a queue has lost queueStep items, the disk reads the next queueAhead. So the
	// look-ahead passes each item several times, and gets one level deeper each time.
	queueStep  = 64
	queueAhead = 384
	// A client may take a few items and no more. So the first look-ahead comes after queueStart
	// items, and then each time that their number has doubled. None reads more than queueGrowth
	// times as many items as were taken.
	queueStart  = 8
	queueGrowth = 4
	// AheadBytes limits a look-ahead. With reads of 5 ms, it is enough for 300 MB a second.
	AheadBytes = 2 << 20
)

// Taking describes items that a consumer takes from a queue.
type Taking struct {
	Count    int
	before   int // see Note
	Backward bool
	// Twin returns the key of another item that is taken with an item. It may be nil.
	Twin func(item Item) []byte
}

// Note adds the items to those that were taken from a queue. Its length would not do: beside
// producers, that may stay the same.
func (q *Taking) Note(disk Disk, queue []byte) { q.before = disk.CountTaken(queue, q.Count) }

// Due reports whether it is time for a look-ahead, if the consumer has just read a record of this
// size. That is also so if it had to wait.
func (q Taking) Due(disk Disk, recordBytes int) bool {
	step := queueStep
	for step > 1 && recordBytes > AheadBytes/4/step {
		step /= 2
	}
	waited := disk.TakeWait()
	if q.before == 0 { // one batch does not show that another will follow
		return false
	}
	taken := q.before + q.Count
	doubled := taken >= queueStart && bits.Len(uint(taken)) > bits.Len(uint(q.before))
	return waited || doubled || taken/step > q.before/step
}

// Ahead returns how many items a look-ahead reads, up to a limit.
func (q Taking) Ahead(most int) int {
	taken := max(q.before+q.Count, queueStart)
	return queueGrowth * min(taken, most/queueGrowth)
}

// ReadAhead lets the disk read the next items, without waiting for them. next returns the rank at
// which the consumers go on, or below which they go on backward.
func (t *Tree) ReadAhead(q Taking, next func() int) {
	disk := t.coldDisk()
	if paged, _ := t.store.(Paged); disk == nil || paged.InDryRun() {
		return
	}
	q.Note(disk, t.id)
	due := q.Due(disk, t.largestRead)
	if !due {
		return
	}
	a := newLookAhead(t, disk, q.Backward)
	if q.Twin != nil {
		a.visit = func(item Item) { a.seek(q.Twin(item)) }
	}
	a.run(next(), q.Ahead(queueAhead))
}

// Upcoming returns up to n items of the tree with a head, as far as they are cached, and lets the
// disk read the others. next is as in ReadAhead, and gets the number of all items.
func Upcoming(disk Disk, head []byte, n int, backward bool, next func(items int) int) (items []Item) {
	var t Tree
	if t.decodeHead(head) != nil {
		return nil
	}
	a := newLookAhead(&t, disk, backward)
	a.visit = func(item Item) { items = append(items, item) }
	a.run(next(t.root.count()), n)
	return items
}

// Nodes is what the keys of all nodes of one tree begin with. It is nil for a tree without nodes.
type Nodes []byte

// NodesOf returns nil for a head that is missing or malformed.
func NodesOf(head []byte) Nodes {
	var t Tree
	if t.decodeHead(head) != nil || !t.HasNodes() {
		return nil
	}
	return append(Nodes(keyspace.NodePrefix), t.id...)
}

// Number returns the number of the node with a key, or 0 if it belongs to another tree. Trees that
// were filled in the same way have the same numbers.
func (p Nodes) Number(key []byte) (number uint64) {
	if p != nil && bytes.HasPrefix(key, p) {
		number, _ = binary.Uvarint(key[len(p):])
	}
	return number
}

// Key is the inverse of Number.
func (p Nodes) Key(number uint64) []byte { return binary.AppendUvarint(bytes.Clone(p), number) }

// lookAhead walks the cached nodes of a tree. They may be outdated, so it keeps them to itself.
type lookAhead struct {
	tree     *Tree
	disk     Disk
	backward bool
	visit    func(item Item) // if it is nil, no leaf is decoded

	seen   map[uint64]*node // nil for a node that is not cached, or does not fit
	leaves [][]byte         // to be fetched
	bytes  int              // of the nodes so far, cached or not
}

func newLookAhead(t *Tree, disk Disk, backward bool) *lookAhead {
	return &lookAhead{tree: t, disk: disk, backward: backward, seen: map[uint64]*node{}}
}

func (a *lookAhead) run(from, items int) {
	if a.backward {
		from = a.tree.root.count() - from
	}
	a.ranks(a.tree.root, from, from+items)
	a.disk.FetchAll(a.leaves)
}

// ranks passes the items from … to-1 of a node, counted from the end at which the consumers take.
func (a *lookAhead) ranks(n *node, from, to int) {
	if n == nil {
		return
	}
	n.unpack()
	for k := max(from, 0); k < min(to, len(n.items)) && a.visit != nil; k++ {
		a.visit(n.items[a.index(k, len(n.items))])
	}
	for k := 0; k < len(n.children) && to > 0 && a.bytes < AheadBytes; k++ {
		i := a.index(k, len(n.children))
		count := n.children[i].count
		if from < count {
			a.ranks(a.child(n, i, a.visit != nil), from, to)
		}
		from, to = from-count, to-count
	}
}

func (a *lookAhead) index(k, n int) int {
	if a.backward {
		return n - 1 - k
	}
	return k
}

// seek fetches the path to a key.
func (a *lookAhead) seek(key []byte) {
	for at := a.tree.root; at != nil && at.level > 0; {
		at.unpack()
		at = a.child(at, at.route(key), false)
	}
}

// child fetches child i of n. It returns an inner node that is cached, and a leaf only if asked to.
func (a *lookAhead) child(n *node, i int, wantLeaf bool) *node {
	c := &n.children[i]
	if c.node != nil {
		return c.node
	}
	below, seen := a.seen[c.number]
	if below != nil && below.level != n.level-1 { // a damaged tree may have a cycle
		return nil
	}
	if seen {
		return below
	}
	key := a.tree.keyOf(c)
	a.bytes += a.disk.Size(key)
	if n.level == 1 && !wantLeaf {
		a.leaves = append(a.leaves, key)
	} else if record := a.disk.Peek(key); record != nil {
		below, _ = decodeChild(record, n.level, c, nil) // the command that needs the node reports damage
	}
	a.seen[c.number] = below
	return below
}
