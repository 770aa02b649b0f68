package eval

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	lua "github.com/yuin/gopher-lua"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/command/commandtest"
	"github.com/raftcask/raftcask/internal/command/eval/internal/sandbox"
)

// large defines values that are small in memory, and take 200 MB if a function copies each part.
const large = `local big = ('x'):rep(1e6) local many = {} for i = 1, 200 do many[i] = big end `

// greedy has, for each function, the arguments with which it would build the most.
var greedy = map[string]string{
	"string.rep": "big, 200", "string.format": "('%s'):rep(200), unpack(many)", "string.gsub": "big, '^.*', ('%0'):rep(200)",
	"string.lower": "big", "string.upper": "big", "string.reverse": "big", "string.sub": "big, 2", "string.byte": "big, 1, -1",
	"string.char": "('x'):rep(7000):byte(1, -1)", "string.match": "big, ('('):rep(32) .. '.*' .. (')'):rep(32)",
	"string.find": "big, ('('):rep(32) .. '.*' .. (')'):rep(32)", "string.gmatch": "big, '.*'", "string.gfind": "big, '.*'",
	"table.concat": "many", "table.sort": "many", "table.insert": "{}, 6e7, 1", "table.foreach": "many, string.upper", "table.foreachi": "many, string.upper",
	"struct.pack": "('s'):rep(100) .. ('c0'):rep(100), unpack(many)", "struct.unpack": "('b'):rep(1e6), big",
	"cjson.encode": "many", "cjson.decode": "'[' .. ('{\"a\":1},'):rep(2e5) .. '1]'", "cmsgpack.pack": "many",
	"cmsgpack.unpack": "'\\129\\206\\3\\0\\0\\0\\1'", "cmsgpack.unpack_one": "'\\221\\255\\255\\255\\255' .. big", "cmsgpack.unpack_limit": "big, 1e6",
	"redis.call": "'mset', unpack(many)", "redis.pcall": "'mset', unpack(many)", "redis.acl_check_cmd": "'mset', unpack(many)",
	"redis.log": "redis.LOG_WARNING, unpack(many)", "redis.sha1hex": "big", "redis.error_reply": "big", "redis.status_reply": "big",
	"load": "function() return big end", "loadstring": "('f(function()end)'):rep(2500)", "rawset": "{}, 6e7, 1", "unpack": "{}, 1, 1e9",
	"error": "big", "assert": "false, big", "tonumber": "big", "tostring": "big", "select": "1, unpack(many)",
	"pcall":  "loadstring('local t = {} t.' .. ('f'):rep(2e4) .. ' = function() t.' .. ('f'):rep(2e4) .. '() end t.' .. ('f'):rep(2e4) .. '()')",
	"xpcall": "function() local function f(n) if n == 0 then error() end return f(n - 1) end f(1e6) end, tostring",
}

// fixed names the functions whose results have a fixed size.
const fixed = `string.len table.getn table.maxn table.remove struct.size os.clock
	collectgarbage gcinfo getmetatable ipairs next pairs rawequal rawget setmetatable type
	bit.arshift bit.band bit.bnot bit.bor bit.bswap bit.bxor bit.lshift bit.rol bit.ror bit.rshift bit.tobit bit.tohex
	cjson.decode_invalid_numbers cjson.decode_max_depth cjson.encode_invalid_numbers cjson.encode_keep_buffer
	cjson.encode_max_depth cjson.encode_number_precision cjson.encode_sparse_array
	math.abs math.acos math.asin math.atan math.atan2 math.ceil math.cos math.cosh math.deg math.exp math.floor math.fmod
	math.frexp math.ldexp math.log math.log10 math.max math.min math.mod math.modf math.pow math.rad math.random
	math.randomseed math.sin math.sinh math.sqrt math.tan math.tanh
	redis.breakpoint redis.debug redis.replicate_commands redis.set_repl redis.setresp`

// functionsOf returns the functions that scripts can reach, by their names.
func functionsOf(h *scriptHost) map[string]*lua.LFunction {
	found := map[string]*lua.LFunction{}
	var visit func(prefix string, t *lua.LTable)
	visit = func(prefix string, t *lua.LTable) {
		t.ForEach(func(name, v lua.LValue) {
			switch v := v.(type) {
			case *lua.LFunction:
				found[prefix+name.String()] = v
			case *lua.LTable:
				if name.String() != "_G" { // a library is a read-only view of the table with its functions
					behind := v.Metatable.(*lua.LTable).RawGetString("__index")
					visit(prefix+name.String()+".", behind.(*lua.LTable))
				}
			}
		})
	}
	visit("", h.Globals)
	return found
}

