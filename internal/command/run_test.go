package command_test

import (
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/command/commandtest"
	"github.com/raftcask/raftcask/internal/command/describe"
)

func run(t *testing.T, tx command.Tx, line string) command.Reply {
	t.Helper()
	args := words(t, line)
	spec, ok := command.Find(args[0])
	if !ok || !spec.AcceptsArgs(len(args)) {
		t.Fatalf("%s: no such command", line)
	}
	call := command.Call{Spec: spec, Args: args}
	return call.Run(tx, nil)
}

// brokenTx makes one operation fail. Each operation that can fail subtracts 1 from *fail, and the
// one that reaches 0 returns an error.
type brokenTx struct {
	*commandtest.Memory
	fail *int
}

var errBroken = errors.New("segment 3 is corrupt")

func (b brokenTx) step() error {
	*b.fail--
	if *b.fail == 0 {
		return errBroken
	}
	return nil
}

func (b brokenTx) Get(key []byte) ([]byte, command.Meta, bool, error) {
	if err := b.step(); err != nil {
		return nil, command.Meta{}, false, err
	}
	return b.Memory.Get(key)
}

func (b brokenTx) Put(key, value []byte, expireAt int64) error {
	if err := b.step(); err != nil {
		return err
	}
	return b.Memory.Put(key, value, expireAt)
}

func (b brokenTx) GetAll(keys [][]byte, maxBytes int) ([][]byte, error) {
	return command.GetEach(b, keys, maxBytes)
}

func (b brokenTx) Count(keys [][]byte) (int, error) {
	if err := b.step(); err != nil {
		return 0, err
	}
	return b.Memory.Count(keys)
}

func (b brokenTx) Delete(key []byte) error {
	if err := b.step(); err != nil {
		return err
	}
	return b.Memory.Delete(key)
}

func (b brokenTx) Clear() error {
	if err := b.step(); err != nil {
		return err
	}
	return b.Memory.Clear()
}

// TestStoreErrorsAreNeverHidden fails each operation of each command in turn: the reply must say
// so. An unreadable key must not look like an absent one.
func TestStoreErrorsAreNeverHidden(t *testing.T) {
	for _, line := range []string{
		"GET k", "SET k v", "SET new v NX", "SET k v XX GET", "SET k v KEEPTTL", "SET k v PXAT 1", "GETSET k v", "GETDEL k", "GETEX k EX 10",
		"GETEX k PXAT 1", "SETEX k 10 v", "PSETEX k 10 v", "SETNX new v", "APPEND k v", "GETRANGE k 0 1", "SETRANGE k 0 x",
		"MGET k j", "MSET k 1 j 2", "MSETNX new 1 newer 2", "INCR n", "INCRBYFLOAT n 1", "EXPIRE k 10", "EXPIRE k -1", "PERSIST k",
		"DEL k j", "EXISTS k j", "RENAME k new", "RENAMENX k new", "COPY k new", "FLUSHALL",
		"SETBIT k 0 1", "GETBIT k 0", "BITCOUNT k", "BITPOS k 1", "BITOP OR new k j", "BITFIELD k SET u8 0 1", "BITFIELD_RO k GET u8 0", "LCS k j",
		"DUMP k", `RESTORE new 0 "\x00\x05hello\n\x00cr\xdfve4 \n"`,
	} {
		for n := 1; ; n++ {
			mem := commandtest.New()
			for _, setup := range []string{"SET k v EX 100", "SET j w", "SET n 1"} {
				run(t, mem, setup)
			}
			left := n
			reply := run(t, brokenTx{mem, &left}, line)
			if left > 0 { // the command took fewer than n operations
				if n == 1 {
					t.Errorf("%s did nothing", line)
				}
				break
			}
			if want := "(error) ERR segment 3 is corrupt"; reply.String() != want {
				t.Errorf("%s, operation %d failed: %v", line, n, reply)
			}
		}
	}
}

// TestUnixTimesFollowTheCorrection: the time of day is an hour ahead of the clock by which keys
// expire, or an hour behind it.
func TestUnixTimesFollowTheCorrection(t *testing.T) {
	for _, correction := range []int64{3_600_000, -3_600_000} {
		mem := commandtest.New()
		if err := command.SetCorrection(mem, correction); err != nil {
			t.Fatal(err)
		}
		mem.Exec([]command.Call{parse(t, "FLUSHALL")}) // this also sets the time
		now := mem.Now() + correction
		for _, line := range []string{"SET k v PXAT %d", "GETEX k PXAT %d", "PEXPIREAT k %d", `RESTORE k %d "\x00\x05hello\n\x00cr\xdfve4 \n" REPLACE ABSTTL`} {
			for at, left := range map[int64]int64{now + 5000: 5000, now: -2, 1: -2} {
				run(t, mem, "SET k v")
				run(t, mem, fmt.Sprintf(line, at))
				if got := run(t, mem, "PTTL k").Int(); got != left {
					t.Errorf("%s, %d ms from now: PTTL is %d, want %d", line, at-now, got, left)
				}
				if got := run(t, mem, "PEXPIRETIME k").Int(); left > 0 && got != at {
					t.Errorf("%s: PEXPIRETIME is %d, want %d", line, got, at)
				}
			}
			run(t, mem, "SET k v")
			run(t, mem, fmt.Sprintf(line, int64(math.MaxInt64)))
			if got := run(t, mem, "PEXPIRETIME k").Int(); got < math.MaxInt64/2 {
				t.Errorf("%s with the latest time: PEXPIRETIME is %d", line, got)
			}
		}
	}
}

