package client

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/rig/seedtest"
	"github.com/raftcask/raftcask/internal/rig/vtime"
)

const (
	tryAgain   = "-TRYAGAIN not applied: the queue is full\r\n"
	noLeader   = "-CLUSTERDOWN not applied: no leader is known\r\n"
	notKnown   = "-UNKNOWN the write may or may not have been applied: leadership was lost\r\n"
	readOnly   = "-READONLY You can't write against a read only replica.\r\n"
	loadingNow = "-LOADING the node is replaying its log\r\n"
)

func TestWriteThatWasNotAppliedIsTriedAgain(t *testing.T) {
	for _, reply := range []string{tryAgain, noLeader, readOnly, loadingNow, "-MOVED 0 :0\r\n"} {
		t.Run(code(reply[1:]), func(t *testing.T) {
			f := newFake(t)
			f.replies("INCR", reply, reply, reply)
			n, err := newClient(t, []*fakeNode{f}).Incr(context.Background(), "n")
			if n != 1 || err != nil {
				t.Errorf("got %d, %v", n, err)
			}
			if got := f.count("INCR"); got != 4 {
				t.Errorf("sent %d times, want 4", got)
			}
		})
	}
}

// Many callers share a connection, and a node treats their commands as one pipeline. If the node
// refuses a command, it may add that later commands may have been applied. These can be commands of
// other callers, so the client still sends the refused command again.
func TestRefusalBesideOtherCallersIsTriedAgain(t *testing.T) {
	f, c := newPair(t)
	f.replies("INCR", "-"+command.NotAppliedOutOfOrder("the disk was full").Text()+"\r\n")
	if n, err := c.Incr(t.Context(), "n"); n != 1 || err != nil {
		t.Errorf("a write: %d, %v", n, err)
	}
	f.replies("GET", "-"+command.NotAnswered("the connection to the leader broke").Text()+"\r\n")
	if v, err := c.Get(t.Context(), "n"); string(v) != "1" || err != nil {
		t.Errorf("a read: %q, %v", v, err)
	}
}

func TestCallerThatGivesUpLeavesNoAnswerToOthers(t *testing.T) {
	f, rng := newFake(t), seedtest.Shared(seedtest.New(t))
	f.answer(func(args []string) string {
		if args[0] != "GET" && args[0] != "APPEND" {
			return serve
		}
		if rng.IntN(20) == 0 {
			return late(time.Millisecond, bulk(args[1]))
		}
		return bulk(args[1])
	})
	c := newClient(t, []*fakeNode{f})
	var answered, given atomic.Int64
	var callers sync.WaitGroup
	for i := range 32 {
		callers.Go(func() {
			for j := 0; answered.Load() < 2000 || given.Load() < 200; j++ {
				ctx, cancel := context.WithTimeout(t.Context(), []time.Duration{time.Duration(rng.IntN(10_000)) * time.Microsecond, time.Minute}[j/2%2])
				key := fmt.Sprintf("%d-%d", i, j)
				name := []string{"GET", "APPEND"}[j%2]
				var b Batch // two commands: the caller may give up between the replies
				b.Do(name, key)
				b.Do(name, key+"'")
				got, err := c.Run(ctx, &b)
				cancel()
				if err != nil {
					given.Add(1)
				} else if answered.Add(1); got[0].Value != key || got[1].Value != key+"'" {
					t.Errorf("%s %s was answered with %v", name, key, got)
					return
				}
			}
		})
	}
	callers.Wait()
}

func TestOtherErrorsAreFinal(t *testing.T) {
	f, c := newPair(t)
	for _, text := range []string{"ERR value is not an integer", "WRONGTYPE no", "OOM no room", "NOPERM no", "TRYAGAINST nothing", "ERR TRYAGAIN"} {
		before := f.count("INCR")
		f.replies("INCR", "-"+text+"\r\n")
		_, err := c.Incr(context.Background(), "n")
		var answer *ServerError
		if !errors.As(err, &answer) || answer.Text != text || answer.Code() != code(text) {
			t.Errorf("%s: got %v", text, err)
		}
		if errors.Is(err, ErrOutcomeUnknown) || errors.Is(err, ErrNotApplied) {
			t.Errorf("%s: %v is something else too", text, err)
		}
		if got := f.count("INCR") - before; got != 1 {
			t.Errorf("%s: sent %d times, want once", text, got)
		}
	}
}

