package eval

import (
	"errors"
	"math"
	"sort"
	"strconv"
	"strings"

	lua "github.com/yuin/gopher-lua"
)

const (
	// maxUnpacked is how many values fit on the stack, as in Lua.
	maxUnpacked = 8000
	registry    = 1 << 10 // initial size of the stack
	maxRegistry = 1 << 16
	maxCalls    = 4096
)

// sandbox is an interpreter for one script at a time. Scripts cannot change its globals and
// libraries, so nothing of a script survives. The engine reuses its sandbox, because creating one
// takes longer than most scripts.
type sandbox struct {
	l       *lua.LState
	run     *run
	env     *lua.LTable // what a script sees as _G: an empty, protected table
	globals *lua.LTable // the table behind env
	behind  map[*lua.LTable]*lua.LTable
	concat  *lua.LFunction

	protected int         // how many calls of callProtected are running
	spare     *lua.LState // the stack for the outermost of these calls; nil until it is needed
}

func newSandbox() *sandbox {
	l := newState(maxCalls)
	s := &sandbox{l: l, globals: l.NewTable(), behind: map[*lua.LTable]*lua.LTable{}}
	s.concat = l.NewFunction(s.guarded(s.concatenate))
	s.env = s.protect(s.globals)
	s.globals.Metatable = s.table(map[string]lua.LGFunction{"__index": func(l *lua.LState) int {
		l.RaiseError("Script attempted to access nonexistent global variable '%s'", lua.LVAsString(l.Get(2)))
		return 0
	}})
	s.addBase()
	s.addLibrary("string", s.stringFunctions())
	s.addLibrary("table", s.tableFunctions())
	s.addLibrary("bit", bitFunctions())
	s.addLibrary("cjson", s.jsonFunctions()).RawSetString("null", jsonNull)
	s.addLibrary("cmsgpack", s.msgpackFunctions())
	s.addLibrary("struct", s.structFunctions())
	s.addRedis()
	strings, _ := s.globals.RawGetString("string").(*lua.LTable)
	meta := l.NewTable()
	meta.RawSetString("__index", strings)
	addArithmetic(l, meta)
	meta.RawSetString("__metatable", s.protect(meta))
	l.SetMetatable(lua.LString(""), meta)
	return s
}

// newState returns an empty interpreter whose stack has room for the given number of calls.
func newState(calls int) *lua.LState {
	return lua.NewState(lua.Options{
		SkipOpenLibs: true, CallStackSize: calls, MinimizeStackMemory: true,
		RegistrySize: registry, RegistryMaxSize: maxRegistry, RegistryGrowStep: registry,
	})
}

// guarded converts a panic of a function of this package into a Lua error.
func (s *sandbox) guarded(f lua.LGFunction) lua.LGFunction {
	return func(l *lua.LState) int {
		defer func() {
			if reason := recover(); reason != nil {
				s.run.raise(l, reason)
			}
		}()
		return f(l)
	}
}

func (s *sandbox) table(functions map[string]lua.LGFunction) *lua.LTable {
	t := s.l.NewTable()
	for name, f := range functions {
		t.RawSetString(name, s.l.NewFunction(s.guarded(f)))
	}
	return t
}

// addLibrary adds a protected library, and returns the table behind it.
func (s *sandbox) addLibrary(name string, functions map[string]lua.LGFunction) *lua.LTable {
	t := s.table(functions)
	s.globals.RawSetString(name, s.protect(t))
	return t
}

// protect returns a read-only view of t.
func (s *sandbox) protect(t *lua.LTable) *lua.LTable {
	front, meta := s.l.NewTable(), s.l.NewTable()
	s.behind[front] = t
	meta.RawSetString("__index", t)
	meta.RawSetString("__newindex", s.l.NewFunction(refuseChange))
	meta.RawSetString("__metatable", lua.LFalse)
	front.Metatable = meta
	return front
}

