// Package eval runs the Lua scripts of EVAL on a transaction of package command.
//
//	engine := eval.New(eval.Limits{})
//	reply := call.Run(tx, engine) // a call of EVAL, EVALSHA, SCRIPT …
//
// A script runs on the leader, and only its effects are replicated. So replicas need no Lua, and a
// script may use the time and random numbers. If a script raises an error or is stopped, it has no
// effect at all. (In Redis, everything that a script wrote before an error stays.)
//
// The interpreter is gopher-lua, Lua 5.1. Some of its instructions and functions can take any time
// and memory. This package replaces them by code that keeps to the limits of a script (run.go): the
// operator ".." (rewrite.go), strings and patterns (strings.go, pattern.go), and tables
// (tables.go). Its compiler cannot be stopped either. So scripts are measured first (compile.go),
// and compiled before they are evaluated (prepare.go).
//
// Scripts from SCRIPT LOAD are replicated, as the value of a special key (command.ScriptsKey).
// Scripts from EVAL are not replicated. The leader keeps them in memory, and forgets them after it
// has seen many others.
package eval

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	lua "github.com/yuin/gopher-lua"

	"github.com/raftcask/raftcask/command"
)

// Limits of one script. Zero fields mean the defaults.
type Limits struct {
	// Time that a script may take; default 500 ms. A node allows more, because it runs a slow script
	// beside the other writes.
	Time time.Duration
	// MemoryBytes that a script may use, approximately; default 64 MiB. For a moment, a script can
	// use twice as much.
	MemoryBytes   int
	MaxValueBytes int          // for command.Check
	Logger        *slog.Logger // for redis.log; default slog.Default()
	// Refuses returns why the user of a script may not run a command, or "" if the user may. If it
	// is nil, scripts of restricted users cannot run any command.
	Refuses func(who command.Caller, spec *command.Spec, args [][]byte) string
	// Administers is called before a script runs FLUSHALL or FLUSHDB. It may be nil.
	Administers func(who command.Caller, args [][]byte)
	// Ran is called after each command on data that a script has run. It may be nil.
	Ran func(call command.Call, failed bool, took time.Duration)
	// Subscribers returns the reply to PUBSUB, or to a PUBLISH that has succeeded. It may be nil.
	Subscribers func(call command.Call) command.Reply
}

const (
	defaultTime        = 500 * time.Millisecond
	defaultMemoryBytes = 64 << 20
	// maxKnown is how many compiled scripts are kept. Redis 7.4 keeps the same number of EVAL
	// scripts.
	maxKnown      = 500
	maxKnownBytes = 4 << 20
)

// Engine implements command.Interpreter.
type Engine struct {
	limits      Limits
	long, short runner // for a script beside the proposer, and for all others

	compilers [2]chan struct{} // a place for each short, and for each long script that Compile works on

	mu         sync.Mutex // guards what follows
	known      map[string]*compiled
	knownBytes int
	stored     storedScripts
}

// runner runs one script at a time.
type runner struct {
	running atomic.Pointer[run]
	one     sync.Mutex // held while a script runs
	box     *sandbox   // nil if the next script needs a new one; guarded by the mutex above
}

type compiled struct {
	sha      string
	proto    *lua.FunctionProto
	bytes    int
	readOnly bool
	loaded   bool // came with SCRIPT LOAD, so it is valid only as long as it is among the replicated scripts
}

// New returns an engine for one Raft group.
func New(limits Limits) *Engine {
	if limits.Time <= 0 {
		limits.Time = defaultTime
	}
	if limits.MemoryBytes <= 0 {
		limits.MemoryBytes = defaultMemoryBytes
	}
	if limits.Logger == nil {
		limits.Logger = slog.Default()
	}
	return &Engine{limits: limits, known: map[string]*compiled{}, compilers: [2]chan struct{}{make(chan struct{}, 2), make(chan struct{}, 1)}}
}

// Time returns how long a script may take, or 0 if e is nil.
func (e *Engine) Time() time.Duration {
	if e == nil {
		return 0
	}
	return e.limits.Time
}

// Run implements command.Interpreter. It compiles the scripts that it does not know yet. A caller
// for whom others wait uses Compile instead.
func (e *Engine) Run(tx command.Tx, call *command.Call) command.Reply {
	return e.answer(tx, call, e.compile)
}

