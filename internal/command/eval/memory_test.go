package eval

import (
	"strings"
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/command"
)

func TestScriptIsNotEndedForTheMemoryOfOthers(t *testing.T) {
	var others [][]byte
	_, mem := newTest(Limits{Time: time.Minute, MemoryBytes: 4 << 20, Ran: func(command.Call, bool, time.Duration) {
		others = append(others, make([]byte, 1<<20))
	}})
	const source = "local own = ('x'):rep(2^20) for i = 1, 30 do redis.call('incr', 'n') local garbage = own .. i end return #own"
	if reply := do(mem, "EVAL", source, "0"); reply.Int() != 1<<20 {
		t.Error(reply)
	}
}

func TestMemoryCountsWhereverAScriptKeepsIt(t *testing.T) {
	_, mem := newTest(Limits{Time: time.Minute, MemoryBytes: 4 << 20})
	for _, keep := range []string{
		"t[i] = s", "t[s] = i", "t = {t, s}", "t[s] = 1 t[s] = nil", "t = setmetatable({s}, t)", "KEYS[i] = s",
		"t[i] = function() return s end", "t[i] = s:gmatch('x')", "t[i] = loadstring('return [[' .. s .. ']]')",
		"local function f(n, ...) if n > 0 then f(n - 1, s .. n, ...) end end f(300)",
		"local function f(n) local own = s .. n if n > 0 then pcall(f, n - 1) end end f(190)",
	} {
		source := "local t = {} for i = 1, 1000 do local s = ('x'):rep(1e5) .. i " + keep + " end"
		if reply := do(mem, "EVAL", source, "0"); !strings.Contains(reply.Text(), "more memory") {
			t.Errorf("%s: %v", keep, reply)
		}
	}
}