func refuseChange(l *lua.LState) int {
	l.RaiseError("Attempt to modify a readonly table")
	return 0
}

// changeable(l, i) returns the table in argument i, and fails if the table is protected.
func (s *sandbox) changeable(l *lua.LState, i int) *lua.LTable {
	t := l.CheckTable(i)
	if _, ok := s.behind[t]; ok {
		panic(plainError("Attempt to modify a readonly table"))
	}
	return t
}

// readable(l, i) returns the table in argument i. If this table is protected, it returns the one
// behind it.
func (s *sandbox) readable(l *lua.LState, i int) *lua.LTable {
	t := l.CheckTable(i)
	if behind, ok := s.behind[t]; ok {
		return behind
	}
	return t
}

// load creates a function from the result of compile.
func (s *sandbox) load(proto *lua.FunctionProto) (*lua.LFunction, error) {
	s.l.Push(s.l.NewFunctionFromProto(proto))
	s.l.Push(s.concat)
	if err := s.l.PCall(1, 1, nil); err != nil {
		return nil, err
	}
	f, ok := s.l.Get(-1).(*lua.LFunction)
	s.l.Pop(1)
	if !ok {
		return nil, errors.New("the script is no function")
	}
	f.Env = s.env
	return f, nil
}

// addBase adds the harmless base functions of the interpreter, and replaces those that are
// dangerous or differ from Lua.
func (s *sandbox) addBase() {
	l := s.l
	for _, open := range []lua.LGFunction{lua.OpenBase, lua.OpenMath} {
		l.Push(l.NewFunction(open))
		l.Call(0, 0)
	}
	original, _ := l.Get(lua.GlobalsIndex).(*lua.LTable)
	for _, name := range []string{"ipairs", "rawequal", "type", "_VERSION"} {
		s.globals.RawSetString(name, original.RawGetString(name))
	}
	math, _ := original.RawGetString("math").(*lua.LTable)
	s.globals.RawSetString("select", l.NewFunction(numeric(1, original.RawGetString("select"))))
	math.ForEach(func(name, f lua.LValue) {
		if f.Type() == lua.LTFunction {
			math.RawSet(name, l.NewFunction(numeric(maxRegistry, f)))
		}
	})
	huge, _ := parseNumber("inf")
	math.RawSetString("huge", lua.LNumber(huge))                                       // the library has the largest finite number
	math.RawSetString("randomseed", l.NewFunction(func(*lua.LState) int { return 0 })) // the whole process shares one generator
	s.globals.RawSetString("math", s.protect(math))
	s.globals.RawSetString("_G", s.env)
	next := l.NewFunction(s.guarded(s.next))
	s.globals.RawSetString("next", next)
	for name, f := range map[string]lua.LGFunction{
		"pairs": func(l *lua.LState) int {
			t := l.CheckTable(1)
			l.Push(next)
			l.Push(t)
			l.Push(lua.LNil)
			return 3
		},
		"assert":         assert,
		"error":          raise,
		"load":           s.loadPieces,
		"loadstring":     func(l *lua.LState) int { return s.loadSource(l, l.CheckString(1)) },
		"pcall":          s.pcall,
		"xpcall":         s.xpcall,
		"tostring":       s.tostring,
		"tonumber":       tonumber,
		"unpack":         s.unpack,
		"getmetatable":   func(l *lua.LState) int { l.Push(l.GetMetatable(l.CheckAny(1))); return 1 },
		"setmetatable":   s.setMetatable,
		"rawget":         func(l *lua.LState) int { l.Push(s.readable(l, 1).RawGet(l.CheckAny(2))); return 1 },
		"rawset":         s.rawSet,
		"collectgarbage": func(l *lua.LState) int { l.Push(lua.LNumber(1)); return 1 }, // a script has no heap of its own
	} {
		s.globals.RawSetString(name, l.NewFunction(s.guarded(f)))
	}
}

// integer returns argument i. As in Lua, the argument may be a string with a number, because KEYS
// and ARGV contain only strings.
func integer(l *lua.LState, i int) int { return int(number(l, i)) }

