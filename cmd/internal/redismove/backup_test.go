package redismove

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/spf13/cobra"

	"github.com/raftcask/raftcask/client"
	"github.com/raftcask/raftcask/cmd/internal/cli"
	"github.com/raftcask/raftcask/internal/api/resp"
	redis "github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/command/acl"
	"github.com/raftcask/raftcask/internal/command/eval"
	"github.com/raftcask/raftcask/internal/dispatch"
	"github.com/raftcask/raftcask/internal/dispatch/dispatchtest"
)

// interruptingLeader carries out some writes. Then it interrupts the command, and takes no more.
type interruptingLeader struct {
	*busyLeader
	left      atomic.Int64
	interrupt context.CancelFunc
}

func (l *interruptingLeader) Exec(_ context.Context, calls []redis.Call) (replies []redis.Reply) {
	for _, call := range calls {
		if call.Spec.Class != redis.Read && call.Spec.Class != redis.ReadAll && l.left.Add(-1) < 0 {
			l.interrupt()
			replies = append(replies, redis.Err("TRYAGAIN not applied: the command was interrupted"))
		} else {
			replies = append(replies, l.data.Exec([]redis.Call{call})...)
		}
	}
	return replies
}

// mergeUpTo runs "restore --merge", and reports whether it has needed no more than so many writes.
func mergeUpTo(t *testing.T, writes int64, from, to *side, users *acl.Users) (ended bool) {
	ended, err := tryMerge(t, writes, from.do, to, users)
	if err != nil {
		t.Fatal(err)
	}
	return ended
}

// tryMerge is mergeUpTo for a backup that may fail. The error has all that the command has said.
func tryMerge(t *testing.T, writes int64, from func(args ...any) client.Result, to *side, users *acl.Users) (ended bool, _ error) {
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	leader := &interruptingLeader{busyLeader: &busyLeader{data: to, users: users}, interrupt: cancel}
	leader.left.Store(writes)
	node, err := resp.Listen(resp.Config{Addr: "127.0.0.1:0", Logger: slog.New(slog.DiscardHandler)},
		dispatch.New(dispatch.Config{Logger: slog.New(slog.DiscardHandler)}, dispatchtest.Backend{Store: leader}))
	if err != nil {
		t.Fatal(err)
	}
	go func() { _ = node.Serve() }() // ends with Close
	defer node.Close()
	var said strings.Builder
	cmd := new(cobra.Command)
	cmd.SetContext(ctx)
	cmd.SetOut(io.Discard)
	cmd.SetErr(&said)
	ask := func(_ int, args []any) client.Result {
		if args[0] == "MEMORY" && args[2] == "large" {
			return client.Result{Value: int64(2 * maxDumpBytes)}
		}
		return from(args...)
	}
	err = FromBackup(cmd, Selection{Ask: ask, AskThen: ask, Prefixes: []string{""}, Routes: []Route{{}}, Merge: true},
		Target{Connection: &cli.Connection{Addrs: []string{node.Addr().String()}, Timeout: time.Minute}, Keep: true})
	if err != nil && ctx.Err() == nil {
		return true, fmt.Errorf("%w: %s", err, &said)
	}
	return ctx.Err() == nil, nil
}

// outline describes each key, with all that expires in it.
func outline(s *side) map[string]string {
	all := map[string]string{}
	for _, name := range texts(s.do("KEYS", "*").Value) {
		kind := text(s.do("TYPE", name).Value)
		page := members(kind, s.do(newPager(&key{kind: kind}).next(name)...).Value)
		var parts []string
		for _, m := range page {
			switch kind {
			case "stream":
				m = m[1:] // merged entries get new ids
			case "hash":
				m = append(m, fmt.Sprint(number(at(s.do("HTTL", name, "FIELDS", 1, m[0]).Value, 0)) > 0))
			case "string":
				m = append(m, fmt.Sprint(at(at(at(s.do("CONSUL", "GET", name).Value, 1), 0), 4)))
			}
			parts = append(parts, fmt.Sprint(m))
		}
		if kind == "hash" || kind == "set" || kind == "zset" {
			slices.Sort(parts)
		}
		all[name] = fmt.Sprint(parts, number(s.do("TTL", name).Value) > 0, len(list(s.do("XINFO", "GROUPS", name).Value)))
	}
	return all
}

