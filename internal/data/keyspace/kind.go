package keyspace

// Kind says what a record holds. It has four bits, which the engine stores in the record's flags
// and keeps in memory, so the type of a key is known without reading its value. Every kind but
// String needs feature level 1.
type Kind uint8

// The kinds. The record under the key of a collection is its head; see package tree.
const (
	String Kind = iota
	List
	Hash
	Set
	SortedSet
	Stream
	Trash // names nodes that no collection needs any more
	Node  // a part of a collection

	// HasNodes is added to the kind of a head that does not hold the whole collection.
	HasNodes Kind = 8

	// Pieces is the head of a long string that is stored as a collection of its pieces, or as one
	// body. Pieces need feature level 5, and a body needs LevelBodies.
	Pieces = String | HasNodes
)

// Type returns the kind without HasNodes.
func (k Kind) Type() Kind { return k &^ HasNodes }

// IsString reports whether clients see a string, whichever form it has.
func (k Kind) IsString() bool { return k.Type() == String }

// Collection reports whether the record is the head of a tree. That includes Pieces.
func (k Kind) Collection() bool { return k != String && k.Type() <= Stream }

// String returns the word that TYPE answers.
func (k Kind) String() string {
	return [...]string{"string", "list", "hash", "set", "zset", "stream", "trash", "node"}[k%HasNodes]
}

// The keys of nodes and of trash continue with the id of a tree and the number of a node.
const (
	NodePrefix  = Prefix + "N"
	TrashPrefix = Prefix + "T"
)

// IsNode reports whether a key begins with NodePrefix.
func IsNode[K string | []byte](key K) bool {
	return len(key) > len(NodePrefix) && key[0] == 0 && string(key[:len(NodePrefix)]) == NodePrefix
}
