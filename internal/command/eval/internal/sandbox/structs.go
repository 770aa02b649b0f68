package sandbox

import (
	"encoding/binary"
	"math"
	"slices"
	"strings"

	lua "github.com/yuin/gopher-lua"
)

// This file has the Lua library struct, which packs and unpacks C structures. A format has one
// letter for each value.

func (s *Sandbox) structFunctions() map[string]lua.LGFunction {
	return map[string]lua.LGFunction{
		"pack":   s.structPack,
		"unpack": s.structUnpack,
		"size": func(l *lua.LState) int {
			size := 0
			f := structFormat{text: StringArg(l, 1), align: 1}
			for f.next(size) {
				s.meter.Step()
				if f.letter == 's' || (f.letter == 'c' && f.size == 0) {
					l.ArgError(1, "variable-size format in 'size'")
				}
				size += f.padding + f.size
			}
			l.Push(lua.LNumber(size))
			return 1
		},
	}
}

// structFormat reads a format.
type structFormat struct {
	text          string
	big           bool
	align         int
	letter        byte
	size, padding int
}

// next reads the letter of the next value. offset is the position of the value.
func (f *structFormat) next(offset int) bool {
	for f.text != "" {
		f.letter, f.text = f.text[0], f.text[1:]
		f.padding = 0
		switch f.letter {
		case ' ':
		case '<', '=':
			f.big = false
		case '>':
			f.big = true
		case '!':
			f.align = f.number(8)
			if f.align&(f.align-1) != 0 || f.align == 0 {
				Fail("alignment is not a power of 2")
			}
		default:
			f.size = f.sizeOf()
			if f.letter != 'c' && f.letter != 's' && f.letter != 'x' {
				if by := min(f.size, f.align); by > 1 {
					f.padding = (by - offset&(by-1)) & (by - 1)
				}
			}
			return true
		}
	}
	return false
}

func (f *structFormat) number(otherwise int) int {
	n, digits := 0, 0
	for ; f.text != "" && f.text[0] >= '0' && f.text[0] <= '9'; digits++ {
		n = n*10 + int(f.text[0]-'0')
		if n > math.MaxInt32 {
			Fail("integral size overflow")
		}
		f.text = f.text[1:]
	}
	if digits == 0 {
		return otherwise
	}
	return n
}

func (f *structFormat) sizeOf() int {
	switch f.letter {
	case 'b', 'B', 'x':
		return 1
	case 'h', 'H':
		return 2
	case 'f':
		return 4
	case 'l', 'L', 'T', 'd':
		return 8
	case 's':
		return 0
	case 'c':
		return f.number(1)
	case 'i', 'I':
		size := f.number(4)
		if size > 8 || size == 0 {
			Fail("integral size %d is larger than limit of 8", size)
		}
		return size
	}
	Fail("invalid format option '%c'", f.letter)
	return 0
}

func (f *structFormat) put(out []byte, bits uint64) []byte {
	field := binary.LittleEndian.AppendUint64(nil, bits)[:f.size]
	if f.big {
		slices.Reverse(field)
	}
	return append(out, field...)
}

func (f *structFormat) get(b string) uint64 {
	field := []byte(b)
	if f.big {
		slices.Reverse(field)
	}
	return binary.LittleEndian.Uint64(append(field, make([]byte, 8)...))
}

func (s *Sandbox) structPack(l *lua.LState) int {
	f := structFormat{text: StringArg(l, 1), align: 1}
	var out []byte
	arg := 1
	for f.next(len(out)) {
		out = append(out, make([]byte, f.padding)...)
		if f.letter != 'x' {
			arg++
		}
		s.meter.Grow(len(out), f.size+8)
		switch f.letter {
		case 'x':
			out = append(out, 0)
		case 's':
			str := StringArg(l, arg)
			s.meter.Grow(len(out), len(str))
			out = append(append(out, str...), 0)
		case 'c':
			str := StringArg(l, arg)
			if f.size == 0 {
				f.size = len(str)
				s.meter.Grow(len(out), f.size)
			}
			if len(str) < f.size {
				l.ArgError(arg, "string too short")
			}
			out = append(out, str[:f.size]...)
		case 'f':
			out = f.put(out, uint64(math.Float32bits(float32(number(l, arg)))))
		case 'd':
			out = f.put(out, math.Float64bits(number(l, arg)))
		default:
			out = f.put(out, toUnsigned(number(l, arg)))
		}
	}
	s.meter.Allocate(len(out))
	l.Push(lua.LString(out))
	return 1
}

// structUnpack returns the values and the position after them.
func (s *Sandbox) structUnpack(l *lua.LState) int {
	f, data := structFormat{text: StringArg(l, 1), align: 1}, StringArg(l, 2)
	at := optional(l, 3, 1) - 1
	if at < 0 || at > len(data) {
		l.ArgError(3, "offset must be 1 or greater")
	}
	var values []lua.LValue
	for f.next(at) {
		s.meter.Step()
		at += f.padding
		if f.letter == 'c' && f.size == 0 { // the value before the string is its length
			n, ok := lua.LNumber(-1), false
			if len(values) > 0 {
				n, ok = values[len(values)-1].(lua.LNumber)
			}
			if !ok || n < 0 || n > math.MaxInt32 {
				Fail("format 'c0' needs a previous size")
			}
			f.size, values = int(n), values[:len(values)-1]
		}
		if at > len(data) || f.size > len(data)-at {
			l.ArgError(2, "data string too short")
		}
		field := data[at : at+f.size]
		at += f.size
		switch f.letter {
		case 'x':
			continue
		case 's':
			end := strings.IndexByte(data[at:], 0)
			if end < 0 {
				Fail("unfinished string in data")
			}
			values = append(values, copied(data[at:at+end]))
			at += end + 1
		case 'c':
			values = append(values, copied(field))
		case 'f':
			values = append(values, lua.LNumber(math.Float32frombits(uint32(f.get(field)))))
		case 'd':
			values = append(values, lua.LNumber(math.Float64frombits(f.get(field))))
		case 'B', 'H', 'L', 'T', 'I':
			values = append(values, lua.LNumber(f.get(field)))
		default:
			shift := 64 - 8*f.size
			values = append(values, lua.LNumber(int64(f.get(field)<<shift)>>shift))
		}
		if len(values) > maxUnpacked {
			l.RaiseError("too many results to unpack")
		}
	}
	for _, v := range values {
		l.Push(v)
	}
	l.Push(lua.LNumber(at + 1))
	return len(values) + 1
}