func sideAfter(t *testing.T, lines ...string) *side {
	s := newSide()
	s.Scripts = eval.New(eval.Limits{})
	for _, line := range lines {
		var args []any
		for word := range strings.FieldsSeq(line) {
			args = append(args, strings.Trim(word, `"`))
		}
		if err := s.do(args...).Err; err != nil {
			t.Fatal(line, err)
		}
	}
	return s
}

func TestInterruptedRestoreCanBeRepeated(t *testing.T) {
	from := sideAfter(t, "SET string v EX 999", `CONSUL WRITE set flagged v 7 0 ""`, "EXPIRE flagged 999", "RPUSH large a b a",
		"HSET hash a old b old c old", "HEXPIRE hash 999 FIELDS 2 a b", "RPUSH list a b a c", "SADD set a b", "ZADD zset 1 a 2 b",
		"XADD stream 1 f a", "XADD stream 2 f b", "XGROUP CREATE stream g 0")
	live := []string{"HSET hash a live", "RPUSH list a", "SADD set c", "ZADD zset 5 a", "XADD stream 9 f c"}
	want := map[string]string{
		"string": "[[v 0]] true 0", "flagged": "[[v 7]] true 0", "large": "[[a] [b] [a]] false 0",
		"hash": "[[a live false] [b old true] [c old false]] false 0", "list": "[[a] [b] [a] [c]] false 0",
		"set": "[[a] [b] [c]] false 0", "zset": "[[a 5] [b 2]] false 0", "stream": "[[f c] [f a] [f b]] false 1",
	}
	for _, rule := range []string{"+eval", "-eval"} {
		users, err := acl.New("").Set("default", []string{rule})
		if err != nil {
			t.Fatal(err)
		}
		for writes, ended := int64(0), false; !ended; writes++ {
			to := sideAfter(t, live...)
			if ended = mergeUpTo(t, writes, from, to, users); !ended {
				mergeUpTo(t, 1000, from, to, users)
			}
			if got := outline(to); !maps.Equal(got, want) {
				t.Fatalf("with %s, interrupted after %d writes:\n got %q\nwant %q", rule, writes, got, want)
			}
		}
	}
}

func TestRestoreKeepsKeysWhoseNamesResembleItsTemporaryOnes(t *testing.T) {
	from := sideAfter(t, "RPUSH large a", "SET large:raftcask-import:restored v")
	to := sideAfter(t, "SET large:raftcask-import: v", "SET large:raftcask-import:live v")
	mergeUpTo(t, 1000, from, to, acl.New(""))
	want := []string{"large", "large:raftcask-import:", "large:raftcask-import:live", "large:raftcask-import:restored"}
	if got := slices.Sorted(maps.Keys(outline(to))); !slices.Equal(got, want) {
		t.Errorf("the cluster has %q, want %q", got, want)
	}
}

// Without its lease, the key of a lock would be held for ever.
func TestRestoreLeavesOutAKeyWhoseLeaseOrFlagsAreUnreadable(t *testing.T) {
	from, to := sideAfter(t, "SET lock holder", "SET plain v"), sideAfter(t)
	damaged := func(args ...any) client.Result {
		if args[0] == "CONSUL" && args[2] == "lock" {
			return client.Result{Err: &client.ServerError{Text: "ERR segment 3 is corrupt"}}
		}
		return from.do(args...)
	}
	_, err := tryMerge(t, 1000, damaged, to, acl.New(""))
	if err == nil || !strings.Contains(err.Error(), "segment 3 is corrupt") {
		t.Errorf("the restore ends with %v, want the damage", err)
	}
	if got := texts(to.do("KEYS", "*").Value); !slices.Equal(got, []string{"plain"}) {
		t.Errorf("the cluster has %q, want only plain", got)
	}
}
