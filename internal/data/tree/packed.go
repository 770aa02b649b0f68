package tree

// A node that was read stays packed until it changes. One pass checks its entries, counts them, and
// notes where they are. A lookup then decodes only the few entries that its search compares.
//
// Code that changes a node first calls unpack, and then uses node.items and node.children. Other
// code uses the methods in this file, which work on both forms.

import (
	"bytes"
	"math"
	"slices"
	"sort"
)

// link says where the entry of a child is in a packed node.
type link struct {
	start, separator uint32 // places in node.encoded
	end              int    // the number of items below this child and all before it
}

// usualEntries returns a capacity that is enough for most nodes of a size.
func usualEntries(size int) int { return min(size, maxLeafBytes)/8 + 1 }

// indexItems makes n a packed leaf. It returns false if n.encoded is malformed.
func (n *node) indexItems() bool {
	b, at := n.encoded, 0
	starts := slices.Grow(n.starts, usualEntries(len(b)))
	for at < len(b) {
		starts = append(starts, uint32(at))
		if value := at + 1 + int(b[at]); b[at] < 0x80 && value < len(b) && b[value] < 0x80 { // most fields are short
			at = value + 1 + int(b[value])
		} else {
			at = skipField(b, skipField(b, at))
		}
	}
	n.starts, n.size = starts, len(b)
	return at == len(b)
}

// indexChildren is indexItems for an inner node.
func (n *node) indexChildren() bool {
	b, at, items := n.encoded, 0, 0
	links := slices.Grow(n.links, usualEntries(len(b)))
	for at < len(b) {
		last := at // of the child's number
		for last < len(b)-1 && b[last] >= 0x80 {
			last++
		}
		count, separator := uvarintAt(b, last+1)
		if b[last] == 0 || last-at >= maxUvarintBytes || count == 0 || count > uint64(math.MaxInt-items) {
			return false
		}
		items += int(count)
		links = append(links, link{uint32(at), uint32(separator), items})
		if separator < len(b) && b[separator] < 0x80 {
			at = separator + 1 + int(b[separator])
		} else {
			at = skipField(b, separator)
		}
		if n.form&buffered != 0 {
			length, changes := uvarintAt(b, at)
			at = changes + int(min(length/2, uint64(len(b))))
		}
	}
	n.links, n.loaded = links, slices.Grow(n.loaded, len(links))[:len(links)]
	return at == len(b) && len(links) > 0
}

// maxUvarintBytes is enough for 63 bits.
const maxUvarintBytes = 9

// uvarintAt reads a number of up to 63 bits. If there is none, next is beyond the end of b.
func uvarintAt(b []byte, at int) (x uint64, next int) {
	for shift := 0; at < len(b) && shift < 7*maxUvarintBytes; shift += 7 {
		c := b[at]
		at++
		x |= uint64(c&0x7f) << (shift & 63)
		if c < 0x80 {
			return x, at
		}
	}
	return 0, len(b) + 1
}

// skipField returns the place after a field, which is beyond the end of b if the field is malformed.
func skipField(b []byte, at int) int {
	length, at := uvarintAt(b, at)
	return at + int(min(length, uint64(len(b))))
}

// fieldAt returns a field that has been checked.
func fieldAt(b []byte, at int) (field []byte, next int) {
	length, at := uvarintAt(b, at)
	next = at + int(length)
	return b[at:next:next], next
}

// unpack decodes all entries of a packed node. It leaves any other node alone, also a long leaf.
func (n *node) unpack() {
	if len(n.starts) > 0 {
		n.items = slices.Grow(n.items, len(n.starts)+1)[:len(n.starts)]
		for i := range n.items {
			n.items[i] = n.item(i)
		}
		n.starts = n.starts[:0]
	}
	if len(n.links) > 0 {
		n.children = slices.Grow(n.children, len(n.links)+1)[:len(n.links)]
		for i := range n.children {
			n.decodeLink(i, &n.children[i])
		}
		clear(n.loaded)
		n.links, n.loaded = n.links[:0], n.loaded[:0]
	}
}

func (n *node) decodeLink(i int, c *child) {
	number, _ := uvarintAt(n.encoded, int(n.links[i].start))
	separator, at := fieldAt(n.encoded, int(n.links[i].separator))
	c.number, c.count, c.separator, c.node = number, n.countOf(i), separator, n.loaded[i]
	c.changes, c.crowded = nil, false
	if n.form&buffered != 0 {
		c.changes, c.crowded = bufferAt(n.encoded, at)
	}
}

// numItems returns 0 for an inner node.
func (n *node) numItems() int {
	if n.long != nil {
		return 1
	}
	return len(n.starts) + len(n.items)
}

func (n *node) numChildren() int { return len(n.links) + len(n.children) }

// count returns the number of items in n and below it.
func (n *node) count() int { return n.numItems() + n.countBefore(n.numChildren()) }

// countBefore returns the number of items below the first i children.
func (n *node) countBefore(i int) (count int) {
	if i > 0 && len(n.links) > 0 {
		return n.links[i-1].end
	}
	for k := range i {
		count += n.children[k].count
	}
	return count
}

func (n *node) countOf(i int) int {
	switch {
	case len(n.links) == 0:
		return n.children[i].count
	case i == 0:
		return n.links[0].end
	}
	return n.links[i].end - n.links[i-1].end
}

// childAt returns the child that has the item with a rank, and the number of items before that
// child. Any higher rank belongs to the last child.
func (n *node) childAt(rank int) (i, before int) {
	if len(n.links) > 0 {
		i = sort.Search(len(n.links)-1, func(i int) bool { return rank < n.links[i].end })
		return i, n.countBefore(i)
	}
	for ; i < len(n.children)-1 && rank >= before+n.children[i].count; i++ {
		before += n.children[i].count
	}
	return i, before
}

// below returns where n keeps the node of child i.
func (n *node) below(i int) **node {
	if len(n.links) > 0 {
		return &n.loaded[i]
	}
	return &n.children[i].node
}

// entry returns a copy of the entry for child i.
func (n *node) entry(i int) (c child) {
	if len(n.links) == 0 {
		return n.children[i]
	}
	n.decodeLink(i, &c)
	return c
}

func (n *node) separatorOf(i int) []byte {
	if len(n.links) == 0 {
		return n.children[i].separator
	}
	separator, _ := fieldAt(n.encoded, int(n.links[i].separator))
	return separator
}

// item returns an item of a leaf that is not long.
func (n *node) item(i int) Item {
	if len(n.starts) == 0 {
		return n.items[i]
	}
	key, at := fieldAt(n.encoded, int(n.starts[i]))
	value, _ := fieldAt(n.encoded, at)
	return Item{key, value}
}

// key is item for the key alone.
func (n *node) key(i int) []byte {
	if len(n.starts) == 0 {
		return n.items[i].Key
	}
	key, _ := fieldAt(n.encoded, int(n.starts[i]))
	return key
}

// find returns the place where a key is or belongs, in a leaf that is not long.
func (n *node) find(key []byte) (i int, found bool) {
	for end := n.numItems(); i < end; {
		middle := (i + end) / 2
		switch order := bytes.Compare(n.key(middle), key); {
		case order == 0:
			return middle, true
		case order < 0:
			i = middle + 1
		default:
			end = middle
		}
	}
	return i, false
}
