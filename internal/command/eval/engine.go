// Package eval runs the Lua scripts of EVAL, and the functions of FCALL, on a transaction of
// package command.
//
//	engine := eval.New(eval.Limits{})
//	reply := call.Run(tx, engine) // a call of EVAL, EVALSHA, SCRIPT …
//
// A script runs on the leader, and only its effects are replicated. So replicas need no Lua, and a
// script may use the time and random numbers. If a script raises an error or is stopped, it has no
// effect at all. (In Redis, everything that a script wrote before an error stays.)
//
// Package internal/sandbox has Lua and its limits. This package adds the library "redis"
// (redis.go). Lua's compiler cannot be stopped, so scripts are compiled before they are evaluated
// (prepare.go).
//
// Scripts from SCRIPT LOAD (stored.go) and libraries of functions (catalog.go) are replicated, as
// hidden keys. Scripts from EVAL are not. The leader keeps them in memory, and forgets them after
// it has seen many others.
package eval

import (
	"cmp"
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

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/command/eval/internal/sandbox"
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
	limits            Limits       // its Time and MemoryBytes are only the first values
	time, memoryBytes atomic.Int64 // see SetBudget
	quiet             Limits       // for dry runs, which tell the node nothing
	long, short       runner       // for a script beside the proposer, and for all others
	spare             sync.Pool    // of *runner, for dry runs

	compilers [2]chan struct{} // a place for each short, and for each long script that Compile works on

	packed  parsed[map[string]string]
	catalog parsed[catalog]

	mu         sync.Mutex // guards what follows
	known      map[string]*compiled
	knownBytes int
	libraries  map[string]*compiled
}

// runner runs one script at a time.
type runner struct {
	running atomic.Pointer[run]
	one     sync.Mutex  // held while a script runs
	host    *scriptHost // nil if the next script needs a new one; guarded by the mutex above
}

type compiled struct {
	sha    string
	proto  *lua.FunctionProto
	bytes  int
	flags  []string // from its first line
	loaded bool     // came with SCRIPT LOAD, so it is valid only as long as it is among the replicated scripts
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
	quiet := limits
	quiet.Administers, quiet.Ran, quiet.Subscribers = nil, nil, nil
	e := &Engine{limits: limits, quiet: quiet, known: map[string]*compiled{}, libraries: map[string]*compiled{}, compilers: [2]chan struct{}{make(chan struct{}, 2), make(chan struct{}, 1)}}
	e.SetBudget(limits.Time, limits.MemoryBytes)
	return e
}

// SetBudget changes Limits.Time and Limits.MemoryBytes for the scripts that begin later.
func (e *Engine) SetBudget(limit time.Duration, memoryBytes int) {
	e.time.Store(int64(limit))
	e.memoryBytes.Store(int64(memoryBytes))
}

// Time returns how long a script may take, or 0 if e is nil.
func (e *Engine) Time() time.Duration {
	if e == nil {
		return 0
	}
	return time.Duration(e.time.Load())
}

// Run implements command.Interpreter. It compiles the scripts that it does not know yet. A caller
// for whom others wait uses Compile instead.
func (e *Engine) Run(tx command.Tx, call *command.Call) command.Reply {
	if tx.Env().InDryRun {
		return e.dryRun(tx, call)
	}
	return e.answer(tx, call, func(_ command.Tx, c code) (*compiled, error) { return e.compile(c) })
}

// code is the source of a script or of a library.
type code struct {
	source  string
	library bool
}

// compileFunc returns the compiled form of code that a command on tx needs.
type compileFunc func(tx command.Tx, c code) (*compiled, error)

func (e *Engine) answer(tx command.Tx, call *command.Call, compile compileFunc) command.Reply {
	args := call.Args
	switch name := call.Spec.Name; name {
	case "eval", "eval_ro":
		s, err := compile(tx, code{source: string(args[1])})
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
	case "script|kill":
		return e.kill(sandbox.ScriptChunk)
	case "function|kill":
		return e.kill(sandbox.LibraryChunk)
	}
	return e.answerFunctions(tx, call, compile)
}

// running returns the script or function that is running, or nil.
func (e *Engine) running() *run { return cmp.Or(e.long.running.Load(), e.short.running.Load()) }

// killers has the command that stops each kind of code.
var killers = map[string]string{sandbox.ScriptChunk: "SCRIPT KILL", sandbox.LibraryChunk: "FUNCTION KILL"}

