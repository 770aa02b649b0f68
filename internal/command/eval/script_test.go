package eval

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/command/commandtest"
)

// shipped has the default of --script-time.
var shipped = Limits{Time: 30 * time.Second}

func newTest(limits Limits) (*Engine, *commandtest.Memory) {
	e, mem := New(limits), commandtest.New()
	mem.Scripts = e
	return e, mem
}

func do(mem *commandtest.Memory, args ...string) command.Reply {
	var raw [][]byte
	for _, arg := range args {
		raw = append(raw, []byte(arg))
	}
	spec, _ := command.Find(raw[0])
	spec, refused := spec.Sub(raw)
	if refused != nil {
		return *refused
	}
	return mem.Run(spec, raw)
}

// TestScriptIsStoppedWhereverItIs: a script that takes too much time or memory is stopped, and
// nothing of it is applied.
func TestScriptIsStoppedWhereverItIs(t *testing.T) {
	const time_, memory = "took longer than the limit of 50ms", "took more memory than the limit of 4194304 bytes"
	const written = "writes more than 67108864 bytes"
	for source, want := range map[string]string{
		"while true do end": time_,
		"while true do pcall(function() while true do end end) end":                                      time_,
		"local function f() return f() end f()":                                                          time_,
		"while true do redis.pcall('get', 'k') end":                                                      time_,
		"return string.find(('a'):rep(40), ('a?'):rep(40) .. ('a'):rep(40))":                             time_,
		"return string.find(('a'):rep(100000), '.-.-.-.-b')":                                             time_,
		"local t = {} for i = 1, 1e5 do t[i] = i % 1000 end while true do table.sort(t) end":             time_,
		"local s = 'x' while true do s = s .. s end":                                                     memory,
		"local s = ('x'):rep(2^20) return s..s..s..s..s..s..s..s..s..s..s..s..s..s..s..s..s..s..s..s..s": memory,
		"return ('x'):rep(2^40)":                                                                         memory,
		"return ('x'):rep(2^20):gsub('x', ('y'):rep(2^18))":                                              memory,
		"return string.format('%99s', 'x'):rep(2^24)":                                                    memory,
		"local s, t = ('x'):rep(2^20), {} for i = 1, 100 do t[i] = s end return t":                       memory,
		"local t = {} for i = 1, 1e9 do t[i * 1000] = 1 end":                                             memory,
		"local t = 'x' for i = 1, 90 do t = {t, t} end return t":                                         "",
		"local t = 'x' for i = 1, 90 do t = {t, t} end return cjson.encode(t)":                           "",
		"local t = {} for i = 1, 99 do t[i] = redis.call('get', 'large') end return t":                   memory,
		"for i = 1, 65 do redis.pcall('copy', 'large', 'more', 'replace') end":                           written,
	} {
		limits := Limits{Time: 50 * time.Millisecond, MemoryBytes: 4 << 20}
		switch want {
		case memory, written:
			limits.Time = time.Minute
		case time_:
			limits.MemoryBytes = 1 << 30
		}
		e, mem := newTest(limits)
		do(mem, "SET", "large", strings.Repeat("v", 1<<20))
		reply := do(mem, "EVAL", "redis.call('set', 'written', 1) "+source, "0")
		if text := reply.Text(); !strings.HasPrefix(text, "ERR not applied: the script ") || !strings.Contains(text, want) {
			t.Errorf("%s\n%.200s", source, reply)
		}
		if mem.KeysByDatabase()[0] != 1 {
			t.Errorf("%s: what it wrote is there", source)
		}
		e.limits.Time = shipped.Time
		if next := do(mem, "EVAL", "return 1", "0"); next.Int() != 1 {
			t.Errorf("%s: the next script answers %v", source, next)
		}
	}
}

// TestScriptThatDeletesLongKeysStopsNoLeader: the names of the deleted keys do not fit into one
// entry of the log. That must not stop the leader that runs the script.
func TestScriptThatDeletesLongKeysStopsNoLeader(t *testing.T) {
	_, mem := newTest(Limits{Time: time.Minute, MemoryBytes: 1 << 30})
	const keys = 1100
	long := strings.Repeat("k", 64000)
	for i := range keys {
		do(mem, "SET", long+strconv.Itoa(i), "v")
	}
	reply := do(mem, "EVAL", "for i = 0, tonumber(ARGV[2]) - 1 do redis.call('del', ARGV[1] .. i) end", "0", long, strconv.Itoa(keys))
	if !strings.HasPrefix(reply.Text(), "ERR not applied: the script writes more than ") || mem.KeysByDatabase()[0] != keys {
		t.Errorf("got %.200v, and %d of %d keys are left", reply, mem.KeysByDatabase()[0], keys)
	}
}

