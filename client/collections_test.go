package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftcask/raftcask/internal/rig/vtime"
)

func newDemo(t *testing.T) *Client {
	c, err := New(Options{Addrs: DemoCluster()})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = c.Close() })
	return c
}

func TestCallsOnCollections(t *testing.T) {
	c, ctx := newDemo(t), t.Context()
	show := func(results ...any) string {
		if err, _ := results[len(results)-1].(error); errors.Is(err, ErrNotFound) {
			return "not found"
		} else if refusal, ok := errors.AsType[*ServerError](err); ok {
			return refusal.Code()
		} else if err != nil {
			return err.Error()
		}
		for i, r := range results {
			switch r.(type) {
			case []byte, [][]byte:
				results[i] = fmt.Sprintf("%q", r)
			}
		}
		return fmt.Sprint(results[:len(results)-1])
	}
	for i, step := range [][2]string{
		{show(c.RPush(ctx, "l", []byte("b"), nil, []byte("c"), []byte("d"))), "[4]"},
		{show(c.LPush(ctx, "l", []byte("a"))), "[5]"},
		{show(c.RPush(ctx, "l")), "[5]"},
		{show(c.LRange(ctx, "l", 1, -2)), `[["b" "" "c"]]`},
		{show(c.LPop(ctx, "l")), `["a"]`},
		{show(c.RPop(ctx, "l")), `["d"]`},
		{show(c.BLPop(ctx, "none", "l")), `[l "b"]`},
		{show(c.BRPop(ctx, "l")), `[l "c"]`},
		{show(c.BLMove(ctx, "l", "m")), `[""]`},
		{show(c.LPop(ctx, "l")), "not found"},
		{show(c.LRange(ctx, "l", 0, -1)), "[[]]"},
		{show(c.HGetAll(ctx, "none")), "[map[]]"},
		{show(c.HGetAll(ctx, "m")), "WRONGTYPE"},
		{show(c.HSet(ctx, "h", nil)), "[0]"},
		{show(c.HSet(ctx, "h", map[string][]byte{"": nil})), "[1]"},
		{show(c.HGet(ctx, "h", "")), `[""]`},
		{show(c.HLen(ctx, "h")), "[1]"},
		{show(c.BLPop(ctx, "h")), "WRONGTYPE"},
		{show(c.SAdd(ctx, "s", "a", "b")), "[2]"},
		{show(c.SCard(ctx, "s")), "[2]"},
		{show(c.ZAdd(ctx, "z", Scored{"low", math.Inf(-1)}, Scored{"big", 1e300}, Scored{"tiny", 0.1})), "[3]"},
		{show(c.ZAdd(ctx, "z", Scored{"x", math.NaN()})), "ERR"},
		{show(c.ZScore(ctx, "z", "big")), "[1e+300]"},
		{show(c.ZScore(ctx, "z", "none")), "not found"},
		{show(c.ZRangeByScore(ctx, "z", math.Inf(-1), 1e300, 2)), "[[{low -Inf} {tiny 0.1}]]"},
		{show(c.ZPopMin(ctx, "z")), "[{low -Inf}]"},
		{show(c.ZRem(ctx, "z", "big", "none")), "[1]"},
		{show(c.ZCard(ctx, "z")), "[1]"},
		{show(c.ZPopMin(ctx, "none")), "not found"},
		{show(c.XAdd(ctx, "x", nil)), "ERR"},
		{show(c.XTrim(ctx, "x", 0)), "[0]"},
		{show(c.Consume(ctx, "h", ConsumeOptions{Group: "g"}, nil)), "WRONGTYPE"},
		{show(c.Consume(ctx, "x", ConsumeOptions{}, nil)), "client: Consume needs the name of a Group"},
	} {
		if step[0] != step[1] {
			t.Errorf("step %d: %s, want %s", i, step[0], step[1])
		}
	}
}

func TestPopReturnsWhatTheNodeTookAfterTheContextEnded(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		nodes := newBubble(t, 1)
		c := newClient(t, nodes, func(o *Options) { o.AttemptTimeout = 3 * time.Second })
		nodes[0].replies("BLPOP", late(900*time.Millisecond, "*2\r\n"+bulk("jobs")+bulk("job")))
		ctx, cancel := context.WithCancel(t.Context())
		time.AfterFunc(500*time.Millisecond, cancel)
		if _, job, err := c.BLPop(ctx, "jobs"); string(job) != "job" || ctx.Err() == nil {
			t.Errorf("%q, %v", job, err)
		}
	})
}

func TestWaitersLeaveConnectionsForOtherCalls(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		nodes := newBubble(t, 1)
		c := newClient(t, nodes, func(o *Options) { o.PoolSize, o.AttemptTimeout = 1, 3*time.Second })
		nodes[0].answer(func(args []string) string {
			return cmp.Or(map[string]string{"BLPOP": late(time.Second, "_\r\n"), "KEYS": "*0\r\n"}[args[0]], serve)
		})
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute) // far longer than Options.Timeout
		defer cancel()
		var waiters sync.WaitGroup
		for range 3 {
			waiters.Go(func() {
				if _, _, err := c.BLPop(ctx, "jobs"); err != ctx.Err() || err == nil { //nolint:errorlint // the very error
					t.Errorf("the wait ended with %v", err)
				}
			})
		}
		synctest.Wait()
		brief, stop := context.WithTimeout(t.Context(), 500*time.Millisecond)
		defer stop()
		if _, err := c.Do(brief, "KEYS", "*"); err != nil {
			t.Error(err)
		}
		waiters.Wait()
	})
}

