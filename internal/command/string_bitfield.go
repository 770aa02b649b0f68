package command

import (
	"bytes"
	"strings"
)

var bitfieldRows = []*Spec{
	row("bitfield", -2, Write, grow, oneKeyBy(bitFieldAccess), "bitmap", "3.2.0", "key [GET encoding offset] [OVERFLOW WRAP|SAT|FAIL] [SET encoding offset value] [INCRBY encoding offset increment]", "Read and write integers of any length inside a value.", runBitField, reach{bitFieldReach, errBitOffset}, cutsStrings, differs("An operation that fails with OVERFLOW FAIL does not create or extend the value on its own.")),
	row("bitfield_ro", -2, Read, readFast, oneKey(reads), "bitmap", "6.0.0", "key [GET encoding offset [GET encoding offset ...]]", "Read integers of any length inside a value.", runBitField),
}

// BITFIELD reads and writes integers of 1 to 64 bits anywhere in a value.

// fieldOp is one operation of a BITFIELD.
type fieldOp struct {
	kind     byte // 'G'ET, 'S'ET or 'I'NCRBY
	overflow byte // 'W'RAP, 'S'AT or 'F'AIL
	signed   bool
	bits     int64
	offset   int64
	arg      int64 // the value of SET, the increment of INCRBY
}

func (op *fieldOp) end() int64 { return op.offset + op.bits }

var errFieldType = Err("ERR Invalid bitfield type. " +
	"Use something like i16 u8. Note that u64 is not supported but i64 is.")

// parseFieldOps reads the arguments after the key, up to the first mistake.
func parseFieldOps(args [][]byte) (ops []fieldOp, bad *Reply) {
	overflow := byte('W')
	for len(args) > 0 {
		op := fieldOp{overflow: overflow}
		var n int // number of arguments that the operation takes
		switch word := args[0]; {
		case IsWord(word, "GET") && len(args) >= 3:
			op.kind, n = 'G', 3
		case IsWord(word, "SET") && len(args) >= 4:
			op.kind, n = 'S', 4
		case IsWord(word, "INCRBY") && len(args) >= 4:
			op.kind, n = 'I', 4
		case IsWord(word, "OVERFLOW") && len(args) >= 2:
			how := args[1]
			if !IsWord(how, "WRAP") && !IsWord(how, "SAT") && !IsWord(how, "FAIL") {
				return ops, new(Err("ERR Invalid OVERFLOW type specified"))
			}
			overflow, args = how[0]&^0x20, args[2:]
			continue
		default:
			return ops, &errSyntax
		}
		if bad := op.place(args[1], args[2]); bad != nil {
			return ops, bad
		}
		ok := true
		if n == 4 {
			op.arg, ok = ParseInt(args[3])
		}
		if ops, args = append(ops, op), args[n:]; !ok {
			return ops, &errNotInteger
		}
	}
	return ops, nil
}

// place reads a type, such as i8 or u63, and an offset. The offset counts bits. If it begins with
// #, it counts integers of that type.
func (op *fieldOp) place(kind, offset []byte) *Reply {
	if len(kind) == 0 || kind[0] != 'i' && kind[0] != 'u' {
		return &errFieldType
	}
	op.signed = kind[0] == 'i'
	text, _, _ := strings.Cut(string(kind[1:]), "\x00") // like Redis, ignore what follows a NUL byte
	n, ok := ParseInt([]byte(text))
	if !ok || n < 1 || n > 64 || n == 64 && !op.signed {
		return &errFieldType
	}
	op.bits = n
	unit := int64(1)
	if len(offset) > 0 && offset[0] == '#' {
		unit, offset = n, offset[1:]
	}
	op.offset, ok = parseBitOffset(offset)
	if op.offset *= unit; !ok || op.offset >= 8*hardMaxValueBytes {
		return &errBitOffset
	}
	return nil
}

func bitFieldAccess(args [][]byte) Access {
	if hasWord(args[2:], "SET", "INCRBY") {
		return changes | creates | logged
	}
	return reads
}

func bitFieldReach(args [][]byte) int64 {
	ops, _ := parseFieldOps(args[2:])
	return writtenLength(ops)
}

// writtenLength returns how long a value must be for the operations that write, or 0 if none does.
func writtenLength(ops []fieldOp) int64 {
	end := int64(0)
	for i := range ops {
		if ops[i].kind != 'G' {
			end = max(end, ops[i].end())
		}
	}
	return (end + 7) / 8
}

// runBitField serves BITFIELD_RO too.
func runBitField(tx Tx, args [][]byte) Reply {
	ops, bad := parseFieldOps(args[2:])
	if bad != nil {
		return *bad
	}
	length := writtenLength(ops)
	if length > 0 && IsWord(args[0], "BITFIELD_RO") {
		return Err("ERR BITFIELD_RO only supports the GET subcommand")
	}
	s := openString(tx, args[1])
	replies, changed := make([]Reply, len(ops)), false
	for i, op := range ops {
		from, to := op.offset/8, (op.end()+7)/8
		old := s.read(from, to)
		value := grown(old, to-from)
		op.offset %= 8
		reply, wrote := op.run(value)
		replies[i] = reply
		if !wrote {
			continue
		}
		if s.length < length || !bytes.Equal(value, old) {
			s.write(length, nil) // also for the operations that fail
			s.write(from, value)
			changed = true
		}
	}
	if !changed {
		return Array(replies...)
	}
	return s.save("setbit", Array(replies...))
}

// run applies the operation to value. If the operation writes, value must be long enough.
func (op *fieldOp) run(value []byte) (reply Reply, wrote bool) {
	old := op.load(value)
	if op.kind == 'G' {
		return Int(old), false
	}
	base, delta := old, op.arg
	if op.kind == 'S' {
		base, delta = op.arg, 0
	}
	next, fits := op.add(base, delta)
	if !fits && op.overflow == 'F' {
		return Nil(), false
	}
	for i := range op.bits {
		at := op.offset + i
		mask := byte(0x80) >> (at % 8)
		value[at/8] &^= mask
		if next>>(op.bits-1-i)&1 != 0 {
			value[at/8] |= mask
		}
	}
	if op.kind == 'S' {
		return Int(old), true
	}
	return Int(next), true
}

// load reads the integer. Bits after the end of the value are 0.
func (op *fieldOp) load(value []byte) int64 {
	var n uint64
	for i := range op.bits {
		n = n<<1 | uint64(bitAt(value, op.offset+i))
	}
	return op.wrap(n)
}

// wrap keeps the lower bits of n, as many as the type has.
func (op *fieldOp) wrap(n uint64) int64 {
	unused := 64 - op.bits
	if op.signed {
		return int64(n<<unused) >> unused
	}
	return int64(n << unused >> unused)
}

// add returns base+delta as the type stores it, and whether the sum fits. For SET, base is the new
// value, which may be out of range.
func (op *fieldOp) add(base, delta int64) (sum int64, fits bool) {
	lowest, highest := int64(0), int64(1)<<(op.bits-1)-1
	if op.signed {
		lowest = -highest - 1
	} else {
		highest = highest<<1 | 1
	}
	sum = base + delta
	over, under := sum > highest, sum < lowest
	switch {
	case delta > 0 && sum < base, !op.signed && base < 0: // int64 overflowed, or an unsigned SET got a negative number, which counts as large
		over, under = true, false
	case delta < 0 && sum > base:
		over, under = false, true
	}
	switch {
	case !over && !under:
		return sum, true
	case op.overflow != 'S':
		return op.wrap(uint64(sum)), false
	case over:
		return highest, false
	}
	return lowest, false
}
