package eval

import (
	"context"
	"crypto/sha1" //nolint:gosec // the protocol names scripts by it
	"encoding/hex"
	"log/slog"
	"slices"
	"strings"
	"time"
	"unsafe"

	lua "github.com/yuin/gopher-lua"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/command/eval/internal/sandbox"
)

// maxReplyDepth limits how deep the tables in a script's result may be nested.
const maxReplyDepth = 100

// redis.log cuts a line after maxLogBytes, and drops a script's lines after the first maxLogLines.
const (
	maxLogBytes = 4 << 10
	maxLogLines = 1000
)

// valkeyName is a second name of the table "redis". Scripts that were written for Valkey use it.
const valkeyName = "server"

func (h *scriptHost) addRedis() {
	t := h.AddLibrary("redis", map[string]lua.LGFunction{
		"call":         func(l *lua.LState) int { return h.call(l, true) },
		"pcall":        func(l *lua.LState) int { return h.call(l, false) },
		"error_reply":  h.errorReply,
		"status_reply": h.statusReply,
		"sha1hex": func(l *lua.LState) int {
			if l.GetTop() != 1 {
				panic(sandbox.PlainError("wrong number of arguments"))
			}
			data, _ := sandbox.Text(l.Get(1)) // as in Redis, other values count as empty
			l.Push(lua.LString(sha1hex(data)))
			return 1
		},
		"log":     h.log,
		"setresp": h.setresp,
		// Only the effects of a script are ever replicated.
		"replicate_commands": func(l *lua.LState) int { l.Push(lua.LTrue); return 1 },
		"set_repl":           func(*lua.LState) int { return 0 },
		"acl_check_cmd":      h.checkCommand,
		"debug":              func(*lua.LState) int { return 0 },
		"breakpoint":         func(l *lua.LState) int { l.Push(lua.LFalse); return 1 },
	})
	for i, level := range []string{"LOG_DEBUG", "LOG_VERBOSE", "LOG_NOTICE", "LOG_WARNING"} {
		t.RawSetString(level, lua.LNumber(i))
	}
	for name, v := range map[string]int{"REPL_NONE": 0, "REPL_AOF": 1, "REPL_SLAVE": 2, "REPL_REPLICA": 2, "REPL_ALL": 3} {
		t.RawSetString(name, lua.LNumber(v))
	}
	t.RawSetString("REDIS_VERSION", lua.LString("7.4.0"))
	t.RawSetString("REDIS_VERSION_NUM", lua.LNumber(0x070400))
	h.NoteMissing(t)
	h.Globals.RawSetString(valkeyName, h.Globals.RawGetString("redis"))
	h.addLibraryGlobals(t)
}

func sha1hex(text string) string {
	sum := sha1.Sum(bytesOf(text)) //nolint:gosec // the protocol names scripts by it
	return hex.EncodeToString(sum[:])
}

// bytesOf returns the bytes of a text without a copy. Nobody may modify them.
func bytesOf(text string) []byte {
	if text == "" {
		return []byte{} // to a command, nil means that a value is missing
	}
	return unsafe.Slice(unsafe.StringData(text), len(text))
}

// call runs a command. If raise is set, an error reply becomes a Lua error.
func (h *scriptHost) call(l *lua.LState, raise bool) int {
	args, bad := h.commandArgs(l)
	var reply command.Reply
	if bad != "" {
		reply = command.Err("ERR " + bad)
	} else {
		reply = h.run.command(args)
	}
	v := h.fromReply(reply)
	if t, ok := v.(*lua.LTable); ok && raise && reply.IsErr() {
		l.Error(t, 0)
	}
	l.Push(v)
	return 1
}

func (h *scriptHost) commandArgs(l *lua.LState) (args [][]byte, bad string) {
	n := l.GetTop()
	if n == 0 {
		return nil, "Please specify at least one argument for this redis lib call"
	}
	args = make([][]byte, n)
	size := 0
	for i := range args {
		switch v := l.Get(i + 1).(type) {
		case lua.LString:
			h.run.meter.Grow(size, len(v))
			size += len(v)
			args[i] = bytesOf(string(v))
		case lua.LNumber:
			args[i] = bytesOf(sandbox.FormatNumber(float64(v), 17))
		default:
			return nil, "Lua redis lib command arguments must be strings or integers"
		}
	}
	return args, ""
}

