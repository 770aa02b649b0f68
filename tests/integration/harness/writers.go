package harness

import (
	"context"
	"crypto/rand"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	goredis "github.com/redis/go-redis/v9"
)

// WriterCount is how many writers most tests have.
const WriterCount = 8

// sharedKeys is how many keys all writers share.
const sharedKeys = 4

// Writers are clients that write unique values. Most writes use a new key, and some use one of a
// few keys that all writers share.
type Writers struct {
	begin    time.Time
	cancel   context.CancelFunc
	wg       sync.WaitGroup
	acked    atomic.Uint64
	byWriter [][]write // one list for each writer; read them only when the writers have stopped
}

// write is one attempt. Times count from the start of the writers.
type write struct {
	key, value string
	outcome    Outcome
	start, end time.Duration
}

// StartWriters starts writers, which use the SDK. They stop at the end of the test at the latest.
func StartWriters(t testing.TB, c *Cluster, count int) *Writers {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	w := &Writers{begin: time.Now(), cancel: cancel, byWriter: make([][]write, count)}
	for i := range count {
		sdk := c.Checklist.Application().OpenSDK(t, c.Addrs())
		w.wg.Go(func() { w.run(ctx, i, sdk) })
	}
	t.Cleanup(w.Stop)
	return w
}

// Stop lets each writer finish its write and waits for it.
func (w *Writers) Stop() {
	w.cancel()
	w.wg.Wait()
}

func (w *Writers) run(ctx context.Context, id int, sdk SDK) {
	for i := 0; ctx.Err() == nil; i++ {
		key, value := fmt.Sprintf("unique-%d-%d", id, i), fmt.Sprintf("%d-%d-%s", id, i, Filler[:i*37%len(Filler)])
		if i%4 == 0 {
			key = fmt.Sprintf("shared-%d", i/4%sharedKeys)
		}
		if w.write(ctx, id, sdk, key, value) == Acknowledged {
			w.acked.Add(1)
		} else {
			Sleep(ctx, 10*time.Millisecond) // do not fill the history with refusals while there is no leader
		}
	}
}

// write sets a key and records the outcome.
func (w *Writers) write(ctx context.Context, id int, sdk SDK, key, value string) Outcome {
	// ctx ends when the writers stop, but a write that has begun needs an outcome.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), ReplyTimeout)
	defer cancel()
	start := time.Since(w.begin)
	outcome := sdk.Write(ctx, key, value)
	w.byWriter[id] = append(w.byWriter[id], write{key, value, outcome, start, time.Since(w.begin)})
	return outcome
}

// Filler makes values long enough to fill segments.
var Filler = strings.Repeat(".", 2000)

// WaitForProgress waits until the given number of new writes are acknowledged.
func (w *Writers) WaitForProgress(t testing.TB, more uint64) {
	t.Helper()
	goal := w.acked.Load() + more
	Eventually(t, time.Minute, "writes go on", func() error {
		if n := w.acked.Load(); n < goal {
			return fmt.Errorf("%d acknowledged, want %d", n, goal)
		}
		return nil
	})
}

// StopAndCheck stops the writers, and checks their keys through each of the nodes.
func (w *Writers) StopAndCheck(t testing.TB, nodes ...*Node) {
	t.Helper()
	w.Stop()
	for _, n := range nodes {
		w.Check(t, n)
	}
}

// StopAndCheckAll is StopAndCheck, and fails the test if any write was not acknowledged.
func (w *Writers) StopAndCheckAll(t testing.TB, nodes ...*Node) {
	t.Helper()
	w.StopAndCheck(t, nodes...)
	for _, a := range slices.Concat(w.byWriter...) {
		if a.outcome != Acknowledged {
			t.Errorf("a write of %s was not acknowledged, after %v", a.key, a.end-a.start)
		}
	}
}

// Check reads everything through one node and compares it with what the writers were told.
func (w *Writers) Check(t testing.TB, n *Node) {
	t.Helper()
	byKey := make(map[string][]write)
	for _, attempts := range w.byWriter {
		for _, a := range attempts {
			byKey[a.key] = append(byKey[a.key], a)
		}
	}
	contents := ReadAll(t, n)
	problems := 0
	for key, attempts := range byKey {
		value, found := contents[key]
		if err := checkValue(attempts, value, found); err != nil {
			if problems++; problems <= 10 {
				t.Errorf("%s: %s: %v", n.ID, key, err)
			}
		}
		delete(contents, key)
	}
	for key, value := range contents {
		t.Errorf("%s: %q holds %.40q, which nobody wrote", n.ID, key, value)
		break
	}
	if problems > 10 {
		t.Errorf("%s: %d keys in all are wrong", n.ID, problems)
	}
}

// checkValue decides whether a key may hold the value after these attempts to write it.
func checkValue(attempts []write, value string, found bool) error {
	var last write
	if found {
		i := 0
		for i < len(attempts) && attempts[i].value != value {
			i++
		}
		if i == len(attempts) {
			return fmt.Errorf("holds %.40q, which nobody wrote there", value)
		}
		if last = attempts[i]; last.outcome == NotApplied {
			return fmt.Errorf("holds %.40q, whose writer was told that it was not applied", value)
		}
	}
	for _, a := range attempts {
		if a.outcome != Acknowledged || a.value == value {
			continue
		}
		if !found {
			return fmt.Errorf("is not there, but %.40q was acknowledged after %v", a.value, a.end)
		}
		// An unknown write may have taken effect late. An acknowledged one took effect before its
		// end.
		if last.outcome == Acknowledged && a.start > last.end {
			return fmt.Errorf("holds %.40q (%v to %v), but %.40q was acknowledged later (%v to %v)", value, last.start, last.end, a.value, a.start, a.end)
		}
	}
	return nil
}

// NewBulkWriters returns Writers that write only when WriteBulk is called.
func NewBulkWriters() *Writers {
	return &Writers{begin: time.Now(), cancel: func() {}, byWriter: make([][]write, 1)}
}

// WriteBulk writes the given number of bytes in large values. The values are random, so that
// snapshots cannot be compressed.
func (w *Writers) WriteBulk(t testing.TB, sdk SDK, total int) {
	t.Helper()
	const keys = 200
	for value := make([]byte, 64<<10); total > 0; total -= len(value) {
		_, _ = rand.Read(value) // never fails
		w.write(t.Context(), 0, sdk, fmt.Sprint("bulk-", len(w.byWriter[0])%keys), string(value))
	}
}

// ReadAll returns every key and value that a node holds.
func ReadAll(t testing.TB, n *Node) map[string]string {
	t.Helper()
	ctx := t.Context()
	operator := n.Checklist.Operator()
	rdb := goredis.NewClient(&goredis.Options{Addr: n.Resp, TLSConfig: operator.TLS, Password: operator.Password, ReadTimeout: ReplyTimeout})
	defer func() { _ = rdb.Close() }() // all commands were answered
	contents := make(map[string]string)
	for cursor := uint64(0); ; {
		names, next, err := rdb.Scan(ctx, cursor, "*", 100).Result() // only a few at a time, because some values are large
		if err != nil {
			t.Fatalf("%s: SCAN: %v", n.ID, err)
		}
		if len(names) > 0 {
			values, err := rdb.MGet(ctx, names...).Result()
			if err != nil {
				t.Fatalf("%s: MGET: %v", n.ID, err)
			}
			for i, name := range names {
				value, found := values[i].(string)
				if !found {
					t.Fatalf("%s: SCAN returned %q, GET does not find it", n.ID, name)
				}
				contents[name] = value
			}
		}
		if cursor = next; cursor == 0 {
			return contents
		}
	}
}
