package client

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/raftcask/raftcask/client/internal/demo"
	"github.com/raftcask/raftcask/internal/rig/vtime"
)

func TestCommandsOnTheWire(t *testing.T) {
	f, c := newPair(t)
	ctx := context.Background()
	tests := []struct {
		call  func() (any, error)
		sent  string // the command, with a space before each argument
		reply string
		want  any
		err   error
	}{
		{func() (any, error) { v, err := c.Get(ctx, "k"); return string(v), err }, "GET k", "$2\r\n\r\n\r\n", "\r\n", nil},
		{func() (any, error) { v, err := c.Get(ctx, "k"); return string(v), err }, "GET k", "$-1\r\n", "", ErrNotFound},
		{func() (any, error) { return nil, c.Set(ctx, "k", []byte("v")) }, "SET k v", "+OK\r\n", nil, nil},
		{func() (any, error) { return nil, c.Set(ctx, "k", nil, WithTTL(1500*time.Microsecond)) }, "SET k  PX 2", "+OK\r\n", nil, nil},
		{func() (any, error) { return nil, c.Set(ctx, "k", nil, IfAbsent(), KeepTTL()) }, "SET k  KEEPTTL NX", "+OK\r\n", nil, nil},
		{func() (any, error) { return nil, c.Expire(ctx, "k", time.Minute) }, "PEXPIRE k 60000", ":1\r\n", nil, nil},
		{func() (any, error) { v, err := c.TTL(ctx, "k"); return v > 0, err }, "PTTL k", fmt.Sprintf(":%d\r\n", int64(math.MaxInt64)), true, nil},
		{func() (any, error) { return nil, c.MSet(ctx, map[string][]byte{"b": []byte("2"), "a": []byte("1")}) }, "MSET a 1 b 2", "+OK\r\n", nil, nil},
		{func() (any, error) { return c.Do(ctx, "getrange", []byte("k"), 0, int64(-1)) }, "GETRANGE k 0 -1", "$1\r\nx\r\n", "x", nil},
		{func() (any, error) { return c.Do(ctx, "INCRBYFLOAT", "k", 1.5) }, "INCRBYFLOAT k 1.5", ",2.5\r\n", 2.5, nil},
	}
	for _, test := range tests {
		name, _, _ := strings.Cut(test.sent, " ")
		f.replies(name, test.reply)
		got, err := test.call()
		if got != test.want || !errors.Is(err, test.err) {
			t.Errorf("%s answered with %q: got %v, %v, want %v, %v", test.sent, test.reply, got, err, test.want, test.err)
		}
		if sent := strings.Join(f.last(name), " "); sent != test.sent {
			t.Errorf("sent %q, want %q", sent, test.sent)
		}
	}
}

