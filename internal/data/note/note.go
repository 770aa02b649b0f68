// Package note has the format of notes: what a log entry carries besides its changes. A note is a
// published message or a keyspace event. It is committed with its entry, or void with it, so it is
// ordered with all writes and atomic with its transaction. Merges drop it with the entry.
//
//	ext = note.Append(ext, note.Note{Kind: note.Message, Name: channel, Body: payload})
//	notes, err := note.Parse(ext)
//
// Notes stand in the proposer's extension of an entry (raft.Log.Extensions):
//
//	extension:  2 | note …
//	note:       kind u8 | number uvarint | length uvarint | name | length uvarint | body
package note

import (
	"encoding/binary"
	"errors"
)

// magic begins an extension with notes. An extension that begins with 1 has a digest, and one that
// begins with a letter or a digit names the cluster or a term.
const magic = 2

// Kind says what a note is. The numbers are on disk.
type Kind uint8

// The kinds.
const (
	// Message is from PUBLISH: Name is the channel, and Body the payload.
	Message Kind = 1
	// ShardMessage is the same from SPUBLISH.
	ShardMessage Kind = 2
	// Event is a keyspace event: Name is the event, and Body the key. Number is from EventNumber.
	Event Kind = 3
	// Writer says that only one client has changed a key in this entry. Number stands for the
	// client, and Body is the key as it is stored.
	Writer Kind = 4
	// Sweep says that the entry only removes keys that a flush has deleted before. It is the entry's
	// first note.
	Sweep Kind = 5
)

// Note is one note. Its kind says what the other fields mean.
type Note struct {
	Kind       Kind
	Number     uint64
	Name, Body []byte
}

// EventNumber returns the Number of an event in a database. It includes on which channels the
// setting wants the event, so that a later change of the setting does not affect it.
func EventNumber(db int, s Setting) uint64 { return uint64(db)<<2 | uint64(s&(OnKeyspace|OnKeyevent)) }

// Where is the inverse of EventNumber.
func (n *Note) Where() (db uint64, on Setting) { return n.Number >> 2, Setting(n.Number & 3) }

// Append adds a note to an extension, which may be empty.
func Append(ext []byte, n Note) []byte {
	if len(ext) == 0 {
		ext = append(ext, magic)
	}
	ext = binary.AppendUvarint(append(ext, byte(n.Kind)), n.Number)
	ext = append(binary.AppendUvarint(ext, uint64(len(n.Name))), n.Name...)
	return append(binary.AppendUvarint(ext, uint64(len(n.Body))), n.Body...)
}

// IsSweep reports whether an extension begins with a note of the kind Sweep.
func IsSweep(ext []byte) bool { return len(ext) > 1 && ext[0] == magic && Kind(ext[1]) == Sweep }

var errMalformed = errors.New("note: the notes of an entry are malformed")

// Parse returns the notes in an extension; an extension of another kind has none. The notes refer
// to the bytes of ext. The caller must ignore kinds that it does not know.
func Parse(ext []byte) (notes []Note, err error) {
	if len(ext) == 0 || ext[0] != magic {
		return nil, nil
	}
	for rest := ext[1:]; len(rest) > 0; {
		number, width := binary.Uvarint(rest[1:])
		if width <= 0 {
			return nil, errMalformed
		}
		n := Note{Kind: Kind(rest[0]), Number: number}
		rest = rest[1+width:]
		for _, field := range [...]*[]byte{&n.Name, &n.Body} {
			length, width := binary.Uvarint(rest)
			if width <= 0 || length > uint64(len(rest)-width) {
				return nil, errMalformed
			}
			end := width + int(length)
			*field, rest = rest[width:end:end], rest[end:]
		}
		notes = append(notes, n)
	}
	return notes, nil
}
