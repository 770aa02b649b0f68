// Package sandbox runs Lua 5.1 within limits of time and memory. It knows nothing of commands.
//
//	code, err := sandbox.Compile("return 1 + 1")
//	box, meter := sandbox.New(), new(sandbox.Meter)
//	defer meter.Start(budget).Stop()
//	box.Begin(meter)
//	defer box.End()
//	f, err := box.Load(code)
//	box.State.Push(f)
//	err = box.Try(box.State, 1) // the result is on the stack
//
// The interpreter is gopher-lua. Some of its instructions and functions can take any time and
// memory. This package replaces them by code that keeps to the limits of a script (meter.go): the
// operator ".." (rewrite.go), strings and patterns (strings.go, pattern.go), and tables
// (tables.go). Its compiler cannot be stopped either, so scripts are measured first (compile.go).
//
// A function that scripts call raises an error by a panic: with a PlainError, or through Fail.
package sandbox

import (
	"errors"

	lua "github.com/yuin/gopher-lua"
)

const (
	// maxUnpacked is how many values fit on the stack, as in Lua.
	maxUnpacked = 8000
	registry    = 1 << 10 // initial size of the stack
	maxRegistry = 1 << 16
	maxCalls    = 4096
	// maxNested limits functions that call back into Lua, such as gsub. Lua's limit is 200.
	maxNested = 250
)

// Sandbox is an interpreter for one script at a time. Scripts cannot change its globals and
// libraries, so nothing of a script survives. A sandbox should be reused, because creating one
// takes longer than most scripts.
type Sandbox struct {
	State   *lua.LState
	Globals *lua.LTable // the table behind env

	meter   *Meter      // of the running script
	env     *lua.LTable // what a script sees as _G: an empty, protected table
	behind  map[*lua.LTable]*lua.LTable
	missing string // the last name that was not found in a library; see NoteMissing

	operators []*lua.LFunction // in the order of operatorNames
	untraced  *lua.LFunction
	nested    int // how many functions of this package are running
	random    rand48
	json      jsonSettings

	stacks    []*lua.LState // State, and those of the calls of callProtected that are running
	protected int           // how many calls of callProtected are running
	spare     *lua.LState   // the stack for the outermost of these calls; nil until it is needed
}

// New returns a sandbox with Lua's libraries, and with bit, cjson, cmsgpack and struct.
func New() *Sandbox {
	l := newState(maxCalls)
	s := &Sandbox{State: l, stacks: []*lua.LState{l}, Globals: l.NewTable(), behind: map[*lua.LTable]*lua.LTable{}}
	for _, f := range []lua.LGFunction{s.concatenate, operator("__mod", modulo), getField, setField, lengthOf, wrapKey, s.finishTable} {
		s.operators = append(s.operators, l.NewFunction(s.guarded(f)))
	}
	s.untraced = l.NewFunction(untraced)
	undefined := s.Table(map[string]lua.LGFunction{"__index": func(l *lua.LState) int {
		l.RaiseError("Script attempted to access nonexistent global variable '%s'", lua.LVAsString(l.Get(2)))
		return 0
	}})
	s.env, s.Globals.Metatable = s.Protect(s.Globals), undefined
	ofEnv, _ := s.env.Metatable.(*lua.LTable)
	ofEnv.RawSetString("__metatable", s.Protect(undefined))
	s.addBase()
	s.AddLibrary("string", s.stringFunctions())
	s.AddLibrary("table", s.tableFunctions())
	s.addMath()
	s.AddLibrary("bit", bitFunctions())
	s.AddLibrary("cjson", s.jsonFunctions()).RawSetString("null", jsonNull)
	s.AddLibrary("cmsgpack", s.msgpackFunctions())
	s.AddLibrary("struct", s.structFunctions())
	s.NoteMissing(s.AddLibrary("os", map[string]lua.LGFunction{"clock": s.clock}))
	strings, _ := s.Globals.RawGetString("string").(*lua.LTable)
	meta := l.NewTable()
	meta.RawSetString("__index", strings)
	s.addArithmetic(meta)
	meta.RawSetString("__metatable", s.Protect(meta))
	l.SetMetatable(lua.LString(""), meta)
	uncallable := s.Table(map[string]lua.LGFunction{"__call": s.refuseCall})
	for _, v := range []lua.LValue{lua.LNil, lua.LFalse, lua.LNumber(0)} {
		l.SetMetatable(v, uncallable)
	}
	return s
}

// Begin prepares the sandbox for a script that m measures. If m stops the script, the sandbox is in
// an unknown state, and must not be used again.
func (s *Sandbox) Begin(m *Meter) {
	m.box = s
	s.meter = m
	s.json = defaultJSON
	s.missing = ""
	s.random.reseed()
	s.State.SetContext(m)
}

// End drops all that the script has left: its stack, and the globals KEYS and ARGV.
func (s *Sandbox) End() {
	s.meter = nil
	s.State.SetTop(0)
	s.Globals.RawSetString("KEYS", lua.LNil)
	s.Globals.RawSetString("ARGV", lua.LNil)
}