// optional is like integer, but has a default for a missing argument.
func optional(l *lua.LState, i, otherwise int) int {
	if l.Get(i) == lua.LNil {
		return otherwise
	}
	return integer(l, i)
}

// numeric wraps a Lua function, so that strings with numbers are accepted as its first arguments.
func numeric(numbers int, f lua.LValue) lua.LGFunction {
	original, _ := f.(*lua.LFunction)
	return func(l *lua.LState) int {
		for i := 1; i <= min(numbers, l.GetTop()); i++ {
			if text, ok := l.Get(i).(lua.LString); ok && text != "#" {
				l.Replace(i, lua.LNumber(number(l, i)))
			}
		}
		return original.GFunction(l)
	}
}

func assert(l *lua.LState) int {
	if !l.ToBool(1) {
		l.Error(lua.LString(l.OptString(2, "assertion failed!")), 0)
	}
	return l.GetTop()
}

func raise(l *lua.LState) int {
	v := l.Get(1)
	if v == lua.LNil {
		v = lua.LString("nil")
	}
	l.Error(v, optional(l, 2, 1))
	return 0
}

// loadPieces implements Lua's load. Its argument is a function that returns the next piece of the
// source at each call, and nothing at the end.
func (s *sandbox) loadPieces(l *lua.LState) int {
	f := l.CheckFunction(1)
	var source strings.Builder
	for {
		l.Push(f)
		l.Call(0, 1)
		piece := lua.LVAsString(l.Get(-1))
		if l.Pop(1); piece == "" {
			return s.loadSource(l, source.String())
		}
		s.run.allocate(len(piece))
		source.WriteString(piece)
	}
}

func (s *sandbox) setMetatable(l *lua.LState) int {
	t := s.changeable(l, 1)
	l.CheckTypes(2, lua.LTNil, lua.LTTable)
	if old, ok := t.Metatable.(*lua.LTable); ok && old.RawGetString("__metatable") != lua.LNil {
		l.RaiseError("cannot change a protected metatable")
	}
	t.Metatable = l.Get(2)
	l.Push(t)
	return 1
}

func (s *sandbox) rawSet(l *lua.LState) int {
	t := s.changeable(l, 1)
	if l.CheckAny(2) == lua.LNil {
		l.RaiseError("table index is nil")
	}
	t.RawSet(l.Get(2), l.CheckAny(3))
	l.Push(t)
	return 1
}

func (s *sandbox) next(l *lua.LState) int {
	key, value := s.readable(l, 1).Next(l.Get(2))
	l.Push(key)
	if key == lua.LNil {
		return 1
	}
	l.Push(value)
	return 2
}

func errorValue(err error) lua.LValue {
	if api, ok := errors.AsType[*lua.ApiError](err); ok && api.Object != nil && api.Object != lua.LNil {
		return api.Object
	}
	return lua.LString(err.Error())
}

// errorText returns the text of a table like {err = text}, and any other value unchanged.
func errorText(v lua.LValue) lua.LValue {
	if t, ok := v.(*lua.LTable); ok {
		if text, ok := t.RawGetString("err").(lua.LString); ok {
			return text
		}
	}
	return v
}

func (s *sandbox) tostring(l *lua.LState) int {
	v := l.CheckAny(1)
	if f, ok := l.GetMetaField(v, "__tostring").(*lua.LFunction); ok {
		l.Push(f)
		l.Push(v)
		l.Call(1, 1)
		return 1
	}
	l.Push(lua.LString(display(v)))
	return 1
}

// display formats a value as Lua does.
func display(v lua.LValue) string {
	if n, ok := v.(lua.LNumber); ok {
		return formatNumber(float64(n), 14)
	}
	if v == jsonNull {
		return "userdata: (nil)"
	}
	return v.String()
}

