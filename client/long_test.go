package client

import (
	"context"
	"errors"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/raftcask/raftcask/client/internal/renewal"
	"github.com/raftcask/raftcask/internal/rig/vtime"
)

// The node answers in order, so whatever is behind the script on its connection has no answer.
func TestLongCommandHoldsUpNoOtherWriteOfItsClient(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		nodes := newBubble(t, 1)
		var script string // its slot
		nodes[0].answer(func(args []string) string {
			switch line := strings.Join(args, " "); {
			case strings.Contains(line, "EVAL"):
				script = args[1]
				return hang
			case args[0] == "ONCE" && len(args) == 3 && args[1] == script:
				return late(2500*time.Millisecond, "*1\r\n:7\r\n")
			case args[0] == "ONCE" && len(args) == 3:
				return "$-1\r\n"
			case strings.Contains(line, "SET"):
				return "+OK\r\n"
			}
			return serve
		})
		c := newClient(t, nodes)
		c.receipts.offered.Store(true)
		var running sync.WaitGroup
		running.Go(func() {
			if got, err := c.Do(t.Context(), "EVAL", "long", 0); got != int64(7) {
				t.Errorf("the script got %v, %v", got, err)
			}
		})
		for range 50 { // as a lock is renewed
			time.Sleep(100 * time.Millisecond)
			began := time.Now()
			if err := c.Set(t.Context(), "lock", nil); err != nil || time.Since(began) > 2*suspicion { // by the clock of synctest
				t.Errorf("another write took %v: %v", time.Since(began), err)
			}
		}
		running.Wait()
	})
}

func TestReadThatTakesLongerThanOneTryGetsItsAnswer(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		nodes := newBubble(t, 1)
		slow := late(5*time.Second, ":7\r\n")
		nodes[0].replies("EVAL_RO", slow, slow, slow, slow)
		if got, err := newClient(t, nodes).Do(t.Context(), "EVAL_RO", "long", 0); got != int64(7) {
			t.Errorf("got %v, %v", got, err)
		}
	})
}

// failOver lets a write hang at the leader, and the first follower win the election. Before that,
// trouble changes what the client knows of this follower.
func failOver(t *testing.T, trouble func(nodes *topology, next *node)) {
	vtime.Test(t, func(t *testing.T) {
		const election = 700 * time.Millisecond
		nodes := newBubble(t, 3)
		c := newClient(t, nodes)
		findAll(t, c, nodes)
		c.nodes.mu.Lock()
		trouble(c.nodes, c.nodes.nodes[nodes[1].addr])
		c.nodes.mu.Unlock()
		hangAll(nodes[0])
		nodes[1].answer(func(args []string) string {
			switch {
			case args[0] != "ONCE":
				return serve
			case len(args) == 3:
				return "$-1\r\n"
			}
			return ":2\r\n"
		})
		c.receipts.offered.Store(true)
		time.AfterFunc(election, nodes[1].lead)
		began := time.Now()
		if n, err := c.Incr(t.Context(), "n"); n != 2 || time.Since(began) > election+suspicion { // by the clock of synctest
			t.Errorf("INCR gave %d after %v: %v", n, time.Since(began), err)
		}
	})
}

// The next leader was down for a moment, and a dial of that time has failed after a later one.
func TestWriteGoesOnAtALeaderWhoseLastDialHasFailed(t *testing.T) {
	failOver(t, func(nodes *topology, next *node) { nodes.dialFailedLocked(next, context.DeadlineExceeded) })
}

// The client would dial the next leader only after seconds.
func TestWriteGoesOnAtALeaderThatWasLongDown(t *testing.T) {
	failOver(t, func(nodes *topology, next *node) {
		nodes.retireLocked(next)
		for range 10 {
			nodes.dialFailedLocked(next, context.DeadlineExceeded)
		}
	})
}

// keepLock renews a lock while the leader, which still answers, lets renewals hang. The trouble of the
// first follower begins at the same time. Only the second follower is of use.
func keepLock(t *testing.T, trouble func(follower *fakeNode)) {
	for turn := range 3 {
		vtime.Test(t, func(t *testing.T) {
			const ttl = 3 * time.Second
			nodes := newBubble(t, 3)
			c := newClient(t, nodes)
			findAll(t, c, nodes)
			for _, n := range nodes {
				answerSet(n, "+OK\r\n")
			}
			c.nodes.mu.Lock()
			c.nodes.next += turn
			c.nodes.mu.Unlock()
			time.AfterFunc(ttl/2, func() {
				trouble(nodes[1])
				answerSet(nodes[0], hang)
			})
			ctx, cancel := context.WithTimeout(t.Context(), 2*ttl)
			defer cancel()
			holder := []byte("me")
			renew := func(ctx context.Context) error { return c.Set(ctx, "lock", holder, IfEquals(holder), WithTTL(ttl)) }
			if _, err := renewal.Keep(ctx, renewal.End(time.Now(), ttl), ttl, renew, func(error) bool { return true }); err != nil {
				t.Errorf("the lock is lost: %v", err)
			}
		})
	}
}

func answerSet(n *fakeNode, with string) {
	n.answer(func(args []string) string {
		if args[0] == "SET" {
			return with
		}
		return serve
	})
}

// The client has not heard of the new leader, and cannot reach it.
func TestRenewalLeavesADeposedLeaderForAFollower(t *testing.T) {
	keepLock(t, hangAll)
}

func TestRenewalLeavesANodeThatRefusesAtOnce(t *testing.T) {
	keepLock(t, func(n *fakeNode) {
		answerSet(n, "-CLUSTERDOWN not applied: this node was removed from its cluster\r\n")
	})
}

// The machine has lost the connection with its power, and the client's system has not found out.
func TestWriteGoesOnWhenARebootedLeaderIsElectedAgain(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		const election = 700 * time.Millisecond
		nodes, lost := newBubble(t, 3), false
		script := func(args []string) string {
			switch {
			case args[0] != "ONCE":
				return serve
			case len(args) == 3:
				return "$-1\r\n"
			case !lost:
				lost = true
				time.AfterFunc(election, nodes[0].lead)
				return hang
			}
			return ":1\r\n"
		}
		for _, n := range nodes {
			n.answer(script)
		}
		c := newClient(t, nodes)
		c.receipts.offered.Store(true)
		began := time.Now()
		if n, err := c.Incr(t.Context(), "n"); n != 1 || time.Since(began) > election+suspicion { // by the clock of synctest
			t.Errorf("INCR gave %d after %v: %v", n, time.Since(began), err)
		}
	})
}

// Both writes share a connection, which ends because of the first one's silence. A second try would
// leave no time to ask for its outcome.
func TestLargeWriteBehindALateOneFailsAsNotApplied(t *testing.T) {
	vtime.Test(t, func(t *testing.T) {
		nodes := newBubble(t, 1)
		nodes[0].answer(func(args []string) string {
			switch {
			case args[0] != "ONCE":
				return serve
			case len(args) == 3:
				return late(200*time.Millisecond, "$-1\r\n")
			}
			return hang
		})
		c := newClient(t, nodes, func(o *Options) { o.Timeout = 5300 * time.Millisecond })
		c.receipts.offered.Store(true)
		var running sync.WaitGroup
		for _, key := range []string{"first", "second"} {
			running.Go(func() {
				if err := c.Set(t.Context(), key, make([]byte, 8<<10)); !errors.Is(err, ErrNotApplied) {
					t.Errorf("the %s write: %v", key, err)
				}
			})
			time.Sleep(100 * time.Millisecond)
		}
		running.Wait()
	})
}
