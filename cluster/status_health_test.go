package cluster

import (
	"errors"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/raftcask/raftcask/cluster/internal/clustertest"
	"github.com/raftcask/raftcask/cluster/internal/saferaft"
)

// statesOf returns what the leader n1, which is at entry 10,000, knows about the other nodes. Each
// text describes one node: "" is healthy, "-" does not answer, "behind" lacks many entries, "large"
// lacks a few large ones, and "full" has a full disk. An "s" in front makes the node a standby.
func statesOf(others ...string) *memberStates {
	c := &memberStates{self: "n1", applied: 10000, servers: []raft.Server{saferaft.Voter("n1")}, answers: map[string]stateAnswer{"n1": {LastIndex: 10000}}}
	for i, text := range others {
		server := saferaft.Voter("n" + string(rune('2'+i)))
		text, standby := strings.CutPrefix(text, "s")
		if standby {
			server.Suffrage = raft.Nonvoter
		}
		c.servers = append(c.servers, server)
		switch text {
		case "-":
		case "behind":
			c.answers[string(server.ID)] = stateAnswer{LastIndex: 2069}
		case "large": // it lacks few entries, but they have large values
			c.answers[string(server.ID)] = stateAnswer{LastIndex: 9950}
			c.lacks = map[string]int64{string(server.ID): 200 << 20}
		case "full":
			c.answers[string(server.ID)] = stateAnswer{LastIndex: 10000, Impaired: "its disk is full"}
		default:
			c.answers[string(server.ID)] = stateAnswer{LastIndex: 9990}
		}
	}
	return c
}

// TestHealthCountsOnlyWhoHasTheLog: one of three voters lacked thousands of entries. Before this
// was fixed, the status allowed an operator to stop another one, because all three answered.
func TestHealthCountsOnlyWhoHasTheLog(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		for _, c := range []struct {
			name    string
			others  []string
			canLose int
			mayStop []string
			says    string
		}{
			{"all well", []string{"", ""}, 1, []string{"n1", "n2", "n3"}, "the cluster can lose 1 node now; you may stop n1 or n2 or n3"},
			{"one behind", []string{"", "behind"}, 0, []string{"n3"}, "the cluster can lose no node now (n3 has applied entry 2069 of 10000); you may stop n3"},
			{"one behind with large values", []string{"", "large"}, 0, []string{"n3"}, "the cluster can lose no node now (n3 has applied entry 9950 of 10000); you may stop n3"},
			{"one full", []string{"full", ""}, 0, []string{"n2"}, "the cluster can lose no node now (n2 is impaired: its disk is full); you may stop n2"},
			{"one dead of five", []string{"", "-", "", ""}, 1, []string{"n1", "n2", "n4", "n5"}, "can lose 1 node now (n3 does not answer)"},
			{"one behind, one dead", []string{"-", "behind"}, 0, nil, "the cluster takes no writes: 2 of 3 voters are needed (n2 does not answer; n3 has applied entry 2069 of 10000); stop none"},
			{"a single node", nil, 0, nil, "the cluster can lose no node now; stop none"},
			{"a single node with standbys", []string{"s", "s-"}, 0, []string{"n2"}, "the cluster can lose no node now; you may stop n2"},
			{"even number", []string{"", "", ""}, 1, []string{"n1", "n2", "n3", "n4"}, "can lose 1 node now"},
		} {
			h := statesOf(c.others...).health()
			var may []string
			for _, n := range h.Nodes {
				if n.MayStop {
					may = append(may, n.ID)
				}
			}
			if h.CanLose != c.canLose || !slices.Equal(may, c.mayStop) || !strings.Contains(h.String(), c.says) {
				t.Errorf("%s: it can lose %d, and may lack %v: %s", c.name, h.CanLose, may, &h)
			}
		}
	})
}

