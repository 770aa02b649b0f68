package cluster

import (
	"errors"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/raftcask/raftcask/cluster/internal/clustertest"
)

// TestBusyFollowerKeepsItsLeader: one of three nodes was down, and the disk of another one needed
// twice the leader timeout for a write. Before this was fixed, the leader stepped down, the write
// ended with an unknown outcome, and nobody could read.
func TestBusyFollowerKeepsItsLeader(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		var disks faultyDisks
		c, leader, down, slow := threeNodes(t, disks.install)
		c.write("k", "1")
		term, last := leader.group.term(), leader.group.store.LastIndex()
		c.kill(down)
		release := disks.hang(t, slow.id, nil)
		written := make(chan error, 1)
		go func() { written <- tryPut(leader, "k", "2") }()
		clustertest.While(t, "the entry is not on its way", func() bool { return leader.group.store.LastIndex() == last })
		time.Sleep(2 * leader.cfg.Timing.Heartbeat)
		if err := leader.group.ConfirmLeader(t.Context()); err != nil {
			t.Errorf("a read while the disk was slow: %v", err)
		}
		release()
		if err := <-written; err != nil {
			t.Errorf("the slow write: %v", err)
		}
		if now := leader.group.term(); now != term {
			t.Errorf("there was an election: term %d, and %d before", now, term)
		}
	})
}

// TestVoteEndsTheFollowersWordForItsLeader: after a voter has voted in a higher term, it no longer
// confirms reads for its old leader. While raft is busy, the transport answers the leader's
// heartbeats itself. It must stop doing this for the old leader too.
func TestVoteEndsTheFollowersWordForItsLeader(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		c := newTestCluster(t, nil)
		voter := c.mustStart("n1", "", 3)
		voter.hearFrom(t, "old", 6)
		confirms := func() error { return voter.group.askedBy(t, 6) }
		follows := replicas{voter.group}.Follows
		if err := confirms(); err != nil || !follows("old", 6) {
			t.Fatalf("the voter does not follow its leader: %v", err)
		}
		if !voter.voteFor(t, "new", 7) {
			t.Fatal("no vote")
		}
		if err := confirms(); !errors.Is(err, ErrNotLeader) || follows("old", 6) {
			t.Errorf("a read of the old leader is confirmed with %v after the vote for a new one", err)
		}
		if err := voter.group.supervisor.restart(errors.New("test")); err != nil || voter.group.term() != 7 {
			t.Errorf("it has voted in term 7, and starts again in term %d: %v", voter.group.term(), err)
		}
	})
}

// TestLeaderNoticesAVoteForADeadNode: a voter voted for another node in a new term, and that node
// died. Meanwhile, the leader had no connection to the voter. After its vote, the voter refused the
// leader's heartbeats. Before this was fixed, the leader went on leading, and never sent entries to
// the voter again.
func TestLeaderNoticesAVoteForADeadNode(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		c, leader, dead, voter := threeNodes(t, nil)
		c.write("k", "1")
		c.kill(dead)
		s := leader.group.instance()
		c.isolate(voter, true)
		clustertest.While(t, "no request has failed yet", func() bool { return !s.transport.Holding(raft.ServerID(voter.ID())) })
		voter.voteFor(t, dead.ID(), s.raft.CurrentTerm()+1)
		c.isolate(voter, false)
		c.write("k", "2")
	})
}

// TestLeaderNoticesAVoteOfANodeThatNeedsASnapshot: as above, but the leader has dropped the entries
// that the voter lacks. Before this was fixed, the leader sent its snapshot again and again, and
// never read the voter's term.
func TestLeaderNoticesAVoteOfANodeThatNeedsASnapshot(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		c, _, voter, _ := threeNodes(t, nil)
		c.isolate(voter, true)
		c.write("k", "2")
		two := c.others(voter)
		for _, n := range two { // restart both, so that the entries are not in memory any more
			c.kill(n)
		}
		two = c.startAgain(two...)
		leader := c.leader()
		compactLog(t, leader)
		dead := two[0]
		if dead.id == leader.id {
			dead = two[1]
		}
		c.kill(dead)
		voter.voteFor(t, dead.ID(), leader.group.term()+1)
		c.isolate(voter, false)
		c.write("k", "3")
		c.awaitValue(voter, "k", "3")
	})
}
