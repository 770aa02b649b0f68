package sandbox

import (
	"errors"
	"strings"

	lua "github.com/yuin/gopher-lua"
)

// addBase adds Lua's base functions, as far as Redis has them.
func (s *Sandbox) addBase() {
	l := s.State
	s.Globals.RawSetString("_VERSION", lua.LString(lua.LuaVersion))
	s.Globals.RawSetString("_G", s.env)
	next := l.NewFunction(s.guarded(s.next))
	s.Globals.RawSetString("next", next)
	nextItem := l.NewFunction(s.guarded(nextItem))
	for name, f := range map[string]lua.LGFunction{
		"ipairs": func(l *lua.LState) int {
			t := l.CheckTable(1)
			l.Push(nextItem)
			l.Push(t)
			l.Push(lua.LNumber(0))
			return 3
		},
		"type":     func(l *lua.LState) int { l.Push(lua.LString(l.CheckAny(1).Type().String())); return 1 },
		"rawequal": func(l *lua.LState) int { l.Push(lua.LBool(l.CheckAny(1) == l.CheckAny(2))); return 1 },
		"select":   selectValues,
		"gcinfo":   func(l *lua.LState) int { l.Push(lua.LNumber(1)); return 1 },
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
		"loadstring":     func(l *lua.LState) int { return s.loadSource(l, StringArg(l, 1)) },
		"pcall":          s.pcall,
		"xpcall":         s.xpcall,
		"tostring":       s.tostring,
		"tonumber":       tonumber,
		"unpack":         s.unpack,
		"getmetatable":   getMetatable,
		"setmetatable":   s.setMetatable,
		"rawget":         func(l *lua.LState) int { l.Push(rawGet(s.readable(l, 1), l.CheckAny(2))); return 1 },
		"rawset":         s.rawSet,
		"collectgarbage": collectGarbage,
	} {
		s.Globals.RawSetString(name, l.NewFunction(s.guarded(f)))
	}
}

// StringArg returns argument i, which may be a number.
func StringArg(l *lua.LState, i int) string {
	s, ok := Text(l.Get(i))
	if !ok {
		l.TypeError(i, lua.LTString)
	}
	return s
}

// optionalString is like stringArg, but has a default for a missing argument.
func optionalString(l *lua.LState, i int, otherwise string) string {
	if l.Get(i) == lua.LNil {
		return otherwise
	}
	return StringArg(l, i)
}

// nextItem is the iterator of ipairs.
func nextItem(l *lua.LState) int {
	i := lua.LNumber(integer(l, 2) + 1)
	v := rawGet(l.CheckTable(1), i)
	if v == lua.LNil {
		return 0
	}
	l.Push(i)
	l.Push(v)
	return 2
}

// collectGarbage does nothing, because a script has no heap of its own.
func collectGarbage(l *lua.LState) int {
	switch optionalString(l, 1, "collect") {
	case "count":
		l.Push(lua.LNumber(1))
	case "step":
		l.Push(lua.LTrue)
	default:
		l.Push(lua.LNumber(0))
	}
	return 1
}

func selectValues(l *lua.LState) int {
	n := l.GetTop()
	if word, ok := l.Get(1).(lua.LString); ok && strings.HasPrefix(string(word), "#") {
		l.Push(lua.LNumber(n - 1))
		return 1
	}
	i := integer(l, 1)
	if i < 0 {
		i += n
	}
	if i < 1 {
		l.ArgError(1, "index out of range")
	}
	return max(n-i, 0)
}

func assert(l *lua.LState) int {
	if !lua.LVAsBool(l.CheckAny(1)) {
		l.Error(lua.LString(optionalString(l, 2, "assertion failed!")), 1)
	}
	return l.GetTop()
}

func raise(l *lua.LState) int {
	v := l.Get(1)
	level := optional(l, 2, 1)
	if message, ok := Text(v); ok && level > 0 {
		meterOf(l).Allocate(len(message))
		if level > 1 { // the interpreter counts levels differently
			if place := l.Where(level); strings.HasPrefix(place, chunkPrefix) {
				message = place + " " + message
			}
			level = 0
		}
		v = lua.LString(message)
	}
	l.Error(v, level)
	return 0
}

