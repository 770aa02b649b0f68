package sandbox

// Lua accepts a string where it expects a number, and scripts depend on that: arguments and values
// are strings. The interpreter would read such a string as Go does, and take "010" for 8. So this
// file converts the strings.

import (
	"errors"
	"math"
	"strconv"
	"strings"

	lua "github.com/yuin/gopher-lua"
)

// toNumber returns a number, or the number in a string.
func toNumber(v lua.LValue) (float64, bool) {
	if word, ok := v.(lua.LString); ok {
		return parseNumber(strings.Trim(string(word), spaces))
	}
	n, ok := v.(lua.LNumber)
	return float64(n), ok
}

// spaces may surround a number in a string.
const spaces = " \t\n\v\f\r"

// number(l, i) returns argument i, which may be a string with a number.
func number(l *lua.LState, i int) float64 {
	v := l.Get(i)
	if word, ok := v.(lua.LString); ok {
		meterOf(l).read(len(word))
	}
	n, ok := toNumber(v)
	if !ok {
		l.TypeError(i, lua.LTNumber)
	}
	return n
}

// integer returns argument i. As in Lua, the argument may be a string with a number, because KEYS
// and ARGV contain only strings.
func integer(l *lua.LState, i int) int {
	return int(max(min(ToInt(number(l, i)), math.MaxInt), math.MinInt))
}

// optional is like integer, but has a default for a missing argument.
func optional(l *lua.LState, i, otherwise int) int {
	if l.Get(i) == lua.LNil {
		return otherwise
	}
	return integer(l, i)
}

// FormatNumber implements C's %.<digits>g.
func FormatNumber(f float64, digits int) string {
	switch {
	case math.IsInf(f, 1):
		return "inf"
	case math.IsInf(f, -1):
		return "-inf"
	case math.IsNaN(f) && math.Signbit(f):
		return "-nan"
	case math.IsNaN(f):
		return "nan"
	case f == math.Trunc(f) && f != 0 && math.Abs(f) < math.Pow10(min(digits, 15)): // much faster; 0 may have a sign
		return strconv.FormatInt(int64(f), 10)
	}
	return strconv.FormatFloat(f, 'g', digits, 64)
}

func tonumber(l *lua.LState) int {
	var n float64
	var ok bool
	if base := optional(l, 2, 10); base == 10 {
		n, ok = toNumber(l.CheckAny(1))
	} else {
		word := StringArg(l, 1)
		if base < 2 || base > 36 {
			l.ArgError(2, "base out of range")
		}
		n, ok = parseUnsigned(strings.Trim(word, spaces), base)
	}
	if !ok {
		l.Push(lua.LNil)
		return 1
	}
	l.Push(lua.LNumber(n))
	return 1
}

// maxNumberBytes limits the digits of a number, because strconv copies them into its errors.
const maxNumberBytes = 64 << 10

// parseUnsigned implements C's strtoul: a number that is too large becomes the largest one, and a
// negative number wraps around.
func parseUnsigned(word string, base int) (float64, bool) {
	digits, negative := cutSign(word)
	if base == 16 && isHex(digits) {
		digits = digits[2:]
	}
	if len(digits) > maxNumberBytes || strings.ContainsFunc(digits, func(c rune) bool {
		_, err := strconv.ParseUint(string(c), base, 8) // ParseUint reads no further than an overflow
		return err != nil
	}) {
		return 0, false
	}
	n, err := strconv.ParseUint(digits, base, 64)
	if negative && err == nil {
		n = -n
	}
	return float64(n), digits != ""
}

// parseNumber implements C's strtod.
func parseNumber(word string) (float64, bool) {
	if len(word) > maxNumberBytes || strings.Contains(word, "_") {
		return 0, false
	}
	switch digits, _ := cutSign(word); {
	case strings.EqualFold(digits, "nan"):
		return math.NaN(), true
	case isHex(digits) && !strings.ContainsAny(digits, "pP"):
		word += "p0" // Go demands an exponent
	}
	f, err := strconv.ParseFloat(word, 64)
	return f, err == nil || errors.Is(err, strconv.ErrRange) // an infinite result is not an error
}

func cutSign(word string) (digits string, negative bool) {
	digits, negative = strings.CutPrefix(word, "-")
	if negative {
		return digits, true
	}
	return strings.TrimPrefix(word, "+"), false
}

func isHex(digits string) bool { return len(digits) > 2 && digits[0] == '0' && digits[1]|0x20 == 'x' }

// toUnsigned converts a number as C does on 64-bit machines: a negative number wraps around.
func toUnsigned(f float64) uint64 {
	switch {
	case f >= 1<<64:
		return 0
	case f >= 1<<63:
		return uint64(f)
	}
	return uint64(ToInt(f))
}

// addArithmetic adds the operators to the metatable of strings.
func (s *Sandbox) addArithmetic(meta *lua.LTable) {
	for event, compute := range map[string]func(a, b float64) float64{
		"__add": func(a, b float64) float64 { return a + b },
		"__sub": func(a, b float64) float64 { return a - b },
		"__mul": func(a, b float64) float64 { return a * b },
		"__div": func(a, b float64) float64 { return a / b },
		"__mod": modulo,
		"__pow": math.Pow,
		"__unm": func(a, _ float64) float64 { return -a },
	} {
		meta.RawSetString(event, s.State.NewFunction(s.guarded(operator(event, compute))))
	}
}

func modulo(a, b float64) float64 { return a - float64(math.Floor(a/b)*b) }

// operator returns the function for an arithmetic operator, whose operands may be of any type.
func operator(event string, compute func(a, b float64) float64) lua.LGFunction {
	return func(l *lua.LState) int {
		left, right := l.Get(1), l.Get(-1) // __unm has only one operand
		a, okLeft := toNumber(left)
		b, okRight := toNumber(right)
		if okLeft && okRight {
			l.Push(lua.LNumber(compute(a, b)))
			return 1
		}
		for _, operand := range []lua.LValue{left, right} {
			if own, ok := l.GetMetaField(operand, event).(*lua.LFunction); ok && operand.Type() == lua.LTTable {
				l.Push(callOne(l, own, left, right))
				return 1
			}
		}
		wrong := left
		if okLeft {
			wrong = right
		}
		l.RaiseError("attempt to perform arithmetic on a %s value", wrong.Type())
		return 0
	}
}

// ToInt cuts off the fraction. A number that is too large becomes the smallest integer, as in Redis
// on most machines.
func ToInt(f float64) int64 {
	if f >= -math.MaxInt64 && f < math.MaxInt64 {
		return int64(f)
	}
	return math.MinInt64
}