// formatNumber implements C's %.<digits>g.
func formatNumber(f float64, digits int) string {
	switch {
	case math.IsInf(f, 1):
		return "inf"
	case math.IsInf(f, -1):
		return "-inf"
	case math.IsNaN(f):
		return "nan"
	}
	return strconv.FormatFloat(f, 'g', digits, 64)
}

// text returns a string or number as a string.
func text(v lua.LValue) (string, bool) {
	switch v := v.(type) {
	case lua.LString:
		return string(v), true
	case lua.LNumber:
		return display(v), true
	}
	return "", false
}

// concatenate is the operator "..", for two or more operands.
func (s *sandbox) concatenate(l *lua.LState) int {
	n := l.GetTop()
	parts, size := make([]string, n), 0
	for i := n; i >= 1; i-- {
		part, ok := text(l.Get(i))
		if !ok {
			return s.concatenateObjects(l, n)
		}
		parts[i-1] = part
		size += len(part)
	}
	s.run.allocate(size)
	l.Push(lua.LString(strings.Join(parts, "")))
	return 1
}

// concatenateObjects is concatenate for operands with a metamethod. It works from right to left.
func (s *sandbox) concatenateObjects(l *lua.LState, n int) int {
	right := l.Get(n)
	for i := n - 1; i >= 1; i-- {
		left := l.Get(i)
		a, ok1 := text(left)
		b, ok2 := text(right)
		if ok1 && ok2 {
			s.run.allocate(len(a) + len(b))
			right = lua.LString(a + b)
			continue
		}
		f, ok := l.GetMetaField(left, "__concat").(*lua.LFunction)
		if !ok {
			f, ok = l.GetMetaField(right, "__concat").(*lua.LFunction)
		}
		if !ok {
			wrong := left
			if ok1 {
				wrong = right
			}
			l.RaiseError("attempt to concatenate a %s value", wrong.Type())
		}
		l.Push(f)
		l.Push(left)
		l.Push(right)
		l.Call(2, 1)
		right = l.Get(-1)
		l.Pop(1)
	}
	l.Push(right)
	return 1
}

func tonumber(l *lua.LState) int {
	base := optional(l, 2, 10)
	n := lua.LNil
	switch v := l.CheckAny(1).(type) {
	case lua.LNumber:
		n = v
	case lua.LString:
		word := strings.Trim(string(v), spaces)
		if base != 10 {
			if i, err := strconv.ParseInt(word, base, 64); err == nil {
				n = lua.LNumber(i)
			}
		} else if f, ok := parseNumber(word); ok {
			n = lua.LNumber(f)
		}
	}
	l.Push(n)
	return 1
}

// parseNumber accepts what C's strtod accepts, except NaN and hexadecimal fractions.
func parseNumber(word string) (float64, bool) {
	if strings.ContainsAny(word, "_pP") || strings.EqualFold(word, "nan") {
		return 0, false
	}
	if digits := strings.TrimLeft(word, "+-"); len(digits) > 2 && digits[0] == '0' && digits[1]|0x20 == 'x' {
		i, err := strconv.ParseInt(word, 0, 64)
		return float64(i), err == nil
	}
	f, err := strconv.ParseFloat(word, 64)
	if errors.Is(err, strconv.ErrRange) {
		err = nil // an infinite result is not an error
	}
	return f, err == nil
}

func (s *sandbox) unpack(l *lua.LState) int {
	t := l.CheckTable(1)
	from, to := optional(l, 2, 1), optional(l, 3, t.Len())
	if to < from {
		return 0
	}
	if to-from >= maxUnpacked || to-from < 0 {
		l.RaiseError("too many results to unpack")
	}
	for i := from; i <= to; i++ {
		l.Push(t.RawGet(lua.LNumber(i)))
	}
	return to - from + 1
}

func (s *sandbox) loadSource(l *lua.LState, source string) int {
	s.run.allocate(100 * len(source))
	proto, err := compile(source)
	if err == nil {
		var f *lua.LFunction
		if f, err = s.load(proto); err == nil {
			l.Push(f)
			return 1
		}
	}
	l.Push(lua.LNil)
	l.Push(lua.LString(err.Error()))
	return 2
}

