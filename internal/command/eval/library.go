package eval

// This file compiles and runs the code of a library.
//
// The code runs again before each call of one of its functions, as a script does. So no value
// outlives a call: a result cannot depend on which node leads, or on a call that was taken back.
// The code sees no data, no clock and no random numbers, so it registers the same functions each
// time.

import (
	"errors"
	"maps"
	"slices"
	"strings"

	lua "github.com/yuin/gopher-lua"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/command/eval/internal/sandbox"
)

// functionFlags has the flags in the order in which Redis lists them.
var functionFlags = []string{noWrites, allowOOM, "allow-stale", "no-cluster", "allow-cross-slot-keys"}

const (
	noWrites = "no-writes"
	allowOOM = "allow-oom"
)

const errBadName = sandbox.PlainError("Library names can only contain letters, numbers, or underscores(_) and must be at least one character long")

func validName(name string) bool {
	for _, c := range []byte(name) {
		if c != '_' && (c < '0' || c > '9') && (c|0x20 < 'a' || c|0x20 > 'z') {
			return false
		}
	}
	return name != ""
}

// libraryName reads a first line like "#!lua name=queue". Its errors are in Redis's words.
func libraryName(source string) (name string, err error) {
	if !strings.HasPrefix(source, "#!") {
		return "", sandbox.PlainError("Missing library metadata")
	}
	first, _, ended := strings.Cut(source, "\n")
	words, ok := splitWords(first)
	if !ended || !ok {
		return "", sandbox.PlainError("Invalid library metadata")
	}
	const option = "name="
	named := false
	for _, word := range words[1:] {
		switch {
		case len(word) < len(option) || !strings.EqualFold(word[:len(option)], option):
			return "", sandbox.PlainError("Invalid metadata value given: " + command.Quote([]byte(word)))
		case named:
			return "", sandbox.PlainError("Invalid metadata value, name argument was given multiple times")
		}
		name, named = word[len(option):], true
	}
	switch engine := words[0][len("#!"):]; {
	case !named:
		return "", sandbox.PlainError("Library name was not given")
	case !validName(name):
		return "", errBadName
	case !strings.EqualFold(engine, "lua"):
		return "", sandbox.PlainError("Engine '" + command.Quote([]byte(engine)) + "' not found")
	}
	return name, nil
}

// splitWords splits a line at spaces. As in Redis, the end of a word may stand in quotes.
func splitWords(line string) (words []string, ok bool) {
	const spaces = " \t\r"
	for line = strings.TrimLeft(line, spaces); line != ""; line = strings.TrimLeft(line, spaces) {
		end := strings.IndexAny(line, spaces+`"'`)
		if end < 0 {
			return append(words, line), true
		}
		word, mark := line[:end], line[end:end+1]
		line = line[end+1:]
		if !strings.Contains(spaces, mark) {
			var quoted string
			quoted, line, ok = strings.Cut(line, mark)
			if !ok || (line != "" && !strings.Contains(spaces, line[:1])) {
				return nil, false
			}
			word += quoted
		}
		words = append(words, word)
	}
	return words, true
}

// compileLibrary is Engine.compile for a library that is not in the cache.
func compileLibrary(source, sha string) (*compiled, error) {
	_, body, _ := strings.Cut(source, "\n")
	proto, err := sandbox.Compile("\n" + body)
	if err != nil {
		return nil, errors.New(strings.Replace(err.Error(), sandbox.ScriptChunk, sandbox.LibraryChunk, 1))
	}
	for open := []*lua.FunctionProto{proto}; len(open) > 0; open = append(open[1:], open[0].FunctionPrototypes...) {
		open[0].SourceName = sandbox.LibraryChunk
	}
	return &compiled{sha: sha, proto: proto, bytes: len(source)}, nil
}

// spareLibraries is how many compiled libraries the cache may have besides the loaded ones.
const spareLibraries = 16

// rememberLibrary puts a library into the cache. That keeps the libraries of the catalog.
func (e *Engine) rememberLibrary(s *compiled) {
	e.mu.Lock()
	defer e.mu.Unlock()
	var loaded []*library
	if last := e.catalog.last.Load(); last != nil {
		loaded = last.meaning.libraries
	}
	if len(e.libraries) >= len(loaded)+spareLibraries {
		kept := map[string]bool{}
		for _, l := range loaded {
			kept[l.SHA] = true
		}
		maps.DeleteFunc(e.libraries, func(sha string, _ *compiled) bool { return !kept[sha] })
	}
	e.libraries[s.sha] = s
}

// registration collects what the code of a library registers.
type registration struct {
	// In a call, wanted is the name of its function, and callback gets that function.
	wanted   string
	callback *lua.LFunction
	// Otherwise the library is being loaded.
	functions []function
	names     map[string]bool // in lower case
	bytes     int             // that the functions take in the catalog, at least
}

// addLibraryGlobals makes the globals that the code of a library sees outside of its functions.
func (h *scriptHost) addLibraryGlobals(redis *lua.LTable) {
	t := h.Table(map[string]lua.LGFunction{"register_function": h.register, "log": func(l *lua.LState) int {
		if r := h.registration; r != nil && r.wanted != "" { // the line was logged when the library was loaded
			return 0
		}
		return h.log(l)
	}})
	redis.ForEach(func(key, value lua.LValue) {
		if name := key.String(); strings.HasPrefix(name, "LOG_") || strings.HasPrefix(name, "REDIS_VERSION") {
			t.RawSet(key, value)
		}
	})
	h.libraryGlobals = h.State.NewTable()
	protected := h.Protect(t)
	h.libraryGlobals.RawSetString("redis", protected)
	h.libraryGlobals.RawSetString(valkeyName, protected)
	t.Metatable, h.libraryGlobals.Metatable = h.Globals.Metatable, h.Globals.Metatable
}

