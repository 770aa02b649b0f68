package chaos

import (
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/tests/integration/harness"
)

// TestEveryCommandAtTheLimitOfMemory walks the table of commands in a full container. Each command
// meets a key whose contents the node has no memory for, and a small one.
func TestEveryCommandAtTheLimitOfMemory(t *testing.T) {
	harness.Need(t, "docker", "info")
	f := containerFleet(t, 1, []string{"--memory=128m", "--memory-swap=128m"}, "--snapshot-bytes=64MiB", "--segment-bytes=32MiB")
	node := f.hosts[0].(*container)
	c, calls := harness.DialRedis(t, node.RespAddr()), exampleCalls()
	for _, kind := range []string{"string", "list", "hash", "set", "sorted-set", "stream"} {
		store(t, c, kind, "large:"+kind, largeMembers, largeMemberBytes)
	}
	for _, call := range calls {
		store(t, c, call.kind, call.ownKey(), 3, 1)
	}
	rng := harness.NewRand(t)
	fillWithKeys(t, c, rng)

	ran, short := map[string]bool{}, 0
	send := func(call exampleCall, key string) {
		t.Helper()
		reply, err := c.Try(call.with(key)...)
		if err != nil {
			t.Fatalf("%s on %s: %v; the node runs: %v\n%s", call.spec.Name, key, err, node.Running(), node.Log())
		}
		text, refused := reply.(harness.RedisError)
		switch {
		case !refused:
			ran[call.spec.Name] = true
		case harness.FirstWord(string(text)) == "OOM":
			ran[call.spec.Name] = true
			if !slices.Contains(call.spec.Flags, "denyoom") {
				t.Errorf("%s on %s gets OOM, and Redis runs it", call.spec.Name, key)
			}
		case strings.Contains(string(text), "too little free memory"):
			short++
			if key == call.ownKey() && call.spec.HasKeys() {
				t.Errorf("%s on a small key: %s", call.spec.Name, text)
			}
		case !slices.Contains([]string{"ERR", "WRONGTYPE", "BUSYGROUP", "NOGROUP", "BUSYKEY"}, harness.FirstWord(string(text))):
			t.Errorf("%s on %s: %s", call.spec.Name, key, text)
		}
	}
	for _, call := range calls {
		if !call.removes() {
			send(call, "large:"+call.kind)
		}
	}
	for _, call := range calls { // each of these may make room, so the memory is filled again
		if call.spec.Class == command.Write {
			fillWithKeys(t, c, rng)
		}
		send(call, call.ownKey())
	}
	for _, call := range calls {
		if call.removes() {
			send(call, "large:"+call.kind)
		}
	}
	if len(ran) < len(calls)*9/10 || short < 10 {
		t.Errorf("%d of %d commands have run, and %d had too little memory; the examples are too weak", len(ran), len(calls), short)
	}
	info := fmt.Sprint(c.Do("INFO", "memory"))
	number := func(name string) int {
		n, _ := strconv.Atoi(regexp.MustCompile(`\b` + name + `:(\d+)`).FindStringSubmatch(info)[1]) // it has only digits
		return n
	}
	if index, limit := number("used_memory_dataset"), number("maxmemory"); index > limit*13/10 {
		t.Errorf("the index has %d bytes, with a limit of %d", index, limit)
	}
}

// A large key has 40 MB. With its copies, that is more than the container has.
const (
	largeMembers     = 1000
	largeMemberBytes = 40_000
)

// store makes a key of a group of commands. Its first member is "1". A string cannot be that large,
// so commands on strings name it many times.
func store(t *testing.T, c *harness.Redis, kind, key string, members, memberBytes int) {
	t.Helper()
	do := func(args ...string) {
		if text, refused := c.Do(args...).(harness.RedisError); refused {
			t.Fatalf("%s %s: %s", args[0], key, text)
		}
	}
	if kind == "string" {
		do("SET", key, strings.Repeat("1", members*memberBytes/repeatedKeys))
		return
	}
	for from := 0; from < members; from += 50 {
		var args []string
		for i := from; i < min(from+50, members); i++ {
			member := strconv.Itoa(i + 1)
			if i > 0 {
				member += strings.Repeat("m", memberBytes)
			}
			args = append(args, map[string][]string{
				"list": {member}, "set": {member}, "sorted-set": {"1", member}, "hash": {strconv.Itoa(i + 1), member}, "stream": {"f", member},
			}[kind]...)
		}
		do(slices.Concat(map[string][]string{
			"list": {"RPUSH", key}, "set": {"SADD", key}, "sorted-set": {"ZADD", key}, "hash": {"HSET", key}, "stream": {"XADD", key, strconv.Itoa(from + 1)},
		}[kind], args)...)
	}
	if kind == "stream" {
		do("XGROUP", "CREATE", key, "1", "0")
	}
}