func (e *Engine) kill(chunk string) command.Reply {
	switch r := e.running(); {
	case r == nil:
		return command.Err("NOTBUSY No scripts in execution right now.")
	case r.chunk != chunk:
		return command.Err("BUSY Redis is busy running a script. You can only call " + killers[r.chunk] + " or SHUTDOWN NOSAVE.")
	default:
		r.meter.Kill(errors.New("the script was killed by user with " + killers[chunk]))
		return command.OK()
	}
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

// compile returns compiled code, from the cache if it is there.
func (e *Engine) compile(c code) (*compiled, error) {
	source := c.source
	if err := sandbox.CheckSize(source); err != nil {
		return nil, err
	}
	sha := sha1hex(source)
	if s := e.cached(sha, c.library); s != nil {
		return s, nil
	}
	if c.library {
		s, err := compileLibrary(source, sha)
		if err == nil {
			e.rememberLibrary(s)
		}
		return s, err
	}
	body, flags, err := parseShebang(source)
	if err != nil {
		return nil, err
	}
	proto, err := sandbox.Compile(body)
	if err != nil {
		return nil, err
	}
	// Until EVAL has run it, the script is valid for EVALSHA only if it is among the loaded ones.
	s := &compiled{sha: sha, proto: proto, bytes: len(source), flags: flags}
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

func (e *Engine) lookup(sha string) *compiled { return e.cached(sha, false) }

func (e *Engine) cached(sha string, library bool) *compiled {
	e.mu.Lock()
	defer e.mu.Unlock()
	if library {
		return e.libraries[sha]
	}
	return e.known[sha]
}

// parseShebang reads a first line like "#!lua flags=no-writes". It replaces the line by an empty
// one, so that line numbers stay the same.
func parseShebang(source string) (body string, flags []string, err error) {
	if !strings.HasPrefix(source, "#!") {
		return source, nil, nil
	}
	first, rest, _ := strings.Cut(source, "\n")
	words := strings.Fields(first)
	if words[0] != "#!lua" {
		return "", nil, shebangError("Unexpected engine in script shebang: " + command.Quote([]byte(words[0])))
	}
	for _, option := range words[1:] {
		list, ok := strings.CutPrefix(option, "flags=")
		if !ok {
			return "", nil, shebangError("Unknown lua shebang option: " + command.Quote([]byte(option)))
		}
		for flag := range strings.SplitSeq(list, ",") {
			if flag != "" && !slices.Contains(functionFlags, flag) {
				return "", nil, shebangError("Unexpected flag in script shebang: " + command.Quote([]byte(flag)))
			}
			if !slices.Contains(flags, flag) {
				flags = append(flags, flag)
			}
		}
	}
	return "\n" + rest, flags, nil
}

// shebangError is a mistake in the first line of a script, in Redis's words.
type shebangError string

func (e shebangError) Error() string { return string(e) }

// eval runs a script with the arguments of EVAL.
func (e *Engine) eval(tx command.Tx, s *compiled, call *command.Call, readOnly bool) command.Reply {
	keys, argv, bad := splitKeys(call.Args, "ERR value is not an integer or out of range")
	if bad != nil {
		return *bad
	}
	j := job{call: call, name: s.sha, chunk: sandbox.ScriptChunk, time: e.Time()}
	j.readOnly = readOnly || slices.Contains(s.flags, noWrites)
	j.allowOOM = slices.Contains(s.flags, allowOOM)
	return e.execute(tx, j, func(h *scriptHost) error { return h.callScript(s, keys, argv) })
}

// splitKeys reads "numkeys [key ...] [arg ...]", which begins at args[2].
func splitKeys(args [][]byte, noNumber string) (keys, argv [][]byte, bad *command.Reply) {
	n, ok := command.ParseInt(args[2])
	switch {
	case !ok:
		return nil, nil, new(command.Err(noNumber))
	case n > int64(len(args)-3):
		return nil, nil, new(command.Err("ERR Number of keys can't be greater than number of args"))
	case n < 0:
		return nil, nil, new(command.Err("ERR Number of keys can't be negative"))
	}
	return args[3 : 3+n], args[3+n:], nil
}

// job says what runs. Only time is set while a library is loaded.
type job struct {
	call     *command.Call
	name     string // the SHA1 of a script, or the name of a function
	chunk    string // sandbox.ScriptChunk or sandbox.LibraryChunk
	readOnly bool
	allowOOM bool
	time     time.Duration
}

// execute runs code within the limits. The function start leaves the result on the sandbox's stack.
// If it fails, the code has no effect.
func (e *Engine) execute(tx command.Tx, j job, start func(*scriptHost) error) command.Reply {
	in, limits, env := &e.short, &e.limits, tx.Env()
	if env.InDryRun {
		in, limits = e.spareRunner(), &e.quiet
		defer e.spare.Put(in)
	} else if tx.Timing() == command.Long {
		in = &e.long
	}
	in.one.Lock()
	defer in.one.Unlock()
	if in.host == nil {
		in.host = newScriptHost()
	}
	bounded := command.Bound(tx, "script", j.time)
	r := &run{job: j, limits: limits, tx: bounded, claim: env.Claim}
	timer := r.meter.Start(sandbox.Budget{Time: j.time, MemoryBytes: int(e.memoryBytes.Load()), Work: bounded, Claim: r.claim})
	defer timer.Stop()
	if j.call != nil {
		r.caller, r.db = j.call.Caller(), j.call.DB
		in.running.Store(r)
		defer in.running.Store(nil)
	}
	var reply command.Reply
	tx.Try(func() (keep bool) {
		reply, keep = in.host.eval(r, start)
		return keep && r.meter.Err() == nil && bounded.Refusal() == nil
	})
	if r.meter.Err() != nil {
		in.host = nil // the interpreter is in an unknown state
		if j.call == nil && r.meter.Elapsed() > j.time {
			return command.Err("ERR FUNCTION LOAD timeout")
		}
		return command.Err("ERR not applied: " + r.meter.Err().Error())
	}
	if refusal := bounded.Refusal(); refusal != nil {
		return *refusal
	}
	return reply
}

// eval runs code in this sandbox, which nobody else uses meanwhile. ok is true if the code ended
// without an error.
func (h *scriptHost) eval(r *run, start func(*scriptHost) error) (reply command.Reply, ok bool) {
	h.run = r
	h.Begin(&r.meter)
	defer func() {
		h.End()
		h.run = nil
	}()
	defer func() { // for panics of the sandbox's functions outside the interpreter
		if reason := recover(); reason != nil {
			reply, ok = r.raised(fmt.Errorf("%v", reason)), false
		}
	}()
	if err := start(h); err != nil {
		return r.raised(err), false
	}
	return h.toReply(h.State.Get(-1), 0), true
}

// callScript runs a script, and leaves its result on the stack.
func (h *scriptHost) callScript(script *compiled, keys, argv [][]byte) error {
	h.Globals.RawSetString("KEYS", h.list(keys))
	h.Globals.RawSetString("ARGV", h.list(argv))
	f, err := h.Load(script.proto)
	if err != nil {
		return err
	}
	h.State.Push(f)
	return h.Try(h.State, 1)
}

func (h *scriptHost) list(args [][]byte) *lua.LTable {
	t := h.State.CreateTable(len(args), 0)
	for i, arg := range args {
		t.RawSetInt(i+1, lua.LString(arg))
	}
	return t
}

// maxErrorBytes limits the text of an error that a script raises.
const maxErrorBytes = 64 << 10

var lineOf = regexp.MustCompile(`(?:` + sandbox.ScriptChunk + `|` + sandbox.LibraryChunk + `):(\d+)`)

// raised returns the reply for code that ended with an error.
func (j *job) raised(err error) command.Reply {
	v := sandbox.ErrorValue(err)
	message, isText := sandbox.Text(sandbox.ErrorText(v))
	if !isText {
		message = v.String()
	}
	if _, isTable := v.(*lua.LTable); !isTable || !isText {
		message = "ERR " + message
	}
	message = message[:min(len(message), maxErrorBytes)]
	if j.call == nil {
		return command.Err(message)
	}
	line := "1"
	places := message
	if api, ok := errors.AsType[*lua.ApiError](err); ok {
		places += api.StackTrace
	}
	if found := lineOf.FindStringSubmatch(places); found != nil {
		line = found[1]
	}
	return command.RaisedErr(fmt.Sprintf("%s script: %s, on @%s:%s.", message, j.name, j.chunk, line))
}
