package sandbox

import (
	"fmt"
	"math"
	"math/bits"

	lua "github.com/yuin/gopher-lua"
)

// bitFunctions returns the functions of LuaBitOp. They work on 32 bits, and their results are
// signed.
func bitFunctions() map[string]lua.LGFunction {
	number := func(l *lua.LState, i int) uint32 {
		return uint32(int64(math.Mod(math.RoundToEven(number(l, i)), 1<<32)))
	}
	fold := func(f func(a, b uint32) uint32) lua.LGFunction {
		return func(l *lua.LState) int {
			n := number(l, 1)
			for i := 2; i <= l.GetTop(); i++ {
				n = f(n, number(l, i))
			}
			l.Push(lua.LNumber(int32(n)))
			return 1
		}
	}
	one := func(f func(a uint32) uint32) lua.LGFunction {
		return func(l *lua.LState) int { l.Push(lua.LNumber(int32(f(number(l, 1))))); return 1 }
	}
	shift := func(f func(a uint32, by int) uint32) lua.LGFunction {
		return func(l *lua.LState) int {
			l.Push(lua.LNumber(int32(f(number(l, 1), int(number(l, 2)&31)))))
			return 1
		}
	}
	return map[string]lua.LGFunction{
		"tobit":   one(func(a uint32) uint32 { return a }),
		"bnot":    one(func(a uint32) uint32 { return ^a }),
		"bswap":   one(bits.ReverseBytes32),
		"band":    fold(func(a, b uint32) uint32 { return a & b }),
		"bor":     fold(func(a, b uint32) uint32 { return a | b }),
		"bxor":    fold(func(a, b uint32) uint32 { return a ^ b }),
		"lshift":  shift(func(a uint32, by int) uint32 { return a << by }),
		"rshift":  shift(func(a uint32, by int) uint32 { return a >> by }),
		"arshift": shift(func(a uint32, by int) uint32 { return uint32(int32(a) >> by) }),
		"rol":     shift(bits.RotateLeft32),
		"ror":     shift(func(a uint32, by int) uint32 { return bits.RotateLeft32(a, -by) }),
		"tohex": func(l *lua.LState) int {
			n, digits, verb := number(l, 1), optional(l, 2, 8), "%0*x"
			if digits < 0 {
				digits, verb = -digits, "%0*X"
			}
			digits = min(digits, 8)
			if digits <= 0 {
				l.Push(lua.LString(""))
				return 1
			}
			if digits < 8 {
				n &= 1<<(4*digits) - 1
			}
			l.Push(lua.LString(fmt.Sprintf(verb, digits, n)))
			return 1
		},
	}
}
