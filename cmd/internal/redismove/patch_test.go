package redismove

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/raftcask/raftcask/client"
	"github.com/raftcask/raftcask/internal/rig/vtime"
)

// patcher patches the key "k" between two sides in memory.
type patcher struct {
	t        *testing.T
	from, to *side
	written  int    // the arguments of all writes to the target
	between  func() // runs before each request to the source
}

func newPatcher(t *testing.T, source, target string) *patcher {
	return &patcher{t: t, from: sideWith(t, source), to: sideWith(t, target), between: func() {}}
}

var reads = strings.Fields("TYPE PTTL GET STRLEN LLEN LINDEX LRANGE HLEN HSCAN HMGET HPTTL SCARD SSCAN SMISMEMBER ZCARD ZSCAN ZMSCORE XLEN XRANGE XINFO XPENDING")

func (p *patcher) patch() error { return p.patchSome(false) }

func (p *patcher) patchSome(onlyEnds bool) error {
	var mu sync.Mutex // the two ends of a list are patched at the same time
	p.written = 0
	return (&pair{
		job: &job{moves: true},
		from: func(ctx context.Context, commands ...command) ([]client.Result, error) {
			mu.Lock()
			defer mu.Unlock()
			p.between()
			return p.from.serve(ctx, commands...)
		},
		to: func(ctx context.Context, commands ...command) ([]client.Result, error) {
			mu.Lock()
			defer mu.Unlock()
			for _, c := range commands {
				if !slices.Contains(reads, text(c[0])) {
					p.written += len(c)
				}
			}
			return p.to.serve(ctx, commands...)
		},
	}).patch(p.t.Context(), &key{name: "k", stored: "k", kind: text(p.from.do("TYPE", "k").Value), bytes: pageBytes * 8}, onlyEnds)
}

// contents shows all of the key, by other commands than patch uses.
func contents(s *side) string {
	var parts []string
	show := func(args ...any) { parts = append(parts, fmt.Sprint(s.do(args...))) }
	switch s.do("TYPE", "k").Value {
	case "string":
		show("GETRANGE", "k", 0, -1)
	case "list":
		show("SORT_RO", "k", "BY", "nosort")
	case "set":
		show("SORT_RO", "k", "ALPHA")
	case "zset":
		show("ZRANGE", "k", 0, -1, "WITHSCORES")
	case "hash":
		for _, field := range slices.Sorted(slices.Values(texts(s.do("HKEYS", "k").Value))) {
			parts = append(parts, field)
			show("HGET", "k", field)
			show("HTTL", "k", "FIELDS", 1, field)
		}
	case "stream":
		show("XREVRANGE", "k", "+", "-")
		parts = append(parts, text(fields(s.do("XINFO", "STREAM", "k").Value)["last-generated-id"]))
		for _, g := range list(s.do("XINFO", "GROUPS", "k").Value) {
			g := fields(g)
			parts = append(parts, fmt.Sprintln(g["name"], g["consumers"], g["last-delivered-id"]))
			show("XPENDING", "k", g["name"], "-", "+", 10000)
		}
	}
	show("TTL", "k")
	return strings.Join(parts, " ")
}

// randomWrites has commands for each type. Each # is a random number.
var randomWrites = map[string][]string{
	"string": {"APPEND k #"},
	"list":   {"RPUSH k # # #", "LPUSH k # # #", "LPOP k", "RPOP k", "LSET k # #", "LREM k 1 #", "LINSERT k BEFORE # #"},
	"set":    {"SADD k # #", "SREM k #"},
	"zset":   {"ZADD k # # # #", "ZREM k #"},
	"hash":   {"HSET k # # # #", "HDEL k #", "HEXPIRE k 1#00 FIELDS 1 #", "HPERSIST k FIELDS 1 #"},
	"stream": {
		"XADD k # f #", "XADD k #-* f #", "XADD k 200-* f #", "XADD k 200-* f #", "XDEL k 200-#", "XTRIM k MAXLEN #", "XGROUP CREATE k g% 0",
		"XREADGROUP GROUP g% c% COUNT % STREAMS k >", "XACK k g% 200-#", "XCLAIM k g% c% 0 200-#", "XGROUP DELCONSUMER k g% c%",
		"XGROUP DESTROY k g#", "XGROUP SETID k g% 200-#",
	},
}

