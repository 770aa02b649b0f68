package eval

// Lua accepts a string where it expects a number, and scripts depend on that: arguments and values
// are strings. The interpreter would read such a string as Go does, and take "010" for 8. So this
// file converts the strings.

import (
	"math"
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
	n, ok := toNumber(l.Get(i))
	if !ok {
		l.TypeError(i, lua.LTNumber)
	}
	return n
}

// addArithmetic adds the operators to the metatable of strings.
func addArithmetic(l *lua.LState, meta *lua.LTable) {
	for event, compute := range map[string]func(a, b float64) float64{
		"__add": func(a, b float64) float64 { return a + b },
		"__sub": func(a, b float64) float64 { return a - b },
		"__mul": func(a, b float64) float64 { return a * b },
		"__div": func(a, b float64) float64 { return a / b },
		"__mod": func(a, b float64) float64 { return a - float64(math.Floor(a/b)*b) },
		"__pow": math.Pow,
		"__unm": func(a, _ float64) float64 { return -a },
	} {
		meta.RawSetString(event, l.NewFunction(operator(event, compute)))
	}
}

// operator returns a metamethod for operands of which at least one is a string.
func operator(event string, compute func(a, b float64) float64) lua.LGFunction {
	return func(l *lua.LState) int {
		left, right := l.Get(1), l.Get(-1) // __unm has only one operand
		a, okLeft := toNumber(left)
		b, okRight := toNumber(right)
		if okLeft && okRight {
			l.Push(lua.LNumber(compute(a, b)))
			return 1
		}
		if own, ok := l.GetMetaField(right, event).(*lua.LFunction); ok && right.Type() == lua.LTTable {
			l.Insert(own, 1)
			l.Call(2, 1)
			return 1
		}
		wrong := left
		if okLeft {
			wrong = right
		}
		l.RaiseError("attempt to perform arithmetic on a %s value", wrong.Type())
		return 0
	}
}
