package eval

import (
	"strings"
	"testing"

	"github.com/raftcask/raftcask/internal/command/commandtest"
)

func TestScriptsGetRedissAnswers(t *testing.T) {
	mem := commandtest.New()
	mem.Scripts = New(shipped)
	do(mem, "SADD", "set", "c", "a", "b", "z", "q")
	for script, want := range map[string]string{
		"return table.concat(redis.call('sort','set','by','_'))":       `"abcqz"`,
		"return redis.pcall('xread','BLOCK',0,'STREAMS','s','$')":      "ERR xread command is not allowed with BLOCK option from scripts",
		"return redis.pcall('xread','STREAMS','BLOCK','$')":            "(nil)",
		"return redis.call('wait',0,0) + #redis.call('waitaof',0,0,0)": "(integer) 2",
		"#!foo\nreturn 1":                             "ERR Unexpected engine in script shebang: #!foo",
		"#!lua badger=data\nreturn 1":                 "ERR Unknown lua shebang option: badger=data",
		"#!lua flags=allow-oom flags=what?\nreturn 1": "ERR Unexpected flag in script shebang: what?",
		"local f; f()":                                "user_script:1: attempt to call a nil value",
		"return (5)()":                                "user_script:1: attempt to call a number value",
		"return type(getmetatable(nil)) .. type(getmetatable(1))": `"nilnil"`,
		"local g = getmetatable(_G); g.__index = {}":              "Attempt to modify a readonly table",
		"rawset(getmetatable(_G), '__index', {})":                 "Attempt to modify a readonly table",
	} {
		if got := do(mem, "EVAL", script, "0").String(); !strings.Contains(got, want) {
			t.Errorf("%s: got %s, want %s", script, got, want)
		}
	}
}
