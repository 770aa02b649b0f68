package client

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/raftcask/raftcask/client/internal/demo"
	"github.com/raftcask/raftcask/internal/command"
)

func TestBatchKeepsOrderAndOutcomes(t *testing.T) {
	c, err := New(Options{Addrs: []string{demo.Start()}, Timeout: time.Minute, AttemptTimeout: time.Minute})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	var b Batch
	b.Set("k", []byte("text"))
	b.Get("k")
	b.Set("k", nil, IfAbsent())
	b.IncrBy("k", 1)
	b.Append("k", []byte("x"))
	b.Get("none")
	b.Delete("k", "none")
	b.Get("k")
	results, err := c.Run(t.Context(), &b)
	var refused *ServerError
	if !errors.As(err, &refused) || len(results) != b.Len() || !errors.As(results[3].Err, &refused) {
		t.Fatalf("%v, %v", results, err)
	}
	for i, want := range []any{"OK", "text", nil, nil, int64(5), nil, int64(1), nil} {
		if results[i].Value != want {
			t.Errorf("result %d is %v, want %v", i, results[i], want)
		}
	}
	if err := results[2].OK(); !errors.Is(err, ErrConditionFailed) {
		t.Errorf("conditional set: %v", err)
	}
	if _, err := results[5].Bytes(); !errors.Is(err, ErrNotFound) {
		t.Errorf("get of nothing: %v", err)
	}
	if _, err := results[1].Int(); err == nil {
		t.Error("a value was taken for a number")
	}
	if _, err := results[4].Bytes(); err == nil {
		t.Error("a number was taken for a value")
	}
}

// TestBatchDeletesTheKeysThatItWasGiven: before this was fixed, if a loop passed the same slice to
// each call of Delete, the Batch deleted only the last keys, several times.
func TestBatchDeletesTheKeysThatItWasGiven(t *testing.T) {
	_, c := newPair(t)
	var b Batch
	keys := make([]string, 1)
	for _, key := range []string{"a", "b"} {
		if err := c.Set(t.Context(), key, nil); err != nil {
			t.Fatal(err)
		}
		keys[0] = key
		b.Delete(keys...)
	}
	if _, err := c.Run(t.Context(), &b); err != nil {
		t.Fatal(err)
	}
	for _, key := range []string{"a", "b"} {
		if _, err := c.Get(t.Context(), key); !errors.Is(err, ErrNotFound) {
			t.Errorf("%s: %v", key, err)
		}
	}
}

// Once a command was answered, those before it are not sent again. Otherwise the commands would be
// applied out of order.
func TestBatchRetriesOnlyItsEnd(t *testing.T) {
	f, c := newPair(t)
	var b Batch
	for _, key := range []string{"a", "b", "c", "d"} {
		b.Do("INCR", key)
	}
	// The node first applies only the command for the key "b", and refuses the other three for now.
	// The client sends those for "c" and "d" again, but not the one for "a".
	f.replies("INCR", tryAgain, serve, noLeader, tryAgain, tryAgain, noLeader)
	results, err := c.Run(context.Background(), &b)
	if !errors.Is(err, ErrNotApplied) || !errors.Is(results[0].Err, ErrNotApplied) {
		t.Errorf("the first command: %v, %v", err, results[0].Err)
	}
	for i, r := range results[1:] {
		if n, err := r.Int(); n != 1 || err != nil {
			t.Errorf("command %d: %d, %v", i+1, n, err)
		}
	}
	for key, want := range map[string]string{"a": "", "b": "1", "c": "1", "d": "1"} {
		if got := f.store.get(key); got != want {
			t.Errorf("%s = %q, want %q", key, got, want)
		}
	}
}

// After a write with an unknown outcome, nothing is sent again. Otherwise a later command could
// overtake that write, which may still be applied.
func TestBatchStopsAtAnUnknownWrite(t *testing.T) {
	f, c := newPair(t)
	var b Batch
	b.Do("INCR", "a")
	b.Do("INCR", "b")
	b.Get("a")
	b.Set("c", nil)
	f.answer(func(args []string) string {
		switch {
		case args[0] == "INCR" && args[1] == "b":
			return notKnown
		case args[0] == "SET":
			return tryAgain
		default:
			return serve
		}
	})
	results, err := c.Run(context.Background(), &b)
	if n, e := results[0].Int(); n != 1 || e != nil {
		t.Errorf("before it: %d, %v", n, e)
	}
	if !errors.Is(err, ErrOutcomeUnknown) || !errors.Is(results[1].Err, ErrOutcomeUnknown) {
		t.Errorf("the write: %v, %v", err, results[1].Err)
	}
	if v, e := results[2].Bytes(); e != nil || string(v) != "1" {
		t.Errorf("the read after it: %q, %v", v, e)
	}
	if e := results[3].Err; !errors.Is(e, ErrNotApplied) {
		t.Errorf("the write after it: %v", e)
	}
	if got := f.count("SET"); got != 1 {
		t.Errorf("the write after it was sent %d times", got)
	}
}

