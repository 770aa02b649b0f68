package rdb

// This file reads and writes lists, sets, hashes and sorted sets. The first byte of a payload names
// one of these forms; "packed" is a string that holds a ziplist or a listpack (see packed.go).
//
//	 1, 2       list, set    length, and as many strings
//	 4          hash         length, and as many pairs of strings
//	 3, 5       sorted set   length, and as many members, each with its score as text or in 8 bytes
//	11          set          a string that holds an intset
//	10, 20      list, set    packed
//	13, 16      hash         packed: field, value, field, value …
//	12, 17      sorted set   packed: member, score, member, score …
//	14          list         length, and as many ziplists
//	18          list         length, and as many nodes: 1 and an element, or 2 and a listpack
//	24          hash         earliest time(8), length, and as many times, each with a field and a value;
//	                         such a time is a length: 0 for none, or 1 + how much later than the earliest
//	25          hash         earliest time(8), and a listpack: field, value, time or 0 …
//	15, 19, 21  stream       see stream.go

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"strconv"
)

// Type is the type of a value.
type Type uint8

// The types. Each has the number of its plain form, which Writer writes.
const (
	TypeString    Type = dumpedString
	TypeList      Type = 1
	TypeSet       Type = 2
	TypeHash      Type = 4
	TypeSortedSet Type = 5
	TypeStream    Type = 19
)

// form is one way to store a type.
type form struct {
	of   Type
	read func(*decoder)
}

var knownForms = [256]*form{
	dumpedString: {TypeString, nil},
	1:            {TypeList, (*decoder).plain},
	2:            {TypeSet, (*decoder).plain},
	3:            {TypeSortedSet, func(d *decoder) { d.scored(d.textScore) }},
	4:            {TypeHash, (*decoder).plain},
	5:            {TypeSortedSet, func(d *decoder) { d.scored(d.binaryScore) }},
	10:           {TypeList, (*decoder).ziplist},
	11:           {TypeSet, (*decoder).intset},
	12:           {TypeSortedSet, (*decoder).ziplist},
	13:           {TypeHash, (*decoder).ziplist},
	14:           {TypeList, (*decoder).quicklist1},
	15:           {TypeStream, func(d *decoder) { d.stream(1) }},
	16:           {TypeHash, (*decoder).listpack},
	17:           {TypeSortedSet, (*decoder).listpack},
	18:           {TypeList, (*decoder).quicklist2},
	19:           {TypeStream, func(d *decoder) { d.stream(2) }},
	20:           {TypeSet, (*decoder).listpack},
	21:           {TypeStream, func(d *decoder) { d.stream(3) }},
	timedHash:    {TypeHash, (*decoder).timedFields},
	25:           {TypeHash, (*decoder).timedListpack},
}

func formOf(first byte) (form, error) {
	if f := knownForms[first]; f != nil {
		return *f, nil
	}
	switch first {
	case 6, 7:
		return form{}, UnsupportedError("a value of a module")
	case 22, 23:
		return form{}, UnsupportedError("a hash with fields that expire, in the form of Valkey or of a prerelease of Redis,")
	case 26, 27:
		return form{}, UnsupportedError("a stream in the form of Redis 8.6 or later")
	}
	return form{}, UnsupportedError(fmt.Sprintf("a value of the unknown type %d", first))
}

// UnsupportedError names a form that Redis or Valkey writes, and that Read does not know.
type UnsupportedError string

func (e UnsupportedError) Error() string { return string(e) + " is not supported" }

// ErrTooLarge is returned for a payload that stands for more bytes than the caller allows.
var ErrTooLarge = errors.New("too large")

// TypeOf returns the type of the value in a payload.
func TypeOf(payload []byte) (Type, error) {
	if len(payload) < 2+dumpFooter {
		return 0, ErrFormat
	}
	f, err := formOf(payload[0])
	return f.of, err
}

// Visitor receives the contents of a collection. A nil function is not called. The functions may
// keep the strings that they get, but must not modify them.
type Visitor struct {
	// Member gets each element of a list in order, or each member of a set, a hash or a sorted set.
	// Only a hash has values, and only a sorted set has scores. Read does not look for duplicates.
	Member func(name, value []byte, score float64)
	// Field gets each field of a hash, with the Unix time in milliseconds at which it expires, or 0.
	Field func(name, value []byte, expireAt int64)
	// Entry gets the entries of a stream in order. Fields and values alternate. The slice that
	// holds them is valid only during the call.
	Entry func(id ID, fields [][]byte)
	// Stream gets the rest of a stream, after its entries.
	Stream func(*Stream)
}

// ItemBytes is what each string of a collection counts besides its length, so that a limit on the
// bytes also limits the number of strings.
const ItemBytes = 8

