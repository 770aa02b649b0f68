// Package delivery has the forms in which a popped job is kept until its worker has it. Package
// redeliver decides what becomes of each job, and package command carries that out.
//
//	key      keyspace.Deliveries id
//	value    source(1) expiry(varint) len list len resets { len element }*
//	source   0: the head of a list; 1: its tail; 2: a sorted set, whose elements are score(8) member
//	renewal  under the key and "+": empty, or one byte after a reset; its version tells its age
//	id       database(1) counter(8) random(6), or with ONCE: database(1) slot(12) number(2)
//	note     keyspace.QueueNotes database(1) kind(1) hash(16); see notes.go
//	pop      id len { id }* { len list }*     on its way to the leader; see Pop
//	         or, if it shares a record: 0xff shared-id pop
//
// Sorted sets and shared records need feature level 8.
package delivery

import (
	"bytes"
	"encoding/binary"
	"errors"
	"math"
	"slices"

	"github.com/raftcask/raftcask/internal/data/keyspace"
)

// Command is the name of the write with which nodes end and renew deliveries. Clients cannot send
// it. Each form skips a record that is gone, so it may be repeated, and may arrive late.
const Command = "delivery"

// The forms of Command. Each has two further arguments.
const (
	// Report has the ids of the deliveries that are confirmed, and of those that are renewed.
	Report = "report"
	// Reset has the ids of the deliveries whose clients may have read them, and have then sent a reset.
	Reset = "reset"
	// Probe only makes a log entry. It waits wherever a Report would wait.
	Probe = "probe"
	// Return has an id, and the latest version of its two records as a decimal number. Unless the
	// delivery was renewed since, it pushes the elements back, and answers the list, their number, and
	// the number of those that have reached MaxResets instead.
	Return = "return"
)

var errMalformed = errors.New("a delivery is malformed")

const idBytes = 15

// ID names one attempt of a pop.
type ID [idBytes]byte

// NewID returns the id for a node's counter and its random number.
func NewID(db int, counter uint64, random [6]byte) (id ID) {
	id[0] = byte(db)
	binary.BigEndian.PutUint64(id[1:], counter)
	copy(id[9:], random[:])
	return id
}

// DB returns the database of the list.
func (id ID) DB() int { return int(id[0]) }

// Key returns the key of the Record.
func (id ID) Key() []byte { return id.RenewalKey()[:len(keyspace.Deliveries)+idBytes] }

// RenewalKey returns the key of the record that a node rewrites while a delivery takes long.
func (id ID) RenewalKey() []byte {
	key := make([]byte, 0, len(keyspace.Deliveries)+idBytes+1)
	return append(append(append(key, keyspace.Deliveries...), id[:]...), '+')
}

// IDOf is the inverse of Key and RenewalKey. It returns false for any other key.
func IDOf(key []byte) (id ID, renewal, ok bool) {
	rest, ok := bytes.CutPrefix(key, []byte(keyspace.Deliveries))
	if !ok || len(rest) < idBytes || rest[0] >= keyspace.Databases {
		return id, false, false
	}
	return ID(rest), len(rest) > idBytes, true
}

// JoinIDs returns ids as one argument.
func JoinIDs(ids ...ID) []byte {
	joined := make([]byte, 0, len(ids)*idBytes)
	for i := range ids {
		joined = append(joined, ids[i][:]...)
	}
	return joined
}

// ParseIDs is the inverse of JoinIDs.
func ParseIDs(b []byte) (ids []ID, err error) {
	for ; len(b) > 0; b = b[idBytes:] {
		if len(b) < idBytes || b[0] >= keyspace.Databases {
			return nil, errMalformed
		}
		ids = append(ids, ID(b))
	}
	return ids, nil
}

// Record has what one pop has taken, or several that share it.
type Record struct {
	List     []byte    // the key of a list or a sorted set, without its database
	Right    bool      // the elements are from the tail of a list
	ExpireAt int64     // of the key, in ms of the cluster's clock; 0 means never
	Elements [][]byte  // in the order in which they were popped
	Scores   []float64 // nil unless the elements are members of a sorted set
	Resets   []byte    // for each element, how many resets have followed its pops; may be empty
}

// The first byte of a Record.
const (
	fromHead = iota
	fromTail
	fromSortedSet
)

const scoreBytes = 8

// shareBytes is the size from which a record takes in no further pop. Each one copies the record.
const shareBytes = 4 << 10

// MaxRecordBytes is the largest Size. With the record that it joins, it fits into a value.
const MaxRecordBytes = 64<<20 - shareBytes

// Kind returns the type of the record's key.
func (r *Record) Kind() keyspace.Kind {
	if r.Scores != nil {
		return keyspace.SortedSet
	}
	return keyspace.List
}

// Encode returns the stored form.
func (r *Record) Encode() []byte {
	return r.appendElements(r.appendHeader(make([]byte, 0, r.Size())))
}

// Join returns the stored form of an earlier record with the elements of r at its end. It returns
// false if that record is full, if it would get more than MaxTokens elements, or if r has anything
// besides its elements that the record lacks. The size of r must not count: a later, smaller pop
// would join, and its elements would return ahead of those of r.
func (r *Record) Join(earlier []byte) (joined []byte, ok bool) {
	if len(earlier) >= shareBytes || len(r.Resets) > 0 {
		return nil, false
	}
	header := r.appendHeader(make([]byte, 0, len(earlier)+r.Size()))
	elements, alike := bytes.CutPrefix(earlier, header)
	if !alike || countStrings(elements)+len(r.Elements) > MaxTokens {
		return nil, false
	}
	return r.appendElements(append(header, elements...)), true
}

