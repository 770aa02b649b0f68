package eval

// internal/api/resp compares the replies to FUNCTION and FCALL with those of Redis.

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/command/commandtest"
	"github.com/raftcask/raftcask/internal/command/eval/internal/sandbox"
	"github.com/raftcask/raftcask/internal/data/keyspace"
)

// libraryOf returns a library with one function of the same name.
func libraryOf(name, before, body string) string {
	return fmt.Sprintf("#!lua name=%s\n%s\nredis.register_function('%[1]s', function(keys, args) %[3]s end)", name, before, body)
}

func wantReply(t *testing.T, mem *commandtest.Memory, want string, args ...string) {
	t.Helper()
	if got := do(mem, args...).String(); !strings.Contains(got, want) {
		t.Errorf("%.100q: got %.200s, want %s", args, got, want)
	}
}

func TestScriptsOfValkeyCallServer(t *testing.T) {
	_, mem := newTest(shipped)
	wantReply(t, mem, "(integer) 1", "EVAL", "return server == redis and server.call('INCR', KEYS[1])", "1", "n")
	wantReply(t, mem, "readonly table", "EVAL", "server.call = nil", "0")
	wantReply(t, mem, "(integer) 7", "EVAL", "local server = 7 return server", "0")
	wantReply(t, mem, "count", "FUNCTION", "LOAD",
		"#!lua name=count\nserver.register_function('count', function(keys) return server.call('INCR', keys[1]) end)")
	wantReply(t, mem, "(integer) 2", "FCALL", "count", "1", "n")
	wantReply(t, mem, "nonexistent", "FUNCTION", "LOAD", "#!lua name=early\nserver.call('INCR', 'n')")
}

func TestFunctionAnswersAlikeOnEveryLeader(t *testing.T) {
	_, mem := newTest(shipped)
	do(mem, "FUNCTION", "LOAD", libraryOf("count", "local n, seen = 0, {}", "n = n + 1 seen[#seen + 1] = 1 return n + #seen"))
	for i := range 4 {
		if i == 2 {
			do(mem, "FLUSHALL")
			mem.Scripts = New(shipped)
		}
		wantReply(t, mem, "(integer) 2", "FCALL", "count", "0")
	}
	wantReply(t, mem, "(integer) 0", "DBSIZE")
	do(mem, "SCRIPT", "FLUSH")
	wantReply(t, mem, "(integer) 2", "FCALL", "COUNT", "0")
	if do(mem, "FUNCTION", "FLUSH"); mem.Len() != 1 {
		t.Errorf("%d records besides the level outlive the libraries", mem.Len()-1)
	}
}

func TestLeaderThatChangedTheLibrariesListsThemAsAnotherDoes(t *testing.T) {
	leader, mem := newTest(shipped)
	described := "redis.register_function{function_name='d', description='<\\255>', flags={'no-writes'}, callback=function() end}"
	for _, change := range [][]string{
		{"LOAD", libraryOf("b", described, "return 1")},
		{"LOAD", libraryOf("a", "", "return 2")},
		{"LOAD", libraryOf("c", described, "return 3")}, // refused, because d exists
		{"LOAD", "REPLACE", libraryOf("b", "", "return 4")},
		{"LOAD", libraryOf("c", described, "return 3")},
		{"DELETE", "a"},
	} {
		do(mem, append([]string{"FUNCTION"}, change...)...)
		own := do(mem, "FUNCTION", "LIST", "WITHCODE").String()
		mem.Scripts = New(shipped)
		if other := do(mem, "FUNCTION", "LIST", "WITHCODE").String(); own != other {
			t.Errorf("after %q, the leader lists %s, and another %s", change, own, other)
		}
		mem.Scripts = leader
	}
	wantReply(t, mem, "Function not found", "FCALL", "a", "0")
	wantReply(t, mem, "(integer) 4", "FCALL", "b", "0")
	wantReply(t, mem, "(integer) 3", "FCALL", "c", "0")
}

func TestFunctionsKeepToTheLimitsOfScripts(t *testing.T) {
	_, mem := newTest(Limits{Time: 50 * time.Millisecond})
	wantReply(t, mem, "FUNCTION LOAD timeout", "FUNCTION", "LOAD", libraryOf("f", "while true do end", ""))
	mem.Scripts = New(Limits{Time: time.Minute, MemoryBytes: 4 << 20})
	wantReply(t, mem, "more memory", "FUNCTION", "LOAD", libraryOf("f", "local s = ('x'):rep(2^30)", ""))
	wantReply(t, mem, "names and descriptions", "FUNCTION", "LOAD", libraryOf("f", "redis.register_function(('f'):rep(2^20), function() end)", ""))
	wantReply(t, mem, "(empty)", "FUNCTION", "LIST")
	for body, want := range map[string]string{"while true do end": "took longer", "local s = ('x'):rep(2^30)": "more memory", "error('no')": "user_function:3: no"} {
		mem.Scripts = New(shipped)
		do(mem, "FUNCTION", "LOAD", "REPLACE", libraryOf("f", "", "redis.call('set', 'k', 1) "+body))
		mem.Scripts = New(Limits{Time: map[bool]time.Duration{true: 50 * time.Millisecond, false: time.Minute}[want == "took longer"]})
		wantReply(t, mem, want, "FCALL", "f", "0")
		wantReply(t, mem, "(nil)", "GET", "k")
	}
}