func TestWriteWithUnknownOutcomeIsSentOnce(t *testing.T) {
	for name, reply := range map[string]string{"answered UNKNOWN": notKnown, "cut": cut, "no answer": hang, "garbage": "what?\r\n"} {
		t.Run(name, func(t *testing.T) {
			vtime.Test(t, func(t *testing.T) {
				nodes := newBubble(t, 3)
				var mu sync.Mutex
				writes := 0
				for _, n := range nodes {
					n.answer(func(args []string) string {
						if args[0] != "INCR" {
							return serve
						}
						mu.Lock()
						writes++
						mu.Unlock()
						return reply
					})
				}
				c := newClient(t, nodes, func(o *Options) { o.AttemptTimeout = 200 * time.Millisecond })
				// RetryUnknown changes nothing for INCR, which must not be repeated.
				for i, variant := range []*Client{c, c.With(RetryUnknown())} {
					_, err := variant.Incr(context.Background(), "n")
					var lost *UnknownError
					if !errors.As(err, &lost) || !errors.Is(err, ErrOutcomeUnknown) || errors.Is(err, ErrNotApplied) {
						t.Errorf("got %v, want an UnknownError", err)
					}
					if err != nil && !strings.Contains(err.Error(), `INCR "n" may or may not have been applied`) {
						t.Errorf("the error does not say it: %v", err)
					}
					mu.Lock()
					if writes != i+1 {
						t.Errorf("sent %d times by %d calls", writes, i+1)
					}
					mu.Unlock()
				}
			})
		})
	}
}

// TestNoLeaderIsADefiniteNoWhenTimeIsUp: the SDK must not begin a try that cannot be answered in
// time. The unknown outcome of that try would hide the definite answer to the previous one.
func TestNoLeaderIsADefiniteNoWhenTimeIsUp(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		f := newBubble(t, 1)[0]
		f.answer(func(args []string) string {
			if args[0] != "SET" {
				return serve
			}
			return late(400*time.Millisecond, noLeader) // a node waits that long, or longer, for a leader
		})
		ctx, cancel := context.WithTimeout(context.Background(), 700*time.Millisecond)
		defer cancel()
		err := newClient(t, []*fakeNode{f}).Set(ctx, "k", nil)
		if !errors.Is(err, ErrNotApplied) || !strings.Contains(err.Error(), "no leader is known") || !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("got %v", err)
		}
	})
}

func TestConditionalSetIsNotRepeated(t *testing.T) {
	f, c := newPair(t)
	for _, condition := range []SetOption{IfAbsent(), IfPresent(), IfEquals(nil)} {
		before := f.count("SET")
		f.replies("SET", notKnown)
		if err := c.Set(context.Background(), "k", nil, condition, RetryUnknown()); !errors.Is(err, ErrOutcomeUnknown) {
			t.Errorf("got %v", err)
		}
		if got := f.count("SET") - before; got != 1 {
			t.Errorf("sent %d times", got)
		}
	}
	f.replies("SET", notKnown)
	if _, err := c.Swap(context.Background(), "k", nil, RetryUnknown()); !errors.Is(err, ErrOutcomeUnknown) {
		t.Errorf("Swap, which would return its own value: %v", err)
	}
}

func TestRetryUnknownRepeatsWhatSets(t *testing.T) {
	f, c := newPair(t)
	ctx := context.Background()
	variant := c.With(RetryUnknown())
	for name, call := range map[string]func() error{
		"SET":     func() error { return c.Set(ctx, "k", []byte("v"), RetryUnknown()) },
		"DEL":     func() error { _, err := variant.Delete(ctx, "k"); return err },
		"MSET":    func() error { return variant.MSet(ctx, map[string][]byte{"k": nil}) },
		"PEXPIRE": func() error { return variant.Expire(ctx, "k", time.Second) },
		"PERSIST": func() error { _, err := variant.Persist(ctx, "k"); return err },
		"UNLINK":  func() error { _, err := variant.Do(ctx, "UNLINK", "k"); return err },
		"SETEX": func() error {
			var b Batch
			b.Do("SETEX", "k", 10, "v")
			_, err := variant.Run(ctx, &b)
			return err
		},
	} {
		before := f.count(name)
		replies := []string{notKnown, cut, ":1\r\n"}
		f.replies(name, replies...)
		if err := call(); err != nil {
			t.Errorf("%s: %v", name, err)
		}
		if got := f.count(name) - before; got != len(replies) {
			t.Errorf("%s: sent %d times, want %d", name, got, len(replies))
		}
	}
}