func TestScanSeesEveryKeyOnce(t *testing.T) {
	mem := commandtest.New()
	want := map[string]bool{}
	for i := range 500 {
		key := fmt.Sprintf("key:%d", i)
		run(t, mem, "SET "+key+" v")
		if strings.HasSuffix(key, "7") {
			want[key] = true
		}
	}
	seen := map[string]bool{}
	cursor := "0"
	for range 1000 {
		reply := run(t, mem, "SCAN "+cursor+" MATCH *7 COUNT 7")
		parts := slices.Collect(reply.All())
		for key := range parts[1].All() {
			if seen[string(key.Bytes())] {
				t.Errorf("%s was seen twice", key.Bytes())
			}
			seen[string(key.Bytes())] = true
		}
		if cursor = string(parts[0].Bytes()); cursor == "0" {
			break
		}
	}
	if cursor != "0" || len(seen) != len(want) {
		t.Errorf("cursor %s; %d keys, want %d", cursor, len(seen), len(want))
	}
	keys := run(t, mem, "KEYS *7")
	if keys.Len() != len(want) {
		t.Errorf("KEYS lists %d keys, want %d", keys.Len(), len(want))
	}
}

// learning is a data set in which another client loads a script while the keys are counted.
type learning struct{ *commandtest.Memory }

func (l learning) Len() int {
	n := l.Memory.Len()
	_ = l.Put(command.ScriptsKey, []byte("script"), 0) // never fails
	return n
}

func (l learning) Count(keys [][]byte) (int, error) { return command.CountEach(l, keys) }

// TestNoStoreHasFewerThanNoKeys: DBSIZE was -1 while somebody loaded the first script.
func TestNoStoreHasFewerThanNoKeys(t *testing.T) {
	call := parse(t, "DBSIZE")
	if reply := call.Run(learning{commandtest.New()}, nil); reply.Int() != 0 {
		t.Errorf("an empty store has %v keys", reply)
	}
}

func TestRandomKeyDrawsEveryKey(t *testing.T) {
	mem := commandtest.New()
	for i := range 40 {
		run(t, mem, fmt.Sprintf("SET key:%d v", i))
	}
	drawn := map[string]bool{}
	for range 100_000 {
		drawn[string(run(t, mem, "RANDOMKEY").Bytes())] = true
		if len(drawn) == 40 {
			return
		}
	}
	t.Errorf("only %d of 40 keys were ever drawn", len(drawn))
}

func TestValuesInRepliesAndEffectsAreCopies(t *testing.T) {
	mem := commandtest.New()
	run(t, mem, "SET k abc")
	for _, line := range []string{"SETRANGE k 0 xyz", "SETBIT k 0 1", "BITFIELD k SET u8 0 1", "APPEND k def"} {
		answered := run(t, mem, "GET k").Bytes()
		before := string(answered)
		run(t, mem, line)
		if string(answered) != before {
			t.Errorf("%s: a value that was answered changed from %q to %q", line, before, answered)
		}
	}
}

// proposed is a data set in which no write is in the log yet.
type proposed struct{ *commandtest.Memory }

func (p proposed) Get(key []byte) ([]byte, command.Meta, bool, error) {
	value, meta, found, err := p.Memory.Get(key)
	if found {
		meta.Version = math.MaxUint64
	}
	return value, meta, found, err
}

func (p proposed) Lookup(key []byte) (command.Meta, bool) {
	_, meta, found, _ := p.Get(key)
	return meta, found
}

// TestWriteThatIsNotInTheLogHasNoRevision: GETREV answers -1 for all such writes. If a condition
// with -1 held, it would also hold for the next such write, perhaps by another client.
func TestWriteThatIsNotInTheLogHasNoRevision(t *testing.T) {
	tx := proposed{commandtest.New()}
	for _, step := range []struct{ line, want string }{
		{"SET k v", "OK"}, {"GETREV k", "1) \"v\"\n2) (integer) -1"}, {"SET k w IFREV -1", "(nil)"}, {"DELEX k IFREV -1", "(integer) 0"},
	} {
		if got := run(t, tx, step.line).String(); got != step.want {
			t.Errorf("%s: %s", step.line, got)
		}
	}
}

