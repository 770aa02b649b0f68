package tree

// A string whose expiry is renewed is a head and a body, so that a renewal logs only the head. To
// everything else, it is a tree with one leaf. The format, from keyspace.LevelBodies on:
//
//	head's Extra   the length of the string, a uvarint; the byte 1
//	only item      no key → the string
//
// A body never changes: another value gets another tree. So a head and its body belong together
// whenever they are read, and need no read snapshot.

import (
	"encoding/binary"
	"fmt"

	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/sys/threshold"
)

const (
	bodyMark = 1
	// maxBodyBytes leaves room for the start of the leaf in the longest record.
	maxBodyBytes = 64<<20 - 16
)

// Body says where the value of such a string is.
type Body struct {
	Key    []byte // of the leaf
	Offset int    // of the value in the leaf's record, which ends with it
	Length int
}

// FitsBody reports whether a string can be a body. A shorter one would stay in the head.
func FitsBody(length int) bool {
	return length > threshold.Bytes(maxLeafBytes) && length <= maxBodyBytes
}

// PutBody puts a value into an empty tree. FitsBody must allow its length.
func PutBody(t *Tree, value []byte) {
	t.Extra = append(binary.AppendUvarint(nil, uint64(len(value))), bodyMark)
	t.Append(Item{Value: value})
}

// BodyOf returns the body of a head of the kind keyspace.Pieces, if it has one.
func BodyOf(head []byte) (_ Body, found bool) {
	d := decoder{rest: head}
	extra := decoder{rest: d.bytes()}
	length := extra.uvarint()
	if extra.level() != bodyMark {
		return Body{}, false
	}
	level, id, _ := d.level(), d.take(idBytes), d.uvarint()
	number, count := d.uvarint(), d.uvarint()
	if d.bad || level != 1 || count != 1 || length > maxBodyBytes {
		return Body{}, false // Pieces reports the damage
	}
	const levelAndKey = 2
	return Body{recordKey(keyspace.NodePrefix, id, number), levelAndKey + uvarintSize(length), int(length)}, true
}

// Check returns an error unless the record under b.Key has the right length. That of a missing
// record is 0.
func (b Body) Check(recordLen int) error {
	if recordLen != b.Offset+b.Length {
		return fmt.Errorf("%w: its body is missing, or does not fit its head", ErrDamaged)
	}
	return nil
}

// Value returns the string in the record under b.Key.
func (b Body) Value(record []byte) ([]byte, error) {
	if err := b.Check(len(record)); err != nil {
		return nil, err
	}
	return record[b.Offset:], nil
}
