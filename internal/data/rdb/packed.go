package rdb

// This file has the two forms in which Redis packs short strings and numbers into one string.
// Numbers are little-endian unless marked. A count of 65535 means that the count is unknown.
//
// A ziplist is bytes(4) last(4) count(2), the items, and 0xff. An item begins with the length of
// the item before it, in one byte or as 0xfe and four bytes. Then comes
//
//	00nnnnnn, 01nnnnnn n(1), 10000000 n(4)   a length, big-endian, and the bytes
//	0xfe, 0xc0, 0xf0, 0xd0, 0xe0             a number of 1, 2, 3, 4 or 8 bytes follows
//	0xf1 to 0xfd                             the numbers 0 to 12
//
// A listpack is bytes(4) count(2), the items, and 0xff. An item is
//
//	0nnnnnnn, 110nnnnn n(1)                  a number of 7 bits, or a signed one of 13, big-endian
//	10nnnnnn, 1110nnnn n(1), 0xf0 n(4)       a length, and the bytes; the second form is big-endian
//	0xf1 to 0xf4                             a number of 2, 3, 4 or 8 bytes follows
//
// and ends with its own length, big-endian, in groups of 7 bits.

import (
	"encoding/binary"
	"math"
)

const (
	packedEnd      = 0xff
	unknownCount   = math.MaxUint16
	listpackHeader = 6
)

// packed reads the items of a ziplist or a listpack.
type packed struct {
	reader           // without header and end
	announced, taken int
	read             func(*reader) item
}

// item is a string, or a number if text is nil.
type item struct {
	text   []byte
	number int64
}

func openZiplist(b []byte) *packed  { return openPacked(b, 4, readZiplistItem) }
func openListpack(b []byte) *packed { return openPacked(b, 0, readListpackItem) }

func openPacked(b []byte, beforeCount uint64, read func(*reader) item) *packed {
	r := reader(b)
	check(r.unsigned(4) == uint64(len(b)))
	r.take(beforeCount)
	count := r.unsigned(2)
	check(len(r) > 0 && r[len(r)-1] == packedEnd)
	return &packed{reader: r[:len(r)-1], announced: int(count), read: read}
}

// more reports whether an item follows.
func (p *packed) more() bool {
	check(len(p.reader) > 0 || p.announced == p.taken || p.announced == unknownCount)
	return len(p.reader) > 0
}

func (p *packed) next() item {
	p.taken++
	return p.read(&p.reader)
}

func (p *packed) string() []byte {
	it := p.next()
	if it.text == nil {
		return decimal(it.number)
	}
	return it.text
}

func (p *packed) number() int64 {
	it := p.next()
	check(it.text == nil)
	return it.number
}

func readZiplistItem(r *reader) item {
	previous := r.byte()
	if check(previous != packedEnd); previous == 0xfe {
		r.take(4)
	}
	if check(len(*r) > 0); (*r)[0] <= 0x80 {
		return item{text: r.take(r.length())}
	}
	switch first := r.byte(); first {
	case 0xfe:
		return item{number: r.signed(1)}
	case 0xc0:
		return item{number: r.signed(2)}
	case 0xf0:
		return item{number: r.signed(3)}
	case 0xd0:
		return item{number: r.signed(4)}
	case 0xe0:
		return item{number: r.signed(8)}
	default:
		check(0xf1 <= first && first <= 0xfd)
		return item{number: int64(first - 0xf1)}
	}
}

func readListpackItem(r *reader) (it item) {
	before := len(*r)
	switch first := r.byte(); {
	case first < 0x80:
		it.number = int64(first)
	case first < 0xc0:
		it.text = r.take(uint64(first & 0x3f))
	case first < 0xe0:
		it.number = (int64(first)<<8 | int64(r.byte())) << 51 >> 51
	case first < 0xf0:
		it.text = r.take(uint64(first&0x0f)<<8 | uint64(r.byte()))
	case first == 0xf0:
		it.text = r.take(r.unsigned(4))
	case first == 0xf4:
		it.number = r.signed(8)
	default:
		check(first < 0xf4)
		it.number = r.signed(uint64(first-0xf1) + 2)
	}
	// The length may begin with a group of zeros (see endItem), so its value says where it ends.
	want, got := uint64(before-len(*r)), uint64(r.byte())
	for groups := 1; got < want && groups < 5; groups++ {
		got = got<<7 | uint64(r.byte()&0x7f)
	}
	check(got == want)
	return it
}

// listpack builds the items of a listpack.
type listpack struct {
	items []byte
	count int
}

func (l *listpack) string(s []byte) {
	start := len(l.items)
	switch n := len(s); {
	case n < 1<<6:
		l.items = append(l.items, 0x80|byte(n))
	case n < 1<<12:
		l.items = append(l.items, 0xe0|byte(n>>8), byte(n))
	default:
		l.items = binary.LittleEndian.AppendUint32(append(l.items, 0xf0), uint32(n))
	}
	l.items = append(l.items, s...)
	l.endItem(start)
}

func (l *listpack) number(n int64) {
	start := len(l.items)
	switch {
	case 0 <= n && n < 1<<7:
		l.items = append(l.items, byte(n))
	case n == int64(int16(n)):
		l.items = binary.LittleEndian.AppendUint16(append(l.items, 0xf1), uint16(n))
	default:
		l.items = binary.LittleEndian.AppendUint64(append(l.items, 0xf4), uint64(n))
	}
	l.endItem(start)
}

// endItem appends the length of the item that begins at start. Redis computes where the next item
// begins, and expects one more group than necessary for the lengths 2¹⁴-1, 2²¹-1 and 2²⁸-1.
func (l *listpack) endItem(start int) {
	n := len(l.items) - start
	shift := 0
	for n > 127 && shift < 28 && n >= 1<<(shift+7)-1 {
		shift += 7
	}
	l.items = append(l.items, byte(n>>shift))
	for shift -= 7; shift >= 0; shift -= 7 {
		l.items = append(l.items, 0x80|byte(n>>shift))
	}
	l.count++
}

// appendListpack appends a string that holds one listpack with the items of both parts.
func appendListpack(b []byte, first, second *listpack) []byte {
	n := listpackHeader + len(first.items) + len(second.items) + 1
	b = binary.LittleEndian.AppendUint32(appendLength(b, uint64(n)), uint32(n))
	b = binary.LittleEndian.AppendUint16(b, uint16(min(first.count+second.count, unknownCount)))
	return append(append(append(b, first.items...), second.items...), packedEnd)
}