func (s *sandbox) tableFunctions() map[string]lua.LGFunction {
	return map[string]lua.LGFunction{
		"concat": s.tableConcat,
		"sort":   s.tableSort,
		"getn":   func(l *lua.LState) int { l.Push(lua.LNumber(l.CheckTable(1).Len())); return 1 },
		"maxn":   func(l *lua.LState) int { l.Push(lua.LNumber(l.CheckTable(1).MaxN())); return 1 },
		"insert": func(l *lua.LState) int {
			t := s.changeable(l, 1)
			switch l.GetTop() {
			case 2:
				t.RawSetInt(t.Len()+1, l.Get(2))
			case 3:
				at := integer(l, 2)
				for i := t.Len(); i >= at; i-- {
					s.run.step()
					t.RawSetInt(i+1, t.RawGetInt(i))
				}
				t.RawSetInt(at, l.Get(3))
			default:
				l.RaiseError("wrong number of arguments to 'insert'")
			}
			return 0
		},
		"remove": func(l *lua.LState) int {
			t := s.changeable(l, 1)
			n := t.Len()
			at := optional(l, 2, n)
			if n == 0 || at < 1 || at > n {
				return 0
			}
			l.Push(t.RawGetInt(at))
			for ; at < n; at++ {
				s.run.step()
				t.RawSetInt(at, t.RawGetInt(at+1))
			}
			t.RawSetInt(n, lua.LNil)
			return 1
		},
		"foreach": func(l *lua.LState) int {
			t, f := l.CheckTable(1), l.CheckFunction(2)
			for key, value := t.Next(lua.LNil); key != lua.LNil; key, value = t.Next(key) {
				l.Push(f)
				l.Push(key)
				l.Push(value)
				l.Call(2, 1)
				if l.Get(-1) != lua.LNil {
					return 1
				}
				l.Pop(1)
			}
			return 0
		},
	}
}

func (s *sandbox) tableConcat(l *lua.LState) int {
	t, separator := l.CheckTable(1), l.OptString(2, "")
	from, to := optional(l, 3, 1), optional(l, 4, t.Len())
	var b strings.Builder
	for i := from; i <= to; i++ {
		s.run.step()
		part, ok := text(t.RawGetInt(i))
		if !ok {
			l.RaiseError("invalid value (%s) at index %d in table for 'concat'", t.RawGetInt(i).Type(), i)
		}
		s.run.allocate(len(part) + len(separator))
		b.WriteString(part)
		if i < to {
			b.WriteString(separator)
		}
	}
	l.Push(lua.LString(b.String()))
	return 1
}

// tableSort replaces the interpreter's function, which cannot be stopped.
func (s *sandbox) tableSort(l *lua.LState) int {
	t, by := s.changeable(l, 1), l.OptFunction(2, nil)
	values := make([]lua.LValue, t.Len())
	for i := range values {
		values[i] = t.RawGetInt(i + 1)
	}
	sort.Slice(values, func(i, j int) bool {
		s.run.step()
		if by == nil {
			return less(l, values[i], values[j])
		}
		l.Push(by)
		l.Push(values[i])
		l.Push(values[j])
		l.Call(2, 1)
		first := lua.LVAsBool(l.Get(-1))
		l.Pop(1)
		return first
	})
	for i, v := range values {
		t.RawSetInt(i+1, v)
	}
	return 0
}

func less(l *lua.LState, a, b lua.LValue) bool {
	switch a := a.(type) {
	case lua.LNumber:
		if b, ok := b.(lua.LNumber); ok {
			return a < b
		}
	case lua.LString:
		if b, ok := b.(lua.LString); ok {
			return a < b
		}
	}
	l.RaiseError("attempt to compare %s with %s", a.Type(), b.Type())
	return false
}