// command runs a command on the script's transaction. A command that fails has no effect.
func (r *run) command(args [][]byte) command.Reply {
	spec, ok := command.Find(args[0])
	if ok && spec.AcceptsArgs(len(args)) {
		sub, refused := spec.Sub(args)
		if refused != nil {
			return *refused
		}
		spec = sub
	}
	switch {
	case !ok:
		if refusal := command.UnknownCommand(args); !strings.HasPrefix(refusal.Text(), "ERR unknown") {
			return refusal // Redis has the command
		}
		return command.Err("ERR Unknown Redis command called from script")
	case !spec.AcceptsArgs(len(args)):
		return command.Err("ERR Wrong number of args calling Redis command from script")
	case spec.Name == "ping" && len(args) == 1:
		return command.Simple("PONG")
	case spec.Name == "ping" || spec.Name == "echo":
		return command.Bulk(args[1])
	case spec.Name == "time":
		correction, err := command.Correction(r.tx)
		if err != nil {
			return command.Err("ERR " + err.Error())
		}
		return command.Time(time.UnixMilli(r.tx.Now() + correction))
	case spec.Name == "wait": // as in Redis it does not wait, and no node has the script's writes yet
		return command.Int(0)
	case spec.Name == "waitaof":
		return command.Array(command.Int(0), command.Int(0))
	case spec.Name == "select":
		if bad := command.CheckDBIndex(args[1]); bad != nil {
			return *bad
		}
		db, _ := command.ParseInt(args[1])
		r.db = int(db)
		return command.OK()
	case strings.HasPrefix(spec.Name, "pubsub|") && spec.Run == nil && r.limits.Subscribers != nil:
		if refused := r.refuses(spec, args); refused != nil {
			return *refused
		}
		return r.limits.Subscribers(command.Call{Spec: spec, Args: args})
	case !spec.Class.Data() || spec.Script || spec.Is(command.NeedsCaller) || slices.Contains(spec.Flags, "noscript"):
		return command.Err("ERR This Redis command is not allowed from script")
	case spec.Class == command.Write && r.readOnly:
		return command.Err("ERR Write commands are not allowed from read-only scripts.")
	}
	if refused := r.refuses(spec, args); refused != nil {
		return *refused
	}
	if refused := command.Check(spec, args, r.limits.MaxValueBytes); refused != nil {
		return *refused
	}
	if spec.Administers() && r.limits.Administers != nil {
		r.tx.Later(func() { r.limits.Administers(r.caller, args) })
	}
	call := command.Call{Spec: spec, Args: args, DB: r.db}
	if call.AsksToBlock() {
		return command.Err("ERR " + spec.Name + " command is not allowed with BLOCK option from scripts")
	}
	if spec.Class == command.Write {
		r.noteWrite(spec)
	}
	begin := r.meter.Elapsed()
	reply := r.try(call)
	if spec.Group == "pubsub" && !reply.IsErr() && r.limits.Subscribers != nil {
		reply = r.limits.Subscribers(call)
	}
	if r.limits.Ran != nil {
		r.noteRan(call, reply.IsErr(), r.meter.Elapsed()-begin)
	}
	return reply
}

// refuses returns an error reply if the script's user may not run a command, and nil otherwise.
func (r *run) refuses(spec *command.Spec, args [][]byte) *command.Reply {
	if !r.caller.Limited {
		return nil
	}
	why := "the node knows no users"
	if r.limits.Refuses != nil {
		why = r.limits.Refuses(r.caller, spec, args)
		if why == "" {
			return nil
		}
	}
	return new(command.Err("NOPERM ACL failure in script: " + why))
}