// TestNothingSurvivesAScript: interpreters are reused, so a script must not leave anything behind.
// Cached scripts must not pile up either.
func TestNothingSurvivesAScript(t *testing.T) {
	e, mem := newTest(shipped)
	for _, source := range []string{
		"x = 1", "_G.x = 1", "rawset(_G, 'x', 1)", "string.x = 1", "rawset(string, 'x', 1)", "string.format = nil", "math.pi = 3",
		"redis.call = nil", "table.insert(string, 1)", "table.insert(_G, 1)", "table.sort(_G)", "setmetatable(_G, {})", "setmetatable(string, nil)",
		"getmetatable(_G).__index = {}", "getmetatable('').__index = {}", "getmetatable('').x = 1", "getmetatable(string).__newindex = nil",
		"for _, t in pairs(_G) do if type(t) == 'table' then t.x = 1 end end", "cjson.null.x = 1", "setmetatable(cjson.null, {})",
		"KEYS = {}", "redis.sha1hex.x = 1", "local f = loadstring('x = 1') f()",
	} {
		if reply := do(mem, "EVAL", source, "0"); !reply.IsErr() {
			t.Errorf("%s: %v", source, reply)
		}
	}
	do(mem, "EVAL", "KEYS.x = 1 ARGV.x = 1 redis.setresp(3)", "1", "k")
	check := "return {rawget(_G, 'x') == nil, rawget(string, 'x') == nil, KEYS.x == nil, math.pi > 3.1, redis.call('get', 'none') == false, ('x'):rep(2) == 'xx', #_G == 0}"
	if reply := do(mem, "EVAL", check, "0"); reply.String() != do(mem, "EVAL", "return {1,1,1,1,1,1,1}", "0").String() {
		t.Errorf("something has survived: %v", reply)
	}
	for _, name := range []string{"io", "debug", "require", "dofile", "loadfile", "print", "module", "newproxy", "setfenv", "getfenv", "package", "coroutine"} {
		if reply := do(mem, "EVAL", "return "+name, "0"); !strings.Contains(reply.Text(), "nonexistent global variable") {
			t.Errorf("%s: %v", name, reply)
		}
	}
	for i := range maxKnown {
		do(mem, "EVAL", fmt.Sprint("return ", i), "0")
	}
	if len(e.known) > maxKnown {
		t.Errorf("%d scripts are kept", len(e.known))
	}
}

// TestScriptFindsThePartsOfAMapByName: this works if the script asks for RESP3. Otherwise the
// script gets names and values in turn.
func TestScriptFindsThePartsOfAMapByName(t *testing.T) {
	_, mem := newTest(shipped)
	do(mem, "MSET", "a", "ohmytext", "b", "mynewtext")
	for source, want := range map[string]string{
		"redis.setresp(3) return redis.call('lcs', 'a', 'b', 'idx').map.len": "(integer) 6",
		"return redis.call('lcs', 'a', 'b', 'idx')[4]":                       "(integer) 6",
	} {
		if reply := do(mem, "EVAL", source, "0"); reply.String() != want {
			t.Errorf("%s: %v", source, reply)
		}
	}
}

// TestErrorTakesBackWhatAScriptDid: if a script raises an error, nothing of it is applied. If it
// returns an error, its writes are applied, as with any other reply.
func TestErrorTakesBackWhatAScriptDid(t *testing.T) {
	_, mem := newTest(shipped)
	do(mem, "SET", "text", "x")
	for source, left := range map[string]int{
		"redis.call('set', 'a', 1) error('no')":                                 1,
		"redis.call('set', 'a', 1) redis.call('incr', 'text')":                  1,
		"redis.call('flushall') redis.call('set', 'a', 1) redis.call('none')":   1,
		"redis.call('set', 'a', 1) return redis.error_reply('LIMIT too often')": 2,
		"redis.call('set', 'a', 1) return redis.pcall('incr', 'text')":          2,
	} {
		if reply := do(mem, "EVAL", source, "0"); !reply.IsErr() || mem.KeysByDatabase()[0] != left {
			t.Errorf("%s: %v, and there are %d keys", source, reply, mem.KeysByDatabase()[0])
		}
		do(mem, "DEL", "a")
	}
	const write = "return redis.call('set', 'a', 1)"
	for name, script := range map[string]string{"EVAL_RO": write, "EVALSHA_RO": string(do(mem, "SCRIPT", "LOAD", write).Bytes())} {
		if reply := do(mem, name, script, "0"); !strings.HasPrefix(reply.Text(), "ERR Write commands are not allowed") {
			t.Errorf("%s: %v", name, reply)
		}
	}
	if reply := do(mem, "EVAL", "#!lua flags=no-writes\nreturn redis.call('set', 'a', 1)", "0"); !strings.HasSuffix(reply.Text(), "on @user_script:2.") {
		t.Error(reply)
	}
}