// consume runs a consumer until stop is called.
func consume(t *testing.T, c *Client, claimAfter time.Duration, handle func(context.Context, StreamEntry) error) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	var running sync.WaitGroup
	running.Go(func() {
		if err := c.Consume(ctx, "s", ConsumeOptions{Group: "g", ClaimAfter: claimAfter}, handle); !errors.Is(err, context.Canceled) {
			t.Errorf("Consume: %v", err)
		}
	})
	stop = func() { cancel(); running.Wait() }
	t.Cleanup(stop)
	return stop
}

func mustDo(t *testing.T, c *Client, args ...any) any {
	t.Helper()
	answer, err := c.Do(t.Context(), args...)
	if err != nil {
		t.Fatal(err)
	}
	return answer
}

func TestConsumerClaimsWhatADeadOneLeft(t *testing.T) {
	c := newDemo(t)
	for _, id := range []string{"1", "2", "3", "4"} {
		mustDo(t, c, "XADD", "s", id, "f", "v"+id)
	}
	mustDo(t, c, "XGROUP", "CREATE", "s", "g", 0)
	mustDo(t, c, "XREADGROUP", "GROUP", "g", "alive", "COUNT", 3, "STREAMS", "s", ">")
	mustDo(t, c, "XCLAIM", "s", "g", "dead", 0, "1", "3", "IDLE", 7_200_000, "JUSTID")
	mustDo(t, c, "XDEL", "s", "1")
	got := make(chan string, 4)
	stop := consume(t, c, time.Hour, func(_ context.Context, e StreamEntry) error {
		got <- fmt.Sprintf("%s %s %d", e.ID, e.Fields["f"], e.Deliveries)
		return nil
	})
	if both := <-got + ", " + <-got; both != "4-0 v4 1, 3-0 v3 2" {
		t.Errorf("handled %s", both)
	}
	stop()
	if pending := fmt.Sprint(mustDo(t, c, "XPENDING", "s", "g")); pending != "[1 2-0 2-0 [[alive 1]]]" {
		t.Errorf("pending: %s", pending)
	}
}

func TestSlowHandlerKeepsItsEntry(t *testing.T) {
	c := newDemo(t)
	mustDo(t, c, "XADD", "s", "1", "f", "v")
	began := make(chan struct{}, 1)
	consume(t, c, 30*time.Millisecond, func(ctx context.Context, _ StreamEntry) error {
		began <- struct{}{}
		<-ctx.Done()
		return nil
	})
	<-began
	mustDo(t, c, "XCLAIM", "s", "g", "any", 0, "1", "IDLE", 7_200_000)
	waitFor(t, "the entry to look fresh again", func() bool {
		return len(mustDo(t, c, "XPENDING", "s", "g", "IDLE", 3_600_000, "-", "+", 1).([]any)) == 0
	})
}

func TestStoppedConsumerHandsItsEntryOver(t *testing.T) {
	c := newDemo(t)
	mustDo(t, c, "XADD", "s", "1", "f", "v")
	deliveries := make(chan int64, 2)
	handle := func(ctx context.Context, e StreamEntry) error {
		deliveries <- e.Deliveries
		<-ctx.Done()
		return ctx.Err()
	}
	for want := range int64(2) {
		stop := consume(t, c, time.Hour, handle)
		waitFor(t, "the entry", func() bool { return len(deliveries) > 0 })
		if got := <-deliveries; got != want+1 {
			t.Errorf("delivery %d, want %d", got, want+1)
		}
		stop()
	}
}

func TestNoWriteGoesToDatabaseZeroIfSelectIsRefused(t *testing.T) {
	f := newFake(t)
	f.replies("SELECT", slices.Repeat([]string{"-NOPERM no SELECT\r\n"}, 100)...)
	c := newClient(t, []*fakeNode{f}, func(o *Options) { o.Database = 1 })
	if err := c.Set(t.Context(), "k", nil); !refusedWith(err, "NOPERM") || f.count("SET") > 0 {
		t.Errorf("%v after %d writes", err, f.count("SET"))
	}
}

func TestClientStaysInItsDatabase(t *testing.T) {
	addr, ctx := DemoCluster()[0], t.Context()
	open := func(o Options) *Client {
		c, err := New(o)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = c.Close() })
		return c
	}
	zero, three := open(Options{Addrs: []string{addr}}), open(Options{Addrs: []string{"redis://" + addr + "/3"}})
	mustDo(t, zero, "SET", "k", "zero")
	mustDo(t, three, "RPUSH", "k", "three")
	if _, element, err := open(Options{Addrs: []string{addr}, Database: 3}).BLPop(ctx, "k"); string(element) != "three" {
		t.Errorf("%q, %v", element, err)
	}
	if err := three.Flush(ctx); err != nil || mustDo(t, zero, "GET", "k") != "zero" {
		t.Errorf("Flush of database 3 has reached database 0, or failed: %v", err)
	}
	for _, o := range []Options{{Addrs: []string{addr}, Database: 16}, {Addrs: []string{"redis://a/1", "redis://b/2"}}} {
		if _, err := New(o); err == nil {
			t.Errorf("%+v is accepted", o)
		}
	}
}
