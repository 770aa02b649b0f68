package eval

// This file answers FUNCTION, FCALL and FCALL_RO.

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/command/eval/internal/sandbox"
	"github.com/raftcask/raftcask/internal/data/rdb"
	"github.com/raftcask/raftcask/internal/sys/glob"
)

// loadTime limits the code of a library while it is loaded, as in Redis.
const loadTime = 500 * time.Millisecond

// functions is one command on functions.
type functions struct {
	*Engine
	tx      command.Tx
	loaded  catalog
	compile compileFunc
}

func (e *Engine) answerFunctions(tx command.Tx, call *command.Call, compile compileFunc) command.Reply {
	f := functions{Engine: e, tx: tx, compile: compile}
	f.tx.HoldSnapshot()
	var err error
	if f.loaded, err = e.readCatalog(tx); err != nil {
		return failed(err)
	}
	switch args := call.Args; call.Spec.Name {
	case "function|load":
		return f.load(args[2:])
	case "function|restore":
		return f.restore(args)
	case "function|delete":
		gone := f.loaded.find(string(args[2]))
		if gone == nil {
			return command.Err("ERR Library not found")
		}
		return f.store(command.OK(), slices.DeleteFunc(slices.Clone(f.loaded.libraries), func(l *library) bool { return l == gone }))
	case "function|flush":
		if bad := command.CheckFunctionFlush(args); bad != nil {
			return *bad
		}
		return f.store(command.OK(), nil)
	case "function|list":
		return f.list(args)
	case "function|dump":
		return f.dump()
	case "function|stats":
		return command.FunctionStats(e.describeRunning(), len(f.loaded.libraries), len(f.loaded.functions))
	}
	return f.call(call)
}

func failed(err error) command.Reply { return command.RaisedErr("ERR " + err.Error()) }

func (f *functions) store(reply command.Reply, libraries []*library) command.Reply {
	return applied(f.tx, reply, func() error { return f.storeCatalog(f.tx, f.loaded, libraries) })
}

func (f *functions) call(call *command.Call) command.Reply {
	callee, found := f.loaded.function(call.Args[1])
	if !found {
		return command.Err("ERR Function not found")
	}
	keys, argv, bad := splitKeys(call.Args, "ERR Bad number of keys provided")
	readOnly := slices.Contains(callee.Flags, noWrites)
	switch {
	case bad != nil:
		return *bad
	case call.Spec.Name == "fcall_ro" && !readOnly:
		return command.Err("ERR Can not execute a script with write flag using *_ro command.")
	}
	s := f.cached(callee.library.SHA, true)
	if s == nil {
		source, err := callee.library.code(f.tx)
		if err == nil {
			s, err = f.compileLibrary(string(source))
		}
		if err != nil {
			return failed(err)
		}
	}
	j := job{call: call, name: callee.Name, chunk: sandbox.LibraryChunk, readOnly: readOnly, time: f.Time()}
	j.allowOOM = slices.Contains(callee.Flags, allowOOM)
	return f.execute(f.tx, j, func(h *scriptHost) error { return h.callFunction(s, callee.Name, keys, argv) })
}

func (f *functions) compileLibrary(source string) (*compiled, error) {
	s, err := f.compile(f.tx, code{source: source, library: true})
	switch {
	case errors.Is(err, errCompilerBusy):
		return nil, fmt.Errorf("not applied: %w", err)
	case err != nil:
		return nil, sandbox.PlainError("Error compiling function: " + err.Error())
	}
	return s, nil
}

func (f *functions) load(args [][]byte) command.Reply {
	options, source := args[:len(args)-1], args[len(args)-1]
	for _, option := range options {
		if !command.IsWord(option, "REPLACE") {
			return command.Err("ERR Unknown option given: " + command.Quote(option))
		}
	}
	l, err := f.open(string(source), func(name string) bool { return len(options) == 0 && f.loaded.find(name) != nil })
	if err != nil {
		return failed(err)
	}
	next, err := f.loaded.with(l)
	if err != nil {
		return failed(err)
	}
	return f.store(command.BulkString(l.Name), next.libraries)
}