// exampleCall is a command with the least arguments that its syntax allows.
type exampleCall struct {
	spec  *command.Spec
	kind  string // of its key
	words []string
}

func (e exampleCall) ownKey() string { return "small:" + e.spec.Name }

// removes reports whether the call may take from its key.
func (e exampleCall) removes() bool {
	stores := slices.Contains(e.words, "destination") || slices.Contains(e.words, "dst") || slices.Contains(e.words, "destkey")
	return e.spec.Class == command.Write && !e.spec.Script && (!stores || strings.Contains(e.spec.Name, "move") || strings.Contains(e.spec.Name, "pop"))
}

// repeatedKeys is how often a command on strings names its key, if it takes several.
const repeatedKeys = 20

func (e exampleCall) with(key string) []string {
	args := strings.Split(e.spec.Name, "|")
	for _, word := range e.words {
		switch value, known := exampleValues[word]; {
		case word == "key" || word == "source" || word == "src":
			args = append(args, key)
		case word == "destination" || word == "dst" || word == "destkey" || word == "newkey":
			args = append(args, "a new key for "+e.ownKey())
		case word == "script":
			args = append(args, `local all = {} for i = 1, 1000 do all[i] = redis.call('LINDEX', 'large:list', i - 1) end return all`)
		case e.kind == "stream" && (word == "start" || word == "end"):
			args = append(args, map[string]string{"start": "-", "end": "+"}[word])
		case strings.Contains(e.spec.Name, "lex") && (word == "min" || word == "max"):
			args = append(args, map[string]string{"min": "-", "max": "+"}[word])
		case word == "id" && e.spec.Name == "xreadgroup":
			args = append(args, ">")
		case known:
			args = append(args, value)
		case word == strings.ToUpper(word):
			args = append(args, word)
		default:
			args = append(args, "1")
		}
	}
	if e.kind == "string" && strings.HasSuffix(e.spec.Syntax, "[key ...]") {
		args = append(args, slices.Repeat([]string{key}, repeatedKeys)...)
	}
	if strings.HasPrefix(e.spec.Name, "sort") {
		args = append(args, "ALPHA")
	}
	return args
}

// exampleValues has the words of a syntax for which 1 is wrong or too little.
var exampleValues = map[string]string{
	"start": "0", "stop": "-1", "end": "-1", "min": "-inf", "max": "+inf", "cursor": "0", "pattern": "*", "index": "0", "timeout": "0.01",
	"seconds": "3600", "milliseconds": "3600000", "unix-time-seconds": "7258118400", "unix-time-milliseconds": "7258118400000",
	"prefix": "small:delprefix", "last-id": "99999",
}

var optional = regexp.MustCompile(`\[[^][]*\]`)

// exampleCalls returns the commands on data, but for those that would delete the others' keys, and
// those whose arguments only a program can make.
func exampleCalls() (calls []exampleCall) {
	for _, top := range command.All() {
		for _, spec := range append([]*command.Spec{top}, top.Subs...) {
			if !spec.Class.Data() || spec.Administers() || slices.Contains([]string{"etcd", "consul", "function", "once"}, top.Name) ||
				spec.Script && spec.Name != "eval" && spec.Name != "eval_ro" && spec.Name != "script|load" {
				continue
			}
			syntax := spec.Syntax
			for optional.MatchString(syntax) {
				syntax = optional.ReplaceAllString(syntax, "")
			}
			call := exampleCall{spec: spec, kind: spec.Group}
			for word := range strings.FieldsSeq(syntax) {
				first, _, _ := strings.Cut(word, "|")
				call.words = append(call.words, first)
			}
			switch call.kind {
			case "string", "list", "hash", "set", "sorted-set", "stream":
			case "geo":
				call.kind = "sorted-set"
			case "bitmap", "hyperloglog":
				call.kind = "string"
			default:
				call.kind = "list"
			}
			calls = append(calls, call)
		}
	}
	return calls
}