// This test uses a server that executes commands as a node does.
func TestMethodsDoWhatTheySay(t *testing.T) {
	checkLeaks(t)
	c, err := New(Options{Addrs: []string{demo.Start()}, Timeout: time.Minute, AttemptTimeout: time.Minute})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	ctx := t.Context()
	text := func(v []byte, err error) (any, error) { return string(v), err }
	failure := func(err error) (any, error) { return nil, err }
	for i, step := range []struct {
		call func() (any, error)
		want any
		err  error
	}{
		{func() (any, error) { return failure(errors.Join(c.Ping(ctx), c.Set(ctx, "k", nil))) }, nil, nil},
		{func() (any, error) { v, err := c.Get(ctx, "k"); return v != nil && len(v) == 0, err }, true, nil},
		{func() (any, error) { return failure(c.Set(ctx, "k", []byte("b"), IfEquals([]byte("a")))) }, nil, ErrConditionFailed},
		{func() (any, error) { return failure(c.Set(ctx, "none", nil, IfPresent())) }, nil, ErrConditionFailed},
		{func() (any, error) { return c.Append(ctx, "k", []byte("7")) }, int64(1), nil},
		{func() (any, error) { return c.Incr(ctx, "k") }, int64(8), nil},
		{func() (any, error) { return c.IncrBy(ctx, "k", -3) }, int64(5), nil},
		{func() (any, error) { return failure(c.Expire(ctx, "k", time.Minute)) }, nil, nil},
		{func() (any, error) { return c.Persist(ctx, "k") }, true, nil},
		{func() (any, error) { return c.Persist(ctx, "k") }, false, nil},
		{func() (any, error) { return c.Delete(ctx, "k", "none") }, int64(1), nil},
		{func() (any, error) { return failure(c.Expire(ctx, "k", time.Minute)) }, nil, ErrNotFound},
		{func() (any, error) { return c.TTL(ctx, "k") }, time.Duration(0), ErrNotFound},
		{func() (any, error) { return text(c.Swap(ctx, "k", []byte("hello"))) }, "", ErrNotFound},
		{func() (any, error) { return text(c.Swap(ctx, "k", []byte("hullo"), WithTTL(time.Hour))) }, "hello", nil},
		{func() (any, error) { return text(c.GetRange(ctx, "k", 1, -2)) }, "ull", nil},
		{func() (any, error) { return c.SetRange(ctx, "k", 1, []byte("ELL")) }, int64(5), nil},
		{func() (any, error) { return c.StrLen(ctx, "k") }, int64(5), nil},
		{func() (any, error) { return text(c.GetExpire(ctx, "k", NoTTL)) }, "hELLo", nil},
		{func() (any, error) { return c.TTL(ctx, "k") }, NoTTL, nil},
		{func() (any, error) { return text(c.GetExpire(ctx, "k", time.Hour)) }, "hELLo", nil},
		{func() (any, error) { return failure(c.Copy(ctx, "k", "copy")) }, nil, nil},
		{func() (any, error) { return failure(c.Copy(ctx, "none", "copy")) }, nil, ErrNotFound},
		{func() (any, error) { return failure(c.Rename(ctx, "copy", "other")) }, nil, nil},
		{func() (any, error) { return failure(c.Rename(ctx, "copy", "other")) }, nil, ErrNotFound},
		{func() (any, error) { return failure(c.RenameIfAbsent(ctx, "other", "k")) }, nil, ErrConditionFailed},
		{func() (any, error) { return failure(c.RenameIfAbsent(ctx, "none", "new")) }, nil, ErrNotFound},
		{func() (any, error) { return failure(c.DeleteIfEquals(ctx, "other", []byte("x"))) }, nil, ErrConditionFailed},
		{func() (any, error) { return failure(c.DeleteIfEquals(ctx, "other", []byte("hELLo"))) }, nil, nil},
		{func() (any, error) { return text(c.GetDelete(ctx, "k")) }, "hELLo", nil},
		{func() (any, error) { return c.SetBit(ctx, "bits", 9, true) }, false, nil},
		{func() (any, error) { return c.GetBit(ctx, "bits", 9) }, true, nil},
		{func() (any, error) { return c.SetBit(ctx, "bits", 9, false) }, true, nil},
		{func() (any, error) { return c.BitCount(ctx, "bits") }, int64(0), nil},
		{func() (any, error) { return text(c.GetDelete(ctx, "k")) }, "", ErrNotFound},
		{func() (any, error) { return failure(c.Set(ctx, "page", []byte("a"), IfRevision(0))) }, nil, nil},
		{func() (any, error) { return failure(c.Set(ctx, "page", []byte("a"), IfRevision(0))) }, nil, ErrConditionFailed},
		{func() (any, error) {
			value, revision, err := c.GetRevision(ctx, "page")
			return string(value), errors.Join(err, c.Set(ctx, "page", value), c.DeleteIfRevision(ctx, "page", revision))
		}, "a", ErrConditionFailed},
		{func() (any, error) {
			_, revision, err := c.GetRevision(ctx, "page")
			return nil, errors.Join(err, c.DeleteIfRevision(ctx, "page", revision))
		}, nil, nil},
		{func() (any, error) { _, revision, err := c.GetRevision(ctx, "page"); return revision, err }, int64(0), ErrNotFound},
		{func() (any, error) { return c.IncrByFloat(ctx, "x", 1.5) }, 1.5, nil},
		{func() (any, error) { return failure(c.ExpireAt(ctx, "x", time.Now().Add(time.Hour))) }, nil, nil},
		{func() (any, error) { return failure(c.ExpireAt(ctx, "k", time.Now())) }, nil, ErrNotFound},
		{func() (any, error) { return failure(c.MSetIfAbsent(ctx, map[string][]byte{"x": nil, "y": nil})) }, nil, ErrConditionFailed},
		{func() (any, error) { return failure(c.MSetIfAbsent(ctx, map[string][]byte{"y": nil, "z": nil})) }, nil, nil},
		{func() (any, error) { return c.Exists(ctx, "x", "y", "z") }, int64(3), nil},
		{func() (any, error) {
			values, err := c.MGet(ctx, "x", "none", "y")
			return fmt.Sprintf("%q %t", values, values[1] == nil && values[2] != nil), err
		}, `["1.5" "" ""] true`, nil},
		{func() (any, error) { return c.Len(ctx) }, int64(4), nil},
		{func() (any, error) { return failure(c.Flush(ctx)) }, nil, nil},
		{func() (any, error) { return c.Len(ctx) }, int64(0), nil},
		{func() (any, error) { now, err := c.Time(ctx); return time.Since(now).Abs() < time.Minute, err }, true, nil},
	} {
		if got, err := step.call(); got != step.want || !errors.Is(err, step.err) {
			t.Errorf("step %d: got %v, %v, want %v, %v", i, got, err, step.want, step.err)
		}
	}
	if _, err := c.Swap(ctx, "k", nil, IfAbsent()); err == nil {
		t.Error("a Swap with a condition was sent")
	}
}

