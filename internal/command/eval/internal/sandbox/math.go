package sandbox

import (
	"math"
	"math/rand/v2"

	lua "github.com/yuin/gopher-lua"
)

// addMath adds Lua's library "math".
func (s *Sandbox) addMath() {
	push := func(l *lua.LState, results ...float64) int {
		for _, f := range results {
			l.Push(lua.LNumber(f))
		}
		return len(results)
	}
	extreme := func(better func(a, b float64) bool) lua.LGFunction {
		return func(l *lua.LState) int {
			best := number(l, 1)
			for i := 2; i <= l.GetTop(); i++ {
				if n := number(l, i); better(n, best) {
					best = n
				}
			}
			return push(l, best)
		}
	}
	functions := map[string]lua.LGFunction{
		"min":   extreme(func(a, b float64) bool { return a < b }),
		"max":   extreme(func(a, b float64) bool { return a > b }),
		"ldexp": func(l *lua.LState) int { return push(l, math.Ldexp(number(l, 1), int(int32(integer(l, 2))))) },
		"frexp": func(l *lua.LState) int {
			fraction, exponent := math.Frexp(number(l, 1))
			return push(l, fraction, float64(exponent))
		},
		"modf": func(l *lua.LState) int {
			whole, fraction := math.Modf(number(l, 1))
			if math.IsInf(whole, 0) {
				fraction = math.Copysign(0, whole)
			}
			return push(l, whole, fraction)
		},
		"random":     func(l *lua.LState) int { return push(l, s.randomNumber(l)) },
		"randomseed": func(l *lua.LState) int { s.random.seed(int32(integer(l, 1))); return 0 },
	}
	const radiansPerDegree = math.Pi / 180
	for name, f := range map[string]func(float64) float64{
		"abs": math.Abs, "ceil": math.Ceil, "floor": math.Floor, "sqrt": math.Sqrt, "exp": math.Exp, "log": math.Log, "log10": log10,
		"sin": math.Sin, "cos": math.Cos, "tan": math.Tan, "asin": math.Asin, "acos": math.Acos, "atan": math.Atan,
		"sinh": math.Sinh, "cosh": math.Cosh, "tanh": math.Tanh,
		"deg": func(x float64) float64 { return x / radiansPerDegree },
		"rad": func(x float64) float64 { return x * radiansPerDegree },
	} {
		functions[name] = func(l *lua.LState) int { return push(l, f(number(l, 1))) }
	}
	for name, f := range map[string]func(a, b float64) float64{"atan2": math.Atan2, "pow": math.Pow, "fmod": math.Mod, "mod": math.Mod} {
		functions[name] = func(l *lua.LState) int { return push(l, f(number(l, 1), number(l, 2))) }
	}
	t := s.AddLibrary("math", functions)
	t.RawSetString("pi", lua.LNumber(math.Pi))
	t.RawSetString("huge", lua.LNumber(math.Inf(1)))
}

// log10 is exact for powers of ten, which scripts use to count digits. math.Log10 is not.
func log10(x float64) float64 {
	result := math.Log10(x)
	if whole := math.Round(result); math.Abs(whole) < 400 && math.Pow10(int(whole)) == x {
		return whole
	}
	return result
}

func (s *Sandbox) randomNumber(l *lua.LState) float64 {
	r := float64(s.random.next()%math.MaxInt32) / math.MaxInt32
	low, n := 1, l.GetTop()
	switch n {
	case 0:
		return r
	case 1:
	case 2:
		low = integer(l, 1)
	default:
		l.RaiseError("wrong number of arguments")
	}
	high := integer(l, n)
	if low > high {
		l.ArgError(n, "interval is empty")
	}
	return math.Floor(r*(float64(high)-float64(low)+1)) + float64(low)
}

// rand48 is the generator of POSIX's lrand48. Redis uses it too, so a seed gives the same numbers.
type rand48 struct{ state uint64 }

func (r *rand48) seed(n int32) { r.state = uint64(uint32(n))<<16 | 0x330e }

func (r *rand48) next() uint32 {
	r.state = (r.state*0x5deece66d + 0xb) & (1<<48 - 1)
	return uint32(r.state >> 17)
}

// reseed gives the generator a state that no script has chosen.
func (r *rand48) reseed() { r.state = rand.Uint64() } //nolint:gosec // as in Redis, these numbers are not for secrets