func writeRandomly(rng *rand.Rand, kind string, n int, sides ...*side) {
	lines, numbers := append(slices.Clone(randomWrites[kind]), "EXPIRE k 1#00", "PERSIST k"), 2+rng.IntN(200)
	for range n {
		line := lines[rng.IntN(len(lines))]
		for strings.ContainsAny(line, "#%") {
			line = strings.Replace(strings.Replace(line, "#", fmt.Sprint(rng.IntN(numbers)), 1), "%", fmt.Sprint(1+rng.IntN(3)), 1)
		}
		var args []any
		for word := range strings.FieldsSeq(line) {
			args = append(args, word)
		}
		for _, s := range sides {
			s.do(args...) // a refusal changes nothing
		}
	}
}

func TestPatchMakesAnyKeyEqualAndThenWritesNothing(t *testing.T) {
	kinds := []string{"string", "list", "set", "zset", "hash", "stream", "list", "stream"}
	for seed := range 400 {
		vtime.Test(t, func(t *testing.T) {
			rng, kind, p := rand.New(rand.NewPCG(uint64(seed), 0)), kinds[seed%len(kinds)], newPatcher(t, "", "")
			if rng.IntN(10) == 0 {
				writeRandomly(rng, kinds[rng.IntN(len(kinds))], 20, p.to)
			}
			writeRandomly(rng, kind, rng.IntN(400), p.from, p.to)
			writeRandomly(rng, kind, rng.IntN(60), p.from)
			writeRandomly(rng, kind, rng.IntN(2)*rng.IntN(60), p.to)
			if p.from.do("EXISTS", "k").Value == int64(0) {
				return
			}
			if seed%3 == 0 {
				_ = p.patchSome(true) // whatever it does, a whole patch must mend it
			}
			if err := p.patch(); err != nil || contents(p.to) != contents(p.from) {
				t.Fatalf("seed %d: %v\nsource %s\ntarget %s", seed, err, contents(p.from), contents(p.to))
			}
			if err := p.patch(); err != nil || p.written > 0 {
				t.Fatalf("seed %d: an equal %s is written again: %v", seed, kind, err)
			}
		})
	}
}

func TestBusyQueueIsNotRewrittenAtTheCutOver(t *testing.T) {
	const length = 2500
	for _, ends := range [][2]string{{"LPUSH", "RPOP"}, {"RPUSH", "LPOP"}} {
		p, jobs := newPatcher(t, "", ""), 0
		push := func() { p.from.do(ends[0], "k", fmt.Sprint(jobs, strings.Repeat(".", 2000))); jobs++ }
		for jobs < length {
			push()
		}
		p.between = func() {
			for range 5 {
				push()
				p.from.do(ends[1], "k")
			}
		}
		if err := unlessProblem(p.patch()); err != nil {
			t.Fatal(err)
		}
		p.between = func() {}
		if err := p.patch(); err != nil || contents(p.to) != contents(p.from) || p.written > jobs-length+20 {
			t.Errorf("%s: %v; wrote %d words after %d pushes", ends, err, p.written, jobs-length)
		}
		for range 200 {
			push()
			p.from.do(ends[1], "k")
		}
		if err := p.patchSome(true); err != nil || contents(p.to) != contents(p.from) {
			t.Errorf("%s: the ends alone are not followed: %v", ends, err)
		}
	}
}

func TestLockEndsNoEarlierInTheTarget(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		for _, p := range []*patcher{
			newPatcher(t, "SET k v PX 9000", "SET k v PX 8500"),
			newPatcher(t, "HSET k f v; HPEXPIRE k 9000 FIELDS 1 f", "HSET k f v; HPEXPIRE k 7000 FIELDS 1 f"),
		} {
			if err := p.patch(); err != nil {
				t.Fatal(err)
			}
			left := max(number(p.to.do("PTTL", "k").Value), number(at(p.to.do("HPTTL", "k", "FIELDS", 1, "f").Value, 0)))
			if left != (9 * time.Second).Milliseconds() {
				t.Errorf("the lock has %d ms left", left)
			}
		}
	})
}
