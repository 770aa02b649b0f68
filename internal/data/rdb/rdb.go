// Package rdb reads and writes Redis's form of a value, which DUMP and RESTORE use, so that values
// can move between Redis and raftcask. A payload is
//
//	form(1) value { version(2) crc64(8) }   little-endian; the checksum covers all before it
//
// The form 0 is a string; collection.go lists the others. A string is one of
//
//	00nnnnnn, 01nnnnnn n(1), 10000000 n(4), 10000001 n(8)   a length, big-endian, and the bytes
//	11000000 n(1), 11000001 n(2), 11000010 n(4)             an integer, little-endian
//	11000011 length length bytes                            LZF: packed and unpacked length, data
//
// Dump writes all strings in the form that begins with 10000000.
//
// Any client can send a payload, and the leader reads it. So the decoder is ours: it must not trust
// a length, and must stop at a limit on what a payload unpacks to.
//
// An RDB file has its values in the same forms, and the same decoder reads them; see file.go.
package rdb

import (
	"encoding/binary"
	"errors"
	"hash/crc64"
	"math"
	"math/bits"
)

const (
	dumpVersion    = 10 // of Redis 7.0; strings have the same form in all versions
	maxDumpVersion = 12 // of Redis 7.4; see Parse
	dumpFooter     = 10
	dumpedString   = 0

	encodedInt8, encodedInt16, encodedInt32, encodedLZF = 0xc0, 0xc1, 0xc2, 0xc3
)

var dumpTable = crc64.MakeTable(bits.Reverse64(0xad93d23594c935a9))

// dumpSum returns Redis's CRC-64. Unlike Go's, it does not invert the sum at the beginning and the
// end.
func dumpSum(b []byte) uint64 { return ^crc64.Update(math.MaxUint64, dumpTable, b) }

// Dump returns the payload of a string.
func Dump(value []byte) []byte {
	b := append(make([]byte, 0, len(value)+6+dumpFooter), dumpedString, 0x80)
	b = binary.BigEndian.AppendUint32(b, uint32(len(value)))
	return withFooter(append(b, value...))
}

func withFooter(b []byte) []byte {
	b = binary.LittleEndian.AppendUint16(b, dumpVersion)
	return binary.LittleEndian.AppendUint64(b, dumpSum(b))
}

// Errors of a payload.
var (
	ErrFormat = errors.New("bad data format") // the payload is damaged, or not in Redis's format
	ErrType   = errors.New("not a string")
)

// String is the string of a payload before it is decompressed.
type String struct {
	Len   int // after decompression
	bytes []byte
	lzf   bool // bytes are compressed
}

// Valid checks the checksum of a payload. Any version will do, because Redis and Valkey raise
// theirs for other types than strings.
func Valid(payload []byte) bool {
	n := len(payload) - dumpFooter
	return n >= 0 && binary.LittleEndian.Uint64(payload[n+2:]) == dumpSum(payload[:n+2])
}

// Parse returns the string of a payload. It checks neither the footer nor compressed bytes.
func Parse(payload []byte) (d String, err error) {
	n := len(payload) - dumpFooter
	switch {
	case n < 2:
		return d, ErrFormat
	case payload[0] != dumpedString:
		return d, ErrType
	}
	r := decoder{reader: payload[1:n]}
	err = attempt(func() {
		if r.peek() == encodedLZF {
			r.byte()
			packedBytes, length := r.length(), r.length()
			check(length <= math.MaxUint32)
			d = String{Len: int(min(length, math.MaxInt)), bytes: r.take(packedBytes), lzf: true}
		} else {
			d.bytes = r.string()
			d.Len = len(d.bytes)
		}
		// Redis ignores bytes after the string. In a later version, they could change its meaning.
		check(len(r.reader) == 0 || binary.LittleEndian.Uint16(payload[n:]) <= maxDumpVersion)
	})
	return d, err
}

// Unpack returns the string. The caller must have checked Len.
func (d *String) Unpack() ([]byte, error) {
	if !d.lzf {
		return d.bytes, nil
	}
	return unpackLZF(d.bytes, d.Len)
}

// unpackLZF returns exactly n bytes. The compressed form is a sequence of
//
//	000ccccc                       c+1 bytes follow as they are
//	cccooooo oooooooo              repeat c+2 bytes (c from 1 to 6) that begin o+1 bytes back
//	111ooooo cccccccc oooooooo     the same with c+9 bytes
func unpackLZF(b []byte, n int) ([]byte, error) {
	if n > len(b)*lzfRatio {
		return nil, ErrFormat
	}
	out := make([]byte, 0, n)
	for len(b) > 0 {
		first := int(b[0])
		b = b[1:]
		if first < 0x20 {
			if len(b) < first+1 || len(out)+first+1 > n {
				return nil, ErrFormat
			}
			out, b = append(out, b[:first+1]...), b[first+1:]
			continue
		}
		length := first>>5 + 2
		if length == 9 {
			if len(b) == 0 {
				return nil, ErrFormat
			}
			length, b = length+int(b[0]), b[1:]
		}
		if len(b) == 0 {
			return nil, ErrFormat
		}
		from := len(out) - (first&0x1f<<8 | int(b[0])) - 1
		b = b[1:]
		if from < 0 || len(out)+length > n {
			return nil, ErrFormat
		}
		for i := range length { // the copied bytes may overlap with the written ones
			out = append(out, out[from+i])
		}
	}
	if len(out) != n {
		return nil, ErrFormat
	}
	return out, nil
}

// lzfRatio is the highest compression ratio of LZF: 3 bytes stand for at most 264.
const lzfRatio = 88
