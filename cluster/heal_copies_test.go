package cluster

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/raftcask/raftcask/cluster/internal/clustertest"
	"github.com/raftcask/raftcask/fsm"
)

// TestCopyOfANodeCutsNobodyOff: a copy of a node ran for a moment. Before this was fixed, the
// others believed that the node had moved to the copy's address, and kept this address. The clock
// of the copy's machine may be behind, so that the copy seems to have started first.
func TestCopyOfANodeCutsNobodyOff(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		c, leader, original, _ := threeNodes(t, nil)
		c.kill(original)
		dir := filepath.Join(c.dir, original.id)
		must(t, os.CopyFS(dir+"+copy", os.DirFS(dir)))
		original = c.startAgain(original)[0]
		c.spread("since")
		original.run = "~" // the clock of the copy's machine is behind
		copied := c.mustStart(original.id+"+copy", "", 3, leader.GossipAddr())
		copied.awaitEnd(t, ErrIdentity)
		mustRun(t, original)
		c.kill(copied)
		for _, n := range c.others(original) {
			n.conns.drop() // older connections would hide a wrong address
		}
		c.spread("after")
	})
}

// TestNodeWithAnUnconfirmedWriteDoesNotYieldToItsCopy: a follower had stored a write, and did not
// know yet that the write was committed. A copy of the follower had applied the same entries as the
// follower, and seemed to have started first. Before this was fixed, the follower stopped, and only
// one disk had the write.
func TestNodeWithAnUnconfirmedWriteDoesNotYieldToItsCopy(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		_, n := oneNode(t, nil)
		index, term := n.group.logEnd()
		must(t, n.group.logs.StoreLog(&raft.Log{Index: index + 1, Term: term, Type: raft.LogNoop}))
		n.yieldTo("0", index, term, "elsewhere")
		if err := n.fatal.Load(); err != nil {
			t.Errorf("it stops: %v", *err)
		}
	})
}

// TestNodeWhoseLogDiffersStops: two of three nodes came back with old copies of their directories,
// from before the last election. Their next election had the same term as the last one. So raft
// assumed that the third node had the same entries. Before this was fixed, the third node served
// values that the others never had.
func TestNodeWhoseLogDiffersStops(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		runRestoredMajority(t, 0, false)
	})
}

// TestNodeWithWhatMostHaveLostStops: as above, but the two nodes held several elections after they
// came back. Their term is then higher than the third node's, so raft sees that the logs differ,
// and tells the third node to drop committed entries.
func TestNodeWithWhatMostHaveLostStops(t *testing.T) {
	if testing.Short() {
		t.Skip("takes long")
	}
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		runRestoredMajority(t, 2, false)
	})
}

// TestNodeWhoseLogDiffersStopsWhenTheOthersHaveNoLogLeft: before this was fixed, the third node
// installed a snapshot of the others, and silently dropped writes that it had acknowledged.
func TestNodeWhoseLogDiffersStopsWhenTheOthersHaveNoLogLeft(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		runRestoredMajority(t, 0, true)
	})
}

// TestOnlyTheNodeThatDiffersStops: as in TestNodeWhoseLogDiffersStops, but the last entry of the
// third node has a higher term than those of the other two. So the third node was elected with the
// vote of one of them. Before this was fixed, the node that had voted for it had to drop committed
// entries, and stopped. Then the same happened to the other one.
func TestOnlyTheNodeThatDiffersStops(t *testing.T) {
	if testing.Short() {
		t.Skip("takes long")
	}
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		c := newTestCluster(t, nil)
		nodes := c.three()
		odd, restored := nodes[0], nodes[1:]
		goBack := c.keepCopies(restored...)
		for range 2 {
			c.startAgain(nodes...)
			c.spread("lost")
			c.stopAll()
		}
		goBack()
		c.startAgain(restored...)
		c.spread("after")
		c.stopAll()
		odd = c.mustStart(odd.id, odd.peerAddr, 3)
		first := c.mustStart(restored[0].id, restored[0].peerAddr, 3)
		clustertest.While(t, "nobody has noticed that the logs differ", func() bool {
			return first.group.divergence.found() == nil && first.fatal.Load() == nil
		})
		second := c.mustStart(restored[1].id, restored[1].peerAddr, 3)
		c.awaitStop(odd)
		c.spread("later")
		for _, n := range []*testNode{first, second} {
			c.awaitValue(n, "after", "1")
			mustRun(t, n)
		}
	})
}