// Read passes the collection in a payload to v, and returns its size: the length of each string,
// plus ItemBytes. It does not check the footer. After an error, v has seen a part of the value.
//
// Read stops with ErrTooLarge when the size, or the sum of all that it has decompressed, exceeds
// maxBytes. It never allocates for a length that the payload only announces.
func Read(payload []byte, maxBytes int, v Visitor) (size int, err error) {
	if _, err := TypeOf(payload); err != nil {
		return 0, err
	}
	f, _ := formOf(payload[0])
	if f.read == nil {
		return 0, ErrFormat // a string; see Parse
	}
	end := len(payload) - dumpFooter
	d := decoder{reader: payload[1:end], Visitor: v, of: f.of, maxBytes: maxBytes}
	err = attempt(func() {
		f.read(&d)
		check(f.of == TypeStream || d.size > 0)                                                  // only a stream can be empty
		check(len(d.reader) == 0 || binary.LittleEndian.Uint16(payload[end:]) <= maxDumpVersion) // as in Parse
	})
	return d.size, err
}

// failure is the panic that ends the decoding.
type failure struct{ error }

// attempt calls decode, and returns the error of its failure, if any.
func attempt(decode func()) (err error) {
	defer func() {
		switch reason := recover().(type) {
		case nil:
		case failure:
			err = reason.error
		default:
			panic(reason)
		}
	}()
	decode()
	return nil
}

func must(err error) {
	if err != nil {
		panic(failure{err})
	}
}

func check(ok bool) {
	if !ok {
		panic(failure{ErrFormat})
	}
}

// reader is the bytes that are not read yet. Its methods fail if there are too few.
type reader []byte

func (r *reader) take(n uint64) []byte {
	check(n <= uint64(len(*r)))
	taken := (*r)[:n:n]
	*r = (*r)[n:]
	return taken
}

func (r *reader) byte() byte { return r.take(1)[0] }

// unsigned reads a little-endian number of 1 to 8 bytes.
func (r *reader) unsigned(bytes uint64) uint64 {
	var wide [8]byte
	copy(wide[:], r.take(bytes))
	return binary.LittleEndian.Uint64(wide[:])
}

// signed is unsigned for a number in two's complement.
func (r *reader) signed(bytes uint64) int64 {
	return int64(r.unsigned(bytes)<<(64-8*bytes)) >> (64 - 8*bytes)
}

// length reads a number in one of the forms that the package comment shows.
func (r *reader) length() uint64 {
	switch first := r.byte(); {
	case first < 0x40:
		return uint64(first)
	case first < 0x80:
		return uint64(first&0x3f)<<8 | uint64(r.byte())
	case first == 0x80:
		return uint64(binary.BigEndian.Uint32(r.take(4)))
	default:
		check(first == 0x81)
		return binary.BigEndian.Uint64(r.take(8))
	}
}

// decoder reads one payload, or a file from some place on. A loop over an announced length ends
// with the input at the latest, because each turn reads a byte.
type decoder struct {
	reader
	Visitor
	window                   // of a file; see window.go
	of                       Type
	maxBytes, size, unpacked int
}

// count adds a string to the size, and returns it.
func (d *decoder) count(b []byte) []byte {
	if d.size += len(b) + ItemBytes; d.size > d.maxBytes {
		panic(failure{ErrTooLarge})
	}
	return b
}

func (d *decoder) string() []byte {
	switch first := d.peek(); first {
	case encodedInt8, encodedInt16, encodedInt32:
		d.byte()
		return decimal(d.signed(1 << (first - encodedInt8)))
	case encodedLZF:
		d.byte()
		packedBytes, n := d.length(), d.length()
		check(n <= packedBytes*lzfRatio)
		if d.passesOver(n, packedBytes) {
			return nil
		}
		packed := d.take(packedBytes)
		if n > uint64(d.maxBytes-d.unpacked) {
			panic(failure{ErrTooLarge})
		}
		d.unpacked += int(n)
		b, err := unpackLZF(packed, int(n))
		check(err == nil)
		return b
	}
	n := d.length()
	if d.passesOver(n, n) {
		return nil
	}
	return d.take(n)
}

func decimal(n int64) []byte { return strconv.AppendInt(nil, n, 10) }

// member takes one member from next, with its value or score if the type has one.
func (d *decoder) member(next func() []byte) {
	switch name := next(); d.of {
	case TypeHash:
		d.field(name, next(), 0)
	case TypeSortedSet:
		d.visit(name, nil, parseScore(next()))
	default:
		d.visit(name, nil, 0)
	}
}

// timedHash is the plain form of a hash with fields that expire.
const timedHash = 24

// maxFieldTime is the latest time that Redis reads.
const maxFieldTime = 1<<48 - 1

func (d *decoder) field(name, value []byte, expireAt uint64) {
	check(expireAt <= maxFieldTime)
	if d.visit(name, d.count(value), 0); d.Field != nil {
		d.Field(name, value, int64(expireAt))
	}
}

func (d *decoder) timedFields() {
	earliest := d.unsigned(8)
	for range d.length() {
		at := d.length()
		if at != 0 {
			check(max(at, earliest) <= maxFieldTime)
			at += earliest - 1
		}
		d.field(d.string(), d.string(), at)
	}
}

