package tree

// A queue changes the same few nodes again and again, and decoding them is half of what a push
// costs. A Cache saves that work.

import (
	"bytes"
	"hash/maphash"
	"slices"
	"sync"
)

const (
	// leafSlots and innerSlots limit a Cache. A leaf takes about 5 KiB, and 50 KiB if all its items
	// are empty; an inner node takes about 2 KiB. With slots of their own, the inner nodes of a large
	// tree outlast its leaves, which random commands seldom meet twice.
	leafSlots  = 256
	innerSlots = 1024
	// A node is not worth a slot with fewer than minCachedEntries, and is too large with more than
	// maxCachedBytes.
	minCachedEntries = 6
	maxCachedBytes   = 4 * maxLeafBytes
	// Between two calls of Release, maxLentTrees use the Cache, and each leaves maxLeftNodes. So a
	// command on many trees or nodes does not push out all others.
	maxLentTrees = 4
	maxLeftNodes = 16
	// maxSpareEntries limits the size of a node whose memory is used again.
	maxSpareEntries = 256
	// restingTrees are released before the memory of one is used again. Until then, a use of a
	// released Tree panics.
	restingTrees = 64
)

// Cache keeps decoded nodes from one command to the next. It finds a node by its encoded entries,
// and knows no keys. A Tree still reads each record from its Store, and gets a node only if that
// has exactly these bytes. So nothing has to tell the Cache of a rollback, a flush or another write.
//
// A node belongs to one Tree or to the Cache, never to both. The zero value is ready for use, and a
// nil Cache keeps nothing. A Cache and its trees are for one goroutine.
type Cache struct {
	// Brief says that the Cache serves only a few reads. It keeps no nodes, and only lets their memory
	// be used again.
	Brief bool

	seed  maphash.Seed
	slots []*node // by the hash of node.encoded; nil until a Tree is opened
	lent  []*Tree // opened since the last Release

	released []*Tree // a ring, whose oldest is at next; nil in a brief Cache
	next     int
}

// Open is like the function Open. The Tree may be used until Release.
func (c *Cache) Open(store Store, head []byte) *Tree {
	if c == nil || head == nil || len(c.lent) == maxLentTrees {
		return Open(store, head)
	}
	if c.slots == nil && !c.Brief {
		c.seed, c.slots = maphash.MakeSeed(), make([]*node, leafSlots+innerSlots)
		c.released = make([]*Tree, restingTrees)
	}
	t := c.spareTree().open(store, head, c)
	c.lent = append(c.lent, t)
	return t
}

func (c *Cache) spareTree() *Tree {
	if c.released == nil || c.released[c.next] == nil {
		return new(Tree)
	}
	t := c.released[c.next]
	c.released[c.next] = nil
	return t
}

// Release ends the trees that were opened, and keeps their nodes. It keeps nothing of a Tree with
// unsaved changes.
func (c *Cache) Release() {
	if c == nil {
		return
	}
	for _, t := range c.lent {
		if !t.unsaved {
			c.keep(t.root, maxLeftNodes)
		}
		clear(t.path[:cap(t.path)])
		*t = Tree{count: t.count, path: t.path} // a later use must panic, and not change what the Cache has
		if c.released != nil {
			c.released[c.next] = t
			c.next = (c.next + 1) % restingTrees
		}
	}
	c.lent = slices.Delete(c.lent, 0, len(c.lent))
}

// keep takes n and nodes below it, as far as room allows. It returns the room that is left.
func (c *Cache) keep(n *node, room int) int {
	room--
	// Equal parents need not have equal children: the next Tree must read the child's record.
	for _, below := range n.loaded {
		if below != nil && room > 0 {
			room = c.keep(below, room)
		}
	}
	clear(n.loaded)
	for i := range n.children {
		if below := n.children[i].node; below != nil {
			if n.children[i].node = nil; room > 0 {
				room = c.keep(below, room)
			}
		}
	}
	if c.Brief || n.merged || n.numItems()+n.numChildren() < minCachedEntries || len(n.encoded) > maxCachedBytes {
		recycle(n)
		return room
	}
	slot := c.slot(n.level, n.encoded)
	recycle(*slot)
	*slot = n
	return room
}

// spareLeaves and spareInner have empty nodes, whose memory decoding uses again. Allocating it would
// be half of what a read costs.
var spareLeaves, spareInner sync.Pool

func spares(level uint8) *sync.Pool {
	if level == 0 {
		return &spareLeaves
	}
	return &spareInner
}

// recycle keeps the memory of a node to which nothing refers any more. n may be nil.
func recycle(n *node) {
	if n == nil || max(cap(n.items), cap(n.children), cap(n.links), cap(n.starts)/4) > maxSpareEntries {
		return
	}
	clear(n.items)
	clear(n.children)
	clear(n.loaded)
	pool := spares(n.level)
	*n = node{items: n.items[:0], children: n.children[:0], starts: n.starts[:0], links: n.links[:0], loaded: n.loaded[:0]}
	pool.Put(n)
}

// take removes and returns the node with this form and these encoded entries, or returns nil.
func (c *Cache) take(form uint8, encoded []byte) *node {
	if c == nil || c.Brief || len(encoded) > maxCachedBytes {
		return nil
	}
	slot := c.slot(form&^buffered, encoded)
	n := *slot
	if n == nil || n.form != form || !bytes.Equal(n.encoded, encoded) {
		return nil
	}
	*slot = nil
	return n
}

func (c *Cache) slot(level uint8, encoded []byte) **node {
	hash := maphash.Bytes(c.seed, encoded)
	if level == 0 {
		return &c.slots[hash%leafSlots]
	}
	return &c.slots[leafSlots+hash%innerSlots]
}