// TestNodeOutvotedByOneOldCopyKeepsItsWrites: a write was on two of three nodes, and one of the two
// came back with an older copy of its directory. The old copy and the third node are a majority
// without the write. The node that has the write must not drop it silently.
func TestNodeOutvotedByOneOldCopyKeepsItsWrites(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		c := newTestCluster(t, nil)
		nodes := c.three()
		whole, copied, late := nodes[0], nodes[1], nodes[2]
		goBack := c.keepCopies(copied)
		c.startAgain(whole, copied)
		c.spread("acknowledged")
		c.stopAll()
		goBack()
		c.startAgain(copied, late)
		c.spread("after")
		c.awaitStop(c.mustStart(whole.id, whole.peerAddr, 3))
	})
}

// TestOldCopyOfTheFirstNodeTakesNothingOver: a cluster had grown from one node. This node came back
// with a copy of its directory from the time when it was alone, while a second node was down. So it
// led alone. Before this was fixed, it declared the third node removed, although that node had
// everything. No other node could contradict, and the third node gave up its data for good.
func TestOldCopyOfTheFirstNodeTakesNothingOver(t *testing.T) {
	if testing.Short() {
		t.Skip("takes long")
	}
	t.Parallel()
	for _, test := range []struct {
		name   string
		writes int
		joined bool
	}{
		{"at once", 0, false},
		// Before this was fixed, the first node believed that its own data was newer, went on, and
		// acknowledged writes that the cluster never had.
		{"after many writes", 50, false},
		{"after a new node has joined", 50, true},
	} {
		clustertest.Run(t, test.name, func(t *testing.T) {
			c, first, whole, down, goBack := growFromOne(t, nil)
			c.kill(down)
			c.kill(first)
			goBack()
			c.cutOff("n1", true, true) // until n1 leads
			first = c.mustStart(first.id, first.peerAddr, 1, whole.GossipAddr())
			c.awaitReady(first)
			if test.joined {
				c.mustStart("n4", "", 0, first.GossipAddr())
				c.awaitMembers(first, "n1:Voter", "n4:Nonvoter")
			}
			fill(t, first, "old", test.writes, 1)
			c.cutOff("n1", false, false)
			first.awaitEnd(t, ErrIdentity)
			if whole.Removed() {
				t.Fatalf("%s, which has everything, takes itself for removed", whole.id)
			}
			c.kill(first)
			down = c.mustStart(down.id, down.peerAddr, 0, whole.GossipAddr())
			c.awaitReady(whole, down)
			c.awaitValue(down, "k", "1")
			c.write("k", "2")
		})
	}
}

// growFromOne makes one node into three, and writes a key. goBack gives the first node a copy of
// its directory from the time when it was alone.
func growFromOne(t *testing.T, change func(cfg *Config)) (c *testCluster, first, second, third *testNode, goBack func()) {
	t.Helper()
	c, first = oneNode(t, change)
	goBack = c.keepCopies(first)
	first = c.startAgain(first)[0]
	second, third = c.mustStart("n2", "", 0, first.GossipAddr()), c.mustStart("n3", "", 0, first.GossipAddr())
	c.awaitMembers(first, "n1:Voter", "n2:Voter", "n3:Voter")
	awaitJoined(t, second)
	awaitJoined(t, third)
	c.spread("k")
	return c, first, second, third, goBack
}

// TestOldCopyOfTheFirstNodeStopsAlthoughItFollows: as above, but the others had a leader, and the
// old copy followed it. The copy's log differed from the leader's. Before this was fixed, the copy
// compared its log only with those of the other voters in its old configuration, and there were
// none. So it stayed, and led alone whenever it lost contact with the leader for a moment.
func TestOldCopyOfTheFirstNodeStopsAlthoughItFollows(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		c, first, second, _, goBack := growFromOne(t, hideWatermarksOfN1) // or it would go into quarantine
		c.kill(first)
		goBack()
		c.leader()
		c.cutOff("n1", true, true)
		first = c.mustStart(first.id, first.peerAddr, 1, second.GossipAddr())
		c.awaitReady(first)
		must(t, tryPut(first, "k", "old"))
		c.cutOff("n1", true, false)
		clustertest.While(t, "the old copy still leads", func() bool {
			id, _, _, ok := first.group.Leader()
			return !ok || id == first.ID()
		})
		c.cutOff("n1", false, false)
		c.awaitStop(first)
		c.spread("after")
	})
}

