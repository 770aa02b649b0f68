package redismove

// These tests play sources that the installed Redis cannot be. tests/integration has a real one.

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/raftcask/raftcask/client"
	"github.com/raftcask/raftcask/cmd/internal/cli"
	redis "github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/command/commandtest"
	"github.com/raftcask/raftcask/internal/rig/vtime"
)

// side runs commands on a data set in memory. If play returns true, its result is the answer.
type side struct {
	*commandtest.Memory
	play func(line string) (client.Result, bool)
}

func newSide() *side {
	s := &side{Memory: commandtest.New(), play: func(string) (client.Result, bool) { return client.Result{}, false }}
	return s
}

func (s *side) do(args ...any) client.Result {
	var words [][]byte
	for _, arg := range args {
		words = append(words, fmt.Append(nil, arg))
	}
	spec, known := redis.Find(words[0])
	if !known {
		return client.Result{Err: problem("ERR unknown command")}
	}
	spec, _ = spec.Sub(words)
	reply := s.Run(spec, words)
	if reply.IsErr() {
		return client.Result{Err: problem(reply.Text())}
	}
	return client.Result{Value: valueOf(reply)}
}

func valueOf(r redis.Reply) any {
	switch r.Kind() {
	case redis.KindNil, redis.KindNilArray:
		return nil
	case redis.KindInt:
		return r.Int()
	case redis.KindDouble:
		return string(r.AppendFloat(nil))
	case redis.KindSimple, redis.KindBulk:
		return r.Text() + string(r.Bytes())
	}
	var items []any
	for item := range r.All() {
		items = append(items, valueOf(item))
	}
	return items
}

func (s *side) serve(_ context.Context, commands ...command) (answers []client.Result, _ error) {
	for _, c := range commands {
		answer, played := s.play(fmt.Sprintln(c...))
		if !played {
			answer = s.do(c...)
		}
		answers = append(answers, answer)
	}
	return answers, nil
}

// importKey imports the key "k", and returns what is said about it.
func importKey(t *testing.T, from, to *side) (said string, j *job) {
	var stderr strings.Builder
	j = &job{shown: cli.ShowProgress(&stderr, func() string { return "" })}
	p := &pair{job: j, from: from.serve, to: to.serve}
	keys, err := p.describe(t.Context(), []string{"k"})
	if err == nil {
		err = importBatch(t.Context(), p, keys)
	}
	if j.shown.Stop(); err != nil {
		t.Fatal(err)
	}
	return stderr.String(), j
}

// answering plays the answers for the commands that begin with the given texts.
func answering(answers map[string]any) func(string) (client.Result, bool) {
	return func(line string) (client.Result, bool) {
		for start, answer := range answers {
			if strings.HasPrefix(line, start) {
				err, _ := answer.(error)
				return client.Result{Value: answer, Err: err}, true
			}
		}
		return client.Result{}, false
	}
}

func wantOnlyTheOldValue(t *testing.T, to *side) {
	t.Helper()
	if keys, value := to.do("KEYS", "*").Value, to.do("GET", "k").Value; fmt.Sprint(keys, value) != "[k]old" {
		t.Errorf("the cluster has the keys %v, and k is %v", keys, value)
	}
}

func TestWhatCannotBeTakenIsNamed(t *testing.T) {
	for want, answers := range map[string]map[string]any{
		`the type "ReJSON-RL"`: {"TYPE": "ReJSON-RL"},
		"NOPERM":               {"DUMP": "a form of Redis 7.4", "HPTTL": problem("NOPERM")},
		"whether its fields":   {"DUMP": "\x18 of a server that has renamed HPTTL", "HPTTL": problem("ERR unknown command")},
		"members that expire":  {"TYPE": "set", "DUMP": "\x18 a set of Valkey 10"},
		"PTTL is no number":    {"PTTL": "soon"},
		"has changed":          {"DUMP": problem("NOPERM"), "HSCAN": []any{"0", []any{}}},
	} {
		from, to := newSide(), newSide()
		from.do("HSET", "k", "f", "v")
		to.do("SET", "k", "old")
		from.play = answering(answers)
		if said, j := importKey(t, from, to); !strings.Contains(said, `key "k": `) || !strings.Contains(said, want) || j.problems.Load() != 1 {
			t.Errorf("said %q, want %q", said, want)
		}
		wantOnlyTheOldValue(t, to)
	}
}