// If an earlier try may have been applied, a later refusal does not mean that the write was not
// applied.
func TestRepeatedWriteStaysUnknown(t *testing.T) {
	for name, later := range map[string]string{"refused for a while": tryAgain, "refused for good": "-ERR no\r\n"} {
		t.Run(name, func(t *testing.T) {
			vtime.Test(t, func(t *testing.T) {
				f := newBubble(t, 1)[0]
				first := true
				f.answer(func(args []string) string {
					if args[0] != "SET" {
						return serve
					}
					if first {
						first = false
						return notKnown
					}
					return later
				})
				ctx, cancel := context.WithTimeout(context.Background(), 200*time.Millisecond)
				defer cancel()
				err := newClient(t, []*fakeNode{f}).Set(ctx, "k", nil, RetryUnknown())
				if !errors.Is(err, ErrOutcomeUnknown) || errors.Is(err, ErrNotApplied) || !strings.Contains(err.Error(), "leadership was lost") {
					t.Errorf("got %v", err)
				}
			})
		})
	}
}

func TestReadIsTriedUntilAnswered(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		f := newBubble(t, 1)[0]
		c := newClient(t, []*fakeNode{f}, func(o *Options) { o.AttemptTimeout = 100 * time.Millisecond })
		if err := c.Set(context.Background(), "k", []byte("v")); err != nil {
			t.Fatal(err)
		}
		replies := []string{cut, hang, tryAgain, noLeader, notKnown, "nonsense\r\n", cut}
		f.replies("GET", replies...)
		value, err := c.Get(context.Background(), "k")
		if err != nil || string(value) != "v" {
			t.Errorf("got %q, %v", value, err)
		}
		if got := f.count("GET"); got != len(replies)+1 {
			t.Errorf("sent %d times, want %d", got, len(replies)+1)
		}
	})
}

// TestCountsAreExactUnderFaults cuts connections, refuses writes and changes the cluster. Every
// acknowledged write must count exactly once, and no write twice.
func TestCountsAreExactUnderFaults(t *testing.T) {
	nodes := newCluster(t, 3)
	var mu sync.Mutex
	step := 0
	for _, n := range nodes {
		n.answer(func(args []string) string {
			if args[0] != "INCR" {
				return serve
			}
			mu.Lock()
			defer mu.Unlock()
			step++
			switch step % 11 {
			case 0:
				return tryAgain
			case 1:
				return noLeader
			case 2:
				n.store.execute(args) // the write is applied, but the answer is lost
				return cut
			case 3:
				return notKnown
			case 4:
				return cut
			default:
				return serve
			}
		})
	}
	c := newClient(t, nodes)
	stop := make(chan struct{})
	var faults, writers sync.WaitGroup
	faults.Go(func() {
		for i := 0; ; i++ {
			select {
			case <-stop:
				return
			case <-time.After(5 * time.Millisecond):
			}
			nodes[i%3].lead()
			nodes[(i+1)%3].cutAll()
			nodes[0].store.mu.Lock()
			nodes[0].store.nodes = []*fakeNode{nodes[i%3], nodes[(i+1)%3]}
			nodes[0].store.mu.Unlock()
			c.nodes.mu.Lock()
			c.nodes.discovered = time.Time{}
			c.nodes.mu.Unlock()
		}
	})
	acked, lost := 0, 0
	for range 16 {
		writers.Go(func() {
			for range 50 {
				_, err := c.Incr(context.Background(), "n")
				mu.Lock()
				switch {
				case err == nil:
					acked++
				case errors.Is(err, ErrOutcomeUnknown):
					lost++
				default:
					t.Errorf("incr: %v", err)
				}
				mu.Unlock()
			}
		})
	}
	writers.Wait()
	close(stop)
	faults.Wait()
	got := 0
	for _, d := range nodes[0].store.get("n") {
		got = 10*got + int(d-'0')
	}
	if got < acked || got > acked+lost {
		t.Errorf("%d were acknowledged and %d are unknown, but %d were counted", acked, lost, got)
	}
	if acked+lost != 800 || lost == 0 {
		t.Errorf("%d acknowledged, %d unknown, of 800", acked, lost)
	}
}