func TestObserverSeesEachCall(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		f := newBubble(t, 1)[0]
		var calls []string
		c := newClient(t, []*fakeNode{f}, func(o *Options) {
			o.Observe = func(_ context.Context, call CallInfo) func(CallEnd) {
				return func(end CallEnd) {
					calls = append(calls, fmt.Sprint(call, end.Err, end.Attempts, end.Node == f.addr))
				}
			}
		})
		f.replies("GET", tryAgain)
		if _, err := c.Get(t.Context(), "k"); !errors.Is(err, ErrNotFound) {
			t.Error(err)
		}
		var b Batch
		b.Set("a", nil)
		b.Delete("b")
		if _, err := c.Run(t.Context(), &b); err != nil {
			t.Error(err)
		}
		if want := []string{"{GET k 1} <nil> 2 true", "{SET a 2} <nil> 1 true"}; !slices.Equal(calls, want) {
			t.Errorf("observed %q, want %q", calls, want)
		}
		if s := c.Stats(); s.Calls != 2 || s.Retries != 1 || len(s.Nodes) != 1 || !s.Nodes[0].Connected {
			t.Errorf("counted %+v", s)
		}
	})
}

func TestScanGoesThroughAllPages(t *testing.T) {
	f, c := newPair(t)
	pages := []string{
		"*2\r\n$2\r\n17\r\n*2\r\n$1\r\na\r\n$1\r\nb\r\n", noLeader, "*2\r\n$3\r\n170\r\n*0\r\n", cut, "*2\r\n$1\r\n0\r\n*1\r\n$1\r\nc\r\n",
	}
	collect := func(match string) (keys []string, err error) {
		for key, e := range c.Scan(context.Background(), match) {
			if e != nil {
				return keys, e
			}
			keys = append(keys, key)
		}
		return keys, nil
	}
	f.replies("SCAN", pages...)
	keys, err := collect("x*")
	if err != nil || !slices.Equal(keys, []string{"a", "b", "c"}) {
		t.Errorf("got %q, %v", keys, err)
	}
	if got, want := strings.Join(f.last("SCAN"), " "), "SCAN 170 COUNT 500 MATCH x*"; got != want {
		t.Errorf("sent %q, want %q", got, want)
	}
	f.replies("SCAN", pages[0], "-ERR invalid cursor\r\n")
	var answer *ServerError
	if keys, err := collect(""); !errors.As(err, &answer) || len(keys) != 2 {
		t.Errorf("an error on the second page: %q, %v", keys, err)
	}
	for _, odd := range []string{"+OK\r\n", "*1\r\n*0\r\n", "*2\r\n:0\r\n*0\r\n", "*2\r\n$1\r\n0\r\n*1\r\n:5\r\n"} {
		f.replies("SCAN", odd)
		if keys, err := collect(""); err == nil {
			t.Errorf("%q was understood as %q", odd, keys)
		}
	}
	f.replies("SCAN", pages[0])
	for _, err := range c.Scan(context.Background(), "") {
		if err != nil {
			t.Error(err)
		}
		break // Scan must stop when its caller stops
	}
}

func TestTimeToLiveWithoutItsUnitDoesNotDestroyAValue(t *testing.T) {
	f, c := newPair(t)
	ctx := t.Context()
	for _, ttl := range []time.Duration{60, time.Millisecond - 1} {
		var set, expire Batch
		set.Set("k", nil, WithTTL(ttl))
		expire.Expire("k", ttl)
		errs := map[string]error{"Set": c.Set(ctx, "k", nil, WithTTL(ttl)), "Expire": c.Expire(ctx, "k", ttl)}
		_, errs["GetExpire"] = c.GetExpire(ctx, "k", ttl)
		_, errs["Batch.Set"] = c.Run(ctx, &set)
		_, errs["Batch.Expire"] = c.Run(ctx, &expire)
		for name, err := range errs {
			if err == nil || !strings.Contains(err.Error(), "time.Minute") {
				t.Errorf("%s with %v: %v", name, ttl, err)
			}
		}
	}
	if sent := f.count("SET") + f.count("PEXPIRE") + f.count("GETEX"); sent > 0 {
		t.Errorf("%d commands were sent", sent)
	}
}