// TestScriptWithAWrongFlagDoesNotRun: a script that must not write could write otherwise.
func TestScriptWithAWrongFlagDoesNotRun(t *testing.T) {
	_, mem := newTest(shipped)
	for line, refused := range map[string]bool{
		"#!lua": false, "#!lua  flags=no-writes,allow-stale": false, "#!lua flags=no-write": true, "#!lua flag=no-writes": true, "#!js": true,
	} {
		if reply := do(mem, "EVAL", line+"\nreturn 1", "0"); reply.IsErr() != refused {
			t.Errorf("%s: %v", line, reply)
		}
	}
}

// TestRaisedErrorDoesNotRepeatAPipeline: go-redis sends a whole pipeline again if its first reply
// begins with a word like TRYAGAIN. If a script's error could begin so, the other commands would
// be applied twice.
func TestRaisedErrorDoesNotRepeatAPipeline(t *testing.T) {
	_, mem := newTest(shipped)
	for text, want := range map[string]string{"TRYAGAIN later": "ERR the script says: TRYAGAIN later script: ", "LIMIT too often": "LIMIT too often script: "} {
		if reply := do(mem, "EVAL", "error({err = ARGV[1]})", "0", text); !strings.HasPrefix(reply.Text(), want) {
			t.Errorf("%s: %v, want %s", text, reply, want)
		}
	}
}

// TestScriptIsStoppedInALongSet: reading a long set of characters 256 times takes seconds, so the
// interpreter must look at the clock sooner.
func TestScriptIsStoppedInALongSet(t *testing.T) {
	_, mem := newTest(Limits{})
	began := processorTime(t)
	reply := do(mem, "EVAL", "return ('x'):rep(1000000):find('[' .. ('a'):rep(8000000) .. ']')", "0")
	if took := processorTime(t) - began; took > 3*time.Second || !strings.Contains(reply.Text(), "took longer") {
		t.Errorf("after %v: %.100v", took, reply)
	}
}

// processorTime returns for how long this process has computed. Other programs do not add to that.
func processorTime(t *testing.T) time.Duration {
	var usage syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &usage); err != nil {
		t.Fatal(err)
	}
	return time.Duration(usage.Utime.Nano())
}

// TestLoadedScriptsAreData: loaded scripts are part of the data set. So another node has them too,
// and the same node still has them after a restart. Clients cannot see them.
func TestLoadedScriptsAreData(t *testing.T) {
	_, mem := newTest(shipped)
	do(mem, "SET", "k", "v")
	sha := string(do(mem, "SCRIPT", "LOAD", "return {KEYS[1], ARGV[1]}").Bytes())
	do(mem, "SCRIPT", "LOAD", "return 2")
	do(mem, "EVAL", "return 3", "0")
	run := func() string { return do(mem, "EVALSHA", strings.ToUpper(sha), "1", "a", "b").String() }
	for range 2 {
		mem.Scripts = New(shipped)
		if got := run(); got != "1) \"a\"\n2) \"b\"" {
			t.Fatalf("EVALSHA: %s", got)
		}
		if got := do(mem, "SCRIPT", "EXISTS", sha, sha1hex("return 2"), sha1hex("return 3")).String(); got != "1) (integer) 1\n2) (integer) 1\n3) (integer) 0" {
			t.Errorf("SCRIPT EXISTS: %s", got)
		}
		for _, look := range []struct{ line, want string }{
			{"DBSIZE", "(integer) 1"}, {"KEYS *", "1) \"k\""}, {"SCAN 0", "1) \"0\"\n2) 1) \"k\""}, {"RANDOMKEY", "\"k\""},
		} {
			if got := do(mem, strings.Fields(look.line)...).String(); got != look.want {
				t.Errorf("%s: %s", look.line, got)
			}
		}
		do(mem, "FLUSHALL")
		do(mem, "SET", "k", "v")
	}
	before := mem.Scripts
	mem.Scripts = New(shipped) // as on another leader
	do(mem, "SCRIPT", "LOAD", "return 4")
	mem.Scripts = before
	if got := do(mem, "EVALSHA", sha1hex("return 4"), "0").String(); got != "(integer) 4" {
		t.Errorf("a script that another leader has loaded: %s", got)
	}
	do(mem, "SCRIPT", "FLUSH")
	if got := run(); got != "(error) "+errNoScript.Error() {
		t.Errorf("after SCRIPT FLUSH: %s", got)
	}
	for name, call := range map[string][]string{"get": {"GET", string(command.ScriptsKey)}, "script": {"SET", string(command.ScriptsKey), "x"}} {
		spec, _ := command.Find([]byte(call[0]))
		args := [][]byte{[]byte(call[0]), []byte(call[1]), []byte("x")}[:len(call)]
		if command.Check(spec, args, 0) == nil {
			t.Errorf("%s: a client reaches the scripts", name)
		}
	}
}

