package sandbox

import (
	"encoding/binary"
	"math"

	lua "github.com/yuin/gopher-lua"
)

// cmsgpack implements MessagePack. Tables that are nested deeper than maxMsgpackDepth become nil,
// as in Redis.
const maxMsgpackDepth = 16

// maxUnpackDepth limits how deep the tables in the input of cmsgpack.unpack may be nested.
const maxUnpackDepth = 100

var (
	errMsgpackShort = luaError("Missing bytes in input.")
	errMsgpackBad   = luaError("Bad data format in input.")
)

func (s *Sandbox) msgpackFunctions() map[string]lua.LGFunction {
	return map[string]lua.LGFunction{
		"pack": func(l *lua.LState) int {
			if l.GetTop() == 0 {
				l.ArgError(0, "MessagePack pack needs input.")
			}
			var out []byte
			for i := 1; i <= l.GetTop(); i++ {
				out = s.packValue(out, l.Get(i), 0)
			}
			s.meter.Allocate(len(out))
			l.Push(lua.LString(out))
			return 1
		},
		"unpack":     s.unpackAll,
		"unpack_one": func(l *lua.LState) int { return s.unpackSome(l, 1, optional(l, 2, 0)) },
		"unpack_limit": func(l *lua.LState) int {
			limit, offset := integer(l, 2), optional(l, 3, 0)
			if limit == 0 && offset == 0 {
				return s.unpackAll(l)
			}
			return s.unpackSome(l, limit, offset)
		},
	}
}

func (s *Sandbox) unpackAll(l *lua.LState) int {
	d := &msgpackDecoder{Sandbox: s, rest: StringArg(l, 1)}
	n := 0
	for ; d.rest != ""; n++ {
		if n == maxUnpacked {
			l.RaiseError("too many results to unpack")
		}
		l.Push(d.value(0))
	}
	return n
}

// unpackSome returns the next offset (-1 at the end) and up to limit values.
func (s *Sandbox) unpackSome(l *lua.LState, limit, offset int) int {
	str := StringArg(l, 1)
	if offset < 0 || offset > len(str) || limit < 0 || limit > maxUnpacked {
		l.RaiseError("Start offset %d or limit %d out of range", offset, limit)
	}
	d := &msgpackDecoder{Sandbox: s, rest: str[offset:]}
	var values []lua.LValue
	for len(values) < limit && d.rest != "" {
		values = append(values, d.value(0))
	}
	next := len(str) - len(d.rest)
	if d.rest == "" {
		next = -1
	}
	l.Push(lua.LNumber(next))
	for _, v := range values {
		l.Push(v)
	}
	return 1 + len(values)
}

func (s *Sandbox) packValue(out []byte, v lua.LValue, depth int) []byte {
	s.meter.Step()
	s.meter.Grow(len(out), 8)
	switch v := v.(type) {
	case lua.LString:
		s.meter.Grow(len(out), len(v))
		return append(packHead(out, len(v), 0xa0, 32, 0xd9), v...)
	case lua.LNumber:
		return packNumber(out, float64(v))
	case lua.LBool:
		if v {
			return append(out, 0xc3)
		}
		return append(out, 0xc2)
	case *lua.LTable:
		if depth == maxMsgpackDepth {
			break
		}
		return s.packTable(out, v, depth+1)
	}
	return append(out, 0xc0)
}

// packHead encodes the type and the length n of an element. If n < below, n is part of the first
// byte. Otherwise the first byte says how many bytes the length takes: wide+1 means two bytes, and
// wide+2 means four. Only strings have a form with one byte, which begins with wide (0xd9).
func packHead(out []byte, n int, fixed byte, below int, wide byte) []byte {
	switch {
	case n < below:
		return append(out, fixed|byte(n))
	case n < 1<<8 && wide == 0xd9:
		return append(out, wide, byte(n))
	case n < 1<<16:
		return binary.BigEndian.AppendUint16(append(out, wide+1), uint16(n))
	}
	return binary.BigEndian.AppendUint32(append(out, wide+2), uint32(n))
}

func (s *Sandbox) packTable(out []byte, t *lua.LTable, depth int) []byte {
	n, highest := s.countKeys(t)
	if highest == n {
		out = packHead(out, n, 0x90, 16, 0xdb)
		for i := range n {
			out = s.packValue(out, Item(t, i+1), depth)
		}
		return out
	}
	out = packHead(out, n, 0x80, 16, 0xdd)
	for key, value := range s.All(t) {
		out = s.packValue(s.packValue(out, key, depth), value, depth)
	}
	return out
}