// open runs the code of a library to find its functions, unless its name is taken.
func (f *functions) open(source string, taken func(name string) bool) (*library, error) {
	name, err := libraryName(source)
	if err != nil {
		return nil, err
	}
	if taken(name) {
		return nil, sandbox.PlainError("Library '" + name + "' already exists")
	}
	s, err := f.compileLibrary(source)
	if err != nil {
		return nil, err
	}
	r := registration{names: map[string]bool{}}
	reply := f.execute(f.tx, job{time: min(loadTime, f.Time())}, func(h *scriptHost) error { return h.runLibrary(s, &r) })
	switch {
	case reply.IsErr():
		return nil, sandbox.PlainError("Error registering functions: " + reply.Text())
	case len(r.functions) == 0:
		return nil, sandbox.PlainError("No functions registered")
	}
	return &library{Name: name, SHA: s.sha, Bytes: len(source), Functions: r.functions, source: source}, nil
}

func (f *functions) restore(args [][]byte) command.Reply {
	if bad := command.CheckFunctionRestore(args); bad != nil {
		return *bad
	}
	sources, err := rdb.ReadLibraries(args[2], maxLibrariesBytes)
	if errors.Is(err, rdb.ErrTooLarge) {
		err = fmt.Errorf("not applied: the libraries have more than %d bytes of code together", maxLibrariesBytes)
	}
	if err != nil {
		return failed(err)
	}
	libraries, names := make([]*library, len(sources)), map[string]bool{}
	for i, source := range sources {
		if libraries[i], err = f.open(string(source), func(name string) bool { return names[name] }); err != nil {
			return failed(err)
		}
		names[libraries[i].Name] = true
	}
	next := f.loaded
	switch policy := args[len(args)-1]; {
	case command.IsWord(policy, "FLUSH"):
		next = catalog{}
	case !command.IsWord(policy, "REPLACE"):
		if i := slices.IndexFunc(libraries, func(l *library) bool { return next.find(l.Name) != nil }); i >= 0 {
			return command.Err("ERR Library " + libraries[i].Name + " already exists")
		}
	}
	if next, err = next.with(libraries...); err != nil {
		return failed(err)
	}
	return f.store(command.OK(), next.libraries)
}

func (f *functions) dump() command.Reply {
	sources := make([][]byte, len(f.loaded.libraries))
	for i, l := range f.loaded.libraries {
		var err error
		if sources[i], err = l.code(f.tx); err != nil {
			return failed(err)
		}
	}
	return command.Bulk(rdb.DumpLibraries(sources))
}

func (f *functions) list(args [][]byte) command.Reply {
	text, withCode, bad := command.ParseFunctionList(args)
	if bad != nil {
		return *bad
	}
	pattern, ok := glob.New(bytes.ToLower(text))
	if !ok {
		return command.Err(fmt.Sprintf("ERR the pattern is too long, the limit is %d bytes", glob.MaxBytes))
	}
	var listed []command.Reply
	for _, l := range f.loaded.libraries {
		if !pattern.Match([]byte(strings.ToLower(l.Name))) {
			continue
		}
		described := l.describe()
		if withCode {
			source, err := l.code(f.tx)
			if err != nil {
				return failed(err)
			}
			described = append(described, command.BulkString("library_code"), command.Bulk(source))
		}
		listed = append(listed, command.Map(described...))
	}
	return command.Array(listed...)
}

// describe returns the keys and values that FUNCTION LIST shows.
func (l *library) describe() []command.Reply {
	word := command.BulkString
	var listed []command.Reply
	for _, f := range l.Functions {
		description := command.Nil()
		if f.Description != nil {
			description = command.Bulk(*f.Description)
		}
		var flags []command.Reply
		for _, flag := range f.Flags {
			flags = append(flags, command.Simple(flag))
		}
		listed = append(listed, command.Map(word("name"), word(f.Name), word("description"), description, word("flags"), command.Set(flags...)))
	}
	return []command.Reply{word("library_name"), word(l.Name), word("engine"), word("LUA"), word("functions"), command.Array(listed...)}
}

// describeRunning returns what FUNCTION STATS says of the function that is running.
func (e *Engine) describeRunning() command.Reply {
	r := e.running()
	if r == nil || r.chunk != sandbox.LibraryChunk {
		return command.Nil()
	}
	word := command.BulkString
	var line command.Strings
	line.Add([]byte(r.call.Spec.Name)) // the first argument also names the caller
	for _, arg := range r.call.Args[1:] {
		line.Add(arg)
	}
	return command.Map(word("name"), word(r.name), word("command"), line.Reply(), word("duration_ms"), command.Int(r.meter.Elapsed().Milliseconds()))
}