// TestKillStopsAScript: SCRIPT KILL is answered while the script runs.
func TestKillStopsAScript(t *testing.T) {
	e, mem := newTest(Limits{Time: time.Minute})
	kill := command.Call{Spec: &command.Spec{Name: "script|kill"}}
	done := make(chan command.Reply)
	go func() { done <- do(mem, "EVAL", "while true do end", "0") }()
	for e.Run(mem, &kill).IsErr() {
		time.Sleep(time.Millisecond)
	}
	if reply := <-done; !strings.Contains(reply.Text(), "killed by user") {
		t.Error(reply)
	}
	if reply := e.Run(mem, &kill); !strings.HasPrefix(reply.Text(), "NOTBUSY") {
		t.Error(reply)
	}
}

func TestDeepScriptIsRefused(t *testing.T) {
	_, mem := newTest(shipped)
	for _, source := range []string{
		"return " + strings.Repeat("- ", 1<<15) + "1",
		"return " + strings.Repeat("{", 1<<15) + strings.Repeat("}", 1<<15), strings.Repeat("do ", 1<<15) + strings.Repeat("end ", 1<<15),
		"local function f() return 1 + f() end return f()", "local t = {} t[1] = t return t", "local t = {} t[1] = t return cjson.encode(t)",
		"return cjson.decode(('['):rep(100000))", "return ('x'):find(('('):rep(100000))",
	} {
		if reply := do(mem, "EVAL", source, "0"); !reply.IsErr() {
			t.Errorf("%.20s…: %.100v", source, reply)
		}
	}
}

func BenchmarkEval(b *testing.B) {
	_, mem := newTest(shipped)
	source := "local n = redis.call('incr', KEYS[1]) if n == 1 then redis.call('pexpire', KEYS[1], ARGV[1]) end return n"
	b.ReportAllocs()
	for b.Loop() {
		do(mem, "EVAL", source, "1", "k", "1000")
	}
}

// TestFlushedScriptDoesNotComeBackWithItsLeader: SCRIPT FLUSH was carried out while another node
// led. Before this was fixed, the node on which the script had been loaded still had it when it led
// again.
func TestFlushedScriptDoesNotComeBackWithItsLeader(t *testing.T) {
	first, mem := newTest(shipped)
	do(mem, "SCRIPT", "LOAD", "return 4")
	mem.Scripts = New(shipped)
	do(mem, "SCRIPT", "FLUSH")
	mem.Scripts = first
	if got := do(mem, "EVALSHA", sha1hex("return 4"), "0").Text(); !strings.HasPrefix(got, "NOSCRIPT ") {
		t.Errorf("the script is still there: %q", got)
	}
}

// TestScriptThatDeletesAllKeysIsTold: a FLUSHALL in a script must reach the audit log.
func TestScriptThatDeletesAllKeysIsTold(t *testing.T) {
	var told []string
	_, mem := newTest(Limits{Time: shipped.Time, Administers: func(who command.Caller, args [][]byte) {
		told = append(told, fmt.Sprintf("%+v %s", who, args[0]))
	}})
	spec, _ := command.Find([]byte("eval"))
	call := command.Call{Spec: spec, Args: [][]byte{[]byte("EVAL"), []byte("return redis.call('set', 'k', 'v') and redis.call('flush' .. 'db')"), []byte("0")}}
	mem.Exec([]command.Call{call.By(command.Caller{User: "alice", Addr: "[::1]:5"})})
	if want := []string{"{User:alice Limited:false Addr:[::1]:5 ID:} flushdb"}; !slices.Equal(told, want) {
		t.Errorf("%q", told)
	}
}