func TestOnlyFunctionKillStopsAFunction(t *testing.T) {
	e, mem := newTest(Limits{Time: time.Minute})
	do(mem, "FUNCTION", "LOAD", libraryOf("spin", "", "while true do end"))
	done := make(chan command.Reply)
	go func() { done <- do(mem, "FCALL", "spin", "0", "x") }()
	for e.running() == nil {
		time.Sleep(time.Millisecond)
	}
	if got := e.describeRunning().String(); !strings.Contains(got, `"spin"`) || !strings.Contains(got, `"x"`) {
		t.Errorf("FUNCTION STATS: %s", got)
	}
	if got := e.kill(sandbox.ScriptChunk).Text(); !strings.HasPrefix(got, "BUSY") {
		t.Errorf("SCRIPT KILL: %s", got)
	}
	e.kill(sandbox.LibraryChunk)
	if reply := <-done; !strings.Contains(reply.Text(), "killed by user with FUNCTION KILL") {
		t.Error(reply)
	}
}

func TestNewLeaderCompilesALongLibraryBeforeItEvaluates(t *testing.T) {
	_, mem := newTest(shipped)
	do(mem, "FUNCTION", "LOAD", libraryOf("f", "--"+strings.Repeat("x", shortScriptBytes), "return 7"))
	call := callOf("FCALL", "f", "0")
	scripts := New(shipped).Compile(t.Context(), func() command.Tx { return mem }, []command.Call{call})
	if reply := call.Run(mem, scripts); reply.Int() != 7 {
		t.Error(reply)
	}
}

func TestLoadedScriptsNeverFillUp(t *testing.T) {
	e, mem := newTest(shipped)
	if err := mem.Put(command.ScriptsKey, []byte("\x08return 0"), 0); err != nil { // as 0.4 stores it
		t.Fatal(err)
	}
	do(mem, "SCRIPT", "LOAD", "return 1")
	do(mem, "SCRIPT", "LOAD", "return 2")
	mem.KeepEffects = true
	if do(mem, "SCRIPT", "LOAD", "return 3"); strings.Count(strings.Join(mem.Effects(), ""), "return") != 1 {
		t.Errorf("loading one script writes %q", mem.Effects())
	}
	q, err := readQueue(mem)
	if q.Bytes = maxQueuedBytes - uint64(len("return 4")); err != nil || q.add(mem, sha1hex("return 4"), "return 4") != nil {
		t.Fatal("the queue cannot be filled")
	}
	do(mem, "SCRIPT", "LOAD", "return 5")
	do(mem, "FLUSHALL")
	for _, leader := range []*Engine{e, New(shipped)} {
		mem.Scripts = leader
		for i, want := range []string{"0", "NOSCRIPT", "2", "3", "4", "5"} {
			wantReply(t, mem, want, "EVALSHA", sha1hex(fmt.Sprint("return ", i)), "0")
		}
	}
	if n := e.Loaded(mem); n != 5 {
		t.Errorf("%d scripts are counted", n)
	}
	do(mem, "SCRIPT", "FLUSH")
	wantReply(t, mem, "NOSCRIPT", "EVALSHA", sha1hex("return 0"), "0")
	if mem.Len() != 2 {
		t.Errorf("%d records outlive the scripts", mem.Len()-2)
	}
}

// FuzzFunctionLoad loads arbitrary first lines, and restores what they give.
func FuzzFunctionLoad(f *testing.F) {
	for _, line := range []string{"#!lua name=a", `#!LUA  NAME="a"`, "#!", `#!lua name='a`, `#!""`, "#!lua name=a'b' x"} {
		f.Add(line)
	}
	f.Fuzz(func(t *testing.T, line string) {
		_, mem := newTest(shipped)
		if do(mem, "FUNCTION", "LOAD", line+"\nredis.register_function('f', function() end)").IsErr() {
			return
		}
		list := do(mem, "FUNCTION", "LIST", "WITHCODE").String()
		wantReply(t, mem, "OK", "FUNCTION", "RESTORE", string(do(mem, "FUNCTION", "DUMP").Bytes()), "FLUSH")
		wantReply(t, mem, list, "FUNCTION", "LIST", "WITHCODE")
	})
}

func TestKeysOfClientsAtLevel0AreNoLibraries(t *testing.T) {
	e, mem := newTest(shipped)
	do(mem, "SCRIPT", "LOAD", "return 1")
	do(mem, "FUNCTION", "LOAD", libraryOf("f", "", "return 1"))
	if err := mem.Delete(keyspace.Level); err != nil { // the records become keys of clients
		t.Fatal(err)
	}
	keys := mem.Len()
	wantReply(t, mem, "(empty)", "FUNCTION", "LIST")
	wantReply(t, mem, "Function not found", "FCALL", "f", "0")
	loaded := e.Loaded(mem)
	do(mem, "SCRIPT", "FLUSH")
	do(mem, "FUNCTION", "FLUSH")
	if loaded != 0 || mem.Len() != keys {
		t.Errorf("%d scripts are counted, and %d of %d keys are left", loaded, mem.Len(), keys)
	}
}
