package command

// This file has the commands that treat a value as an array of bits: SETBIT, GETBIT, BITCOUNT,
// BITPOS and BITOP. Bit 0 is the highest bit of the first byte. A short value goes to the log as
// a whole; string_pieces.go says what becomes of a long one.

import (
	"encoding/binary"
	"errors"
	"iter"
	"math/bits"
	"slices"

	"github.com/raftcask/raftcask/internal/sys/buffer"
)

var bitmapRows = []*Spec{
	row("setbit", 4, Write, grow, oneKey(changes|creates|logged), "bitmap", "2.2.0", "key offset value", "Write a bit of a value.", runSetBit, reach{bitReach, errBitOffset}, cutsStrings),
	row("getbit", 3, Read, readFast, oneKey(reads), "bitmap", "2.2.0", "key offset", "Read a bit of a value.", runGetBit),
	row("bitcount", -2, Read, read, oneKey(reads), "bitmap", "2.6.0", "key [start end [BYTE|BIT]]", "Count the bits that are set.", runBitCount),
	row("bitpos", -3, Read, read, oneKey(reads), "bitmap", "2.8.7", "key bit [start [end [BYTE|BIT]]]", "Find the first bit that is 0, or the first that is 1.", runBitPos),
	row("bitop", -4, Write, grow, slices.Concat(keysAt(2, 2, 1, overwrites), keysAt(3, -1, 1, reads|logged)), "bitmap", "2.6.0", "AND|OR|XOR|NOT destkey key [key ...]", "Combine the bits of values, and store the result.", runBitOp, differs("The sources are limited to 128 MiB in total.")),
}

var (
	errBitOffset = Err("ERR bit offset is not an integer or out of range")
	errBitValue  = Err("ERR bit is not an integer or out of range")
)

// maxBitOpBytes limits the sources of BITOP together. Any two bitmaps fit.
const maxBitOpBytes = 2 * maxPiecesBytes

// parseBitOffset accepts the offsets that exist in a value of hardMaxValueBytes.
func parseBitOffset(arg []byte) (int64, bool) {
	n, ok := ParseInt(arg)
	return n, ok && n >= 0 && n < 8*hardMaxValueBytes
}

func bitAt(value []byte, offset int64) int64 {
	if offset/8 >= int64(len(value)) {
		return 0
	}
	return int64(value[offset/8] >> (7 - offset%8) & 1)
}

func bitReach(args [][]byte) int64 {
	if offset, ok := ParseInt(args[2]); ok {
		return offset/8 + 1
	}
	return 0
}

func runGetBit(tx Tx, args [][]byte) Reply {
	offset, ok := parseBitOffset(args[2])
	if !ok {
		return errBitOffset
	}
	s := openString(tx, args[1])
	return Int(bitAt(s.read(offset/8, offset/8+1), offset%8))
}

func runSetBit(tx Tx, args [][]byte) Reply {
	offset, ok := parseBitOffset(args[2])
	if !ok {
		return errBitOffset
	}
	bit, ok := ParseInt(args[3])
	if !ok || bit != 0 && bit != 1 {
		return errBitValue
	}
	s, at := openString(tx, args[1]), offset/8
	value := grown(s.read(at, at+1), 1)
	was := bitAt(value, offset%8)
	if was == bit && at < s.length {
		return Int(was) // nothing to write
	}
	value[0] ^= byte(was^bit) << (7 - offset%8)
	s.write(at, value)
	return s.save("setbit", Int(was))
}

// grown returns a copy of value that has at least n bytes.
func grown(value []byte, n int64) []byte {
	size := max(len(value), int(n))
	c := buffer.Grow(nil, size)[:size]
	copy(c, value)
	return c
}

// bitRange is the part of a value that BITCOUNT and BITPOS examine. The second number is the
// position after the last bit.
type bitRange struct{ from, to int64 }

// parseBitRange reads [start [end [BYTE|BIT]]]. Negative numbers count from the end of the value.
func parseBitRange(args [][]byte) (start, end int64, resolve func(valueLen int64) bitRange) {
	unit := int64(8)
	end = -1
	if len(args) > 3 { // the order of the checks is Redis's
		panic(errSyntax)
	}
	if len(args) > 0 {
		start = integer(args[0])
	}
	if len(args) == 3 && IsWord(args[2], "BIT") {
		unit = 1
	} else if len(args) == 3 && !IsWord(args[2], "BYTE") {
		panic(errSyntax)
	}
	if len(args) > 1 {
		end = integer(args[1])
	}
	return start, end, func(valueLen int64) bitRange {
		from, to := part(start, end, valueLen*8/unit)
		return bitRange{from * unit, to * unit}
	}
}

func runBitCount(tx Tx, args [][]byte) Reply {
	if len(args) == 3 {
		return errSyntax
	}
	if len(args) == 5 { // unlike BITPOS, BITCOUNT checks the end before the unit
		integer(args[3])
	}
	start, end, resolve := parseBitRange(args[2:])
	if start < 0 && end < 0 && start > end {
		return Int(0) // the range is empty, but resolve could move both start and end to 0
	}
	s, n := openString(tx, args[1]), 0
	for window := range s.bitsIn(resolve(s.length), 0) {
		n += countOnes(window)
	}
	return Int(int64(n))
}