// expectLittleMemory runs a script with a limit of 8 MiB. Garbage counts too, so it allows more.
func expectLittleMemory(t *testing.T, mem *commandtest.Memory, source string) {
	t.Helper()
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	reply := do(mem, "EVAL", large+source, "0")
	runtime.ReadMemStats(&after)
	if mb := (after.TotalAlloc - before.TotalAlloc) >> 20; mb > 100 || reply.Size() > 20<<20 || strings.Contains(reply.Text(), "Error compiling") {
		t.Errorf("%s: %d MiB allocated, %d bytes answered: %.100s", source, mb, reply.Size(), reply.Text())
	}
}

var smallLimits = Limits{Time: time.Minute, MemoryBytes: 8 << 20, Logger: slog.New(slog.DiscardHandler)}

func TestEveryFunctionKeepsToTheMemoryLimit(t *testing.T) {
	_, mem := newTest(smallLimits)
	for _, name := range slices.Sorted(maps.Keys(functionsOf(newScriptHost()))) {
		if strings.HasPrefix(name, valkeyName+".") {
			continue
		}
		args, known := greedy[name]
		if !known && !slices.Contains(strings.Fields(fixed), name) {
			t.Errorf("%s is in neither list: add the arguments with which it takes the most memory", name)
		}
		if !known {
			args = "unpack(many)"
		}
		expectLittleMemory(t, mem, fmt.Sprintf("return %s(%s)", name, args))
	}
}

func TestOperatorsAndRepliesKeepToTheMemoryLimit(t *testing.T) {
	_, mem := newTest(smallLimits)
	for _, source := range []string{
		"return big" + strings.Repeat(" .. big", 150),
		"local t = {} t[6e7] = 1", "local t = {} t[6e7], t[5e7] = 1, 2", "return {[6e7] = 1}", "setmetatable({}, {__newindex = {}})[6e7] = 1",
		"return ('x'):gsub('x', function() return cjson.encode(('\\0'):rep(7e6)) end)",
	} {
		expectLittleMemory(t, mem, source)
	}
	for _, part := range []string{
		"big", "{err = big}", "{ok = big}", "{big_number = big}", "{verbatim_string = {format = 'txt', string = big}}", "{map = {[big] = 1}}", "{set = {[big] = 1}}",
	} {
		expectLittleMemory(t, mem, "for i = 1, 200 do many[i] = "+part+" end return many")
	}
}

