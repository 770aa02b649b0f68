package eval

import (
	"errors"
	"time"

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

// sandbox is an interpreter for one script at a time. Scripts cannot change its globals and
// libraries, so nothing of a script survives. The engine reuses its sandbox, because creating one
// takes longer than most scripts.
type sandbox struct {
	l       *lua.LState
	run     *run
	env     *lua.LTable // what a script sees as _G: an empty, protected table
	globals *lua.LTable // the table behind env
	behind  map[*lua.LTable]*lua.LTable

	libraryGlobals *lua.LTable   // behind env while the code of a library runs
	registration   *registration // of that code
	missing        string        // the last name that was not found in "redis" or "os"

	operators []*lua.LFunction // in the order of operatorNames
	untraced  *lua.LFunction
	nested    int // how many functions of this package are running
	random    rand48
	json      jsonSettings

	stacks    []*lua.LState // l, and those of the calls of callProtected that are running
	protected int           // how many calls of callProtected are running
	spare     *lua.LState   // the stack for the outermost of these calls; nil until it is needed
}

func newSandbox() *sandbox {
	l := newState(maxCalls)
	s := &sandbox{l: l, stacks: []*lua.LState{l}, globals: l.NewTable(), behind: map[*lua.LTable]*lua.LTable{}}
	for _, f := range []lua.LGFunction{s.concatenate, operator("__mod", modulo), getField, setField, lengthOf, wrapKey, s.finishTable} {
		s.operators = append(s.operators, l.NewFunction(s.guarded(f)))
	}
	s.untraced = l.NewFunction(untraced)
	undefined := s.table(map[string]lua.LGFunction{"__index": func(l *lua.LState) int {
		l.RaiseError("Script attempted to access nonexistent global variable '%s'", lua.LVAsString(l.Get(2)))
		return 0
	}})
	s.env, s.globals.Metatable = s.protect(s.globals), undefined
	ofEnv, _ := s.env.Metatable.(*lua.LTable)
	ofEnv.RawSetString("__metatable", s.protect(undefined))
	s.addBase()
	s.addLibrary("string", s.stringFunctions())
	s.addLibrary("table", s.tableFunctions())
	s.addMath()
	s.addLibrary("bit", bitFunctions())
	s.addLibrary("cjson", s.jsonFunctions()).RawSetString("null", jsonNull)
	s.addLibrary("cmsgpack", s.msgpackFunctions())
	s.addLibrary("struct", s.structFunctions())
	s.noteMissing(s.addLibrary("os", map[string]lua.LGFunction{"clock": s.clock}))
	s.addRedis()
	strings, _ := s.globals.RawGetString("string").(*lua.LTable)
	meta := l.NewTable()
	meta.RawSetString("__index", strings)
	s.addArithmetic(meta)
	meta.RawSetString("__metatable", s.protect(meta))
	l.SetMetatable(lua.LString(""), meta)
	uncallable := s.table(map[string]lua.LGFunction{"__call": s.refuseCall})
	for _, v := range []lua.LValue{lua.LNil, lua.LFalse, lua.LNumber(0)} {
		l.SetMetatable(v, uncallable)
	}
	return s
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
func (s *sandbox) guarded(f lua.LGFunction) lua.LGFunction {
	return func(l *lua.LState) int {
		s.nested++
		defer func() {
			s.nested--
			if reason := recover(); reason != nil {
				s.run.raise(l, reason)
			}
		}()
		if s.run.step(); s.nested > maxNested {
			panic(plainError("C stack overflow"))
		}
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

// clock is os.clock. It counts the seconds since the script began.
func (s *sandbox) clock(l *lua.LState) int {
	l.Push(lua.LNumber(time.Since(s.run.began).Seconds()))
	return 1
}

// noteMissing lets refuseCall name a function that a library lacks.
func (s *sandbox) noteMissing(library *lua.LTable) {
	library.Metatable = s.table(map[string]lua.LGFunction{"__index": func(l *lua.LState) int {
		s.missing = lua.LVAsString(l.Get(2))
		return 0
	}})
}

// refuseCall names the type of the value, which the interpreter's own error does not.
func (s *sandbox) refuseCall(l *lua.LState) int {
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
	for _, f := range s.operators {
		s.l.Push(f)
	}
	if err := s.l.PCall(len(s.operators), 1, nil); err != nil {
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
