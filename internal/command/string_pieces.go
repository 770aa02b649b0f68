package command

// A string is one record, or a tree of pieces (tree.Pieces). Only the commands on bits cut a string,
// and a command that writes a whole value makes it one record again. This file hides the two forms:
// commands read a value with fetch, and a part of it with openString.

import (
	"errors"

	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/data/tree"
	"github.com/raftcask/raftcask/internal/sys/buffer"
	"github.com/raftcask/raftcask/internal/sys/threshold"
)

// cutAtBytes is the length from which a bitmap is kept in pieces.
const cutAtBytes = 64 << 10

// maxBitmapBytes limits a string in pieces. No entry of the log has such a string as one value, but
// GET must still be able to return it.
const maxBitmapBytes = maxReplyBytes

// limitedLength returns the length with which a string in pieces counts against the limit for
// values. Every default of that limit thus allows maxBitmapBytes, and a lower limit binds bitmaps
// too.
func limitedLength(length int64) int64 {
	if length > maxBitmapBytes {
		return length
	}
	return min(length, DefaultMaxValueBytes)
}

// fetch returns the value of a string. It ends the command if the key holds another type.
func fetch(tx Tx, key []byte) (value []byte, meta Meta, found bool) {
	s := openString(tx, key)
	return s.read(0, s.length), s.meta, s.found
}

// openedString is a string that a command reads, or changes in memory and then saves. Every failure
// ends the command with panic(reply).
type openedString struct {
	tx     Tx
	key    []byte
	meta   Meta
	found  bool
	length int64

	whole  []byte // the value, if it is one record
	copied bool   // whole may be modified

	pieces *tree.Pieces // nil if the value is one record
	nodes  *collection  // the tree of pieces
}

// openString returns the string under a key, or an empty one if the key is missing.
func openString(tx Tx, key []byte) openedString {
	record, meta, found := fetchAny(tx, key)
	if meta.Kind == keyspace.Pieces { // the head and its pieces must be of one read snapshot
		holdSnapshot(tx)
		record, meta, found = fetchAny(tx, key)
	}
	s := openedString{tx: tx, key: key, meta: meta, found: found}
	switch meta.Kind {
	case keyspace.String:
		s.whole, s.length = record, int64(len(record))
	case keyspace.Pieces:
		s.nodes = newCollection(tx, key, keyspace.String, record)
		s.pieces = tree.PiecesOf(s.nodes.Tree)
		s.length = int64(s.pieces.Len())
	default:
		panic(errWrongType)
	}
	return s
}

// read returns the bytes from … to-1, as far as they exist. Nobody may modify them.
func (s *openedString) read(from, to int64) []byte {
	to = min(to, s.length)
	from = min(from, to)
	if s.pieces == nil {
		return s.whole[from:to]
	}
	spend(s.tx, int(to-from))           // missing pieces take time too
	if to-from > DefaultMaxValueBytes { // a node with little memory has no values of this length
		needMemory(claimOf(s.tx).Expects(int(to - from)))
	}
	return s.pieces.Read(buffer.Grow(nil, int(to-from)), int(from), int(to))
}

// prepareBits is called before bits are written, up to the given length. It cuts a long string.
func (s *openedString) prepareBits(length int64) {
	if s.pieces != nil || max(s.length, length) < int64(threshold.Bytes(cutAtBytes)) {
		return
	}
	s.nodes = newCollection(s.tx, s.key, keyspace.String, nil)
	s.pieces, s.whole = tree.Cut(s.nodes.Tree, s.whole), nil
}

// write copies patch to an offset. It fills a gap before the offset with zeros, even if the patch is
// empty.
func (s *openedString) write(offset int64, patch []byte) {
	length := max(s.length, offset+int64(len(patch)))
	switch {
	case length == s.length:
	case s.pieces != nil:
		must(checkLength(s.tx, int(limitedLength(length))))
	default:
		must(checkLength(s.tx, int(length)))
	}
	s.length = length
	if s.pieces != nil {
		s.pieces.Write(int(offset), patch)
		return
	}
	if !s.copied || int64(len(s.whole)) < length {
		s.whole, s.copied = grown(s.whole, length), true
	}
	copy(s.whole[offset:], patch)
}

// save stores the string with the expiry that it had, reports the event, and returns reply.
func (s *openedString) save(event string, reply Reply) Reply {
	if s.pieces == nil {
		return putString(s.tx, event, s.key, s.whole, s.meta.ExpireAt, reply)
	}
	s.nodes.exists, s.nodes.expireAt = s.found, s.meta.ExpireAt
	saveAs(s.tx, s.nodes, eventString, event)
	return reply
}

// putBitmap replaces a key by a bitmap. It keeps one in pieces that may be too long for a value.
func putBitmap(tx Tx, key, value []byte, reply Reply) Reply {
	if len(value) <= DefaultMaxValueBytes {
		return putString(tx, "set", key, value, 0, reply)
	}
	must(checkLength(tx, int(limitedLength(int64(len(value))))))
	store(tx, key, keyspace.String, eventString, "set", func(c *collection) { tree.Cut(c.Tree, value) })
	return reply
}

// stringValue returns the string that a record from Tx.Get or Tx.Walk stands for. The transaction
// must still show the read snapshot of that record.
func stringValue(tx Tx, record []byte, kind keyspace.Kind) ([]byte, error) {
	if kind == keyspace.Pieces {
		length, _ := tree.StringLen(record, kind) // StringValue returns this error too
		spend(tx, length)
	}
	return tree.StringValue(record, kind, func(key []byte) ([]byte, error) {
		node, _, _, err := tx.Get(key)
		return node, err
	})
}

// ErrOvertaken is returned by Walk if it has taken the head of a string in pieces, and cannot show
// the pieces of that head. It then holds a read snapshot, so the next walk can unless the string
// changes in between.
var ErrOvertaken = errors.New("a bitmap changes faster than it can be read")

// walkUntilWhole repeats a walk that returns ErrOvertaken. Each call of walk must begin anew.
func walkUntilWhole(walk func() error) (err error) {
	const attempts = 1000 // the gap takes a microsecond, and a commit takes far longer
	for range attempts {
		err = walk()
		if !errors.Is(err, ErrOvertaken) {
			break
		}
	}
	return err
}

// ValueAt returns a read for this node's own store. It answers with the value of a string if the key
// has the given revision, and with nil otherwise.
func ValueAt(key []byte, revision uint64) Call {
	run := func(tx Tx, _ [][]byte) Reply {
		holdSnapshot(tx)
		meta, _ := tx.Lookup(key)
		if meta.Version != revision {
			return Nil()
		}
		return get(tx, key)
	}
	return Call{Spec: &Spec{Name: "get", Class: Read, Run: run}, Args: [][]byte{[]byte("GET"), key}}
}
