package cluster

import (
	"context"
	"encoding/json"
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/raftcask/raftcask/cluster/internal/clustertest"
	"github.com/raftcask/raftcask/cluster/internal/gossip"
	"github.com/raftcask/raftcask/cluster/internal/saferaft"
	"github.com/raftcask/raftcask/internal/data/keyspace"
)

// TestNewVotersCountInAnElection: a node missed its leader for a moment, and asked the others
// whether it would get their votes. Then the leader told it to take over, and two standbys became
// voters. Before this was fixed, the node needed two votes of five. The other three voters could
// have acknowledged a write meanwhile, and the new leader made them drop it.
func TestNewVotersCountInAnElection(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		n := newTestCluster(t, meetPlayedVoters).mustStart("n1", "", 9)
		others, setVoters := n.playVoters(t)
		setVoters(n.ID(), "leader", "b")
		rpc := <-others.Consumer() // the first request for a pre-vote
		n.stand(t)
		setVoters(n.ID(), "leader", "b", "c")
		setVoters(n.ID(), "leader", "b", "c", "d")
		wantNoLeaderByTwoVotes(t, others, rpc)
	})
}

// TestNewVotersInASnapshotCountInAnElection is the same without an order to take over: the two new
// voters come in a snapshot, which arrives before the leader's next heartbeat.
func TestNewVotersInASnapshotCountInAnElection(t *testing.T) {
	if testing.Short() {
		t.Skip("takes long")
	}
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		c := newTestCluster(t, meetPlayedVoters)
		source := c.mustStart("n1", "", 1)
		for range 3 {
			c.write("k", "1")
		}
		n := c.mustStart("n2", "", 9)
		others, setVoters := n.playVoters(t)
		setVoters(n.ID(), "leader", "b")
		rpc := <-others.Consumer() // the first request for a pre-vote
		clustertest.While(t, "the snapshot is not adopted", func() bool {
			req, data := source.newestSnapshot(t)
			req.Term, req.Configuration = 6, encodeVoters(n.ID(), "leader", "b", "c", "d")
			var resp raft.InstallSnapshotResponse
			return others.InstallSnapshot("r", n.raftAddr(), req, &resp, data) != nil || !resp.Success
		})
		wantNoLeaderByTwoVotes(t, others, rpc)
	})
}

// wantNoLeaderByTwoVotes answers a candidate's requests, beginning with rpc. In term 7, the
// candidate gets all pre-votes, and one vote besides its own.
func wantNoLeaderByTwoVotes(t *testing.T, others *raft.NetworkTransport, rpc raft.RPC) {
	t.Helper()
	for votes := 0; ; rpc = <-others.Consumer() {
		switch req := rpc.Command.(type) {
		case *raft.RequestPreVoteRequest:
			rpc.Respond(&raft.RequestPreVoteResponse{Term: req.Term, Granted: req.Term == 7}, nil)
			if req.Term > 7 {
				return // the election in term 7 made no leader
			}
		case *raft.RequestVoteRequest:
			votes++
			rpc.Respond(&raft.RequestVoteResponse{Term: req.Term, Granted: votes == 1}, nil)
		default:
			rpc.Respond(nil, nil)
			t.Fatal("two of five voters have elected a leader")
		}
	}
}

func encodeVoters(ids ...string) []byte {
	var conf raft.Configuration
	for _, id := range ids {
		conf.Servers = append(conf.Servers, saferaft.Voter(id))
	}
	return raft.EncodeConfiguration(conf)
}

// playVoters returns a transport that gets all that the node sends to "leader", "b", "c" and "d".
// With the function setVoters, "leader" changes the voters in term 6.
func (n *testNode) playVoters(t *testing.T) (others *raft.NetworkTransport, setVoters func(ids ...string)) {
	others = rawTransport(t)
	addr := string(others.LocalAddr())
	n.conns.redirect(addr, addr)
	for _, id := range []string{"leader", "b", "c", "d"} {
		n.addrs.See(gossip.Member{ID: id, PeerAddr: addr}, true)
	}
	var last raft.Log
	return others, func(ids ...string) {
		t.Helper()
		next := raft.Log{Index: last.Index + 1, Term: 6, Type: raft.LogConfiguration, Data: encodeVoters(ids...)}
		req := raft.AppendEntriesRequest{
			RPCHeader: headerOf("leader"), Term: 6, PrevLogEntry: last.Index, PrevLogTerm: last.Term, Entries: []*raft.Log{&next},
		}
		clustertest.While(t, "the node does not store the entry", func() bool {
			var resp raft.AppendEntriesResponse
			return others.AppendEntries("r", n.raftAddr(), &req, &resp) != nil || !resp.Success
		})
		last = next
	}
}

