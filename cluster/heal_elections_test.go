package cluster

import (
	"bytes"
	"context"
	"slices"
	"testing"
	"time"

	"github.com/raftcask/raftcask/cluster/internal/clustertest"
	"github.com/raftcask/raftcask/cluster/internal/gossip"
)

// TestOldCopyAsksTheVotersOfToday: a node came back with a copy of its directory from before the
// other voters were replaced. Before this was fixed, it asked only the old voters whether they had
// a later log than the candidate. They were gone, so it elected a node that had missed the last
// write.
func TestOldCopyAsksTheVotersOfToday(t *testing.T) {
	if testing.Short() {
		t.Skip("takes long")
	}
	clustertest.Run(t, "through a seed", func(t *testing.T) {
		c, restored, late := oldCopyAmongNewVoters(t)
		c.mustStart(restored.id, restored.peerAddr, 0, late.GossipAddr())
		c.isolate(late, false)
		c.leaderMustHave("k")
	})
	clustertest.Run(t, "gossip has told only of the candidate", func(t *testing.T) {
		c, restored, late := oldCopyAmongNewVoters(t)
		restored = c.mustStart(restored.id, restored.peerAddr, 0)
		restored.addrs.See(gossip.Member{ID: late.ID(), PeerAddr: late.peerAddr}, true)
		c.isolate(late, false)
		c.leaderMustHave("k")
	})
}

// A candidate asks a restored node for its vote before a seed has answered that node.
func TestRollbackLosesNoWriteIfTheElectionComesBeforeGossip(t *testing.T) {
	t.Parallel()
	const oldAddr = clustertest.VirtualAddr + ":1"
	for _, test := range []struct {
		name   string
		knows  func(book *gossip.Book, candidate gossip.Member)
		outage time.Duration
	}{
		{name: "the candidate is new"},
		{name: "the candidate was a standby", knows: (*gossip.Book).Move},
		{name: "the candidate has moved", knows: func(book *gossip.Book, m gossip.Member) { book.Reached(m.ID, oldAddr) }},
		{name: "gossip has the old address", knows: func(book *gossip.Book, m gossip.Member) {
			book.See(gossip.Member{ID: m.ID, PeerAddr: oldAddr}, true)
		}},
		{name: "an outage interrupts the election", outage: 3 * callAwaited},
	} {
		clustertest.Run(t, test.name, func(t *testing.T) {
			c, restored, late := oldCopyAmongNewVoters(t)
			c.cutOff("n4", true, false) // n4 must not win by asking first
			restored = c.mustStart(restored.id, restored.peerAddr, 0)
			if test.knows != nil {
				test.knows(restored.addrs, gossip.Member{ID: late.ID(), PeerAddr: late.peerAddr})
			}
			letAsk := func() {
				c.cutLink(late.id, restored.id, false)
				time.Sleep(3 * late.cfg.Timing.Heartbeat) // a candidate asks within two of them
			}
			letAsk()
			if test.outage > 0 {
				c.isolate(late, true)
				time.Sleep(test.outage)
				letAsk()
			}
			c.isolate(restored, false)
			must(t, restored.gossip.Join([]string{late.GossipAddr()}))
			c.isolate(late, false)
			c.leaderMustHave("k")
		})
	}
}

func TestMajorityElectsALeaderThatAVoterCannotFind(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		c := newTestCluster(t, nil)
		nodes := c.three()
		c.spread("k")
		old := c.leader()
		followers := slices.DeleteFunc(nodes, func(n *testNode) bool { return n == old })
		c.kill(followers[0]) // they stop first, or they would elect one of them, and have the longer log
		c.kill(followers[1])
		c.kill(old)
		moved := c.mustStart(old.id, "", 3)
		c.mustStart(followers[0].id, followers[0].peerAddr, 3)
		if leader := c.leader(); leader != moved {
			t.Errorf("%s leads, so it has found %s", leader.id, moved.id)
		}
	})
}

func (c *testCluster) leaderMustHave(key string) {
	c.t.Helper()
	leader := c.leader()
	if _, found := leader.local(key); !found {
		c.t.Fatalf("%s leads, and lacks an acknowledged write", leader.id)
	}
}