// Remove takes out the first element that equals the given one, and reports whether there was one.
func (r *Record) Remove(element []byte) bool {
	i := slices.IndexFunc(r.Elements, func(other []byte) bool { return bytes.Equal(other, element) })
	if i < 0 {
		return false
	}
	r.Elements = slices.Delete(r.Elements, i, i+1)
	if r.Scores != nil {
		r.Scores = slices.Delete(r.Scores, i, i+1)
	}
	if i < len(r.Resets) { // they refer to the stored form
		r.Resets = slices.Concat(r.Resets[:i], r.Resets[i+1:])
	}
	return true
}

// Size returns at least the length of the stored form, if that is at most MaxRecordBytes.
func (r *Record) Size() int {
	size := 20 + len(r.List) + len(r.Resets) + scoreBytes*len(r.Scores)
	for _, element := range r.Elements {
		size += len(element) + 4
	}
	return size
}

func (r *Record) appendHeader(b []byte) []byte {
	source := byte(fromHead)
	switch {
	case r.Scores != nil:
		source = fromSortedSet
	case r.Right:
		source = fromTail
	}
	return appendStrings(binary.AppendVarint(append(b, source), r.ExpireAt), r.List, r.Resets)
}

func (r *Record) appendElements(b []byte) []byte {
	if r.Scores == nil {
		return appendStrings(b, r.Elements...)
	}
	for i, member := range r.Elements {
		b = binary.AppendUvarint(b, uint64(scoreBytes+len(member)))
		b = append(binary.BigEndian.AppendUint64(b, math.Float64bits(r.Scores[i])), member...)
	}
	return b
}

// ParseRecord is the inverse of Encode. The result refers to parts of b.
func ParseRecord(b []byte) (Record, error) {
	if len(b) == 0 || b[0] > fromSortedSet {
		return Record{}, errMalformed
	}
	expireAt, n := binary.Varint(b[1:])
	if n <= 0 {
		return Record{}, errMalformed
	}
	parts, ok := parseStrings(b[1+n:])
	if !ok || len(parts) < 3 {
		return Record{}, errMalformed
	}
	r := Record{List: parts[0], Right: b[0] == fromTail, ExpireAt: expireAt, Resets: parts[1], Elements: parts[2:]}
	if b[0] != fromSortedSet {
		return r, nil
	}
	for i, element := range r.Elements {
		if len(element) < scoreBytes {
			return Record{}, errMalformed
		}
		score := math.Float64frombits(binary.BigEndian.Uint64(element))
		if math.IsNaN(score) {
			return Record{}, errMalformed
		}
		r.Scores, r.Elements[i] = append(r.Scores, score), element[scoreBytes:]
	}
	return r, nil
}

// Pop travels with a command whose elements the leader must keep.
type Pop struct {
	ID        ID
	Confirmed []ID     // earlier deliveries, whose records the same entry deletes
	Except    [][]byte // the command's keys that are exempt
	// Shared is nil, or names a record for equal pops of one pipeline. The leader uses ID only if
	// the elements cannot join that record. So the client's node must confirm both.
	Shared *ID
}

// sharedMark begins a Pop with Shared. No id begins with it.
const sharedMark = 0xff

// Append appends the form in which a node forwards p.
func (p *Pop) Append(dst []byte) []byte {
	if p.Shared != nil {
		dst = append(append(dst, sharedMark), p.Shared[:]...)
	}
	dst = appendStrings(append(dst, p.ID[:]...), JoinIDs(p.Confirmed...))
	return appendStrings(dst, p.Except...)
}

// ParsePop is the inverse of Append. The result refers to parts of b.
func ParsePop(b []byte) (*Pop, error) {
	var shared *ID
	if len(b) > idBytes && b[0] == sharedMark {
		shared, b = new(ID(b[1:])), b[1+idBytes:]
	}
	if len(b) <= idBytes || b[0] >= keyspace.Databases || shared != nil && shared[0] != b[0] {
		return nil, errMalformed
	}
	parts, ok := parseStrings(b[idBytes:])
	if !ok {
		return nil, errMalformed
	}
	confirmed, err := ParseIDs(parts[0])
	if err != nil {
		return nil, err
	}
	return &Pop{ID: ID(b), Confirmed: confirmed, Except: parts[1:], Shared: shared}, nil
}

func appendStrings(dst []byte, parts ...[]byte) []byte {
	for _, part := range parts {
		dst = append(binary.AppendUvarint(dst, uint64(len(part))), part...)
	}
	return dst
}

func cutString(b []byte) (part, rest []byte, ok bool) {
	length, n := binary.Uvarint(b)
	if n <= 0 || length > uint64(len(b)-n) {
		return nil, nil, false
	}
	end := n + int(length)
	return b[n:end:end], b[end:], true
}

func countStrings(b []byte) (count int) {
	for ; len(b) > 0; count++ {
		_, b, _ = cutString(b)
	}
	return count
}

func parseStrings(b []byte) (parts [][]byte, ok bool) {
	for len(b) > 0 {
		var part []byte
		if part, b, ok = cutString(b); !ok {
			return nil, false
		}
		parts = append(parts, part)
	}
	return parts, true
}
