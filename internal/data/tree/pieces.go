package tree

// A long string that is changed in parts is a tree too, so that a change logs a piece and not the
// whole string. The format:
//
//	head's Extra   the length of the string, a uvarint
//	item           number of the piece, u32 big-endian → PieceBytes bytes
//
// A piece that is missing has only zeros, and so has the last piece beyond the string's end.

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"

	"github.com/raftcask/raftcask/internal/data/keyspace"
)

const (
	// PieceBytes is more than a head holds. So a piece is a leaf, and the tree always has nodes.
	PieceBytes    = 2 << 10
	pieceKeyBytes = 4
	// maxPiecesBytes is Redis's limit for a string. It keeps a damaged head from exhausting the memory.
	maxPiecesBytes = 512 << 20
)

var zeroPiece [PieceBytes]byte

// Pieces is an open string in pieces. After changes, the caller saves the tree.
type Pieces struct {
	tree   *Tree
	length int
}

// PiecesOf returns the string in a tree that was opened with a head of the kind keyspace.Pieces. The
// head must have no body.
func PiecesOf(t *Tree) *Pieces {
	length, err := parseLength(t.Extra)
	if err != nil {
		t.store.Fail(err)
	}
	return &Pieces{t, length}
}

// Cut puts a value into an empty tree. It keeps the first piece even if that has only zeros, because
// an empty tree has no key.
func Cut(t *Tree, value []byte) *Pieces {
	p := &Pieces{tree: t}
	p.Grow(len(value))
	for at := 0; at < max(len(value), 1); at += PieceBytes {
		part := value[at:min(at+PieceBytes, len(value))]
		if at == 0 || !allZero(part) {
			t.Append(Item{pieceKey(at), newPiece(part)})
		}
	}
	return p
}

// Len returns the length of the string.
func (p *Pieces) Len() int { return p.length }

// Read appends the bytes from … to-1 to dst. They must exist.
func (p *Pieces) Read(dst []byte, from, to int) []byte {
	if from == to {
		return dst
	}
	dst = append(dst, make([]byte, to-from)...)
	value := dst[len(dst)-(to-from):]
	first, _ := p.tree.Rank(pieceKey(from))
	last, found := p.tree.Rank(pieceKey(to - 1))
	if found {
		last++
	}
	for _, item := range p.tree.Ascend(first, last) {
		at := p.offsetOf(item) - from
		if at <= -PieceBytes || at >= len(value) {
			p.tree.store.Fail(fmt.Errorf("%w: its pieces are out of order", ErrDamaged))
		}
		copy(value[max(at, 0):], item.Value[max(-at, 0):])
	}
	return dst
}

func (p *Pieces) offsetOf(item Item) int {
	if len(item.Key) != pieceKeyBytes || len(item.Value) != PieceBytes {
		p.tree.store.Fail(fmt.Errorf("%w: a piece is malformed", ErrDamaged))
	}
	return int(binary.BigEndian.Uint32(item.Key)) * PieceBytes
}

// Grow adds zeros until the string has at least the given length.
func (p *Pieces) Grow(length int) {
	p.length = max(p.length, length)
	p.tree.Extra = binary.AppendUvarint(nil, uint64(p.length))
}

// Write copies patch to an offset. It fills a gap before the offset with zeros.
func (p *Pieces) Write(offset int, patch []byte) {
	p.Grow(offset + len(patch))
	for len(patch) > 0 {
		key := pieceKey(offset)
		old, found := p.tree.Get(key)
		piece := newPiece(old)
		n := copy(piece[offset%PieceBytes:], patch)
		if found || !allZero(piece) {
			p.tree.Put(key, piece)
		}
		offset, patch = offset+n, patch[n:]
	}
}

// ShortenHead moves the root into a node of its own.
func (p *Pieces) ShortenHead() {
	t := p.tree
	t.root.unpack()
	t.touch(t.root)
	t.root = &node{level: t.root.level + 1, children: entriesOf([]*node{t.root}, child{})}
	t.unsaved = true
}

// pieceKey returns the key of the piece that has the byte at an offset.
func pieceKey(offset int) []byte {
	return binary.BigEndian.AppendUint32(nil, uint32(offset/PieceBytes))
}

func newPiece(beginning []byte) []byte {
	piece := make([]byte, PieceBytes)
	copy(piece, beginning)
	return piece
}

func allZero(part []byte) bool { return bytes.Equal(part, zeroPiece[:len(part)]) }

func parseLength(extra []byte) (int, error) {
	length, width := binary.Uvarint(extra)
	if width <= 0 || length > maxPiecesBytes {
		return 0, fmt.Errorf("%w: its head has no length", ErrDamaged)
	}
	return int(length), nil
}

// The rest of this file is for callers that have a record, and no Store.

// StringLen returns the length of the string that a record stands for, whichever form it has.
func StringLen(record []byte, kind keyspace.Kind) (int, error) {
	if kind != keyspace.Pieces {
		return len(record), nil
	}
	d := decoder{rest: record}
	return parseLength(d.bytes())
}

// StringValue returns the string that a record stands for, whichever form it has. The function read
// returns the record under a key as it was together with the given one, or nil if there was none.
func StringValue(record []byte, kind keyspace.Kind, read func(key []byte) ([]byte, error)) (value []byte, err error) {
	if kind != keyspace.Pieces {
		return record, nil
	}
	if body, found := BodyOf(record); found {
		leaf, err := read(body.Key)
		if err != nil {
			return nil, err
		}
		return body.Value(leaf)
	}
	defer func() {
		switch reason := recover().(type) {
		case nil:
		case readFailure:
			err = reason.err
		default:
			panic(reason)
		}
	}()
	p := PiecesOf(Open(reader(read), record))
	return p.Read(nil, 0, p.Len()), nil
}

// reader is the Store of a tree that is only read.
type reader func(key []byte) ([]byte, error)

type readFailure struct{ err error }

func (r reader) Read(key []byte) []byte {
	record, err := r(key)
	if err != nil {
		r.Fail(err)
	}
	return record
}

func (r reader) Write([]byte, []byte, keyspace.Kind) { r.Fail(errors.ErrUnsupported) }
func (r reader) Delete([]byte)                       { r.Fail(errors.ErrUnsupported) }
func (r reader) Fail(err error)                      { panic(readFailure{err}) }