// loadPieces implements Lua's load. Its argument is a function that returns the next piece of the
// source at each call, and nothing at the end.
func (s *Sandbox) loadPieces(l *lua.LState) int {
	f := l.CheckFunction(1)
	var source strings.Builder
	for {
		l.Push(f)
		l.Call(0, 1)
		piece, _ := Text(l.Get(-1))
		l.Pop(1)
		if piece == "" || source.Len() > maxScriptBytes {
			return s.loadSource(l, source.String())
		}
		s.meter.Allocate(len(piece))
		source.WriteString(piece)
	}
}

func (s *Sandbox) setMetatable(l *lua.LState) int {
	t := s.changeable(l, 1)
	l.CheckTypes(2, lua.LTNil, lua.LTTable)
	if old, ok := t.Metatable.(*lua.LTable); ok && old.RawGetString("__metatable") != lua.LNil {
		l.RaiseError("cannot change a protected metatable")
	}
	t.Metatable = l.Get(2)
	l.Push(t)
	return 1
}

func (s *Sandbox) rawSet(l *lua.LState) int {
	t := s.changeable(l, 1)
	RawSet(t, l.CheckAny(2), l.CheckAny(3))
	l.Push(t)
	return 1
}

func (s *Sandbox) next(l *lua.LState) int {
	key, value := s.readable(l, 1).Next(l.Get(2))
	l.Push(key)
	if key == lua.LNil {
		return 1
	}
	l.Push(value)
	return 2
}

// ErrorValue returns the value that a script has raised, given the error of Try.
func ErrorValue(err error) lua.LValue {
	if api, ok := errors.AsType[*lua.ApiError](err); ok && api.Object != nil {
		return api.Object
	}
	return lua.LString(err.Error())
}

// ErrorText returns the text of a table like {err = text}, and any other value unchanged.
func ErrorText(v lua.LValue) lua.LValue {
	if t, ok := v.(*lua.LTable); ok {
		if text, ok := t.RawGetString("err").(lua.LString); ok {
			return text
		}
	}
	return v
}

func (s *Sandbox) tostring(l *lua.LState) int {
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
		return FormatNumber(float64(n), 14)
	}
	if v == jsonNull {
		return "userdata: (nil)"
	}
	return v.String()
}

// Text returns a string or number as a string.
func Text(v lua.LValue) (string, bool) {
	switch v := v.(type) {
	case lua.LString:
		return string(v), true
	case lua.LNumber:
		return display(v), true
	}
	return "", false
}

// concatenate is the operator "..", for two or more operands.
func (s *Sandbox) concatenate(l *lua.LState) int {
	n := l.GetTop()
	parts, size := make([]string, 0, 8), 0 // of a constant size, so that it stays on the stack
	for i := 1; i <= n; i++ {
		part, ok := Text(l.Get(i))
		if !ok {
			return s.concatenateObjects(l, n)
		}
		parts = append(parts, part)
		size += len(part)
	}
	s.meter.Allocate(size)
	l.Push(lua.LString(strings.Join(parts, "")))
	return 1
}

// concatenateObjects is concatenate for operands with a metamethod. It works from right to left.
func (s *Sandbox) concatenateObjects(l *lua.LState, n int) int {
	right := l.Get(n)
	for i := n - 1; i >= 1; i-- {
		left := l.Get(i)
		a, ok1 := Text(left)
		b, ok2 := Text(right)
		if ok1 && ok2 {
			s.meter.Allocate(len(a) + len(b))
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

func (s *Sandbox) unpack(l *lua.LState) int {
	t := l.CheckTable(1)
	from, to := optional(l, 2, 1), optional(l, 3, length(t))
	if to < from {
		return 0
	}
	if to-from >= maxUnpacked || to-from < 0 {
		l.RaiseError("too many results to unpack")
	}
	for i := range to - from + 1 {
		l.Push(Item(t, from+i))
	}
	return to - from + 1
}

func (s *Sandbox) loadSource(l *lua.LState, source string) int {
	s.meter.Allocate(100 * min(len(source), maxScriptBytes))
	proto, err := compile(source, s.meter)
	if err == nil {
		var f *lua.LFunction
		f, err = s.Load(proto)
		if err == nil {
			l.Push(f)
			return 1
		}
	}
	l.Push(lua.LNil)
	l.Push(lua.LString(err.Error()))
	return 2
}