// runLibrary runs the code of a library, outside of its functions.
func (h *scriptHost) runLibrary(code *compiled, r *registration) error {
	h.ShowGlobals(h.libraryGlobals)
	h.registration = r
	defer func() {
		h.ShowGlobals(h.Globals)
		h.registration = nil
	}()
	f, err := h.Load(code.proto)
	if err != nil {
		return err
	}
	h.State.Push(f)
	return h.Try(h.State, 0)
}

// callFunction runs a function of a library, and leaves its result on the stack.
func (h *scriptHost) callFunction(code *compiled, name string, keys, argv [][]byte) error {
	r := registration{wanted: name}
	if err := h.runLibrary(code, &r); err != nil {
		return err
	}
	if r.callback == nil {
		return errors.New("the library has not registered the function again")
	}
	h.State.Push(r.callback)
	h.State.Push(h.list(keys))
	h.State.Push(h.list(argv))
	return h.Try(h.State, 1)
}

// register implements redis.register_function.
func (h *scriptHost) register(l *lua.LState) int {
	r := h.registration
	if r == nil {
		panic(sandbox.PlainError("redis.register_function can only be called on FUNCTION LOAD command"))
	}
	f, callback := h.registerArgs(l)
	if r.wanted != "" {
		if f.Name == r.wanted {
			r.callback = callback
		}
		return 0
	}
	if !validName(f.Name) {
		panic(errBadName)
	}
	name := strings.ToLower(f.Name)
	if r.names[name] {
		panic(sandbox.PlainError("Function already exists in the library"))
	}
	size := len(f.Name) + len(`{"name":""}`)
	if f.Description != nil {
		size += len(*f.Description)
	}
	r.bytes += size
	if r.bytes > maxCatalogBytes {
		sandbox.Fail("the names and descriptions of the functions take more than %d bytes", maxCatalogBytes)
	}
	r.names[name], r.functions = true, append(r.functions, f)
	return 0
}

func (h *scriptHost) registerArgs(l *lua.LState) (f function, callback *lua.LFunction) {
	switch l.GetTop() {
	case 1:
		t, ok := l.Get(1).(*lua.LTable)
		if !ok {
			panic(sandbox.PlainError("calling redis.register_function with a single argument is only applicable to Lua table (representing named arguments)."))
		}
		return h.namedArgs(t)
	case 2:
		name, ok := sandbox.Text(l.Get(1))
		if !ok {
			panic(sandbox.PlainError("first argument to redis.register_function must be a string"))
		}
		callback, ok = l.Get(2).(*lua.LFunction)
		if !ok {
			panic(sandbox.PlainError("second argument to redis.register_function must be a function"))
		}
		return function{Name: name}, callback
	}
	panic(sandbox.PlainError("wrong number of arguments to redis.register_function"))
}

func (h *scriptHost) namedArgs(t *lua.LTable) (f function, callback *lua.LFunction) {
	named := false
	for key, value := t.Next(lua.LNil); key != lua.LNil; key, value = t.Next(key) {
		option, ok := sandbox.Text(key)
		h.run.meter.Step()
		if !ok {
			panic(sandbox.PlainError("named argument key given to redis.register_function is not a string"))
		}
		switch strings.ToLower(option[:min(len(option), 16)]) {
		case "function_name":
			f.Name, named = sandbox.Text(value)
			if !named {
				panic(sandbox.PlainError("function_name argument given to redis.register_function must be a string"))
			}
		case "description":
			description, ok := sandbox.Text(value)
			if !ok {
				panic(sandbox.PlainError("description argument given to redis.register_function must be a string"))
			}
			f.Description = new(bytesOf(description))
		case "callback":
			callback, ok = value.(*lua.LFunction)
			if !ok {
				panic(sandbox.PlainError("callback argument given to redis.register_function must be a function"))
			}
		case "flags":
			f.Flags = h.flagsArg(value)
		default:
			panic(sandbox.PlainError("unknown argument given to redis.register_function"))
		}
	}
	switch {
	case !named:
		panic(sandbox.PlainError("redis.register_function must get a function name argument"))
	case callback == nil:
		panic(sandbox.PlainError("redis.register_function must get a callback argument"))
	}
	return f, callback
}

func (h *scriptHost) flagsArg(v lua.LValue) (flags []string) {
	t, ok := v.(*lua.LTable)
	if !ok {
		panic(sandbox.PlainError("flags argument to redis.register_function must be a table representing function flags"))
	}
	given := 0
	for i := 1; sandbox.Item(t, i) != lua.LNil; i++ {
		h.run.meter.Step()
		flag, _ := sandbox.Text(sandbox.Item(t, i))
		at := slices.IndexFunc(functionFlags, func(known string) bool { return strings.EqualFold(flag, known) })
		if at < 0 {
			panic(sandbox.PlainError("unknown flag given"))
		}
		given |= 1 << at
	}
	for i, flag := range functionFlags {
		if given&(1<<i) != 0 {
			flags = append(flags, flag)
		}
	}
	return flags
}