func TestFieldsKeepTheirTimes(t *testing.T) {
	for way, answers := range map[string]map[string]any{"DUMP": nil, "pages": {"DUMP": problem("NOPERM")}} {
		from, to := newSide(), newSide()
		from.do("HSET", "k", "soon", 1, "late", 2, "never", 3)
		from.do("HEXPIRE", "k", 1000, "FIELDS", 1, "soon")
		from.do("HEXPIRE", "k", 9000, "FIELDS", 1, "late")
		from.play = answering(answers)
		if said, j := importKey(t, from, to); j.done.Load() != 1 {
			t.Fatalf("by %s: %s", way, said)
		}
		for _, step := range []struct {
			change command
			want   string
		}{{command{"HLEN", "k"}, ""}, {command{"HPERSIST", "k", "FIELDS", 1, "late"}, `the field "late" expires at `}} {
			to.do(step.change...)
			var said strings.Builder
			p := &pair{job: &job{shown: cli.ShowProgress(&said, func() string { return "" })}, from: from.serve, to: to.serve}
			err := new(verifier).compareBatch(t.Context(), p, []*key{{name: "k", stored: "k", kind: "hash"}})
			if p.shown.Stop(); err != nil || !strings.Contains(said.String(), step.want) || (step.want == "") != (p.done.Load() == 1) {
				t.Errorf("by %s, after %v: verify says %q, %v", way, step.change, said.String(), err)
			}
		}
	}
}

func TestPayloadWithTimesNeedsClocksThatAgree(t *testing.T) {
	for seconds, want := range map[string]bool{"1000": true, "1060": false, "": false} {
		from, to := newSide(), newSide()
		from.play, to.play = answering(map[string]any{"TIME": []any{seconds, "0"}}), answering(map[string]any{"TIME": []any{"1000", "0"}})
		vtime.Test(t, func(t *testing.T) {
			if p := (&pair{job: &job{source: &source{}}, from: from.serve, to: to.serve}); p.clocksAgree(t.Context()) != want {
				t.Errorf("the source says %q: want %v", seconds, want)
			}
		})
	}
}

func TestPartOfAKeyNeverPassesForTheWhole(t *testing.T) {
	for _, loser := range []string{"source", "cluster"} {
		from, to := newSide(), newSide()
		from.do(append([]any{"RPUSH", "k"}, slices.Repeat([]any{"element"}, 3*firstPageMembers)...)...)
		to.do("SET", "k", "old")
		from.play = func(line string) (client.Result, bool) {
			if second := strings.HasPrefix(line, fmt.Sprint("LRANGE k ", firstPageMembers)); second && loser == "source" {
				from.do("DEL", "k")
			} else if second {
				to.do("DEL", at(to.do("KEYS", "k:*").Value, 0))
			}
			return client.Result{}, strings.HasPrefix(line, "DUMP")
		}
		if said, j := importKey(t, from, to); j.done.Load() != 0 || j.gone.Load()+j.problems.Load() != 1 || (said == "") != (loser == "source") {
			t.Errorf("the %s has lost the key: %d imported, said %q", loser, j.done.Load(), said)
		}
		wantOnlyTheOldValue(t, to)
	}
}

// The list is gone at its second page, and a string has its name right afterwards.
func TestPartOfAReplacedKeyIsNotImported(t *testing.T) {
	from, to := newSide(), newSide()
	from.do(append([]any{"RPUSH", "k"}, slices.Repeat([]any{"element"}, 3*firstPageMembers)...)...)
	from.play = func(line string) (client.Result, bool) {
		if strings.HasPrefix(line, fmt.Sprint("LRANGE k ", firstPageMembers)) {
			from.do("SET", "k", "new")
			return client.Result{Value: []any{}}, true
		}
		return client.Result{}, strings.HasPrefix(line, "DUMP")
	}
	said, _ := importKey(t, from, to)
	if to.do("TYPE", "k").Value == "list" {
		t.Errorf("a part of the list was imported, and the import said %q", said)
	}
}

