package cluster

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/raftcask/raftcask/cluster/internal/clustertest"
	"github.com/raftcask/raftcask/cluster/internal/gossip"
	"github.com/raftcask/raftcask/cluster/internal/placement"
)

// checkNoVote fails the test if a leader makes newcomer a voter within two turns of the membership
// loop.
func (n *testNode) checkNoVote(t *testing.T, newcomer, why string) {
	t.Helper()
	clustertest.While(t, n.id+" does not know that "+newcomer+" has joined", func() bool {
		m, _ := n.members.newcomer(nil, newcomer)
		return m.ClusterID != n.ClusterID()
	})
	n.members.reconcile(t.Context())
	n.members.reconcile(t.Context())
	if got := n.memberIDs(); !slices.Contains(got, newcomer+":Nonvoter") {
		t.Errorf("%s, and it votes: %v", why, got)
	}
}

// TestNewcomerWithoutTheLogGetsNoVote: if the new node were a voter, the cluster could not commit
// entries without it, and it lacks the log.
func TestNewcomerWithoutTheLogGetsNoVote(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		c, leader := oneNode(t, func(cfg *Config) { cfg.Limits.CatchUpEntries, cfg.Timing.Stable = 1, time.Nanosecond })
		fill(t, leader, "k", 5, 10)
		free := clustertest.NewTCPLayer(t, c.host+":0")
		addr := free.Addr().String()
		_ = free.Close()
		leader.conns.redirect(addr, "127.0.0.1:1") // only raft cannot reach n2
		c.mustStart("n2", addr, 0, leader.GossipAddr())
		c.mustStart("n3", "", 0, leader.GossipAddr())
		c.awaitMembers(leader, "n1:Voter", "n2:Nonvoter", "n3:Nonvoter")
		leader.checkNoVote(t, "n2", "it has no entry")
		leader.conns.redirect(addr, "")
		c.awaitMembers(leader, "n1:Voter", "n2:Voter", "n3:Voter")
	})
}

// TestNewcomerGetsNoVoteAtOnce: it must have kept up for a while first.
func TestNewcomerGetsNoVoteAtOnce(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		c, leader := oneNode(t, func(cfg *Config) { cfg.Timing.Stable = time.Hour })
		c.mustStart("n2", "", 0, leader.GossipAddr())
		c.mustStart("n3", "", 0, leader.GossipAddr())
		c.awaitMembers(leader, "n1:Voter", "n2:Nonvoter", "n3:Nonvoter")
		c.spread("k")
		leader.checkNoVote(t, "n2", "it has just caught up")
	})
}

// TestOneOfTwoNewNodesOfOneNameJoins: before this was fixed, the leader read the configuration only
// once for both, and accepted both. Then "cluster remove NAME" took out the first one, even if only
// the second one was dead.
func TestOneOfTwoNewNodesOfOneNameJoins(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		c, leader := oneNode(t, nil)
		leader.members.changing.Lock() // the leader finds both in the same turn
		c.mustStart("n2", "", 0, leader.GossipAddr())
		c.mustStart("n2+new", "", 0, leader.GossipAddr())
		clustertest.While(t, "it does not see both", func() bool { return len(leader.addrs.Alive()) != 2 })
		leader.members.changing.Unlock()
		c.awaitMembers(leader, "n1:Voter", "n2:Nonvoter")
		leader.members.reconcile(t.Context())
		if got := leader.memberIDs(); len(got) != 2 {
			t.Errorf("two members have one name: %v", got)
		}
	})
}

// TestHalfAPairIsCompletedOrTakenBack: a leader wanted to make two standbys voters, and died after
// the first one.
func TestHalfAPairIsCompletedOrTakenBack(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		c, leader, _, _ := threeNodes(t, nil)
		n4 := c.mustStart("n4", "", 0, leader.GossipAddr())
		c.awaitMembers(leader, "n1:Voter", "n2:Voter", "n3:Voter", "n4:Nonvoter")
		half := func() {
			t.Helper()
			clustertest.Until(t, time.Minute, func() error { // among four voters, one slow node can cost the leadership
				now := c.leader()
				return now.members.promote(t.Context(), now.group.instance(), n4.ID())
			})
		}
		half()
		c.kill(n4)
		c.awaitMembers(leader, "n1:Voter", "n2:Voter", "n3:Voter", "n4:Nonvoter")
		n4 = c.mustStart("n4", n4.peerAddr, 0)
		half()
		c.mustStart("n5", "", 0, leader.GossipAddr())
		c.awaitMembers(leader, "n1:Voter", "n2:Voter", "n3:Voter", "n4:Voter", "n5:Voter")
	})
}