func TestCheckCountsOnlyKeysAsKeys(t *testing.T) {
	longest := strings.Repeat("k", command.MaxKeyBytes)
	for _, c := range []struct {
		line string
		ok   bool
	}{
		{"SET KEY 12345678", true}, {"SET KEYs 1", false}, {"SET abcd 123456789", false},
		{"MSET a 12345678 b 12345678", true}, {"MSET a 1 KEYs 1", false}, {"MSET a 1 b 123456789", false},
		{"DEL a b KEYs", false}, {"GET KEYs", false}, {`SET "" v`, false}, {`MSET a 1 "" 2`, false}, {`GET ""`, true},
		{"SCAN 0 MATCH 12345678", true}, {"SCAN 0 MATCH 123456789", false},
		{"SETRANGE k 7 x", true}, {"SETRANGE k 8 x", false}, {`SETRANGE k 8 ""`, true}, {"SETRANGE k x x", true}, {"SETRANGE k -1 x", true},
		{"SETRANGE k 9223372036854775807 x", false},
	} {
		args := words(t, strings.ReplaceAll(c.line, "KEY", longest))
		spec, _ := command.Find(args[0])
		if refused := command.Check(spec, args, 8); (refused == nil) != c.ok {
			t.Errorf("%s: %v", c.line, refused)
		}
	}
}

func TestReplyString(t *testing.T) {
	var s command.Strings
	s.Add([]byte("a"))
	s.Add([]byte("b"))
	got := command.Array(command.Int(1), command.Map(command.BulkString("k"), command.Nil()), s.Reply(), command.Array()).String()
	want := "1) (integer) 1\n2) 1# \"k\"\n   2# (nil)\n3) 1) \"a\"\n   2) \"b\"\n4) (empty)"
	if got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}

func TestOutcomesBeginWithTheirCode(t *testing.T) {
	for want, reply := range map[string]command.Reply{
		"TRYAGAIN not applied: ":                               command.NotApplied("the queue is full"),
		"CLUSTERDOWN not applied: ":                            command.NoLeader(),
		"UNKNOWN the write may or may not have been applied: ": command.Unknown("leadership was lost"),
	} {
		if !reply.IsErr() || !strings.HasPrefix(reply.Text(), want) {
			t.Errorf("%v does not begin with %q", reply, want)
		}
		if command.IsNotApplied(&reply) == strings.HasPrefix(want, "UNKNOWN") {
			t.Errorf("IsNotApplied is wrong about %v", reply)
		}
	}
}

func TestServerReplies(t *testing.T) {
	changes := 0 // how often the setting "volatile" was changed
	params := []describe.Param{{Name: "appendonly", Value: "yes"}, {Name: "save", Value: ""}, {Name: "maxmemory", Value: "0"}, {
		Name: "volatile", Set: func(value string) (func(), string) {
			if value != "1" {
				return nil, "must be a number"
			}
			return func() { changes++ }, ""
		},
	}}
	for line, want := range map[string]string{
		"CONFIG GET save APPEND*":   "1# \"appendonly\"\n2# \"yes\"\n3# \"save\"\n4# \"\"",
		"CONFIG SET volatile x":     "(error) ERR CONFIG SET failed (possibly related to argument 'volatile') - must be a number",
		"CONFIG SET volatile 1":     "OK",
		"CONFIG SET volatile 1 a b": "(error) ERR Unknown option or number of arguments for CONFIG SET - 'a'",
	} {
		args := words(t, line)
		if got := describe.Config(args, params, func() {}).String(); got != want {
			t.Errorf("%s\n got %s\nwant %s", line, got, want)
		}
	}
	if changes != 1 {
		t.Errorf("a setting was changed %d times, and one of the two requests was refused", changes)
	}
	sections := []describe.Section{
		{Title: "Server", Lines: func() []describe.Param { return []describe.Param{{Name: "redis_version", Value: "7.4.0"}} }},
		{Title: "Clients", Lines: func() []describe.Param { return []describe.Param{{Name: "connected_clients", Value: "1"}} }},
	}
	for line, want := range map[string]string{
		"INFO":                "# Server\r\nredis_version:7.4.0\r\n\r\n# Clients\r\nconnected_clients:1\r\n",
		"INFO everything":     "# Server\r\nredis_version:7.4.0\r\n\r\n# Clients\r\nconnected_clients:1\r\n",
		"INFO clients":        "# Clients\r\nconnected_clients:1\r\n",
		"INFO none":           "",
		"INFO none CLIENTS x": "# Clients\r\nconnected_clients:1\r\n",
	} {
		if got := describe.Info(words(t, line), sections).Text(); got != want {
			t.Errorf("%s: %q", line, got)
		}
	}
	if got := command.Time(time.UnixMicro(12_000_345)).String(); got != "1) \"12\"\n2) \"345\"" {
		t.Errorf("TIME: %s", got)
	}
	if got := describe.RoleMaster(7, []describe.Replica{{Host: "h", Port: 1, Offset: 6}}).String(); got != "1) \"master\"\n2) (integer) 7\n3) 1) 1) \"h\"\n      2) \"1\"\n      3) \"6\"" {
		t.Errorf("ROLE: %s", got)
	}
	if got := describe.RoleReplica("h", 1, "connected", 5).String(); got != "1) \"slave\"\n2) \"h\"\n3) (integer) 1\n4) \"connected\"\n5) (integer) 5" {
		t.Errorf("ROLE: %s", got)
	}
}