func TestStreamInAnUnknownFormIsCopiedByCommands(t *testing.T) {
	from, to := newSide(), newSide()
	for line := range strings.Lines("XADD k 1 f a\nXADD k 2 f b\nXADD k 3 f c\nXGROUP CREATE k g 0\nXREADGROUP GROUP g c STREAMS k >\nXTRIM k MAXLEN 0\nEXPIRE k 1000") {
		var args []any
		for word := range strings.FieldsSeq(line) {
			args = append(args, word)
		}
		from.do(args...)
	}
	from.play = answering(map[string]any{"DUMP": "a form of Redis 8.6"})
	if said, j := importKey(t, from, to); j.done.Load() != 1 || number(to.do("TTL", "k").Value) < 900 {
		t.Fatalf("said %q; the time to live is %v", said, to.do("TTL", "k"))
	}
	for _, c := range []command{{"XINFO", "STREAM", "k"}, {"XINFO", "GROUPS", "k"}, {"XPENDING", "k", "g"}, {"DBSIZE"}} {
		if got, want := fmt.Sprint(to.do(c...)), fmt.Sprint(from.do(c...)); got != want {
			t.Errorf("%s: %s, want %s", c, got, want)
		}
	}
}

func TestServerThatChangesDuringTheWorkIsDistrusted(t *testing.T) {
	first := state{"run_id": "a", "role": "slave", "master_link_status": "up", "master_replid": "r", "slave_repl_offset": "100", "repl_backlog_first_byte_offset": "1"}
	for change, want := range map[string]string{
		"slave_repl_offset=900":              "<nil>",
		"repl_backlog_first_byte_offset=50":  "<nil>",
		"repl_backlog_first_byte_offset=101": "catch up",
		"master_replid=s":                    "catch up",
		"master_link_status=down":            "is down",
		"master_last_io_seconds_ago=40":      "heard nothing",
		"async_loading=1":                    "loading",
		"run_id=b":                           "restarted",
		"role=master":                        "between master and replica",
	} {
		now := maps.Clone(first)
		name, value, _ := strings.Cut(change, "=")
		if now[name] = value; !strings.Contains(fmt.Sprint(now.checkSince(first)), want) {
			t.Errorf("%s: %v, want %s", change, now.checkSince(first), want)
		}
	}
}

const clusterNodes = `a 10.0.0.1:7000@17000 master - 0 0 1 connected 0-99 101
b ::1:7001@17001 master - 0 0 2 connected 100
c 10.0.0.3:7002@17002,c.example,shard-id=x master - 0 0 3 connected 102-16383
d 10.0.0.4:7003@17003 myself,slave a 0 0 1 connected
`

func TestShardsThatMayLackKeysAreNamed(t *testing.T) {
	if l, err := parseLayout(clusterNodes); err != nil || fmt.Sprint(l.others) != "[[::1]:7001 c.example:7002]" {
		t.Errorf("%v, %v", l.others, err)
	}
	for slots, want := range map[string]string{"": "16383 of the 16384", "101 [101->-b]": "moving"} {
		if _, err := parseLayout(strings.Replace(clusterNodes, " 101", strings.TrimRight(" "+slots, " "), 1)); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%q: %v, want %s", slots, err, want)
		}
	}
}

func FuzzClusterNodes(f *testing.F) {
	f.Add(clusterNodes)
	f.Add("a b myself - 0 0 0 x -\nc @ d - 0 0 0 x 1")
	f.Fuzz(func(t *testing.T, lines string) {
		if l, err := parseLayout(lines); err == nil && l.slots == "" {
			t.Error("a cluster without slots is taken for whole")
		}
	})
}

// FuzzSourceURL checks that no error shows the password.
func FuzzSourceURL(f *testing.F) {
	for _, rest := range []string{"@host", "@[::1]:1/15", "/x@host", "#@host", "@host:port", "%zz@host/0", "@host/-1", "@"} {
		f.Add(rest)
	}
	f.Fuzz(func(t *testing.T, rest string) {
		if _, err := new(Flags).parse("redis://user:hunter2" + rest); err != nil && (strings.Contains(err.Error(), "hunter2") || !cli.IsUsage(err)) {
			t.Error(err)
		}
	})
}
