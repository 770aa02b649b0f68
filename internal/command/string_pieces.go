package command

// A string has one of three forms:
//
//	one record          after a command that writes a whole value
//	a tree of pieces    after a change of a part of a long string (tree.Pieces)
//	a head and a body   after a renewal (string_body.go)
//
// This file hides them: commands read a value with fetch, and a part of it with openString.

import (
	"errors"
	"iter"

	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/data/tree"
	"github.com/raftcask/raftcask/internal/sys/buffer"
	"github.com/raftcask/raftcask/internal/sys/threshold"
)

const (
	// cutAtBytes is the length from which a string that changes in parts is kept in pieces. At that
	// length, writing all of it takes as long as writing a piece.
	cutAtBytes = 8 << 10
	// longStringBytes is the length above which a read of a part takes only that part from its record.
	longStringBytes = 16 << 10
	// partBytes is about what the shortest of such reads costs, in bytes of a whole value.
	partBytes = 4 << 10
	// maxPiecesBytes limits a string in pieces. No entry of the log has such a string as one value,
	// but GET must still be able to return it.
	maxPiecesBytes = maxReplyBytes
)

// limitedLength returns the length with which a string in pieces counts against the limit for
// values. Every default of that limit thus allows maxPiecesBytes, and a lower limit binds such
// strings too.
func limitedLength(length int64) int64 {
	if length > maxPiecesBytes {
		return length
	}
	return min(length, DefaultMaxValueBytes)
}

// fetch returns the value of a string. It ends the command if the key holds another type.
func fetch(tx Tx, key []byte) (value []byte, meta Meta, found bool) {
	record, meta, found := fetchAny(tx, key)
	switch meta.Kind {
	case keyspace.String:
		return record, meta, found
	case keyspace.Pieces:
		if value, ok := fetchBody(tx, record); ok {
			return value, meta, true
		}
	}
	s := openInSnapshot(tx, key)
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

	// The value is in one of whole, unread and pieces.

	whole  []byte
	copied bool // whole may be modified

	unread    tree.Body // its Key is nil unless the value is in that record
	partsRead int64

	pieces *tree.Pieces
	nodes  *collection // the tree of pieces
}

// openString returns the string under a key, or an empty one if the key is missing.
func openString(tx Tx, key []byte) openedString {
	if meta, _ := tx.Lookup(key); meta.Kind == keyspace.String && meta.ValueLen <= threshold.Bytes(longStringBytes) {
		record, meta, found := fetchAny(tx, key)
		if meta.Kind == keyspace.String { // a read may have met a later version
			return openedString{tx: tx, key: key, meta: meta, found: found, length: int64(len(record)), whole: record}
		}
	}
	return openInSnapshot(tx, key)
}

// openInSnapshot is openString for a string that takes several reads.
func openInSnapshot(tx Tx, key []byte) openedString {
	holdSnapshot(tx)
	meta, found := tx.Lookup(key)
	s := openedString{tx: tx, key: key, meta: meta, found: found}
	switch {
	case !found:
	case meta.Kind == keyspace.String:
		s.unread, s.length = tree.Body{Key: key, Length: meta.ValueLen}, int64(meta.ValueLen)
	case meta.Kind == keyspace.Pieces:
		head, _, _ := fetchAny(tx, key)
		if body, has := tree.BodyOf(head); has {
			s.unread, s.length = body, int64(body.Length)
			break
		}
		s.nodes = newCollection(tx, key, keyspace.String, head)
		s.pieces = tree.PiecesOf(s.nodes.Tree)
		s.length = int64(s.pieces.Len())
	default:
		panic(errWrongType)
	}
	return s
}

// read returns the bytes from … to-1, as far as they exist. Nobody may modify them.
func (s *openedString) read(from, to int64) []byte { return s.readUsing(nil, from, to) }

// readUsing is read, and may overwrite scratch for its result.
func (s *openedString) readUsing(scratch []byte, from, to int64) []byte {
	to = min(to, s.length)
	from = min(from, to)
	switch {
	case from == to:
		return []byte{}
	case s.pieces != nil:
		spend(s.tx, int(to-from))           // missing pieces take time too
		if to-from > DefaultMaxValueBytes { // a node with little memory has no values of this length
			needMemory(claimOf(s.tx).Expects(int(to - from)))
		}
		return s.pieces.Read(buffer.Grow(scratch[:0], int(to-from)), int(from), int(to))
	case s.unread.Key != nil && to-from+s.partsRead*partBytes < s.length:
		s.partsRead++
		part, meta, _ := fetchPart(s.tx, s.unread.Key, s.unread.Offset+int(from), s.unread.Offset+int(to))
		s.checkRecord(meta)
		return part
	}
	s.load() // the parts would have cost as much
	return s.whole[from:to]
}

// windows yields the bytes from … to-1, which must exist, in parts. Each is valid until the next.
// The parts grow, so that a search reads little beyond its answer. Afterwards s is of no use.
func (s *openedString) windows(from, to int64) iter.Seq[[]byte] {
	const mostBytes = 32 << 10
	return func(yield func([]byte) bool) {
		if to-from > mostBytes {
			end := borrowValues(s.tx)
			defer end()
		}
		var scratch []byte
		for at, size := from, int64(tree.PieceBytes); at < to; size = min(4*size, mostBytes) {
			end := min(at/tree.PieceBytes*tree.PieceBytes+size, to)
			window := s.readUsing(scratch, at, end)
			if !yield(window) {
				return
			}
			if at = end; s.pieces != nil {
				scratch = window
			}
		}
	}
}

// load reads a value that is still in its record.
func (s *openedString) load() {
	if s.unread.Key == nil {
		return
	}
	record, meta, _ := fetchAny(s.tx, s.unread.Key)
	s.checkRecord(meta)
	s.whole, s.unread = record[s.unread.Offset:], tree.Body{}
}

func (s *openedString) checkRecord(meta Meta) {
	if err := s.unread.Check(meta.ValueLen); err != nil {
		(&nodes{tx: s.tx, key: s.key}).Fail(err)
	}
}

// write copies patch to an offset. It fills a gap before the offset with zeros, even if the patch is
// empty. It cuts a long string into pieces.
func (s *openedString) write(offset int64, patch []byte) {
	length := max(s.length, offset+int64(len(patch)))
	inPieces := s.pieces != nil || length >= int64(threshold.Bytes(cutAtBytes))
	switch {
	case length == s.length:
	case inPieces:
		must(checkLength(s.tx, int(limitedLength(length))))
	default:
		must(checkLength(s.tx, int(length)))
	}
	s.load()
	if inPieces && s.pieces == nil {
		s.nodes = replaceCollection(s.tx, s.key, keyspace.String)
		s.pieces, s.whole = tree.Cut(s.nodes.Tree, s.whole), nil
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
var ErrOvertaken = errors.New("a long string changes faster than it can be read")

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

// ValueAt returns a read for this node's own store. It answers with the string for which a key had
// the given head at a revision, and with nil if the store no longer has that string.
func ValueAt(key, head []byte, revision uint64) Call {
	run := func(tx Tx, _ [][]byte) Reply {
		if value, ok := fetchBody(tx, head); ok {
			return Bulk(value)
		}
		holdSnapshot(tx)
		meta, found := tx.Lookup(key)
		if !found || meta.Version != revision {
			return Nil()
		}
		return get(tx, key)
	}
	return Call{Spec: &Spec{Name: "get", Class: Read, Run: run}, Args: [][]byte{[]byte("GET"), key}}
}