func countOnes(b []byte) (n int) {
	order := binary.NativeEndian
	for ; len(b) >= 32; b = b[32:] {
		n += bits.OnesCount64(order.Uint64(b)) + bits.OnesCount64(order.Uint64(b[8:])) +
			bits.OnesCount64(order.Uint64(b[16:])) + bits.OnesCount64(order.Uint64(b[24:]))
	}
	for _, last := range b {
		n += bits.OnesCount8(last)
	}
	return n
}

func runBitPos(tx Tx, args [][]byte) Reply {
	bit := integer(args[2])
	if bit != 0 && bit != 1 {
		return Err("ERR The bit argument must be 1 or 0.")
	}
	_, _, resolve := parseBitRange(args[3:])
	s := openString(tx, args[1])
	if !s.found {
		return Int(-bit) // a missing key counts as endless zeros
	}
	r := resolve(s.length)
	at, other := r.from/8, byte(bit-1) // other has only the other bit
	for window := range s.bitsIn(r, other) {
		if i := firstUnlike(window, other); i < len(window) {
			return Int(8*(at+int64(i)) + int64(bits.LeadingZeros8(window[i]^other)))
		}
		at += int64(len(window))
	}
	if bit == 0 && len(args) < 5 && r.from < r.to {
		return Int(r.to) // zeros follow the value if no end was given
	}
	return Int(-1)
}

// firstUnlike returns the index of the first byte that is not c, or len(b).
func firstUnlike(b []byte, c byte) (i int) {
	word := uint64(c) * 0x0101010101010101
	for i+8 <= len(b) && binary.NativeEndian.Uint64(b[i:]) == word {
		i += 8
	}
	for i < len(b) && b[i] == c {
		i++
	}
	return i
}

// bitsIn is windows for a range of bits. In the bytes at its ends, the bits outside of the range are
// those of fill.
func (s *openedString) bitsIn(r bitRange, fill byte) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		if r.from >= r.to {
			return
		}
		at := r.from &^ 7
		for window := range s.windows(r.from/8, (r.to+7)/8) {
			end := at + 8*int64(len(window))
			if before, after := max(r.from-at, 0), max(end-r.to, 0); before+after > 0 {
				window = slices.Clone(window)
				first, last := &window[0], &window[len(window)-1]
				*first ^= (*first ^ fill) &^ (0xff >> before)
				*last ^= (*last ^ fill) &^ (0xff << after)
			}
			if !yield(window) {
				return
			}
			at = end
		}
	}
}

// runBitOp writes BITOP's result to args[2]. It pads a missing or shorter source with zeros.
func runBitOp(tx Tx, args [][]byte) Reply {
	var combine func(a, b uint64) uint64
	switch op := args[1]; {
	case IsWord(op, "AND"):
		combine = func(a, b uint64) uint64 { return a & b }
	case IsWord(op, "OR"):
		combine = func(a, b uint64) uint64 { return a | b }
	case IsWord(op, "XOR"):
		combine = func(a, b uint64) uint64 { return a ^ b }
	case !IsWord(op, "NOT"):
		return errSyntax
	case len(args) != 4:
		return Err("ERR BITOP NOT must be called with a single source key.")
	}
	if anyCollection(tx, args[3:]) {
		return errWrongType
	}
	sources, err := fetchAll(tx, args[3:], maxBitOpBytes)
	if errors.Is(err, ErrTooMuch) {
		return *refuse("the values are longer than %d bytes together", maxBitOpBytes)
	}
	must(err)
	n := 0
	for _, source := range sources {
		n = max(n, len(source))
	}
	if n == 0 {
		_, found := tx.Lookup(args[2])
		return deleteFound(tx, args[2], found, Int(0))
	}
	value := grown(sources[0], int64(n))
	if combine == nil {
		for i := range value {
			value[i] = ^value[i]
		}
	}
	shortest := len(sources[0])
	for _, source := range sources[1:] {
		combineInto(value, source, combine)
		shortest = min(shortest, len(source))
	}
	if IsWord(args[1], "AND") { // the padding changes nothing in the other operations
		clear(value[shortest:])
	}
	return putBitmap(tx, args[2], value, Int(int64(n)))
}

// combineInto changes only as many bytes as source has. So BITOP takes time for the bytes that it
// reads, even if one long value comes with a million missing ones.
func combineInto(value, source []byte, combine func(a, b uint64) uint64) {
	i, order := 0, binary.NativeEndian
	for ; i+8 <= len(source); i += 8 {
		order.PutUint64(value[i:], combine(order.Uint64(value[i:]), order.Uint64(source[i:])))
	}
	for ; i < len(source); i++ {
		value[i] = byte(combine(uint64(value[i]), uint64(source[i])))
	}
}