func TestMistakesAreFoundBeforeSending(t *testing.T) {
	f, c := newPair(t)
	ctx := context.Background()
	do := func(args ...any) func() error { return func() error { _, err := c.Do(ctx, args...); return err } }
	for name, call := range map[string]func() error{
		"two conditions":  func() error { return c.Set(ctx, "k", nil, IfEquals(nil), IfPresent()) },
		"both conditions": func() error { return c.Set(ctx, "k", nil, IfAbsent(), IfPresent()) },
		"two lifetimes":   func() error { return c.Set(ctx, "k", nil, WithTTL(time.Second), KeepTTL()) },
		"no lifetime":     func() error { return c.Set(ctx, "k", nil, WithTTL(0)) },
		"expired":         func() error { return c.Expire(ctx, "k", -time.Second) },
		"no command":      do(),
		"odd argument":    do("SET", "k", struct{}{}),
		"transaction":     do("multi"),
		"subscription":    do("SUBSCRIBE", "c"),
		"other database":  do("SELECT", 1),
		"no replies":      do("client", "reply", "off"),
		"stale reads":     do("READONLY"),
		"redirection":     do("CLIENT", "CAPA", "REDIRECT"), // the node would then answer other callers on the connection with the leader's address
		"batch": func() error {
			var b Batch
			b.Set("a", nil)
			b.Expire("k", 0)
			b.Do("MULTI")
			results, err := c.Run(ctx, &b)
			if results != nil {
				t.Errorf("results of a batch that was not sent: %v", results)
			}
			return err
		},
	} {
		err := call()
		if err == nil || errors.Is(err, ErrNotApplied) || errors.Is(err, ErrOutcomeUnknown) {
			t.Errorf("%s: %v", name, err)
		}
	}
	for _, command := range []string{"SET", "PEXPIRE", "MULTI", "SUBSCRIBE", "SELECT", "READONLY"} {
		if f.count(command) > 0 {
			t.Errorf("%s was sent", command)
		}
	}
	if err := do("CLIENT", "SETINFO", "LIB-NAME", "x")(); err != nil {
		t.Errorf("a harmless CLIENT command: %v", err)
	}
}

func TestOptionsAreChecked(t *testing.T) {
	for name, opts := range map[string]Options{
		"no address":  {},
		"bad address": {Addrs: []string{"localhost:x"}},
		"too many":    {Addrs: make([]string, maxNodes+1)},
		"bad name":    {Addrs: []string{"localhost:1"}, ClientName: "my app"}, // the nodes would refuse the login
	} {
		if c, err := New(opts); err == nil {
			t.Errorf("%s: accepted", name)
			_ = c.Close()
		}
	}
}

func TestErrorsNameLongKeysShortly(t *testing.T) {
	r := request{name: "SET", args: []string{strings.Repeat("k", 1000), "secret"}}
	if text := r.describe(); len(text) > 100 || strings.Contains(text, "secret") {
		t.Errorf("described as %q", text)
	}
}

// BenchmarkGet counts the allocations of the SDK alone: the node's answer is made beforehand.
func BenchmarkGet(b *testing.B) {
	get, value := appendCommand(nil, &request{name: "GET", args: []string{"k"}}), []byte("$5\r\nvalue\r\n")
	answer := func(commands []byte) []byte {
		if bytes.Equal(commands, get) {
			return value
		}
		var answers []byte
		for command := range bytes.SplitSeq(commands[1:], []byte("*")) {
			switch {
			case bytes.Contains(command, []byte("GET")):
				answers = append(answers, value...)
			case bytes.Contains(command, []byte("INFO")):
				answers = append(answers, bulk("raft_role:leader\r\n")...)
			default:
				answers = append(answers, "+PONG\r\n"...)
			}
		}
		return answers
	}
	var nodes sync.WaitGroup
	defer nodes.Wait()
	c, err := New(Options{Addrs: []string{"node:1"}, Dialer: func(context.Context, string, string) (net.Conn, error) {
		ours, theirs := net.Pipe()
		nodes.Go(func() {
			buf := make([]byte, 4096)
			for {
				n, err := theirs.Read(buf)
				if err == nil {
					_, err = theirs.Write(answer(buf[:n]))
				}
				if err != nil {
					return
				}
			}
		})
		return ours, nil
	}})
	if err != nil {
		b.Fatal(err)
	}
	defer c.Close()
	ctx, cancel := context.WithTimeout(b.Context(), time.Hour)
	defer cancel()
	b.ReportAllocs()
	for b.Loop() {
		if _, err := c.Get(ctx, "k"); err != nil {
			b.Fatal(err)
		}
	}
}
