package sandbox

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	lua "github.com/yuin/gopher-lua"
)

// maxProtected limits how deep calls of pcall and xpcall may be nested, as in Lua.
const maxProtected = 200

// pcall implements Lua's pcall. Like Redis, it returns the text of an error from a Redis command,
// not the table that contains the text.
func (s *Sandbox) pcall(l *lua.LState) int {
	l.CheckAny(1)
	if err := s.callProtected(l); err != nil {
		l.Push(lua.LFalse)
		l.Push(ErrorText(ErrorValue(err)))
		return 2
	}
	l.Insert(lua.LTrue, 1)
	return l.GetTop()
}

// xpcall implements Lua's xpcall. The handler runs after the failed function has ended. A script
// cannot notice that, because it has no library "debug".
func (s *Sandbox) xpcall(l *lua.LState) int {
	l.CheckFunction(1)
	handler := l.CheckFunction(2)
	l.SetTop(1)
	err := s.callProtected(l)
	if err == nil {
		l.Insert(lua.LTrue, 1)
		return l.GetTop()
	}
	l.Push(handler)
	l.Push(ErrorValue(err))
	if err := s.callProtected(l); err != nil {
		l.Push(ErrorValue(err))
	}
	l.SetTop(1)
	l.Insert(lua.LFalse, 1)
	return 2
}

// callProtected calls the first value on the stack of l, with the others as its arguments. It
// replaces them by the results, or by nothing after an error.
//
// The function runs on a stack of its own. At an error, gopher-lua v1.1.2 closes the upvalues of
// the whole stack, also those of the functions that continue. A function would then no longer share
// its local variables with the functions that it has defined.
func (s *Sandbox) callProtected(l *lua.LState) error {
	if s.protected == maxProtected {
		l.RaiseError("stack overflow")
	}
	s.protected++
	inner := s.spare
	if inner == nil || s.protected > 1 {
		// Deeper stacks are smaller, so that all of them together fit into a goroutine's stack.
		inner = newState(maxCalls / s.protected)
		inner.G, inner.Env = l.G, l.Env
	}
	if s.protected == 1 {
		s.spare = inner
	}
	inner.SetContext(s.meter)
	s.stacks = append(s.stacks, inner)
	defer func() {
		s.protected--
		s.stacks = slices.Delete(s.stacks, len(s.stacks)-1, len(s.stacks))
		inner.SetTop(0)
		inner.RemoveContext()
	}()
	f, _ := l.Get(1).(*lua.LFunction)
	l.XMoveTo(inner, l.GetTop())
	err := s.Try(inner, lua.MultRet)
	inner.XMoveTo(l, inner.GetTop())
	if api, ok := errors.AsType[*lua.ApiError](err); ok && f != nil && f.IsG {
		// The error of a built-in function has no line here, but still the space after the line.
		if message, ok := api.Object.(lua.LString); ok {
			api.Object = lua.LString(strings.TrimPrefix(string(message), " "))
		}
	}
	return err
}

// Try calls the first value on the stack of l, with the others as its arguments, and catches
// errors.
func (s *Sandbox) Try(l *lua.LState, results int) error {
	l.Insert(s.untraced, 1)
	return l.PCall(l.GetTop()-1, results, nil)
}

// untraced calls its first argument with the others. It gives an error the line as its only trace.
// Otherwise the interpreter would describe every call on the stack, which can take gigabytes.
func untraced(l *lua.LState) int {
	defer func() {
		reason := recover()
		if reason == nil {
			return
		}
		err, ok := reason.(*lua.ApiError)
		if !ok {
			err = &lua.ApiError{Type: lua.ApiErrorPanic, Object: lua.LString(fmt.Sprint(reason))}
		}
		err.StackTrace = " "
		for level := 0; level < 3 && !strings.Contains(err.StackTrace, chunkPrefix); level++ {
			err.StackTrace += l.Where(level)
		}
		panic(err)
	}()
	l.Call(l.GetTop()-1, lua.MultRet)
	return l.GetTop()
}