// TestDeposedLeadersSnapshotMakesNoSecondLeader: a leader was deposed while it waited for a node
// that was behind. Then it sent that node its newest snapshot, with entries of the next leader, but
// in its own old term. Before this was fixed, the node could be elected in the term of the next
// leader, by voters that had replaced others meanwhile. Both led in one term, and the other one
// showed old values.
func TestDeposedLeadersSnapshotMakesNoSecondLeader(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		c := newTestCluster(t, nil)
		leader := c.mustStart("n1", "", 1)
		c.write("k", "1")
		behind := c.mustStart("n2", "", 3) // it waits for two others
		send := func(term uint64) error {
			req, data := leader.newestSnapshot(t)
			req.Term = term
			req.Configuration = encodeVoters(behind.ID())
			return rawTransport(t).InstallSnapshot("r", behind.raftAddr(), req, &raft.InstallSnapshotResponse{}, data)
		}
		term := leader.group.term()
		if send(term-1) == nil {
			behind.stand(t)
			clustertest.While(t, "n2 is not elected", func() bool { return behind.group.instance().raft.State() != raft.Leader })
			t.Fatalf("n1 leads in term %d, and n2 in term %d", term, behind.group.term())
		}
		must(t, send(term))
		c.awaitValue(behind, "k", "1")
	})
}

// TestLeaderThatDiesDuringARemovalIsReplaced: one of four voters is being removed, and the leader
// dies when only that one has the change. Three of the four are still well. Before this was fixed,
// the node to be removed had the longest log, so it refused its vote to the others, and it did not
// stand itself.
func TestLeaderThatDiesDuringARemovalIsReplaced(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		c, leader, removed, b := threeNodes(t, nil)
		fourth := c.mustStart("n4", "", 0, leader.GossipAddr())
		c.awaitMembers(leader, "n1:Voter", "n2:Voter", "n3:Voter", "n4:Nonvoter")
		r := leader.group.instance().raft
		must(t, r.AddVoter(raft.ServerID(fourth.ID()), raft.ServerAddress(fourth.ID()), 0, changeTimeout).Error())
		c.awaitReady(removed, b, fourth)
		c.mu.Lock()
		for _, n := range []*testNode{b, fourth} {
			c.cut[[2]string{leader.id, n.id}] = true
		}
		c.mu.Unlock()
		leader.conns.drop()
		r.RemoveServer(raft.ServerID(removed.ID()), 0, changeTimeout)
		clustertest.While(t, "it leads without a majority", func() bool { return r.State() == raft.Leader })
		c.kill(leader)
		c.write("k", "1")
	})
}

// TestCandidateForgetsItsDeadLeader: a node misses its leader for a moment, and is then told to
// take over. It hears from the leader once more, but misses the next write, and the leader dies.
// Before this was fixed, the node refused its vote to the only other one, which had everything,
// because it still named the dead leader as its own.
func TestCandidateForgetsItsDeadLeader(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		c, leader, candidate, _ := threeNodes(t, func(cfg *Config) { cfg.Peers = noAgreement{cfg.Peers} })
		first := candidate.group.instance()
		r := first.raft
		hears := func(hears bool) {
			c.mu.Lock()
			c.cut[[2]string{leader.id, candidate.id}] = !hears
			c.mu.Unlock()
			if !hears {
				leader.conns.drop()
			}
		}
		heard := func() bool {
			_, id := r.LeaderWithID()
			return id != "" || first.stuck.Load() != nil
		}
		for !heard() || r.State() == raft.Follower { // again if it had already begun another election
			hears(false)
			clustertest.While(t, "it does not miss its leader", func() bool { return r.State() != raft.Candidate })
			candidate.stand(t)
			hears(true)
			clustertest.While(t, "it does not hear from its leader", func() bool { return !heard() })
			hears(false)
		}
		c.write("k", "1")
		c.kill(leader)
		c.write("k", "2")
	})
}

// playedVoters answers in the name of the voters of playVoters. A candidate counts only the votes
// of nodes that have told it their state.
type playedVoters struct{ Peers }

func meetPlayedVoters(cfg *Config) { cfg.Peers = playedVoters{cfg.Peers} }

func (p playedVoters) Call(ctx context.Context, addr string, ch Channel, data []byte) ([]byte, error) {
	id, _, _ := strings.Cut(addr, "@")
	if opOf(data) == opState && slices.Contains([]string{"leader", "b", "c", "d"}, id) {
		return json.Marshal(answerHead{OK: true, MaxLevel: keyspace.KnownLevel})
	}
	return p.Peers.Call(ctx, addr, ch, data)
}

// noAgreement keeps voters from agreeing on a candidate, so that raft's own election decides.
type noAgreement struct{ Peers }

func (p noAgreement) Call(ctx context.Context, addr string, ch Channel, data []byte) ([]byte, error) {
	if opOf(data) == opLeaderLost {
		return nil, errors.New("the message is lost")
	}
	return p.Peers.Call(ctx, addr, ch, data)
}

// opOf returns the operation of a control message, and nothing for other data.
func opOf(data []byte) string {
	var req envelope
	_ = json.Unmarshal(data, &req)
	return req.Op
}