// Functions can call each other without an instruction of the interpreter in between, as in
// table.foreach(t, math.abs). So each must notice by itself that the time is over.
func TestEveryFunctionLooksAtTheClock(t *testing.T) {
	h := newScriptHost()
	h.run = &run{limits: &smallLimits}
	meter := &h.run.meter
	meter.Start(sandbox.Budget{Time: -1}).Stop()
	for meter.Err() == nil {
		meter.Done()
	}
	for name, f := range functionsOf(h) {
		h.Begin(meter)
		h.State.Push(f)
		if err := h.Try(h.State, 0); err == nil || !strings.Contains(err.Error(), "took longer") {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// Each of these calls would take minutes.
func TestLongCallIsStopped(t *testing.T) {
	const long = "local s = (' '):rep(2e7) local t = {} for i = 1, 7000 do t[i] = s end "
	_, mem := newTest(Limits{Time: 100 * time.Millisecond, MemoryBytes: 1 << 30})
	for _, source := range []string{
		"s = s .. 1 for i = 1, #t do t[i] = s end return math.max(unpack(t))",
		"return s:find(s:sub(1e7) .. 'x', 1, true)",
		"return s:find('^(.*)%1x')",
		"return s:gsub('', ('%0'):rep(1e6))",
		"local u = s .. 'x' while s < u do end",
		"table.insert(t, -2^40, 1)",
		"local u = {s, s:sub(2), s:sub(3)} for i = 1, #t do t[i] = u[i % 3 + 1] end table.sort(t)",
		"local f = ('a = 1 '):rep(1e4) while true do loadstring(f) end",
	} {
		if reply := do(mem, "EVAL", long+source, "0"); !strings.Contains(reply.Text(), "took longer") {
			t.Errorf("%s: %.100s", source, reply)
		}
	}
}

func lines(n int, format string) string {
	var b strings.Builder
	for i := range n {
		b.WriteString(strings.ReplaceAll(format, "@", fmt.Sprint(i)))
	}
	return b.String()
}

func TestScriptWithManyConstantsRuns(t *testing.T) {
	_, mem := newTest(Limits{Time: time.Minute})
	source := "local m = {}" + lines(20_000, " rawset(m, 'k@', 'v@')\n") + "local t = {k = 'x', -1.5} if 7 then t.more = #'four' end return {t.k, t[1] * 2, t.more, m.k19999}"
	if got := do(mem, "EVAL", source, "0").String(); got != "1) \"x\"\n2) (integer) -3\n3) (integer) 4\n4) \"v19999\"" {
		t.Errorf("%.200s", got)
	}
	if got := do(mem, "EVAL", lines(300, "type('k@')\n")+"error('here')", "0").Text(); !strings.Contains(got, "user_script:301: here") {
		t.Errorf("the line of an error: %s", got)
	}
}

func TestScriptThatWouldTakeLongToCompileIsRefused(t *testing.T) {
	const tooComplex, tooDeep = "the script is too complex", "too many syntax levels"
	const maxScriptBytes = 1 << 20
	_, mem := newTest(shipped)
	for source, want := range map[string]string{
		lines(60_000, "g@() "):                                           tooComplex,
		lines(60_000, "s:m@() "):                                         tooComplex,
		lines(60_000, "::l@:: "):                                         tooComplex,
		lines(20, "a = a"+strings.Repeat("+1", 9000)+" "):                tooComplex,
		lines(5001, "f(function() end) "):                                "more than 5000 functions",
		"return " + strings.Repeat("{", maxScriptBytes-10):               tooDeep,
		"return " + strings.Repeat("1^", maxScriptBytes/3):               tooDeep,
		strings.Repeat(" ", maxScriptBytes+1):                            "the limit is 1048576",
		"error(select(2, loadstring([[" + lines(9000, "g@() ") + "]])))": tooComplex,
	} {
		if got := do(mem, "EVAL", source, "0").Text(); !strings.Contains(got, want) {
			t.Errorf("%.40s: %.200s", source, got)
		}
	}
}

func callOf(args ...string) command.Call {
	var raw [][]byte
	for _, arg := range args {
		raw = append(raw, []byte(arg))
	}
	spec, _ := command.Find(raw[0])
	spec, _ = spec.Sub(raw)
	return command.Call{Spec: spec, Args: raw}
}

// The interpreter from Compile refuses to compile a long script. So a right reply shows that the
// script was compiled before.
func TestLongScriptIsCompiledBeforeItIsEvaluated(t *testing.T) {
	padding := strings.Repeat(" ", shortScriptBytes)
	_, mem := newTest(shipped)
	sha := string(do(mem, "SCRIPT", "LOAD", "return 1"+padding).Bytes())
	for want, call := range map[string]command.Call{
		"(integer) 1":                 callOf("EVALSHA", sha, "0"),
		"(integer) 2":                 callOf("EVAL", "return 2"+padding, "0"),
		"1) (integer) 3":              command.TransactionCall(nil, []command.Call{callOf("EVAL", "return 3"+padding, "0")}),
		sha1hex("return 4" + padding): callOf("SCRIPT", "LOAD", "return 4"+padding),
		"syntax error":                callOf("EVAL", "return +"+padding, "0"),
	} {
		e := New(shipped) // as on a new leader
		scripts := e.Compile(t.Context(), func() command.Tx { return mem }, []command.Call{call})
		clear(e.known)
		if got := call.Run(mem, scripts).String(); !strings.Contains(got, want) {
			t.Errorf("got %s, want %s", got, want)
		}
	}
	ended, cancel := context.WithCancel(t.Context())
	cancel()
	call := callOf("EVAL", "return 5"+padding, "0")
	if got := call.Run(mem, New(shipped).Compile(ended, nil, []command.Call{call})).Text(); !strings.HasPrefix(got, "ERR not applied: too many scripts") {
		t.Errorf("a script that was not compiled in time: %s", got)
	}
}