func TestBrokenBatchIsUnknownAsFarAsItWasSent(t *testing.T) {
	f, c := newPair(t)
	var b Batch
	b.Do("INCR", "a")
	b.Do("INCR", "b")
	b.Get("a")
	cutAt := 2 // the second INCR is read and not answered
	f.answer(func(args []string) string {
		if args[0] == "INCR" {
			if cutAt--; cutAt == 0 {
				return cut
			}
		}
		return serve
	})
	results, err := c.Run(context.Background(), &b)
	if n, e := results[0].Int(); n != 1 || e != nil {
		t.Errorf("the answered write: %d, %v", n, e)
	}
	if !errors.Is(err, ErrOutcomeUnknown) || !errors.Is(results[1].Err, ErrOutcomeUnknown) {
		t.Errorf("the write that was cut: %v", results[1].Err)
	}
	// The read is not sent again: it could overtake the write whose outcome is unknown.
	if _, e := results[2].Bytes(); !errors.Is(e, ErrUnavailable) {
		t.Errorf("the read after it: %v", e)
	}
	if f.store.get("a") != "1" {
		t.Errorf("a = %s", f.store.get("a"))
	}
}

// TestBatchGoesOnWhenItsNodeStops: a node that stops says so after its last answer. It has not read
// the commands after that one, so the client may send them again.
func TestBatchGoesOnWhenItsNodeStops(t *testing.T) {
	checkLeaks(t)
	if text := command.Farewell().Text(); text != farewell {
		t.Fatalf("nodes say %q", text)
	}
	f, c := newPair(t)
	var b Batch
	for _, key := range []string{"a", "b", "c", "d"} {
		b.Do("INCR", key)
	}
	sent := 0
	f.answer(func(args []string) string {
		if args[0] == "INCR" {
			if sent++; sent == 2 {
				return leave
			}
		}
		return serve
	})
	results, err := c.Run(context.Background(), &b)
	if err != nil {
		t.Fatal(err)
	}
	for i := range results {
		if n, err := results[i].Int(); n != 1 || err != nil {
			t.Errorf("INCR %d: %d, %v", i, n, err)
		}
	}
}

func TestBatchThatNeverLeftIsSentAgain(t *testing.T) {
	nodes := newCluster(t, 2)
	nodes[1].lead()
	nodes[0].stop()
	c := newClient(t, nodes)
	for range 10 {
		var b Batch
		b.IncrBy("none", 1) // the fake node does not know INCRBY: a definite answer
		b.Do("INCR", "n")
		results, err := c.Run(context.Background(), &b)
		if _, ok := errors.AsType[*ServerError](err); !ok {
			t.Fatalf("got %v", err)
		}
		if _, err := results[1].Int(); err != nil {
			t.Fatal(err)
		}
	}
	if got := nodes[1].store.get("n"); got != "10" {
		t.Errorf("10 batches counted to %s", got)
	}
}

func TestBatchIsBounded(t *testing.T) {
	c, err := New(Options{Addrs: []string{"127.0.0.1:1"}})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	var b Batch
	if results, err := c.Run(context.Background(), &b); len(results) != 0 || err != nil {
		t.Errorf("an empty batch: %v, %v", results, err)
	}
	for range maxBatch + 1 {
		b.Get("k")
	}
	if _, err := c.Run(context.Background(), &b); err == nil || !strings.Contains(err.Error(), "at most") {
		t.Errorf("got %v", err)
	}
}

func TestLargeBatchPasses(t *testing.T) {
	_, c := newPair(t)
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	var b Batch
	for range maxBatch / 2 {
		b.Set("k", make([]byte, 500))
		b.Get("k")
	}
	results, err := c.Run(ctx, &b)
	if err != nil || len(results) != maxBatch {
		t.Fatalf("%d results, %v", len(results), err)
	}
}
