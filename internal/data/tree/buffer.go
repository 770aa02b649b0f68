package tree

// This file has the write buffer. A caller that knows that a key is missing, or that it exists, need
// not read a leaf to add or to remove it. The change is buffered: a few bytes in the root's entry
// for the child that has the key. The idea is that of the B-epsilon tree.
//
// A node that is read takes the buffered changes of its entry, in memory: a leaf applies them, and
// an inner node passes them to its own entries. So no other code sees them. They leave the entry
// when its child is written. Hence every ordinary change carries them down its own path, and that
// is the only way in which they move. A change becomes an ordinary one when its entry in the root
// is full.
//
// So a change reads no node that it would not read without the buffer, and damage fails only the
// changes whose keys lead to it. A removal splits nothing, so it needs no new record.
//
// Buffered changes can collect where no ordinary change goes. Therefore an entry says whether a
// node below it is crowded, and such an entry of the root takes no buffered changes.

import (
	"bytes"
	"encoding/binary"
	"slices"
	"sort"

	"github.com/raftcask/raftcask/internal/sys/threshold"
)

const (
	// buffered is a bit of a node's level in its record. It says that the entries have buffered
	// changes.
	buffered = 0x80
	// An entry of the root takes up to entryBufferBytes, and no more than its share of rootBufferBytes.
	// More buffered changes save writes, but every read must apply them.
	entryBufferBytes = 160
	rootBufferBytes  = 4 << 10
	// An inner node is crowded with more than crowdedBufferBytes, about three times as many as random
	// keys leave in it. A leaf is crowded when removals have left it with crowdedLeafBytes.
	crowdedBufferBytes = 6 << 10
	crowdedLeafBytes   = 2 * maxLeafBytes
)

// PutMissing is Put for a key that is missing, and gets no value.
func (t *Tree) PutMissing(key []byte) {
	if !t.bufferChange(key, 1) {
		t.Put(key, nil)
	}
}

// RemovePresent is Remove for a key that exists, and has no value.
func (t *Tree) RemovePresent(key []byte) {
	if !t.bufferChange(key, -1) {
		t.Remove(key)
	}
}

// bufferChange returns false if the change must go to its leaf. Only a key that is shorter than any
// separator that was cut off finds its child without a read. The last child gets no buffered
// changes, so that rising keys fill their nodes.
func (t *Tree) bufferChange(key []byte, change int) bool {
	root := t.root
	if !t.Buffers || root.level == 0 || len(key) >= maxSeparatorBytes {
		return false
	}
	root.unpack()
	i := root.route(key)
	c := &root.children[i]
	switch {
	case i == len(root.children)-1, c.crowded, c.count+change == 0:
		return false
	case c.node != nil && c.node.dirty: // it is written anyway
		return false
	case len(c.changes)+len(key) >= min(entryBufferBytes, rootBufferBytes/len(root.children)):
		return false
	}
	t.touch(root)
	c.node = nil
	c.addChange(key, change)
	t.unsaved = true
	t.count += change
	t.growth += change * Item{Key: key}.size()
	return true
}

// route returns the child of an unpacked node that has a key. It may be wrong for a key of
// maxSeparatorBytes or more, because a separator may have been cut off.
func (n *node) route(key []byte) int {
	return sort.Search(len(n.children)-1, func(i int) bool { return bytes.Compare(key, n.children[i+1].separator) < 0 })
}

func (c *child) addChange(key []byte, change int) {
	c.changes = append(append(slices.Grow(c.changes, 1+len(key)), byte(2*len(key)+(1-change)/2)), key...)
	c.count += change
}

func (d *decoder) change() (key []byte, change int) {
	n := d.uvarint()
	if n/2 >= maxSeparatorBytes {
		d.fail()
	}
	return d.take(n / 2), 1 - 2*int(n%2)
}

// storedCount returns the count of the child's record, which lacks the buffered changes.
func (c *child) storedCount() int {
	count := c.count
	for d := (decoder{rest: c.changes}); len(d.rest) > 0; {
		_, change := d.change()
		count -= change
	}
	return count
}

// take applies buffered changes to a node that was just decoded. It returns false if they do not
// fit.
func (n *node) take(changes []byte) bool {
	n.unpack()
	n.encoded, n.merged = nil, true
	d := decoder{rest: changes}
	for len(d.rest) > 0 {
		key, change := d.change()
		if n.level > 0 {
			c := &n.children[n.route(key)]
			if c.addChange(key, change); c.count < 0 {
				return false
			}
			continue
		}
		i, found := n.find(key)
		switch {
		case found == (change > 0):
			return false
		case found:
			n.size -= n.items[i].size()
			n.items = slices.Delete(n.items, i, i+1)
		default:
			n.items = slices.Insert(n.items, i, Item{Key: key})
			n.size += n.items[i].size()
		}
	}
	n.children = slices.DeleteFunc(n.children, func(c child) bool {
		if c.count == 0 {
			n.emptied = append(n.emptied, c)
		}
		return c.count == 0
	})
	return !d.bad
}

// dropEmptied frees the children that buffered changes have emptied, because n is written without
// them, or is freed itself.
func (t *Tree) dropEmptied(n *node) {
	t.drop(n.level, n.emptied)
	n.emptied = nil
}

// buffer returns the bytes of the buffered changes in n, and whether a node below it is crowded.
func (n *node) buffer() (bufferBytes int, crowdedBelow bool) {
	for i := range n.children {
		bufferBytes += len(n.children[i].changes)
		crowdedBelow = crowdedBelow || n.children[i].crowded
	}
	return bufferBytes, crowdedBelow
}

// isCrowded reports whether n or a node below it is crowded.
func (n *node) isCrowded() bool {
	bufferBytes, crowdedBelow := n.buffer()
	return crowdedBelow || bufferBytes > threshold.Bytes(crowdedBufferBytes) || n.size > crowdedLeafBytes && len(n.items) > 1
}

// chooseForm sets n.form, and returns about the size of the encoded entries. A node without a buffer
// has the form that all releases can read.
func (n *node) chooseForm() (size int) {
	bufferBytes, crowdedBelow := n.buffer()
	n.form = n.level
	if bufferBytes > 0 || crowdedBelow {
		n.form |= buffered
		size = bufferBytes + 2*len(n.children)
	}
	return size + n.size + n.innerSize()
}

// appendBuffer encodes the end of an entry in a buffered node, and makes c refer to the result.
func (c *child) appendBuffer(b []byte) []byte {
	n := 2 * uint64(len(c.changes))
	if c.crowded {
		n++
	}
	b = append(binary.AppendUvarint(b, n), c.changes...)
	c.changes = b[len(b)-len(c.changes) : len(b) : len(b)]
	return b
}

// bufferAt reads what appendBuffer has written. Its length must have been checked.
func bufferAt(b []byte, at int) (changes []byte, crowded bool) {
	n, at := uvarintAt(b, at)
	end := at + int(n/2)
	return b[at:end:end], n%2 == 1
}