// compileFunc returns the compiled form of a script.
type compileFunc func(source string) (*compiled, error)

func (e *Engine) answer(tx command.Tx, call *command.Call, compile compileFunc) command.Reply {
	args := call.Args
	switch name := call.Spec.Name; name {
	case "eval", "eval_ro":
		s, err := compile(string(args[1]))
		if err != nil {
			return notCompiled(err)
		}
		e.remember(s, false)
		return e.eval(tx, s, call, name == "eval_ro")
	case "evalsha", "evalsha_ro":
		s, err := e.find(tx, strings.ToLower(string(args[1])), compile)
		if err != nil {
			return command.Err(err.Error())
		}
		return e.eval(tx, s, call, name == "evalsha_ro")
	case "script|load":
		return e.load(tx, string(args[2]), compile)
	case "script|exists":
		return e.exists(tx, args[2:])
	case "script|flush":
		return e.flush(tx, args[2:])
	}
	if r := cmp.Or(e.long.running.Load(), e.short.running.Load()); r != nil { // SCRIPT KILL
		r.killed.Store(true)
		return command.OK()
	}
	return command.Err("NOTBUSY No scripts in execution right now.")
}

func notCompiled(err error) command.Reply {
	if errors.Is(err, errCompilerBusy) {
		return command.Err("ERR not applied: " + err.Error())
	}
	if errors.As(err, new(shebangError)) {
		return command.Err("ERR " + err.Error())
	}
	return command.Err("ERR Error compiling script (new function): " + err.Error())
}

// compile returns a compiled script, from the cache if it is there.
func (e *Engine) compile(source string) (*compiled, error) {
	if len(source) > maxScriptBytes {
		return nil, tooLong(len(source))
	}
	sha := sha1hex(source)
	if s := e.lookup(sha); s != nil {
		return s, nil
	}
	body, readOnly, err := flags(source)
	if err != nil {
		return nil, err
	}
	proto, err := compile(body, nil)
	if err != nil {
		return nil, err
	}
	// Until EVAL has run it, the script is valid for EVALSHA only if it is among the loaded ones.
	s := &compiled{sha: sha, proto: proto, bytes: len(source), readOnly: readOnly}
	e.remember(s, true)
	return s, nil
}

// remember puts a script into the cache. loaded is false if the script came with EVAL.
func (e *Engine) remember(s *compiled, loaded bool) {
	e.mu.Lock()
	defer e.mu.Unlock()
	old := e.known[s.sha]
	if old != nil && old.loaded == loaded {
		return
	}
	if old == nil {
		if len(e.known) == maxKnown || e.knownBytes+s.bytes > maxKnownBytes {
			clear(e.known) // client libraries send EVAL after the reply NOSCRIPT
			e.knownBytes = 0
		}
		e.knownBytes += s.bytes
	}
	again := *s // other goroutines may read s
	again.loaded = loaded
	e.known[s.sha] = &again
}

func (e *Engine) lookup(sha string) *compiled {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.known[sha]
}

var knownFlags = []string{"", "no-writes", "allow-oom", "allow-stale", "no-cluster", "allow-cross-slot-keys"}

// flags parses a first line like "#!lua flags=no-writes". It replaces the line by an empty one, so
// that line numbers stay the same.
func flags(source string) (body string, readOnly bool, err error) {
	if !strings.HasPrefix(source, "#!") {
		return source, false, nil
	}
	first, rest, _ := strings.Cut(source, "\n")
	words := strings.Fields(first)
	if words[0] != "#!lua" {
		return "", false, shebangError("Unexpected engine in script shebang: " + command.Quote([]byte(words[0])))
	}
	for _, option := range words[1:] {
		list, ok := strings.CutPrefix(option, "flags=")
		if !ok {
			return "", false, shebangError("Unknown lua shebang option: " + command.Quote([]byte(option)))
		}
		for flag := range strings.SplitSeq(list, ",") {
			if !slices.Contains(knownFlags, flag) {
				return "", false, shebangError("Unexpected flag in script shebang: " + command.Quote([]byte(flag)))
			}
			readOnly = readOnly || flag == "no-writes"
		}
	}
	return "\n" + rest, readOnly, nil
}

