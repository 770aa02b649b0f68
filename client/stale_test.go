package client

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"
)

func TestStaleReadsOnTheWire(t *testing.T) {
	f, c := newPair(t)
	ctx := context.Background()
	var age time.Duration
	var known bool
	tell := func(a time.Duration, k bool) { age, known = a, k }
	stale := c.With(Stale(1500 * time.Millisecond).Tell(tell))

	f.replies("RAFTCASK", "*2\r\n:7\r\n$1\r\nv\r\n", "*2\r\n:-1\r\n$-1\r\n", "*2\r\n:0\r\n*2\r\n$1\r\na\r\n$-1\r\n", "$1\r\nv\r\n")
	if v, err := stale.Get(ctx, "k"); string(v) != "v" || err != nil || age != 7*time.Millisecond || !known {
		t.Errorf("got %q, %v, age %v (%t)", v, err, age, known)
	}
	if sent := strings.Join(f.last("RAFTCASK"), " "); sent != "RAFTCASK READ 1500 GET k" {
		t.Errorf("sent %q", sent)
	}
	if _, err := c.With(Stale(AnyAge).Tell(tell)).Get(ctx, "k"); !errors.Is(err, ErrNotFound) || known {
		t.Errorf("a key that is not there: %v, age known: %t", err, known)
	}
	if sent := strings.Join(f.last("RAFTCASK"), " "); sent != "RAFTCASK READ ANY GET k" {
		t.Errorf("sent %q", sent)
	}
	if v, err := stale.MGet(ctx, "a", "b"); err != nil || len(v) == 0 {
		t.Errorf("MGET: %v, %v", v, err)
	}
	if _, err := stale.Get(ctx, "k"); err == nil || !strings.Contains(err.Error(), `GET "k"`) {
		t.Errorf("an answer without an age: %v", err)
	}

	// The option does not affect writes, commands that read no key, or the original client.
	if err := stale.Set(ctx, "k", []byte("w")); err != nil {
		t.Error(err)
	}
	if v, err := c.Get(ctx, "k"); string(v) != "w" || err != nil {
		t.Errorf("got %q, %v", v, err)
	}
	before := f.count("RAFTCASK")
	for _, err := range stale.Scan(ctx, "*") {
		if err == nil {
			t.Error("the fake node has answered SCAN")
		}
		break
	}
	if f.count("RAFTCASK") != before || f.count("SCAN") == 0 {
		t.Error("SCAN went to whichever node")
	}
	if _, err := c.Do(ctx, "RAFTCASK", "READMODE", "stale"); err == nil {
		t.Error("the mode of a shared connection was changed")
	}
}

// TestReadBesideAWriteIsNotStale: the read must see the writes before it in the batch.
func TestReadBesideAWriteIsNotStale(t *testing.T) {
	f, c := newPair(t)
	var b Batch
	b.Get("k")
	b.Set("k", nil)
	if _, err := c.With(Stale(AnyAge)).Run(t.Context(), &b); err != nil {
		t.Fatal(err)
	}
	if f.count("GET") != 1 {
		t.Error("the read beside a write is stale")
	}
}

// TestBatchIsRunAgainWithOtherOptions: the options of the first run must not apply to the second.
func TestBatchIsRunAgainWithOtherOptions(t *testing.T) {
	f, c := newPair(t)
	f.replies("RAFTCASK", "*2\r\n:7\r\n$1\r\nv\r\n")
	var b Batch
	b.Get("k")
	_, stale := c.With(Stale(AnyAge)).Run(t.Context(), &b)
	if _, err := c.Run(t.Context(), &b); stale != nil || err != nil || f.count("GET") != 1 {
		t.Errorf("%v, %v, and %d reads were not stale", stale, err, f.count("GET"))
	}
}