func (d *decoder) timedListpack() {
	d.take(8)
	d.unpack(func(b []byte) {
		for p := openListpack(b); p.more(); {
			d.field(p.string(), p.string(), uint64(p.number()))
		}
	})
}

func (d *decoder) visit(name, value []byte, score float64) {
	check(!math.IsNaN(score))
	if d.count(name); d.Member != nil {
		d.Member(name, value, score)
	}
}

func (d *decoder) plain() {
	for range d.length() {
		d.member(d.string)
	}
}

func (d *decoder) scored(score func() float64) {
	for range d.length() {
		d.visit(d.string(), nil, score())
	}
}

func (d *decoder) binaryScore() float64 { return math.Float64frombits(d.unsigned(8)) }

func (d *decoder) textScore() float64 {
	switch n := d.byte(); n {
	case 253:
		return math.NaN()
	case 254:
		return math.Inf(1)
	case 255:
		return math.Inf(-1)
	default:
		return parseScore(d.take(uint64(n)))
	}
}

func parseScore(text []byte) float64 {
	check(len(text) <= math.MaxUint8)
	score, err := strconv.ParseFloat(string(text), 64)
	check(err == nil)
	return score
}

func (d *decoder) ziplist()  { d.unpack(func(b []byte) { d.members(openZiplist(b)) }) }
func (d *decoder) listpack() { d.unpack(func(b []byte) { d.members(openListpack(b)) }) }

func (d *decoder) members(p *packed) {
	for p.more() {
		d.member(p.string)
	}
}

// intset reads width(4) count(4), and count little-endian numbers of that width.
func (d *decoder) intset() {
	d.unpack(func(b []byte) {
		r := reader(b)
		width, count := r.unsigned(4), r.unsigned(4)
		check((width == 2 || width == 4 || width == 8) && uint64(len(r)) == width*count)
		for range count {
			d.visit(decimal(r.signed(width)), nil, 0)
		}
	})
}

func (d *decoder) quicklist1() {
	for range d.length() {
		d.ziplist()
	}
}

func (d *decoder) quicklist2() {
	const plainNode, packedNode = 1, 2
	for range d.length() {
		if node := d.length(); node == plainNode {
			d.member(d.string)
		} else {
			check(node == packedNode)
			d.listpack()
		}
	}
}

// plainVersion is the format of Redis 5 and 6. Redis accepts no payload of a later version than its
// own, so a payload names the earliest one that has its form.
const plainVersion = 9

// Writer builds the payload of a list, a set, a hash or a sorted set, in its plain form.
type Writer struct {
	of       Type
	b        []byte
	earliest int64 // of the times of a hash; 0 if it has none
}

// NewWriter begins a payload. The caller must add exactly that many members.
func NewWriter(of Type, members uint64) *Writer {
	return &Writer{of: of, b: appendLength([]byte{byte(of)}, members)}
}

// NewTimedWriter is NewWriter for a hash with fields that expire, the first of them at earliest.
func NewTimedWriter(fields uint64, earliest int64) *Writer {
	b := binary.LittleEndian.AppendUint64([]byte{timedHash}, uint64(earliest))
	return &Writer{of: TypeHash, b: appendLength(b, fields), earliest: earliest}
}

// Field adds a field to a hash. The arguments are those of Visitor.Field.
func (w *Writer) Field(name, value []byte, expireAt int64) {
	if w.earliest != 0 {
		w.b = appendLength(w.b, uint64(max(expireAt-w.earliest+1, 0)))
	}
	w.Member(name, value, 0)
}

// Member adds a member. The arguments are those of Visitor.Member.
func (w *Writer) Member(name, value []byte, score float64) {
	w.b = appendString(w.b, name)
	switch w.of {
	case TypeHash:
		w.b = appendString(w.b, value)
	case TypeSortedSet:
		w.b = binary.LittleEndian.AppendUint64(w.b, math.Float64bits(score))
	}
}

// Len returns how many bytes the payload has so far.
func (w *Writer) Len() int { return len(w.b) }

// Payload ends the payload.
func (w *Writer) Payload() []byte {
	version := uint16(plainVersion)
	if w.earliest != 0 {
		version = maxDumpVersion
	}
	b := binary.LittleEndian.AppendUint16(w.b, version)
	return binary.LittleEndian.AppendUint64(b, dumpSum(b))
}

func appendLength(b []byte, n uint64) []byte {
	switch {
	case n < 1<<6:
		return append(b, byte(n))
	case n < 1<<14:
		return append(b, 0x40|byte(n>>8), byte(n))
	case n < 1<<32:
		return binary.BigEndian.AppendUint32(append(b, 0x80), uint32(n))
	}
	return binary.BigEndian.AppendUint64(append(b, 0x81), n)
}

func appendString(b, s []byte) []byte { return append(appendLength(b, uint64(len(s))), s...) }