// shebangError is a mistake in the first line of a script, in Redis's words.
type shebangError string

func (e shebangError) Error() string { return string(e) }

// eval runs a script with the arguments of EVAL. If the script fails, it has no effect.
func (e *Engine) eval(tx command.Tx, s *compiled, call *command.Call, readOnly bool) command.Reply {
	args := call.Args
	n, ok := command.ParseInt(args[2])
	switch {
	case !ok:
		return command.Err("ERR value is not an integer or out of range")
	case n > int64(len(args)-3):
		return command.Err("ERR Number of keys can't be greater than number of args")
	case n < 0:
		return command.Err("ERR Number of keys can't be negative")
	}
	keys, argv := args[3:3+n], args[3+n:]
	in := &e.short
	if command.Whole(tx).Timing() == command.Long {
		in = &e.long
	}
	in.one.Lock()
	defer in.one.Unlock()
	if in.box == nil {
		in.box = newSandbox()
	}
	bounded := command.Bound(tx, "script", e.limits.Time)
	now := time.Now()
	r := &run{
		Context: context.Background(), limits: &e.limits, box: in.box, tx: bounded, readOnly: readOnly || s.readOnly,
		deadline: now.Add(e.limits.Time), nextHeap: now.Add(heapEvery), looked: now,
	}
	r.caller, r.db = call.Caller(), call.DB
	defer time.AfterFunc(e.limits.Time, func() { r.overdue.Store(true) }).Stop()
	in.running.Store(r)
	defer in.running.Store(nil)
	var reply command.Reply
	tx.Try(func() (keep bool) {
		reply, keep = in.box.eval(r, s, keys, argv)
		return keep && r.stopped == nil && bounded.Refusal() == nil
	})
	if r.stopped != nil {
		in.box = nil // the interpreter is in an unknown state
		return command.Err("ERR not applied: " + r.stopped.Error())
	}
	if refusal := bounded.Refusal(); refusal != nil {
		return *refusal
	}
	return reply
}

// eval runs a script in this sandbox, which no other script uses meanwhile. ok is true if the
// script ended without an error.
func (s *sandbox) eval(r *run, script *compiled, keys, argv [][]byte) (reply command.Reply, ok bool) {
	s.run, s.json = r, defaultJSON
	s.random.reseed()
	s.l.SetContext(r)
	defer func() {
		s.run = nil
		s.l.SetTop(0)
		s.globals.RawSetString("KEYS", lua.LNil)
		s.globals.RawSetString("ARGV", lua.LNil)
	}()
	defer func() { // for panics of this package's functions outside the interpreter
		if reason := recover(); reason != nil {
			reply, ok = raised(fmt.Errorf("%v", reason), script.sha), false
		}
	}()
	s.globals.RawSetString("KEYS", s.list(keys))
	s.globals.RawSetString("ARGV", s.list(argv))
	f, err := s.load(script.proto)
	if err != nil {
		return raised(err, script.sha), false
	}
	s.l.Push(f)
	if err := s.try(s.l, 1); err != nil {
		return raised(err, script.sha), false
	}
	return s.toReply(s.l.Get(-1), 0), true
}

func (s *sandbox) list(args [][]byte) *lua.LTable {
	t := s.l.CreateTable(len(args), 0)
	for i, arg := range args {
		t.RawSetInt(i+1, lua.LString(arg))
	}
	return t
}

// maxErrorBytes limits the text of an error that a script raises.
const maxErrorBytes = 64 << 10

var lineOf = regexp.MustCompile(chunkName + `:(\d+)`)

// raised returns the reply for a script that ended with an error.
func raised(err error, sha string) command.Reply {
	v := errorValue(err)
	message, isText := text(errorText(v))
	if !isText {
		message = v.String()
	}
	if _, isTable := v.(*lua.LTable); !isTable || !isText {
		message = "ERR " + message
	}
	message = message[:min(len(message), maxErrorBytes)]
	line := "1"
	places := message
	if api, ok := errors.AsType[*lua.ApiError](err); ok {
		places += api.StackTrace
	}
	if found := lineOf.FindStringSubmatch(places); found != nil {
		line = found[1]
	}
	return command.RaisedErr(fmt.Sprintf("%s script: %s, on @%s:%s.", message, sha, chunkName, line))
}