// TestOldCopiesOfRemovedNodesStopNobody: two of three nodes were removed, and the last one has
// everything. Then the two came back with copies of their directories from before the removal. They
// elect each other, and their log is the longer one, but the last node must not stop.
func TestOldCopiesOfRemovedNodesStopNobody(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		c := newTestCluster(t, nil)
		nodes := c.three()
		removed := nodes[1:]
		goBack := c.keepCopies(removed...)
		last := c.startAgain(nodes...)[0]
		for _, n := range removed {
			last.must(t, AdminRequest{Op: AdminRemove, Node: n.id})
		}
		c.stopAll()
		goBack()
		copied := c.startAgain(removed...)
		for range 20 {
			c.spread("k")
		}
		last = c.mustStart(last.id, last.peerAddr, 3)
		for _, n := range copied {
			index := min(last.group.AppliedIndex(), n.group.AppliedIndex())
			if same, known := last.group.logs.Point(index).Compare(n.group.logs.Point(index)); same || !known {
				t.Fatalf("the logs do not differ at entry %d", index)
			}
			if last.group.divergence.outdatedBy(t.Context(), n.ID(), index) {
				t.Errorf("%s takes itself for older than the old copy of %s", last.id, n.id)
			}
		}
	})
}

// cutOff sets whether messages from a node are lost, and whether messages to it are.
func (c *testCluster) cutOff(id string, from, to bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, other := range []string{"n1", "n2", "n3"} {
		c.cut[[2]string{id, other}], c.cut[[2]string{other, id}] = from, to
	}
}

// TestOldCopyAndALateNodeDoNotOutvoteTheOneThatHasEverything: a write was on two nodes, while the
// third was down. Then all were stopped, and one of the two came back with a copy of its directory
// from before the write. Before this was fixed, this node and the third one elected a leader,
// although the node that still had the write was running. Then that node had to stop, and the write
// was lost.
func TestOldCopyAndALateNodeDoNotOutvoteTheOneThatHasEverything(t *testing.T) {
	if testing.Short() {
		t.Skip("takes long")
	}
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		var whole *testNode
		c := newTestCluster(t, func(cfg *Config) {
			cfg.Peers = noWatermarks{cfg.Peers}         // with them, the old copy may end in quarantine
			if whole != nil && cfg.NodeID == whole.id { // the others ask for votes first
				cfg.Timing.Heartbeat = callAwaited / 3
			}
		})
		nodes := c.three()
		late, restored := nodes[1], nodes[2]
		goBack := c.keepCopies(restored)
		c.startAgain(nodes[0], restored)
		c.spread("k")
		c.stopAll()
		goBack()
		whole = nodes[0]
		for _, n := range []*testNode{whole, late, restored} {
			c.mustStart(n.id, n.peerAddr, 3)
		}
		leader := c.leader()
		if got, _ := leader.local("k"); got != "1" {
			t.Fatalf("%s leads, and lacks an acknowledged write, which %s has", leader.id, whole.id)
		}
		c.spread("after")
	})
}

// TestOldCopyOfTheFirstNodeAcknowledgesNothing: after a power failure, one of three nodes stayed
// down. The node from which the cluster had grown came back with a copy of its directory from the
// time when it was alone. So it led alone. The other running node had everything, but no leader.
// Before this was fixed, the old copy acknowledged writes, which were lost as soon as the other two
// nodes met.
func TestOldCopyOfTheFirstNodeAcknowledgesNothing(t *testing.T) {
	if testing.Short() {
		t.Skip("takes long")
	}
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		slow := ""
		c, first, whole, _, goBack := growFromOne(t, func(cfg *Config) {
			if cfg.NodeID == slow { // so that the other node stands for election first
				cfg.Timing.Heartbeat = 10 * time.Second
			}
		})
		c.stopAll()
		goBack()
		slow = whole.id
		whole = c.mustStart(whole.id, whole.peerAddr, 0)
		first = c.mustStart(first.id, first.peerAddr, 1, whole.GossipAddr())
		clustertest.While(t, "the old copy goes on", func() bool {
			if err := tryPut(first, "lost", "1"); err == nil {
				t.Fatal("the old copy acknowledges a write that nobody else has")
			}
			return first.fatal.Load() == nil
		})
	})
}

func runRestoredMajority(t *testing.T, elections int, compacts bool) {
	t.Helper()
	c := newTestCluster(t, nil)
	nodes := c.three()
	odd, restored := nodes[0], nodes[1:]
	goBack := c.keepCopies(restored...)
	c.startAgain(nodes...)
	c.spread("lost")
	c.stopAll()
	goBack()
	for range elections {
		c.startAgain(restored...)
		c.stopAll()
	}
	back := c.startAgain(restored...)
	c.spread("after")
	if compacts {
		fill(t, c.leader(), "more", 5, 10)
		for _, n := range back {
			compactLog(t, n)
		}
	}
	c.awaitStop(c.mustStart(odd.id, odd.peerAddr, 3))
	c.spread("later")
	for _, n := range back {
		replaced := fsm.DivergedError{Index: n.group.store.LastIndex() + 1000, Term: 1} // as if a shorter log had replaced the one that differed
		n.group.divergence.note(&replaced)
		clustertest.While(t, n.id+" does not count as well again", func() bool { return n.group.impaired() != "" })
	}
	mustRun(t, back...)
}

