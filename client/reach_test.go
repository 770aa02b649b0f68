package client

import (
	"context"
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/raftcask/raftcask/internal/rig/vtime"
)

// These tests use the clock of testing/synctest, so a slow machine makes no difference.

// blackhole makes connections to some nodes hang, as behind a firewall that drops packets.
func blackhole(lost ...*fakeNode) func(*Options) {
	return func(o *Options) {
		dial := o.Dialer
		o.Dialer = func(ctx context.Context, network, addr string) (net.Conn, error) {
			for _, n := range lost {
				if n.addr == addr {
					<-ctx.Done()
					return nil, ctx.Err()
				}
			}
			return dial(ctx, network, addr)
		}
	}
}

func TestDeadFirstAddressDelaysNoCall(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		nodes := newBubble(t, 3)
		nodes[1].lead()
		begin := time.Now()
		if _, err := newClient(t, nodes, blackhole(nodes[0])).Incr(t.Context(), "n"); err != nil {
			t.Errorf("the first call: %v", err)
		}
		if took := time.Since(begin); took > 2*stagger {
			t.Errorf("the first call took %v", took)
		}
	})
}

// A client that uses a tunnel or a forwarded port cannot reach the addresses that the nodes
// advertise.
func TestOneReachableNodeIsEnough(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		nodes := newBubble(t, 3)
		nodes[1].lead()
		c := newClient(t, nodes[:1], blackhole(nodes[1:]...))
		for c.Stats().FailedDials < 10 {
			begin := time.Now()
			if _, err := c.Incr(t.Context(), "n"); err != nil {
				t.Fatal(err)
			}
			if took := time.Since(begin); took > 2*stagger {
				t.Errorf("a call took %v", took)
			}
			time.Sleep(50 * time.Millisecond)
		}
	})
}

// hangAll makes a node stop answering, like a paused process.
func hangAll(f *fakeNode) { f.answer(func([]string) string { return hang }) }

func TestHungFollowerDoesNotStallStaleReads(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		nodes := newBubble(t, 3)
		for _, n := range nodes {
			n.answer(func(args []string) string {
				if args[0] == "RAFTCASK" {
					return "*2\r\n:0\r\n$1\r\nv\r\n"
				}
				return serve
			})
		}
		c := newClient(t, nodes).With(Stale(AnyAge))
		get := func() time.Duration {
			begin := time.Now()
			if _, err := c.Get(t.Context(), "k"); err != nil {
				t.Fatal(err)
			}
			return time.Since(begin)
		}
		waitFor(t, "all nodes to be asked", func() bool { get(); return nodes[2].count("RAFTCASK") > 0 })
		hangAll(nodes[2])
		slow := 0
		for begin := time.Now(); time.Since(begin) < 20*time.Second; time.Sleep(10 * time.Millisecond) {
			if took := get(); took > 0 {
				slow++
				t.Logf("after %v a read took %v", time.Since(begin), took)
			}
		}
		if slow > 1 {
			t.Errorf("%d reads had to wait for the node that hangs, want the first one only", slow)
		}
	})
}

// The SDK must notice that the leader hangs, even if callers give up before the SDK's time-out.
// Writes must go to the next leader as soon as there is one, and not to followers, which could
// forward them to the old leader.
func TestHungLeaderCostsNoMoreThanTheElection(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		nodes := newBubble(t, 3)
		c := newClient(t, nodes)
		findAll(t, c, nodes)
		hangAll(nodes[0])
		begin := time.Now()
		const election = 700 * time.Millisecond
		defer time.AfterFunc(election, nodes[1].lead).Stop()
		const timeout = 100 * time.Millisecond
		var lost atomic.Int64
		var callers sync.WaitGroup
		for range 8 {
			callers.Go(func() {
				for {
					ctx, cancel := context.WithTimeout(t.Context(), timeout)
					_, err := c.Incr(ctx, "n")
					cancel()
					if err == nil {
						return
					}
					if errors.Is(err, ErrOutcomeUnknown) {
						lost.Add(1)
					}
				}
			})
		}
		callers.Wait()
		if took := time.Since(begin); took > election+2*discoverSoon {
			t.Errorf("writes went on after %v; the election took %v", took, election)
		}
		if most := int64(8 * (suspicion/timeout + 1)); lost.Load() > most {
			t.Errorf("%d writes have an unknown outcome, want %d at most: those before the node was found to hang", lost.Load(), most)
		}
		if nodes[1].count("INCR") != 8 || nodes[2].count("INCR") != 0 {
			t.Errorf("the new leader got %d writes, the follower %d", nodes[1].count("INCR"), nodes[2].count("INCR"))
		}
	})
}

// Followers forward writes to a dead leader until they notice its death. Such a write would have an
// unknown outcome.
func TestKilledLeaderLeavesNoLaterWriteUnknown(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		nodes := newBubble(t, 3)
		c := newClient(t, nodes)
		findAll(t, c, nodes)
		for _, n := range nodes[1:] {
			n.answer(func(args []string) string {
				if args[0] == "INCR" && n.store.leads(nodes[0]) {
					return notKnown
				}
				return serve
			})
		}
		nodes[0].stop()
		synctest.Wait() // a write is later only if the end of the connection has reached the client
		defer time.AfterFunc(500*time.Millisecond, nodes[1].lead).Stop()
		if _, err := c.Incr(t.Context(), "n"); err != nil {
			t.Errorf("the write after it: %v", err)
		}
	})
}

// findAll waits until the client knows the leader and is connected to all nodes.
func findAll(t *testing.T, c *Client, nodes []*fakeNode) {
	t.Helper()
	if _, err := c.Incr(t.Context(), "n"); err != nil {
		t.Fatal(err)
	}
	waitFor(t, "the leader to be found, and the others", func() bool {
		return c.leader() == nodes[0].addr && c.Stats().Connections >= len(nodes)
	})
	synctest.Wait() // a connection counts before its node has told its zone
}

func (s *store) leads(f *fakeNode) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.leader == f
}

func TestNothingIsSentForEmptyLists(t *testing.T) {
	_, c := newPair(t)
	values, err := c.MGet(t.Context())
	if len(values) != 0 || err != nil {
		t.Errorf("MGet: %v, %v", values, err)
	}
	for name, call := range map[string]func(context.Context, ...string) (int64, error){"Delete": c.Delete, "Exists": c.Exists} {
		if n, err := call(t.Context()); n != 0 || err != nil {
			t.Errorf("%s: %d, %v", name, n, err)
		}
	}
	if err := errors.Join(c.MSet(t.Context(), nil), c.MSetIfAbsent(t.Context(), nil)); err != nil {
		t.Error(err)
	}
	if n := c.Stats().Dials; n > 0 {
		t.Errorf("%d connections were made", n)
	}
}

// TestLargeWriteHasTheTimeThatANodeGivesIt: a node may take longer for a large value than for a
// small one. Before this was fixed, the client gave up too early, and nobody knew whether the value
// was stored.
func TestLargeWriteHasTheTimeThatANodeGivesIt(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		f := newBubble(t, 1)[0]
		f.replies("SET", late(4*time.Second, "+OK\r\n"))
		if err := newClient(t, []*fakeNode{f}).Set(t.Context(), "k", make([]byte, 30<<20)); err != nil {
			t.Error(err)
		}
	})
}