// TestLostVoterIsReplacedByAStandby: the lost voter is removed later if it does not come back.
func TestLostVoterIsReplacedByAStandby(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		c, leader, lost, stays := threeNodes(t, func(cfg *Config) { cfg.Timing.Replace, cfg.Timing.Forget = time.Second, 2*time.Second })
		stays.members.changing.Lock()
		stays.members.conditions[lost.ID()] = condition{since: time.Now().Add(-time.Hour)} // as if this node had led an hour ago
		stays.members.changing.Unlock()
		stays.members.reconcile(t.Context())
		stays.members.changing.Lock()
		if len(stays.members.conditions) > 0 {
			t.Error("when it leads again, it will take a node for lost that failed long ago")
		}
		stays.members.changing.Unlock()
		c.mustStart("n4", "", 0, leader.GossipAddr())
		c.awaitMembers(leader, "n1:Voter", "n2:Voter", "n3:Voter", "n4:Nonvoter")
		c.kill(lost)
		c.awaitMembers(leader, sorted(leader.id+":Voter", stays.id+":Voter", "n4:Voter")...)
	})
}

// TestFollowerThatWasPausedTimesAnAbsenceAnew: the member may have been back during the pause.
func TestFollowerThatWasPausedTimesAnAbsenceAnew(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		c, _, lost, stays := threeNodes(t, nil)
		m := stays.members
		absentSince := func() (since time.Time) {
			clustertest.While(t, "the follower does not miss the member", func() bool {
				m.changing.Lock()
				defer m.changing.Unlock()
				since = m.conditions[lost.ID()].since
				return since.IsZero()
			})
			return since
		}
		c.kill(lost)
		first := absentSince()
		time.Sleep(2 * m.steadyTime())
		if since := absentSince(); !since.Equal(first) {
			t.Errorf("without a pause, the absence has begun again after %v", since.Sub(first))
		}
		m.changing.Lock()
		time.Sleep(2 * m.steadyTime())
		resumed := time.Now()
		m.changing.Unlock()
		m.reconcile(t.Context())
		if since := absentSince(); since.Before(resumed) {
			t.Errorf("it counts %v that it has not seen", resumed.Sub(since))
		}
	})
}

// TestLeaderKeepsItsVote: a leader never takes its own vote away, whatever is wrong with it.
func TestLeaderKeepsItsVote(t *testing.T) {
	n := &membership{conditions: map[string]condition{"n1": {}, "n2": {}, "n3": {well: true}}, group: new(Group)}
	n.group.addrs = gossip.NewBook("n1")
	if got := n.electorate(statesOf("", "")); got[0].State == placement.Lost || got[1].State != placement.Lost {
		t.Errorf("n1 leads, and only n2 is lost, but it finds %+v", got)
	}
}

// TestSilentStandbysDoNotPileUp: a node that restarts again and again with an empty directory is a
// new member each time.
func TestSilentStandbysDoNotPileUp(t *testing.T) {
	n := &membership{conditions: map[string]condition{}, group: new(Group)}
	n.group.SetPolicy(5, time.Minute)
	n.cfg.Timing.Forget = time.Hour
	c := statesOf("s")
	n.conditions["n2"] = condition{well: true, since: time.Now().Add(-2 * time.Hour)} // a standby that is well must stay
	for i := range maxSilent + 2 {
		id := fmt.Sprint("s", i)
		c.servers = append(c.servers, raft.Server{Suffrage: raft.Nonvoter, ID: raft.ServerID(id)})
		n.conditions[id] = condition{since: time.Now().Add(-2 * time.Minute)}
	}
	for _, want := range []string{"s9", "s8", ""} {
		got := n.forgettable(c)
		if got != want {
			t.Fatalf("%q is removed, want %q", got, want)
		}
		c.servers = slices.DeleteFunc(c.servers, func(s raft.Server) bool { return string(s.ID) == got })
	}
}