// checkCommand implements redis.acl_check_cmd.
func (h *scriptHost) checkCommand(l *lua.LState) int {
	args, bad := h.commandArgs(l)
	if bad != "" {
		panic(sandbox.PlainError(bad))
	}
	spec, ok := command.Find(args[0])
	switch {
	case !ok:
		panic(sandbox.PlainError("Invalid command passed to redis.acl_check_cmd()"))
	case !spec.AcceptsArgs(len(args)):
		panic(sandbox.PlainError("Wrong number of args for redis.acl_check_cmd()"))
	}
	l.Push(lua.LBool(h.run.refuses(spec, args) == nil))
	return 1
}

// fromReply converts the reply of a data command to a Lua value, as Redis does.
func (h *scriptHost) fromReply(r command.Reply) lua.LValue {
	h.run.meter.Allocate(len(r.Bytes()) + sandbox.ElementBytes)
	h.run.meter.Step()
	switch r.Kind() {
	case command.KindInt:
		return lua.LNumber(r.Int())
	case command.KindBulk:
		return lua.LString(r.Bytes())
	case command.KindNil, command.KindNilArray:
		if h.run.resp3 {
			return lua.LNil
		}
		return lua.LFalse
	case command.KindSimple:
		return h.single("ok", r.Text())
	case command.KindError, command.KindNone:
		return h.single("err", r.Text())
	case command.KindDouble:
		if !h.run.resp3 {
			return lua.LString(r.AppendFloat(nil))
		}
		t := h.State.CreateTable(0, 1)
		t.RawSetString("double", lua.LNumber(r.Float()))
		return t
	}
	if h.run.resp3 {
		return h.fromElements(r)
	}
	t, i := h.State.CreateTable(min(r.Len(), sandbox.MaxPresized), 0), 0 // in RESP2, sets and maps are arrays too
	for elem := range r.All() {
		i++
		t.RawSetInt(i, h.fromReply(elem))
	}
	return t
}

// fromElements converts an array, a set or a map of RESP3.
func (h *scriptHost) fromElements(r command.Reply) *lua.LTable {
	kind, _, elems := r.RESP3()
	if elems == nil {
		elems = r.All()
	}
	t, i := h.State.CreateTable(4, 0), 0 // NewTable would make room for 32 elements and 32 fields
	var key lua.LValue
	for elem := range elems {
		i++
		switch v := h.fromReply(elem); {
		case kind == command.KindSet:
			sandbox.RawSet(t, v, lua.LTrue)
		case kind != command.KindMap:
			t.RawSetInt(i, v)
		case i%2 == 1:
			key = v
		default:
			sandbox.RawSet(t, key, v)
		}
	}
	if kind != command.KindSet && kind != command.KindMap {
		return t
	}
	outer := h.State.CreateTable(0, 1)
	if kind == command.KindSet {
		outer.RawSetString("set", t)
	} else {
		outer.RawSetString("map", t)
	}
	return outer
}

func (h *scriptHost) single(field, text string) *lua.LTable {
	t := h.State.CreateTable(0, 1)
	t.RawSetString(field, lua.LString(text))
	return t
}

// hasOneString reports whether a function has exactly one argument, a string.
func hasOneString(l *lua.LState) bool { return l.GetTop() == 1 && l.Get(1).Type() == lua.LTString }

// notOneString is the error that Redis returns, as a table, if hasOneString is false.
const notOneString = "ERR wrong number or type of arguments"

func (h *scriptHost) errorReply(l *lua.LState) int {
	if !hasOneString(l) {
		l.Push(h.single("err", notOneString))
		return 1
	}
	message := sandbox.StringArg(l, 1)
	h.run.meter.Allocate(len(message))
	message = strings.TrimPrefix(message, "-")
	if !strings.Contains(message, " ") {
		message = "ERR " + message
	}
	l.Push(h.single("err", message))
	return 1
}

func (h *scriptHost) statusReply(l *lua.LState) int {
	if !hasOneString(l) {
		l.Push(h.single("err", notOneString))
		return 1
	}
	l.Push(h.single("ok", sandbox.StringArg(l, 1)))
	return 1
}