func TestEveryNodeTellsTheHealth(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		var change atomic.Pointer[func(op string, a answerFields)]
		c, leader, dead, _ := threeNodes(t, func(cfg *Config) { cfg.Peers = answers{cfg.Peers, &change} })
		c.kill(dead)
		for _, n := range c.running() {
			h, err := n.Health(t.Context())
			if err != nil || h.Leader != leader.id || h.CanLose != 0 || !h.Writes || !strings.HasSuffix(h.String(), "; stop none") {
				t.Errorf("%s says %v, %v", n.id, &h, err)
			}
		}
		later := func(_ string, a answerFields) { a["term"] = []byte("1000") }
		change.Store(&later)
		if h, err := leader.Health(t.Context()); err == nil {
			t.Errorf("the others have elected a new leader, and the old one says %v", &h)
		}
		change.Store(nil)
		c.kill(leader)
		if h, err := c.running()[0].Health(t.Context()); err == nil && h.Writes {
			t.Errorf("one of three nodes is left, and it says %v", &h)
		}
	})
}

// TestHealthNoticesAFollowerWithoutReplication: the leader's raft could not reach a follower, but
// the follower answered all other messages. Before this was fixed, the follower was reported as
// healthy while there were no writes, because it lacked no entries. Then the other follower was
// stopped, and writes hung: if raft has not reached a node for a while, it waits for seconds before
// it tries again.
func TestHealthNoticesAFollowerWithoutReplication(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		c, leader, deaf, other := threeNodes(t, nil)
		canLose := func(want int, says string) {
			t.Helper()
			clustertest.Until(t, 20*time.Second, func() error {
				h, err := leader.Health(t.Context())
				if err == nil && (h.CanLose != want || !strings.Contains(h.String(), says)) {
					err = errors.New(h.String())
				}
				return err
			})
		}
		leader.conns.redirect(deaf.peerAddr, "127.0.0.1:1") // only raft cannot reach the follower
		leader.conns.drop()
		for range entriesOnTheirWay + 3 {
			c.write("large", strings.Repeat("v", 1<<20))
		}
		if asked := leader.group.instance().examine(t.Context()); asked.lacks[deaf.ID()] < 2<<20 || asked.lacks[other.ID()] > 1<<20 {
			t.Errorf("after 5 MiB, %s lacks %v bytes, and %s none", deaf.id, asked.lacks, other.id)
		}
		canLose(0, deaf.id+" is impaired: it has got no entries from a leader for")
		leader.conns.redirect(deaf.peerAddr, "")
		canLose(1, "")
		c.kill(other)
		c.write("k", "1") // must succeed, because the status said that the cluster could lose a node
	})
}

// TestVoteCountsWhenItIsCommitted: a cluster with two voters gave a standby a vote. Before this was
// fixed, the status already counted that vote while no other node had the change, and allowed an
// operator to stop the leader. The other voter alone could then not go on.
func TestVoteCountsWhenItIsCommitted(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		_, leader, a, b := threeNodes(t, func(cfg *Config) { cfg.Timing.Stable = time.Hour }) // so that no standby gets a vote by itself
		s := leader.group.instance()
		must(t, s.raft.DemoteVoter(raft.ServerID(b.ID()), 0, changeTimeout).Error())
		held := make(chan struct{})
		release := sync.OnceFunc(func() { close(held) })
		defer release()
		hold := func() { <-held }
		for _, n := range []*testNode{a, b} {
			n.group.logs.OnStored.Store(&hold) // the leader gets no answer to the change
		}
		promoted := make(chan error, 1)
		go func() { promoted <- leader.members.promote(t.Context(), s, b.ID()) }()
		clustertest.While(t, "the leader has not begun the change", func() bool {
			others, _ := s.voters()
			return len(others) < 2
		})
		if h, err := leader.Health(t.Context()); err != nil || h.CanLose > 0 {
			t.Errorf("%s has no vote yet: %v, %v", b.id, &h, err)
		}
		release()
		must(t, <-promoted)
		clustertest.Until(t, time.Minute, func() error {
			h, err := leader.Health(t.Context())
			if err == nil && h.CanLose != 1 {
				err = errors.New(h.String())
			}
			return err
		})
	})
}