// TestScriptHasTheRightsOfItsUser: each command of the script is checked, whatever keys the script
// was given.
func TestScriptHasTheRightsOfItsUser(t *testing.T) {
	_, mem := newTest(Limits{Time: shipped.Time, Refuses: func(who command.Caller, spec *command.Spec, args [][]byte) string {
		if who.User == "alice" && spec.Name == "get" && string(args[1]) == "a" {
			return ""
		}
		return "no"
	}})
	do(mem, "SET", "a", "1")
	spec, _ := command.Find([]byte("eval"))
	for source, want := range map[string]string{
		"return redis.call('get', 'a')":                                                                   `"1"`,
		"return redis.call('get', 'b')":                                                                   "(error) NOPERM ACL failure in script: no",
		"redis.pcall('set', 'a', 2) return redis.call('get', 'a')":                                        `"1"`,
		"return {redis.acl_check_cmd('get', 'a') and 1 or 0, redis.acl_check_cmd('del', 'a') and 1 or 0}": "1) (integer) 1\n2) (integer) 0",
	} {
		call := command.Call{Spec: spec, Args: [][]byte{[]byte("EVAL"), []byte(source), []byte("0")}}.By(command.Caller{User: "alice", Limited: true})
		if got := mem.Exec([]command.Call{call})[0].String(); !strings.HasPrefix(got, want) {
			t.Errorf("%s: %s", source, got)
		}
	}
}

func TestOSHasOnlyAClock(t *testing.T) {
	_, mem := newTest(shipped)
	for source, want := range map[string]string{
		"local start = os.clock() while os.clock() == start do end return os.clock() > start": "(integer) 1",
		"local names = '' for name in pairs(os) do names = names .. name end return names":    `"clock"`,
		"os.execute()": "attempt to call field 'execute' (a nil value)",
	} {
		if got := do(mem, "EVAL", source, "0").String(); !strings.Contains(got, want) {
			t.Errorf("%s: %s", source, got)
		}
	}
}

// flushing is a data set in which another client flushes the scripts when they have been read.
type flushing struct{ *commandtest.Memory }

func (f flushing) Get(key []byte) ([]byte, command.Meta, bool, error) {
	defer func() { _ = f.Delete(key) }() // never fails
	return f.Memory.Get(key)
}

func TestScriptExistsSeesNoHalfOfAFlush(t *testing.T) {
	_, mem := newTest(shipped)
	a, b := do(mem, "SCRIPT", "LOAD", "return 1").Bytes(), do(mem, "SCRIPT", "LOAD", "return 2").Bytes()
	if got := New(shipped).exists(flushing{mem}, [][]byte{a, b}); got.Elems()[0].Int() != got.Elems()[1].Int() {
		t.Errorf("got %v", got)
	}
}

// flickering is a data set in which a script is loaded only while the keys are counted.
type flickering struct{ *commandtest.Memory }

func (f flickering) Len() int {
	do(f.Memory, "SCRIPT", "LOAD", "return 1")
	defer do(f.Memory, "FLUSHALL")
	defer do(f.Memory, "SCRIPT", "FLUSH")
	return f.Memory.Len()
}

func TestScriptThatComesAndGoesIsNotCountedAsAKey(t *testing.T) {
	_, mem := newTest(shipped)
	args := [][]byte{[]byte("DBSIZE")}
	spec, _ := command.Find(args[0])
	call := command.Call{Spec: spec, Args: args}
	if reply := call.Run(flickering{mem}, nil); reply.Int() != 0 {
		t.Errorf("an empty store has %v keys", reply)
	}
}

func TestScriptCannotCallWhatIsFlaggedNoscript(t *testing.T) {
	_, mem := newTest(shipped)
	for _, call := range []string{"'consul', 'get', 'k'", "'consul', 'write', 'set', 'k', 'v', '0', '0', ''", "'lease', 'grant', '1000'"} {
		if reply := do(mem, "EVAL", "return redis.pcall("+call+")", "0"); !strings.Contains(reply.Text(), "not allowed from script") {
			t.Errorf("%s: %v", call, reply)
		}
	}
}
