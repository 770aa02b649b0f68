package sandbox

// The interpreter keeps every element with a positive integer key in an array, and fills the array
// up to that key. So t[3000000] = 1 would take 48 MB. Here an array grows only at its end, and an
// element beyond the end goes into the table's map, as in Lua. The interpreter would not look for
// it there. So every access whose key may be a number comes through this file (rewrite.go).

import (
	"iter"
	"math"
	"reflect"

	lua "github.com/yuin/gopher-lua"
)

// maxMetaChain limits how many tables an access follows through __index or __newindex, as in Lua.
const maxMetaChain = 100

// LState.NewTable makes room for 32 elements and 32 fields, which takes 3 KB. Other tables get room
// for up to MaxPresized elements before the meter has counted these, or for fewFields.
const (
	MaxPresized = 32
	fewFields   = 8
)

// arraySize returns the size of a table's array, including the nils at its end. The interpreter has
// no method for it. The array is the second field of a table.
func arraySize(t *lua.LTable) int { return reflect.ValueOf(t).Elem().Field(1).Len() }

func rawGet(t *lua.LTable, key lua.LValue) lua.LValue {
	v := t.RawGet(key)
	if v == lua.LNil && key.Type() == lua.LTNumber {
		return t.RawGetH(key)
	}
	return v
}

// Item returns t[i], also if the table keeps it outside of its array.
func Item(t *lua.LTable, i int) lua.LValue {
	if v := t.RawGetInt(i); v != lua.LNil {
		return v
	}
	return t.RawGetH(lua.LNumber(i))
}

// RawSet sets t[key]. It keeps this invariant: no key in the map is within the array, or directly
// behind it.
func RawSet(t *lua.LTable, key, v lua.LValue) {
	n, isNumber := key.(lua.LNumber)
	switch f := float64(n); {
	case key == lua.LNil:
		Fail("table index is nil")
	case math.IsNaN(f):
		Fail("table index is NaN")
	case isNumber && f >= 1 && f < float64(lua.MaxArrayIndex) && f == math.Floor(f):
		setItem(t, int(f), v)
	default:
		t.RawSetH(key, v)
	}
}

func setItem(t *lua.LTable, i int, v lua.LValue) {
	switch size := arraySize(t); {
	case i >= 1 && i <= size:
		t.RawSetInt(i, v)
	case i == size+1: // also for nil, so that a list that is filled in order keeps its length across a hole
		for { // the elements that follow move from the map to the array
			t.RawSetInt(i, v)
			i++
			v = t.RawGetH(lua.LNumber(i))
			if v == lua.LNil {
				return
			}
			t.RawSetH(lua.LNumber(i), lua.LNil)
		}
	default:
		if size == 0 { // LTable.Next finds its place in the map only if there is an array
			t.Append(lua.LTrue)
			t.Remove(1)
		}
		t.RawSetH(lua.LNumber(i), v)
	}
}

// length returns an index whose element is followed by nil. It searches as Lua does.
func length(t *lua.LTable) int {
	found, missing := 0, arraySize(t)
	if missing == 0 || t.RawGetInt(missing) != lua.LNil {
		return missing
	}
	for missing-found > 1 {
		if middle := (found + missing) / 2; t.RawGetInt(middle) == lua.LNil {
			missing = middle
		} else {
			found = middle
		}
	}
	return found
}

// All yields the keys and values of a table. It looks at the clock for each, because finding the
// next key passes all keys that were ever deleted.
func (s *Sandbox) All(t *lua.LTable) iter.Seq2[lua.LValue, lua.LValue] {
	return func(yield func(key, value lua.LValue) bool) {
		for key, value := t.Next(lua.LNil); ; key, value = t.Next(key) {
			s.meter.check()
			if key == lua.LNil || !yield(key, value) {
				return
			}
		}
	}
}

// getField implements t[k].
func getField(l *lua.LState) int {
	l.Push(index(l, l.Get(1), l.Get(2)))
	return 1
}

func index(l *lua.LState, object, key lua.LValue) lua.LValue {
	for range maxMetaChain {
		t, isTable := object.(*lua.LTable)
		if isTable {
			if v := rawGet(t, key); v != lua.LNil || t.Metatable == lua.LNil {
				return v
			}
		}
		switch handler := l.GetMetaField(object, "__index"); {
		case handler.Type() == lua.LTFunction:
			return callOne(l, handler, object, key)
		case handler != lua.LNil:
			object = handler
		case isTable:
			return lua.LNil
		default:
			Fail("attempt to index a %s value", object.Type())
		}
	}
	panic(luaError("loop in gettable"))
}

// setField implements t[k] = v.
func setField(l *lua.LState) int {
	object, key, v := l.Get(1), l.Get(2), l.Get(3)
	for range maxMetaChain {
		t, isTable := object.(*lua.LTable)
		handler := lua.LNil
		if !isTable || (t.Metatable != lua.LNil && rawGet(t, key) == lua.LNil) {
			handler = l.GetMetaField(object, "__newindex")
		}
		switch {
		case handler.Type() == lua.LTFunction:
			callOne(l, handler, object, key, v)
			return 0
		case handler != lua.LNil:
			object = handler
		case isTable:
			RawSet(t, key, v)
			return 0
		default:
			Fail("attempt to index a %s value", object.Type())
		}
	}
	panic(luaError("loop in settable"))
}

// callOne calls a function and returns its first result.
func callOne(l *lua.LState, f lua.LValue, args ...lua.LValue) lua.LValue {
	l.Push(f)
	for _, arg := range args {
		l.Push(arg)
	}
	l.Call(len(args), 1)
	v := l.Get(-1)
	l.Pop(1)
	return v
}

// lengthOf implements #v. As in Lua 5.1, tables have no metamethod for it.
func lengthOf(l *lua.LState) int {
	switch v := l.Get(1).(type) {
	case lua.LString:
		l.Push(lua.LNumber(len(v)))
	case *lua.LTable:
		l.Push(lua.LNumber(length(v)))
	default:
		Fail("attempt to get length of a %s value", v.Type())
	}
	return 1
}

// wrapKey hides a number that is a key in a constructor, until finishTable stores its value.
func wrapKey(l *lua.LState) int {
	if n, ok := l.Get(1).(lua.LNumber); ok {
		l.Push(&lua.LUserData{Value: n})
	}
	return 1
}

// finishTable completes the result of a constructor. Further arguments are its last items.
func (s *Sandbox) finishTable(l *lua.LState) int {
	t := l.CheckTable(1)
	for i := 2; i <= l.GetTop(); i++ {
		t.RawSetInt(arraySize(t)+1, l.Get(i))
	}
	items, done := arraySize(t), l.CreateTable(arraySize(t), 0) // a new table, because a map never forgets a key
	for i := 1; i <= items; i++ {
		done.RawSetInt(i, t.RawGetInt(i))
	}
	for key, value := range s.All(t) {
		if wrapped, ok := key.(*lua.LUserData); ok && wrapped != jsonNull {
			key, _ = wrapped.Value.(lua.LValue)
		}
		if n, ok := key.(lua.LNumber); !ok || n > lua.LNumber(items) || rawGet(done, key) == lua.LNil { // items win, as in Lua
			RawSet(done, key, value)
		}
	}
	l.Push(done)
	return 1
}