// spread writes a key, and waits until each node that runs knows it to be committed.
func (c *testCluster) spread(key string) {
	c.t.Helper()
	c.write(key, "1")
	for _, n := range c.running() {
		c.awaitValue(n, key, "1")
	}
}

// keepCopies stops all nodes and copies some of their directories. goBack puts the copies in place.
func (c *testCluster) keepCopies(nodes ...*testNode) (goBack func()) {
	c.t.Helper()
	c.stopAll()
	for _, n := range nodes {
		must(c.t, os.CopyFS(filepath.Join(c.dir, n.id+"-copy"), os.DirFS(filepath.Join(c.dir, n.id))))
	}
	return func() {
		c.t.Helper()
		for _, n := range nodes {
			dir := filepath.Join(c.dir, n.id)
			must(c.t, errors.Join(os.RemoveAll(dir), os.Rename(dir+"-copy", dir)))
		}
	}
}

func (c *testCluster) stopAll() {
	for _, n := range c.running() {
		c.kill(n)
	}
}

func (c *testCluster) startAgain(nodes ...*testNode) (started []*testNode) {
	c.t.Helper()
	for _, n := range nodes {
		started = append(started, c.mustStart(n.id, n.peerAddr, 3))
	}
	c.awaitReady(started...)
	return started
}

// awaitStop waits until a node stops because its log differs, and ends it.
func (c *testCluster) awaitStop(n *testNode) {
	c.t.Helper()
	clustertest.While(c.t, "the node whose log differs goes on", func() bool { return n.fatal.Load() == nil })
	if err := *n.fatal.Load(); !errors.Is(err, ErrIdentity) || !strings.Contains(err.Error(), "Keep this directory") {
		c.t.Errorf("it stops with: %v", err)
	}
	c.kill(n)
}

// compactLog replaces all entries of a node's log by a snapshot.
func compactLog(t *testing.T, n *testNode) {
	t.Helper()
	if err := n.group.instance().compactTo(0); err != nil {
		t.Fatalf("%s: %v", n.id, err)
	}
}

// compactTo takes a snapshot, and keeps only the given number of log entries before it.
func (s *raftInstance) compactTo(trailing uint64) error {
	g := s.group
	first, last := g.store.FirstIndex(), min(g.AppliedIndex(), s.raft.AppliedIndex())
	if _, err := s.snapshots.Take(false); err != nil || first == 0 || last < first+trailing {
		return err
	}
	g.store.ForgetBefore(last - trailing + 1)
	return nil
}

// TestNewVoterWithTheLongestLogIsElectedAfterARestart: only a standby has learned that it became a
// voter. Then all nodes stop, and the leader stays down. Before this was fixed, the others began
// election after election, which none of them was allowed to win. The new voter caught up with
// their terms only by luck.
func TestNewVoterWithTheLongestLogIsElectedAfterARestart(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		restarted := false
		c, leader, a, b := threeNodes(t, func(cfg *Config) {
			if restarted && cfg.NodeID == "n4" { // the others ask for votes more often
				cfg.Timing.Heartbeat *= 6
			}
		})
		n4 := c.mustStart("n4", "", 0, leader.GossipAddr())
		c.awaitReady(n4)
		c.spread("k")
		c.isolate(a, true)
		c.isolate(b, true)
		leader.group.instance().raft.AddVoter(raft.ServerID(n4.ID()), raft.ServerAddress(n4.ID()), 0, changeTimeout)
		clustertest.While(t, "n4 does not know of its vote", func() bool {
			_, votes := n4.group.instance().voters()
			return !votes
		})
		before := n4.group.stable.Term()
		c.stopAll()
		c.mu.Lock()
		clear(c.cut)
		c.mu.Unlock()
		restarted = true
		n4 = c.mustStart(n4.id, n4.peerAddr, 0)
		for _, n := range []*testNode{a, b} {
			c.mustStart(n.id, n.peerAddr, 3, n4.GossipAddr())
		}
		if elections := c.leader().group.stable.Term() - before; elections > 3 {
			t.Errorf("it took %d elections", elections)
		}
	})
}