func (h *scriptHost) log(l *lua.LState) int {
	if l.GetTop() < 2 {
		panic(sandbox.PlainError("redis.log() requires two arguments or more."))
	}
	level, ok := l.Get(1).(lua.LNumber)
	if !ok {
		panic(sandbox.PlainError("First argument must be a number (log level)."))
	}
	if level < 0 || level > 3 {
		panic(sandbox.PlainError("Invalid debug level."))
	}
	h.run.logged++
	if h.run.logged > maxLogLines {
		return 0
	}
	var parts []string
	for i, room := 2, maxLogBytes; i <= l.GetTop() && room > 0; i++ {
		part, _ := sandbox.Text(l.Get(i))
		parts = append(parts, part[:min(len(part), room)])
		room -= len(part) + 1
	}
	levels := [...]slog.Level{slog.LevelDebug, slog.LevelDebug, slog.LevelInfo, slog.LevelWarn}
	logger, line := h.run.limits.Logger, strings.Join(parts, " ")
	h.run.tx.Later(func() {
		logger.Log(context.Background(), levels[int(level)], "a script has called redis.log", "text", line)
	})
	return 0
}

func (h *scriptHost) setresp(l *lua.LState) int {
	version, ok := l.Get(1).(lua.LNumber)
	if l.GetTop() != 1 || !ok {
		panic(sandbox.PlainError("redis.setresp() requires one argument."))
	}
	if version != 2 && version != 3 {
		panic(sandbox.PlainError("RESP version must be 2 or 3."))
	}
	h.run.resp3 = version == 3
	return 0
}

// toReply converts the result of a script to a reply.
func (h *scriptHost) toReply(v lua.LValue, depth int) command.Reply {
	h.run.meter.Step()
	h.run.meter.Allocate(sandbox.ElementBytes)
	switch v := v.(type) {
	case lua.LString:
		h.run.reply(len(v))
		return command.Bulk([]byte(v))
	case lua.LNumber:
		return command.Int(sandbox.ToInt(float64(v)))
	case lua.LBool:
		switch {
		case h.run.resp3:
			return command.Bool(bool(v))
		case bool(v):
			return command.Int(1)
		}
		return command.Nil()
	case *lua.LTable:
		if depth == maxReplyDepth {
			sandbox.Fail("the reply has more than %d levels", maxReplyDepth)
		}
		return h.tableReply(v, depth+1)
	}
	return command.Nil()
}

func (h *scriptHost) tableReply(t *lua.LTable, depth int) command.Reply {
	if text, ok := t.RawGetString("err").(lua.LString); ok {
		h.run.reply(len(text))
		return command.ScriptErr(strings.TrimRight(strings.TrimPrefix(string(text), "-"), "\r\n"))
	}
	if text, ok := t.RawGetString("ok").(lua.LString); ok {
		h.run.reply(len(text))
		return command.Simple(string(text))
	}
	if f, ok := t.RawGetString("double").(lua.LNumber); ok {
		return command.Double(float64(f))
	}
	if digits, ok := t.RawGetString("big_number").(lua.LString); ok { // there is no such kind of reply, so it is a string as in RESP2
		h.run.reply(len(digits))
		return command.BulkString(strings.NewReplacer("\r", " ", "\n", " ").Replace(string(digits)))
	}
	if v, ok := t.RawGetString("verbatim_string").(*lua.LTable); ok && v.RawGetString("format").Type() == lua.LTString {
		if text, ok := v.RawGetString("string").(lua.LString); ok {
			h.run.reply(len(text))
			return command.Verbatim(string(text))
		}
	}
	if m, ok := t.RawGetString("map").(*lua.LTable); ok {
		var pairs []command.Reply
		for key, value := range h.All(m) {
			pairs = append(pairs, h.toReply(key, depth), h.toReply(value, depth))
		}
		return command.Map(pairs...)
	}
	if m, ok := t.RawGetString("set").(*lua.LTable); ok {
		var elems []command.Reply
		for key := range h.All(m) {
			elems = append(elems, h.toReply(key, depth))
		}
		return command.Set(elems...)
	}
	n := 0
	for n < sandbox.MaxPresized && t.RawGetInt(n+1) != lua.LNil {
		n++
	}
	elems := make([]command.Reply, 0, n)
	for i := 1; ; i++ {
		v := t.RawGetInt(i)
		if v == lua.LNil {
			return command.Array(elems...)
		}
		elems = append(elems, h.toReply(v, depth))
	}
}
