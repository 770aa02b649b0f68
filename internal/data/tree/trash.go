package tree

// A record of trash is an inner node without a parent. It is written in the same log entry that
// makes its subtrees unreachable, and Collect replaces it in one entry too. So at every entry,
// exactly one head or one record of trash reaches each node.

import "github.com/raftcask/raftcask/internal/data/keyspace"

// Discard returns the record of trash that takes over the nodes of a head. It returns false if the
// head has no nodes, or is malformed.
func Discard(head []byte) (key, value []byte, ok bool) {
	var t Tree
	if t.decodeHead(head) != nil || !t.HasNodes() {
		return nil, nil, false
	}
	t.root.unpack()
	return trashKey(t.id, t.root), t.root.encode(), true
}

// trashKey is unique, because a node has one parent, and its number is never used again.
func trashKey(id []byte, n *node) []byte {
	return recordKey(keyspace.TrashPrefix, id, n.children[0].number)
}

// Collect deletes a record of trash and the nodes below it, until it has written or deleted about
// limit records. It returns their number. What is left becomes new trash. Collect reads no leaves,
// and passes over nodes that are missing or malformed.
func Collect(store Store, key []byte, limit int) (records int) {
	n, ok := decodeNode(store.Read(key))
	store.Delete(key)
	if !ok || len(key) <= len(keyspace.TrashPrefix)+idBytes {
		return 1
	}
	id := key[len(keyspace.TrashPrefix):][:idBytes]
	records = 1
	for i, c := range n.children {
		if i > 0 && records >= limit {
			n.children = n.children[i:]
			store.Write(trashKey(id, n), n.encode(), keyspace.Trash)
			return records + 1
		}
		records++
		childKey := recordKey(keyspace.NodePrefix, id, c.number)
		if n.level > 1 {
			switch below, ok := decodeNode(store.Read(childKey)); {
			case !ok || below.level != n.level-1:
			case below.level > 1:
				store.Write(trashKey(id, below), below.encode(), keyspace.Trash)
				records++
			default:
				for _, leaf := range below.children {
					store.Delete(recordKey(keyspace.NodePrefix, id, leaf.number))
				}
				records += len(below.children)
			}
		}
		store.Delete(childKey)
	}
	return records
}
