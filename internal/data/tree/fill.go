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
	leaves, records := t.encodeLeaves(items)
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

// encodeLeaves returns the records of the leaves, and their entries without numbers.
func (t *Tree) encodeLeaves(items iter.Seq[Item]) (leaves []child, records [][]byte) {
	var record, lastKey []byte
	finish := func() {
		if len(leaves) > 0 {
			t.charge(nodeOverhead + len(record))
			records = append(records, bytes.Clone(record))
		}
	}
	for item := range items {
		size := item.size()
		if len(leaves) == 0 || len(record)-1+size > threshold.Bytes(maxLeafBytes) {
			finish()
			leaves, record = append(leaves, child{}), append(record[:0], 0)
			if len(leaves) > 1 {
				leaves[len(leaves)-1].separator = bytes.Clone(separator(lastKey, item.Key))
			}
		}
		record = appendBytes(appendBytes(record, item.Key), item.Value)
		lastKey = append(lastKey[:0], item.Key[:min(len(item.Key), maxSeparatorBytes)]...)
		leaves[len(leaves)-1].count++
		t.count, t.growth = t.count+1, t.growth+size
	}
	finish()
	return leaves, records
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