func packNumber(out []byte, f float64) []byte {
	if f != math.Floor(f) || f >= 1<<63 || f < -1<<63 {
		if float64(float32(f)) == f {
			return binary.BigEndian.AppendUint32(append(out, 0xca), math.Float32bits(float32(f)))
		}
		return binary.BigEndian.AppendUint64(append(out, 0xcb), math.Float64bits(f))
	}
	n := int64(f)
	switch {
	case n >= -32 && n < 128:
		return append(out, byte(n))
	case n >= 0 && n < 1<<8:
		return append(out, 0xcc, byte(n))
	case n >= 0 && n < 1<<16:
		return binary.BigEndian.AppendUint16(append(out, 0xcd), uint16(n))
	case n >= 0 && n < 1<<32:
		return binary.BigEndian.AppendUint32(append(out, 0xce), uint32(n))
	case n >= 0:
		return binary.BigEndian.AppendUint64(append(out, 0xcf), uint64(n))
	case n >= math.MinInt8:
		return append(out, 0xd0, byte(n))
	case n >= math.MinInt16:
		return binary.BigEndian.AppendUint16(append(out, 0xd1), uint16(n))
	case n >= math.MinInt32:
		return binary.BigEndian.AppendUint32(append(out, 0xd2), uint32(n))
	}
	return binary.BigEndian.AppendUint64(append(out, 0xd3), uint64(n))
}

type msgpackDecoder struct {
	*Sandbox
	rest string
}

func (d *msgpackDecoder) take(n int) string {
	if n < 0 || n > len(d.rest) {
		panic(errMsgpackShort)
	}
	taken := d.rest[:n]
	d.rest = d.rest[n:]
	return taken
}

// text reads a string of n bytes.
func (d *msgpackDecoder) text(n int) lua.LString {
	taken := d.take(n)
	d.meter.Allocate(n)
	return copied(taken)
}

// uint reads an unsigned integer that takes size bytes.
func (d *msgpackDecoder) uint(size int) uint64 {
	n := uint64(0)
	for _, c := range []byte(d.take(size)) {
		n = n<<8 | uint64(c)
	}
	return n
}

func (d *msgpackDecoder) value(depth int) lua.LValue {
	d.meter.Step()
	d.meter.Allocate(ElementBytes)
	if depth > maxUnpackDepth {
		panic(errMsgpackBad)
	}
	c := d.take(1)[0]
	switch {
	case c < 0x80 || c >= 0xe0:
		return lua.LNumber(int8(c))
	case c < 0x90:
		return d.pairs(int(c&0xf), depth)
	case c < 0xa0:
		return d.array(int(c&0xf), depth)
	case c < 0xc0:
		return d.text(int(c & 0x1f))
	}
	switch c {
	case 0xc0:
		return lua.LNil
	case 0xc2, 0xc3:
		return lua.LBool(c == 0xc3)
	case 0xca:
		return lua.LNumber(math.Float32frombits(uint32(d.uint(4))))
	case 0xcb:
		return lua.LNumber(math.Float64frombits(d.uint(8)))
	case 0xcc, 0xcd, 0xce, 0xcf:
		return lua.LNumber(d.uint(1 << (c - 0xcc)))
	case 0xd0, 0xd1, 0xd2, 0xd3:
		size := 1 << (c - 0xd0)
		shift := 64 - 8*size
		return lua.LNumber(int64(d.uint(size)<<shift) >> shift)
	case 0xc4, 0xc5, 0xc6:
		return d.text(int(d.uint(1 << (c - 0xc4))))
	case 0xd9, 0xda, 0xdb:
		return d.text(int(d.uint(1 << (c - 0xd9))))
	case 0xdc, 0xdd:
		return d.array(int(d.uint(2<<(c-0xdc))), depth)
	case 0xde, 0xdf:
		return d.pairs(int(d.uint(2<<(c-0xde))), depth)
	}
	panic(errMsgpackBad)
}

func (d *msgpackDecoder) array(n, depth int) lua.LValue {
	t := d.State.CreateTable(min(n, MaxPresized), 0)
	for i := range n {
		t.RawSetInt(i+1, d.value(depth+1))
	}
	return t
}

func (d *msgpackDecoder) pairs(n, depth int) lua.LValue {
	t := d.State.CreateTable(0, min(n, MaxPresized))
	for range n {
		key := d.value(depth + 1)
		RawSet(t, key, d.value(depth+1))
	}
	return t
}
