package sandbox

import (
	"strings"

	lua "github.com/yuin/gopher-lua"
)

// valueBytes is the size of an element of an array.
const valueBytes = 16

// tableFunctions returns Lua's library "table".
func (s *Sandbox) tableFunctions() map[string]lua.LGFunction {
	return map[string]lua.LGFunction{
		"concat": s.tableConcat,
		"sort":   s.tableSort,
		"insert": s.tableInsert,
		"remove": s.tableRemove,
		"getn":   func(l *lua.LState) int { l.Push(lua.LNumber(length(l.CheckTable(1)))); return 1 },
		"maxn": func(l *lua.LState) int {
			highest := lua.LNumber(0)
			for key := range s.All(l.CheckTable(1)) {
				if n, ok := key.(lua.LNumber); ok {
					highest = max(highest, n)
				}
			}
			l.Push(highest)
			return 1
		},
		"foreach": func(l *lua.LState) int {
			t, f := l.CheckTable(1), l.CheckFunction(2)
			for key, value := range s.All(t) {
				if result := callOne(l, f, key, value); result != lua.LNil {
					l.Push(result)
					return 1
				}
			}
			return 0
		},
		"foreachi": func(l *lua.LState) int {
			t, f := l.CheckTable(1), l.CheckFunction(2)
			for i := range length(t) {
				s.meter.check()
				if result := callOne(l, f, lua.LNumber(i+1), Item(t, i+1)); result != lua.LNil {
					l.Push(result)
					return 1
				}
			}
			return 0
		},
	}
}

func (s *Sandbox) tableInsert(l *lua.LState) int {
	t := s.changeable(l, 1)
	switch l.GetTop() {
	case 2:
		setItem(t, length(t)+1, l.Get(2))
	case 3:
		at := integer(l, 2)
		n := length(t)
		for i := n; i >= at; i-- {
			s.meter.read(valueBytes)
			if i >= 1 && i < n {
				t.RawSetInt(i+1, t.RawGetInt(i)) // both are in the array
			} else {
				s.meter.Step()
				setItem(t, i+1, Item(t, i))
			}
		}
		setItem(t, at, l.Get(3))
	default:
		l.RaiseError("wrong number of arguments to 'insert'")
	}
	return 0
}

func (s *Sandbox) tableRemove(l *lua.LState) int {
	t := s.changeable(l, 1)
	n := length(t)
	at := optional(l, 2, n)
	if at < 1 || at > n {
		return 0
	}
	l.Push(t.RawGetInt(at))
	for ; at < n; at++ {
		s.meter.read(valueBytes)
		t.RawSetInt(at, t.RawGetInt(at+1))
	}
	t.RawSetInt(n, lua.LNil)
	return 1
}

func (s *Sandbox) tableConcat(l *lua.LState) int {
	t, separator := l.CheckTable(1), optionalString(l, 2, "")
	from, to := optional(l, 3, 1), optional(l, 4, length(t))
	var b strings.Builder
	for i := from; i <= to; i++ {
		s.meter.Step()
		part, ok := Text(Item(t, i))
		if !ok {
			l.RaiseError("invalid value (%s) at index %d in table for 'concat'", Item(t, i).Type(), i)
		}
		s.meter.Grow(b.Len(), len(part)+len(separator))
		b.WriteString(part)
		if i < to {
			b.WriteString(separator)
		}
	}
	l.Push(lua.LString(b.String()))
	return 1
}

// tableSort replaces the interpreter's function, which cannot be stopped.
func (s *Sandbox) tableSort(l *lua.LState) int {
	t, by := s.changeable(l, 1), l.OptFunction(2, nil)
	s.meter.Allocate(valueBytes * length(t))
	values := make([]lua.LValue, length(t))
	for i := range values {
		values[i] = t.RawGetInt(i + 1)
	}
	quicksort(values, func(x, y lua.LValue) bool {
		a, _ := x.(lua.LString)
		s.meter.read(stepEffort + len(a))
		if by != nil {
			return lua.LVAsBool(callOne(l, by, x, y))
		}
		if b, ok := y.(lua.LString); ok && x.Type() == lua.LTString {
			return a < b // the interpreter compares byte by byte
		}
		return l.LessThan(x, y)
	})
	for i, v := range values {
		t.RawSetInt(i+1, v)
	}
	return 0
}

// quicksort chooses its pivots as Lua 5.1 does, so that equal elements end in the same order as in
// Redis. It recurses into the smaller part only.
func quicksort(v []lua.LValue, less func(a, b lua.LValue) bool) {
	for len(v) > 1 {
		orderThree(v, less)
		if len(v) <= 3 {
			return
		}
		at := partition(v, less)
		smaller, larger := v[:at], v[at+1:]
		if len(smaller) >= len(larger) {
			smaller, larger = larger, smaller
		}
		quicksort(smaller, less)
		v = larger
	}
}

// orderThree sorts the first, the middle and the last element.
func orderThree(v []lua.LValue, less func(a, b lua.LValue) bool) {
	last := len(v) - 1
	if less(v[last], v[0]) {
		v[0], v[last] = v[last], v[0]
	}
	switch middle := last / 2; {
	case middle == 0:
	case less(v[middle], v[0]):
		v[0], v[middle] = v[middle], v[0]
	case less(v[last], v[middle]):
		v[last], v[middle] = v[middle], v[last]
	}
}

// partition moves the middle element to its final place, and returns that place.
func partition(v []lua.LValue, less func(a, b lua.LValue) bool) int {
	last := len(v) - 1
	pivot := v[last/2]
	v[last/2], v[last-1] = v[last-1], pivot
	for i, j := 1, last-2; ; i, j = i+1, j-1 {
		for i <= last && less(v[i], pivot) {
			i++
		}
		for j >= 0 && less(pivot, v[j]) {
			j--
		}
		if i > last || j < 0 {
			Fail("invalid order function for sorting")
		}
		if j < i {
			v[i], v[last-1] = v[last-1], v[i]
			return i
		}
		v[i], v[j] = v[j], v[i]
	}
}