// oldCopyAmongNewVoters returns a cluster of three voters, of which only n4 has the acknowledged key
// "k". The late node is isolated. The restored one is down, and its directory knows neither of them.
func oldCopyAmongNewVoters(t *testing.T) (c *testCluster, restored, late *testNode) {
	t.Helper()
	slow := ""
	c = newTestCluster(t, func(cfg *Config) {
		cfg.Peers = noWatermarks{cfg.Peers}
		if cfg.NodeID == slow { // the other one asks for votes first
			cfg.Timing.Heartbeat = callAwaited / 3
		}
	})
	nodes := c.three()
	restored = nodes[2]
	goBack := c.keepCopies(restored)
	nodes[0] = c.mustStart(nodes[0].id, nodes[0].peerAddr, 3)
	seed := nodes[0].GossipAddr()
	for i, n := range nodes[1:] {
		nodes[i+1] = c.mustStart(n.id, n.peerAddr, 3, seed)
	}
	c.awaitReady(nodes...)
	whole, late := c.mustStart("n4", "", 0, seed), c.mustStart("n5", "", 0, seed)
	c.awaitMembers(whole, "n1:Voter", "n2:Voter", "n3:Voter", "n4:Voter", "n5:Voter")
	for _, n := range nodes[:2] {
		clustertest.Until(t, time.Minute, func() error {
			_, err := late.Administer(t.Context(), AdminRequest{Op: AdminRemove, Node: n.id})
			return err
		})
		c.kill(n)
	}
	c.awaitMembers(whole, "n3:Voter", "n4:Voter", "n5:Voter")
	c.spread("before")
	c.isolate(late, true)
	c.write("k", "1")
	c.awaitValue(whole, "k", "1")
	c.kill(whole)
	c.kill(nodes[2])
	goBack()
	slow = whole.id
	c.mustStart(whole.id, whole.peerAddr, 0, late.GossipAddr())
	return c, restored, late
}

func TestOldCopyFindsAVoterThatHasMoved(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		c := newTestCluster(t, nil)
		c.three()
		c.spread("k")
		followers := c.others(c.leader())
		old, moved := followers[0], followers[1]
		old.addrs.Move(gossip.Member{ID: moved.ID(), PeerAddr: c.host + ":1"})
		later, _ := old.group.instance().laterLogs(old.ID(), exceedsRequest{})
		if addr := old.addrs.Get(moved.ID()).PeerAddr; len(later) != 2 || addr != moved.peerAddr {
			t.Errorf("it has heard from %q, and looks for %s at %s instead of %s", later, moved.id, addr, moved.peerAddr)
		}
	})
}

func TestRestartedNodeAwaitsASilentCandidateForTheWholeTime(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		c := newTestCluster(t, nil)
		nodes := c.three()
		for _, n := range nodes {
			c.kill(n)
		}
		g := c.mustStart(nodes[0].id, nodes[0].peerAddr, 3).group
		began := time.Now()
		grants := func() bool { return replicas{g}.MayElect(nodes[1].ID(), 1000, 1000) }
		for preVote, vote := grants(), grants(); !preVote && !vote; preVote, vote = grants(), grants() {
			time.Sleep(g.cfg.Timing.Heartbeat)
		}
		if waited := time.Since(began); waited < callAwaited || waited > 2*callAwaited {
			t.Errorf("it has voted after %v, want %v", waited, callAwaited)
		}
	})
}

// noWatermarks takes the watermarks out of all messages. They would reveal most rollbacks before
// the election, but not one that is more recent than they are.
type noWatermarks struct{ Peers }

func (p noWatermarks) Call(ctx context.Context, addr string, ch Channel, data []byte) ([]byte, error) {
	if ch == Confirm {
		return p.Peers.Call(ctx, addr, ch, data)
	}
	hide := func(message []byte) []byte { return bytes.ReplaceAll(message, []byte(`"marks":`), []byte(`"other":`)) }
	answer, err := p.Peers.Call(ctx, addr, ch, hide(data))
	return hide(answer), err
}
