package tree

// This file builds a whole tree at once.

import (
	"bytes"
	"iter"

	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/sys/threshold"
)

// Fill puts items into an empty tree. If they have keys, they must come in ascending order. Fill
// copies them into full leaves, which it keeps only in their encoded form: as Items, small ones
// would take three times the memory. So it writes the leaves itself, after the last item has come.
// The caller must then call Save, or take the writes back.
func (t *Tree) Fill(items iter.Seq[Item]) {
	t.unsaved = true
	f := filler{tree: t}
	for item := range items {
		f.add(item)
	}
	f.store()
}

// FillFrom is Fill with the items of another tree. It copies them without decoding most of them.
func (t *Tree) FillFrom(source *Tree) {
	t.unsaved = true
	f := filler{tree: t}
	source.visit(source.root, 0, source.count, source.beginWalk(0, source.count, false, asWhole), func(r run) bool {
		source.readWhole(r.leaf)
		for i := 0; i < r.items; {
			f.add(r.leaf.item(i))
			i = f.addEncoded(r.leaf, i+1)
		}
		return true
	})
	f.store()
}

// filler makes the leaves of a new tree.
type filler struct {
	tree    *Tree
	leaves  []child  // without numbers
	records [][]byte // of the finished leaves
	record  []byte   // of the last leaf
	lastKey []byte   // as much as a separator needs
}

func (f *filler) add(item Item) {
	size := item.size()
	if len(f.leaves) == 0 || size > f.room() {
		f.finishLeaf()
		var c child
		if len(f.leaves) > 0 {
			c.separator = bytes.Clone(separator(f.lastKey, item.Key))
		}
		f.leaves, f.record = append(f.leaves, c), append(f.record[:0], 0)
	}
	f.record = appendBytes(appendBytes(f.record, item.Key), item.Value)
	f.count(1, size, item.Key)
}

// addEncoded adds the items of a packed leaf from a place on, as far as they fit into the last leaf.
// It leaves out the packed leaf's last item, and returns the place of the first that it has not added.
func (f *filler) addEncoded(n *node, from int) (next int) {
	next = from
	for room := f.room(); next+1 < len(n.starts) && int(n.starts[next+1]-n.starts[from]) <= room; {
		next++
	}
	if next > from {
		encoded := n.encoded[n.starts[from]:n.starts[next]]
		f.record = append(f.record, encoded...)
		f.count(next-from, len(encoded), n.key(next-1))
	}
	return next
}

func (f *filler) room() int { return threshold.Bytes(maxLeafBytes) - (len(f.record) - 1) }

// count notes items that were added to the last leaf.
func (f *filler) count(items, size int, lastKey []byte) {
	f.lastKey = append(f.lastKey[:0], lastKey[:min(len(lastKey), maxSeparatorBytes)]...)
	f.leaves[len(f.leaves)-1].count += items
	f.tree.count += items
	f.tree.growth += size
}

func (f *filler) finishLeaf() {
	if len(f.leaves) > 0 {
		f.tree.charge(nodeOverhead + len(f.record))
		f.records = append(f.records, bytes.Clone(f.record))
	}
}

// store writes the leaves, and gives the tree its root.
func (f *filler) store() {
	f.finishLeaf()
	t, leaves, records := f.tree, f.leaves, f.records
	if len(records) == 0 {
		return
	}
	if len(records) == 1 && len(records[0])-1 <= threshold.Bytes(maxLeafBytes) {
		t.root, _ = decodeNode(records[0]) // it was just encoded
		return
	}
	if t.id == nil {
		t.id = t.newID()
	}
	for i, record := range records {
		t.last++
		leaves[i].number = t.last
		t.store.Write(recordKey(keyspace.NodePrefix, t.id, t.last), record, keyspace.Node)
	}
	t.root = &node{level: 1, children: leaves}
	for len(t.root.children) >= minSplitChildren && t.root.innerSize() > threshold.Bytes(maxLeafBytes) {
		t.root = &node{level: t.root.level + 1, children: group(t.root.level, t.root.children)}
	}
}

// group puts children into full nodes of a level, and returns the entries of these.
func group(level uint8, children []child) (entries []child) {
	for len(children) > 0 {
		n := min(len(children), minSplitChildren-1)
		for n < len(children) && (&node{children: children[:n+1]}).innerSize() <= threshold.Bytes(maxInnerBytes) {
			n++
		}
		parent := &node{level: level, dirty: true, children: children[:n:n]}
		entries = append(entries, child{count: parent.count(), separator: children[0].separator, node: parent})
		children = children[n:]
	}
	return entries
}