// ShowGlobals makes scripts read their globals from t. At first they read them from s.Globals.
func (s *Sandbox) ShowGlobals(t *lua.LTable) {
	ofEnv, _ := s.env.Metatable.(*lua.LTable)
	ofEnv.RawSetString("__index", t)
}

// newState returns an empty interpreter whose stack has room for the given number of calls.
func newState(calls int) *lua.LState {
	return lua.NewState(lua.Options{
		SkipOpenLibs: true, CallStackSize: calls, MinimizeStackMemory: true,
		RegistrySize: registry, RegistryMaxSize: maxRegistry, RegistryGrowStep: registry,
	})
}

// guarded wraps every function that a script can call. It counts the call as a step, and converts a
// panic of the function into a Lua error.
func (s *Sandbox) guarded(f lua.LGFunction) lua.LGFunction {
	return func(l *lua.LState) int {
		s.nested++
		defer func() {
			s.nested--
			if reason := recover(); reason != nil {
				s.meter.raise(l, reason)
			}
		}()
		s.meter.Step()
		if s.nested > maxNested {
			panic(PlainError("C stack overflow"))
		}
		return f(l)
	}
}

// Table returns a table of functions that keep to the limits of the running script.
func (s *Sandbox) Table(functions map[string]lua.LGFunction) *lua.LTable {
	t := s.State.NewTable()
	for name, f := range functions {
		t.RawSetString(name, s.State.NewFunction(s.guarded(f)))
	}
	return t
}

// AddLibrary adds a protected library, and returns the table behind it.
func (s *Sandbox) AddLibrary(name string, functions map[string]lua.LGFunction) *lua.LTable {
	t := s.Table(functions)
	s.Globals.RawSetString(name, s.Protect(t))
	return t
}

// Protect returns a read-only view of t.
func (s *Sandbox) Protect(t *lua.LTable) *lua.LTable {
	front, meta := s.State.NewTable(), s.State.NewTable()
	s.behind[front] = t
	meta.RawSetString("__index", t)
	meta.RawSetString("__newindex", s.State.NewFunction(refuseChange))
	meta.RawSetString("__metatable", lua.LFalse)
	front.Metatable = meta
	return front
}

// clock is os.clock. It counts the seconds since the script began.
func (s *Sandbox) clock(l *lua.LState) int {
	l.Push(lua.LNumber(s.meter.Elapsed().Seconds()))
	return 1
}

// NoteMissing makes the error name the function if a script calls one that library lacks.
func (s *Sandbox) NoteMissing(library *lua.LTable) {
	library.Metatable = s.Table(map[string]lua.LGFunction{"__index": func(l *lua.LState) int {
		s.missing = lua.LVAsString(l.Get(2))
		return 0
	}})
}

// refuseCall names the type of the value, which the interpreter's own error does not.
func (s *Sandbox) refuseCall(l *lua.LState) int {
	if frame, ok := l.GetStack(0); ok && s.missing != "" && l.Get(1) == lua.LNil {
		if _, err := l.GetInfo("n", frame, nil); err == nil && frame.Name == s.missing {
			l.RaiseError("attempt to call field '%s' (a nil value)", s.missing)
		}
	}
	l.RaiseError("attempt to call a %s value", l.Get(1).Type())
	return 0
}

// getMetatable hides the metatable that has refuseCall.
func getMetatable(l *lua.LState) int {
	switch v := l.CheckAny(1); v.Type() {
	case lua.LTNil, lua.LTBool, lua.LTNumber:
		l.Push(lua.LNil)
	default:
		l.Push(l.GetMetatable(v))
	}
	return 1
}

func refuseChange(l *lua.LState) int {
	l.RaiseError("Attempt to modify a readonly table")
	return 0
}

// changeable(l, i) returns the table in argument i, and fails if the table is protected.
func (s *Sandbox) changeable(l *lua.LState, i int) *lua.LTable {
	t := l.CheckTable(i)
	if _, ok := s.behind[t]; ok {
		panic(PlainError("Attempt to modify a readonly table"))
	}
	return t
}

// readable(l, i) returns the table in argument i. If this table is protected, it returns the one
// behind it.
func (s *Sandbox) readable(l *lua.LState, i int) *lua.LTable {
	t := l.CheckTable(i)
	if behind, ok := s.behind[t]; ok {
		return behind
	}
	return t
}

// Load creates a function from the result of Compile.
func (s *Sandbox) Load(proto *lua.FunctionProto) (*lua.LFunction, error) {
	s.State.Push(s.State.NewFunctionFromProto(proto))
	for _, f := range s.operators {
		s.State.Push(f)
	}
	if err := s.State.PCall(len(s.operators), 1, nil); err != nil {
		return nil, err
	}
	f, ok := s.State.Get(-1).(*lua.LFunction)
	s.State.Pop(1)
	if !ok {
		return nil, errors.New("the script is no function")
	}
	f.Env = s.env
	return f, nil
}
