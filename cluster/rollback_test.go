package cluster

import (
	"context"
	"encoding/json"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/raftcask/raftcask/cluster/datadir"
	"github.com/raftcask/raftcask/cluster/internal/clustertest"
	"github.com/raftcask/raftcask/cluster/internal/watermark"
)

// withoutWatermarks makes one node hear and tell no watermarks.
type withoutWatermarks struct {
	Peers
	old        *atomic.Value // the name of that node
	self       string
	hidesLevel bool // like a release before them
}

func hideWatermarksOfN1(cfg *Config) {
	name := new(atomic.Value)
	name.Store("n1")
	cfg.Peers = withoutWatermarks{Peers: cfg.Peers, old: name, self: cfg.NodeID}
}

func (p withoutWatermarks) Call(ctx context.Context, addr string, ch Channel, req []byte) ([]byte, error) {
	to, _, _ := strings.Cut(addr, "@")
	if held := p.old.Load(); ch == Confirm || held != p.self && held != datadir.NameOf(to) {
		return p.Peers.Call(ctx, addr, ch, req)
	}
	strip := func(data []byte, err error) ([]byte, error) {
		var fields map[string]json.RawMessage
		if err != nil || json.Unmarshal(data, &fields) != nil {
			return data, err
		}
		delete(fields, "marks")
		if p.hidesLevel && p.self != p.old.Load() {
			delete(fields, "max_level")
			delete(fields, "floor")
		}
		return json.Marshal(fields)
	}
	req, err := strip(req, nil)
	if err != nil {
		return nil, err
	}
	return strip(p.Peers.Call(ctx, addr, ch, req))
}

// A virtual machine is set back to the snapshot from before its upgrade, with the old program.
func TestMachineThatWasRolledBackToAnEarlierReleaseLosesNoWrite(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		l, old := holding("n1"), new(atomic.Value)
		c := newTestCluster(t, func(cfg *Config) {
			l.install(cfg)
			cfg.Peers = withoutWatermarks{cfg.Peers, old, cfg.NodeID, true}
		})
		nodes := c.three()
		c.spread("first")
		goBack := c.keepCopies(nodes[0])
		l.held.Store("")
		nodes = c.startAgain(nodes...)
		restored, away := nodes[0], nodes[2]
		c.finalize()
		mark := restored.group.lastApplied()
		clustertest.While(t, "n3 has saved no watermark of n1", func() bool {
			away.ClusterStatus(t.Context())
			saved, err := datadir.ReadWatermarks(away.cfg.Host.Disk(), away.cfg.Dir)
			return err != nil || saved.Of[restored.ID()].Compare(mark) < 0
		})
		c.kill(away)
		c.write("order", "paid")
		c.stopAll()

		goBack()
		l.held.Store("n1")
		old.Store("n1")
		away = c.mustStart(away.id, away.peerAddr, 3)
		restored = c.mustStart(restored.id, restored.peerAddr, 3)
		if err := away.Meet(t.Context(), restored.ID()); err == nil || !strings.Contains(err.Error(), "supports only level 0") {
			t.Errorf("a connection to it would be used: %v", err)
		}
		if st := away.ClusterStatus(t.Context()).Nodes[0]; !strings.Contains(st.Problem, "a release before 0.12") {
			t.Errorf("the status of %s says %q", st.ID, st.Problem)
		}

		// Its own connections begin without Meet, and the node that remembers may have the shorter log.
		ahead := watermark.Entry{Term: 900, Index: mark.Index + 10}
		away.watermarks.hear("n2", &watermark.Set{ClusterID: away.ClusterID(), Of: map[string]watermark.Entry{restored.ID(): ahead}})
		away.group.instance().transport.Committed.Store(1) // otherwise n2, which is down, would have to answer
		ask := func(candidate string, term uint64) bool {
			req := raft.RequestVoteRequest{RPCHeader: headerOf(candidate), Term: term, LastLogIndex: ahead.Index - 1, LastLogTerm: ahead.Term, LeadershipTransfer: true}
			var vote raft.RequestVoteResponse
			must(t, rawTransport(t).RequestVote("r", away.raftAddr(), &req, &vote))
			return vote.Granted
		}
		if ask(restored.ID(), 1000) {
			t.Error("it gets a vote")
		}
		if !ask(nodes[1].ID(), 2000) {
			t.Error("another candidate with that log gets no vote")
		}
	})
}

// The candidate's log ends with entries of another history, which it has not applied.
func TestCandidateThatLacksAnAppliedEntryGetsNoVote(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		c, old, voter, sound := threeNodes(t, nil)
		c.spread("first")
		c.isolate(old, true)
		for range 10 {
			old.group.instance().raft.Barrier(0)
		}
		c.writeWithout(old, "later", "1")
		c.awaitValue(voter, "later", "1")
		c.awaitValue(sound, "later", "1")
		old.group.supervisor.pause() // it keeps its log
		c.isolate(old, false)
		applied := voter.group.lastApplied()
		if voter.watermarks.mayVoteFor(old.ID(), applied.Index-1, 900) || voter.watermarks.mayVoteFor(old.ID(), applied.Index+5, 900) {
			t.Error("a higher term wins the vote, and nobody could follow that leader")
		}
		if !voter.watermarks.mayVoteFor(sound.ID(), applied.Index+5, 900) {
			t.Error("a candidate with all applied entries gets no vote")
		}
	})
}
