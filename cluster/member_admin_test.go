package cluster

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/raftcask/raftcask/cluster/datadir"
	"github.com/raftcask/raftcask/cluster/internal/clustertest"
	"github.com/raftcask/raftcask/cluster/internal/saferaft"
)

// must asks a node for something that it must do.
func (n *testNode) must(t *testing.T, req AdminRequest) AdminResult {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 15*time.Second)
	defer cancel()
	r, err := n.Administer(ctx, req)
	if err != nil {
		t.Fatalf("%s %s: %v", req.Op, req.Node, err)
	}
	return r
}

// mustRefuse asks a node for something that it must refuse. The error must contain the given text,
// and the members must stay the same.
func (n *testNode) mustRefuse(t *testing.T, req AdminRequest, why string) {
	t.Helper()
	before := n.memberIDs()
	ctx, cancel := context.WithTimeout(t.Context(), 15*time.Second)
	defer cancel()
	r, err := n.Administer(ctx, req)
	if !errors.Is(err, ErrNotApplied) || !strings.Contains(err.Error(), why) {
		t.Errorf("%s %s: got %+v, %v; want a refusal that says %q", req.Op, req.Node, r, err, why)
	}
	if after := n.memberIDs(); !slices.Equal(before, after) {
		t.Errorf("%s %s was refused, but the members went from %v to %v", req.Op, req.Node, before, after)
	}
}

func (n *testNode) memberIDs() []string {
	var ids []string
	if s := n.group.instance(); s != nil {
		for _, server := range s.servers() {
			ids = append(ids, fmt.Sprintf("%s:%s", datadir.NameOf(string(server.ID)), server.Suffrage))
		}
	}
	slices.Sort(ids)
	return ids
}

func (c *testCluster) awaitMembers(n *testNode, want ...string) {
	c.t.Helper()
	clustertest.Until(c.t, 20*time.Second, func() error {
		if got := n.memberIDs(); !slices.Equal(got, want) {
			return fmt.Errorf("%s has members %v, want %v", n.id, got, want)
		}
		return nil
	})
}

func TestRemovedNodeSaysSoAndItsDirectoryIsRefused(t *testing.T) {
	if testing.Short() {
		t.Skip("takes long")
	}
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		c, leader, gone, stays := threeNodes(t, nil)
		leader.mustRefuse(t, AdminRequest{Op: AdminRemove, Node: "nobody"}, "no such member")
		stays.must(t, AdminRequest{Op: AdminRemove, Node: gone.id}) // the follower forwards the request to the leader
		if err := gone.Ready(); !gone.Removed() || err == nil || !strings.Contains(err.Error(), "removed") {
			t.Errorf("the removed node says %v", err)
		}
		if gone.CheckStale() == nil {
			t.Error("the removed node still answers stale reads")
		}
		c.write("k", "1")
		term := leader.group.term()
		// Within this time, the leader would add the removed node again, or the node would start an
		// election.
		time.Sleep(max(5*leader.cfg.Timing.Reconcile, 4*leader.cfg.Timing.Heartbeat))
		c.awaitMembers(leader, sorted(leader.id+":Voter", stays.id+":Voter")...)
		if now := c.leader().group.term(); now != term {
			t.Errorf("term %d after the removal, was %d: the removed node disturbs", now, term)
		}
		if err := gone.group.supervisor.restart(errors.New("stuck")); err != nil { // as the watchdog may do at the same time
			t.Error(err)
		}
		if s := gone.group.instance(); s != nil {
			t.Error("raft still runs on the removed node")
		}
		c.kill(gone)
		if _, err := c.start(gone.id, gone.peerAddr, 0); !errors.Is(err, ErrIdentity) || !strings.Contains(err.Error(), "was removed from cluster") {
			t.Errorf("its directory: got %v, want ErrIdentity", err)
		}
	})
}

func TestRemovalThatWouldLoseQuorumIsRefused(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		c, leader, dead, alive := threeNodes(t, nil)
		c.kill(dead)
		leader.mustRefuse(t, AdminRequest{Op: AdminRemove, Node: alive.id}, "only 1 of the 2 voters could take writes")
		leader.mustRefuse(t, AdminRequest{Op: AdminRemove, Node: leader.id}, "only 1 of the 2 voters could take writes")
		leader.must(t, AdminRequest{Op: AdminRemove, Node: dead.id})
		leader.must(t, AdminRequest{Op: AdminRemove, Node: alive.id})
		leader.mustRefuse(t, AdminRequest{Op: AdminRemove, Node: leader.id}, "last voter")
		c.write("k", "1")
	})
}

// awaitJoined waits until a node knows that it is a member.
func awaitJoined(t testing.TB, n *testNode) {
	t.Helper()
	clustertest.While(t, "it has not noted that it is a member", func() bool { return !n.identity.Get().Joined })
}

// TestRemovalThatIsNotCommittedHarmsNobody: one follower's disk was full, and an operator removed
// the other follower. The removal could not be committed. Before this was fixed, the other follower
// was still told that it was removed, and refused its own data from then on. Besides the leader,
// only this follower had the last writes.
func TestRemovalThatIsNotCommittedHarmsNobody(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		var disks faultyDisks
		c, leader, full, healthy := threeNodes(t, func(cfg *Config) {
			disks.install(cfg)
			cfg.Engine.SegmentBytes = 16 << 10 // the next segment needs space soon
		})
		awaitJoined(t, healthy)
		disks.fill(full.id)
		clustertest.While(t, "the disk is not full", func() bool {
			c.write("fill", strings.Repeat("x", 4<<10))
			return !full.group.store.Stats().DiskFull
		})
		// The full follower must lack an entry that the other has applied. Otherwise its word would keep
		// the other from believing the leader (doubtRemoval).
		c.write("last", strings.Repeat("x", 4<<10))
		c.awaitValue(healthy, "last", strings.Repeat("x", 4<<10))
		leader.mustRefuse(t, AdminRequest{Op: AdminRemove, Node: healthy.id}, full.id+" is impaired: its disk is full")
		_ = leader.group.instance().raft.RemoveServer(raft.ServerID(healthy.ID()), 0, 0) // as if the disk had filled up after the leader's check
		time.Sleep(10 * leader.cfg.Timing.Reconcile)                                     // the follower would be told by then
		if healthy.Removed() {
			t.Errorf("%s takes itself for removed", healthy.id)
		}
		disks.heal(full.id)
		c.write("after", "1")
	})
}

// TestMemberIsNotToldThatItWasRemoved: a leader had a removal in its log that was never committed.
// It lost the leadership and this entry, and led again later. Before this was fixed, it then told
// the node that it was removed, and the node gave up its vote and its data for good.
func TestMemberIsNotToldThatItWasRemoved(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		c, leader, member, _ := threeNodes(t, nil)
		s := leader.group.instance()
		if err := leader.members.tellRemoved(t.Context(), s, member.ID(), 0); err == nil || member.Removed() {
			t.Errorf("%s is a member, and was told that it was removed", member.id)
		}
		// Anybody who reaches the peer port can send these messages.
		say := func(to *testNode, from, format string, args ...any) {
			_, _ = to.HandleControl(t.Context(), from, fmt.Appendf(nil, format, args...)) // the answer does not matter, only the effect
		}
		for _, n := range c.running() {
			say(n, "x", `{"op":"removed","from":"x","cluster_id":%q}`, n.ClusterID())
			if n.Removed() {
				t.Errorf("%s believes anybody that it was removed", n.id)
			}
			later := time.Now().Add(time.Hour)
			say(n, leader.ID(), `{"op":"state","from":%q,"time":%d}`, leader.ID(), later.UnixNano())
			if !n.group.Now().Before(later.Add(-time.Minute)) {
				t.Errorf("anybody moves the clock of %s, and expires keys", n.id)
			}
			// The message claims that another process runs with a copy of this node's data.
			say(n, n.ID(), `{"op":"twin","from":%q,"run":" ","index":%d,"addr":%q}`, n.ID(), uint64(math.MaxUint64), leader.peerAddr)
			mustRun(t, n)
		}
		if err := leader.members.notMember(t.Context(), s, &AdminRequest{Node: member.ID()}); errors.Is(err, errNotMember) {
			t.Errorf("%s is a member, and would leave without being removed: %v", member.id, err)
		}
		if a, err := ask(t.Context(), leader.send, leader.ID(), memberRequest{Node: "x", Index: math.MaxInt64}); err == nil {
			t.Errorf("%s lacks entries of another node, and says whether that is a member: %+v", leader.id, a)
		}
		// A node that reaches nobody cannot know who is a member.
		c.isolate(member, true)
		say(member, "x", `{"op":"removed","from":"x","cluster_id":%q}`, member.ClusterID())
		if member.Removed() {
			t.Errorf("%s asks the others, who don't answer, and believes that it was removed", member.id)
		}
		c.isolate(leader, true)
		if err := leader.members.notMember(t.Context(), s, &AdminRequest{Node: "x"}); errors.Is(err, errNotMember) {
			t.Errorf("x would leave, and its removal may not be committed: %v", err)
		}
	})
}

func TestTransferGoesWhereItWasAsked(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		c, leader, next, third := threeNodes(t, nil)
		leader.mustRefuse(t, AdminRequest{Op: AdminTransfer, Node: "nobody"}, "no such member")
		if r := next.must(t, AdminRequest{Op: AdminTransfer, Node: leader.id}); !strings.Contains(r.Message, "leads already") {
			t.Errorf("got %+v", r)
		}
		if err := next.group.Transfer(t.Context(), ""); !errors.Is(err, ErrNotLeader) { // this refusal must not keep the node from handing over later
			t.Errorf("a follower hands over: %v", err)
		}
		next.must(t, AdminRequest{Op: AdminTransfer, Node: next.id})
		if now := c.leader(); now != next {
			t.Errorf("%s leads, want %s", now.id, next.id)
		}
		third.must(t, AdminRequest{Op: AdminTransfer})
		now := c.leader()
		if now == next {
			t.Error("leadership was not handed on")
		}
		dead := c.others(now)[0]
		c.kill(dead)
		now.mustRefuse(t, AdminRequest{Op: AdminTransfer, Node: dead.id}, "does not answer")
		c.write("k", "1")
	})
}

func TestTransferToNodeThatIsBehindIsRefused(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		c := &memberStates{self: "n1", applied: 1000, answers: map[string]stateAnswer{
			"n2": {LastIndex: 800}, "n3": {LastIndex: 910}, "n4": {LastIndex: 950}, "n5": {LastIndex: 930},
		}}
		for _, id := range []string{"n1", "n2", "n3", "n4", "n5"} {
			c.servers = append(c.servers, saferaft.Voter(id))
		}
		if err := c.checkSuccessor("n2", 100, 1000); !errors.Is(err, ErrNotApplied) || !strings.Contains(err.Error(), "not caught up") {
			t.Errorf("n2: %v", err)
		}
		if best, err := c.successor(100); best != "n4" || err != nil {
			t.Errorf("got %q, %v; want n4, which has the most", best, err)
		}
		if _, err := c.successor(10); !errors.Is(err, ErrNotApplied) {
			t.Errorf("nobody is near enough: %v", err)
		}
	})
}

func TestChangeWithoutAnAnswerIsUnknown(t *testing.T) {
	for _, cause := range []error{raft.ErrLeadershipLost, raft.ErrRaftShutdown, context.DeadlineExceeded} {
		if err := changeOutcome(cause); !errors.Is(err, ErrUnknown) || errors.Is(err, ErrNotApplied) {
			t.Errorf("%v is reported as %v", cause, err)
		}
	}
}

// TestLeavingTwiceDoesNotRemoveTheSuccessor: in a directory of an old version, the id of the node
// is its name. Such a node had been removed without noticing. Before this was fixed, when it left
// the cluster, it removed the new node that had its name by then.
func TestLeavingTwiceDoesNotRemoveTheSuccessor(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		c := newTestCluster(t, func(cfg *Config) {
			if cfg.NodeID == "n2" { // n2 must not notice that it has lost its leader
				cfg.Timing.Heartbeat = 30 * time.Second
			}
		})
		dir := filepath.Join(c.dir, "n2")
		must(t, errors.Join(os.MkdirAll(dir, 0o700), os.WriteFile(filepath.Join(dir, datadir.IdentityFile), []byte(`{"node_id":"n2"}`), 0o600)))
		old := c.three()[1]
		awaitJoined(t, old)
		leader := c.leader()
		c.mu.Lock()
		for _, id := range []string{"n1", "n3", "n2+new"} { // nobody can tell n2 that it was removed
			c.cut[[2]string{id, "n2"}] = true
		}
		c.mu.Unlock()
		leader.must(t, AdminRequest{Op: AdminRemove, Node: "n2"})
		c.mustStart("n2+new", "", 0, leader.GossipAddr())
		c.awaitMembers(leader, "n1:Voter", "n2:Voter", "n3:Voter")
		leader.mu.Lock()
		clear(leader.members.freed) // as if another node led by now
		leader.mu.Unlock()
		clustertest.Until(t, time.Minute, func() error {
			if !leader.group.IsLeader() {
				return nil // n2 cannot learn of the new leader
			}
			ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
			defer cancel()
			_, err := old.Leave(ctx)
			return err
		})
		c.awaitMembers(leader, "n1:Voter", "n2:Voter", "n3:Voter")
	})
}

// finish repeats a replacement until it is done.
func (n *testNode) finish(t *testing.T, old, next string) {
	t.Helper()
	for _, seer := range n.conns.cluster.running() {
		clustertest.While(t, seer.id+" does not see the new node", func() bool {
			_, sees := seer.members.newcomer(nil, next)
			return !sees && seer.id != next
		})
	}
	n.goOn(t, AdminRequest{Op: AdminReplace, Node: old, New: next})
}

// goOn repeats a request until its result says that it is done.
func (n *testNode) goOn(t *testing.T, req AdminRequest) {
	t.Helper()
	clustertest.Until(t, time.Minute, func() error {
		r := n.must(t, req)
		req.Again = true
		if !r.Done {
			return errors.New(r.Message)
		}
		return nil
	})
}

func TestReplace(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		c, leader, old, keep := threeNodes(t, nil)
		if r := leader.must(t, AdminRequest{Op: AdminReplace, Node: old.id, New: "n4"}); r.Done || !strings.Contains(r.Message, "no node \"n4\" is seen yet") {
			t.Errorf("nobody runs as n4: %+v", r)
		}
		leader.mustRefuse(t, AdminRequest{Op: AdminReplace, Node: "nobody", New: keep.id}, "no such member")
		leader.mustRefuse(t, AdminRequest{Op: AdminReplace, Node: old.id, New: old.id}, "cannot replace itself")
		leader.mustRefuse(t, AdminRequest{Op: AdminReplace, Node: old.id, New: keep.id}, keep.id+" has a vote already")
		c.kill(old)
		n4 := c.mustStart("n4", "", 0, leader.GossipAddr())
		leader.finish(t, old.id, "n4")
		c.awaitMembers(leader, sorted(leader.id+":Voter", keep.id+":Voter", "n4:Voter")...)
		c.mustStart("n5", "", 0, leader.GossipAddr())
		n4.finish(t, leader.id, "n5") // the leader removes itself
		if !leader.Removed() {
			t.Error("the old leader does not know that it was removed")
		}
		c.awaitMembers(n4, sorted(keep.id+":Voter", "n4:Voter", "n5:Voter")...)
		c.write("k", "2")
	})
}

// TestVoterThatWasAwayReplacesNobody: an operator named a voter as the new node, and that voter did
// not answer just then. Before this was fixed, the command waited, and once the voter was back, it
// removed the old node: two voters were left.
func TestVoterThatWasAwayReplacesNobody(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		c, leader, old, keep := threeNodes(t, nil)
		c.isolate(keep, true)
		req := AdminRequest{Op: AdminReplace, Node: old.id, New: keep.id}
		if r := leader.must(t, req); r.Done {
			t.Errorf("%s does not answer, and has replaced %s: %+v", keep.id, old.id, r)
		}
		c.isolate(keep, false)
		clustertest.Until(t, time.Minute, func() error {
			h, err := leader.Health(t.Context())
			if err == nil && h.CanLose == 0 {
				err = errors.New(h.String())
			}
			return err
		})
		req.Again = true
		leader.mustRefuse(t, req, keep.id+" has a vote already")

		// The other node may also get its vote while the command waits for another change.
		s := leader.group.instance()
		memberStates := s.examine(t.Context())
		if r, err := leader.members.swap(t.Context(), s, memberStates, old.ID(), keep.ID()); err != nil || r.Done || len(s.servers()) != 3 {
			t.Errorf("%+v, %v, %d members are left", r, err, len(s.servers()))
		}
	})
}

// TestRemovedNodeGetsNoVote: an operator removed a node just when the leader was about to make it a
// voter. Before this was fixed, the node still became a voter, although it had stopped for good.
func TestRemovedNodeGetsNoVote(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		c, leader, old, _ := threeNodes(t, func(cfg *Config) { cfg.Voters = 3 })
		n4 := c.mustStart("n4", "", 0, leader.GossipAddr())
		c.awaitReady(n4)
		s := leader.group.instance()
		memberStates := s.examine(t.Context())
		leader.must(t, AdminRequest{Op: AdminRemove, Node: "n4"})
		_, err1 := leader.members.swap(t.Context(), s, memberStates, old.ID(), n4.ID()) // n4 would take the place of a voter
		_, err2 := leader.members.swap(t.Context(), s, nil, "", n4.ID())
		if !errors.Is(err1, ErrNotApplied) || !errors.Is(err2, ErrNotApplied) {
			t.Errorf("a removed node gets a vote: %v, %v", err1, err2)
		}
		c.awaitMembers(leader, "n1:Voter", "n2:Voter", "n3:Voter")
	})
}

// TestReplacementGoesOnAfterTheLeaderIsLost: a leader had removed the old node, and failed before
// the new node was a voter. The operator was told to try again. Before this was fixed, the next
// leader then answered that there was no such member.
func TestReplacementGoesOnAfterTheLeaderIsLost(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		var promoting atomic.Pointer[func()]
		c, leader, old, keep := threeNodes(t, func(cfg *Config) {
			cfg.Voters = 3
			cfg.Logger = slog.New(logHook{cfg.Logger.Handler(), "a standby gets a vote", &promoting})
		})
		n4 := c.mustStart("n4", "", 0, leader.GossipAddr())
		c.awaitReady(n4)
		c.kill(old)
		cut := func() { c.isolate(leader, true) }
		promoting.Store(&cut)
		req := AdminRequest{Op: AdminReplace, Node: old.id, New: "n4"}
		if r := leader.must(t, req); r.Done || !strings.Contains(r.Message, old.id+" was removed") {
			t.Errorf("got %+v", r)
		}
		promoting.Store(nil)
		c.isolate(leader, false)
		req.Again = true
		keep.goOn(t, req)
		c.awaitMembers(keep, sorted(leader.id+":Voter", keep.id+":Voter", "n4:Voter")...)
	})
}

// logHook calls a function before a message is logged.
type logHook struct {
	slog.Handler
	message string
	call    *atomic.Pointer[func()]
}

func (h logHook) Handle(ctx context.Context, r slog.Record) error {
	if call := h.call.Load(); call != nil && r.Message == h.message {
		(*call)()
	}
	return h.Handler.Handle(ctx, r)
}

func (h logHook) WithAttrs(attrs []slog.Attr) slog.Handler {
	h.Handler = h.Handler.WithAttrs(attrs)
	return h
}

func TestNodeStaysUntilTheNextOneHasTheData(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		c, leader, old, keep := threeNodes(t, func(cfg *Config) { cfg.Limits.CatchUpEntries = 1 })
		n4 := c.mustStart("n4", "", 0, leader.GossipAddr())
		c.awaitReady(n4)
		leader.conns.redirect(n4.peerAddr, "127.0.0.1:1")
		clustertest.While(t, "n4 gets entries still", func() bool {
			leader.conns.drop() // each time, because a connection may just have been made
			fill(t, leader, "k", 5, 10)
			return n4.group.store.LastIndex()+2 > leader.group.store.LastIndex()
		})
		if r := leader.must(t, AdminRequest{Op: AdminReplace, Node: old.id, New: "n4"}); r.Done {
			t.Errorf("n4 lacks entries, and took the place of %s: %+v", old.id, r)
		}
		leader.conns.redirect(n4.peerAddr, "")
		leader.finish(t, old.id, "n4")
		c.awaitMembers(leader, sorted(leader.id+":Voter", keep.id+":Voter", "n4:Voter")...)
	})
}

func TestReadReplicaNeverVotes(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		c, leader, gone, stays := threeNodes(t, nil)
		c.change = func(cfg *Config) { cfg.NonVoter = true }
		replica := c.mustStart("r1", "", 0, leader.GossipAddr())
		c.awaitReady(replica)
		time.Sleep(leader.cfg.Timing.Stable + 5*leader.cfg.Timing.Reconcile) // a standby would be a voter by then
		leader.mustRefuse(t, AdminRequest{Op: AdminReplace, Node: leader.id, New: "r1"}, "never votes")
		r := leader.must(t, AdminRequest{Op: AdminRemove, Node: gone.id})
		if !strings.Contains(r.Message, "the cluster can lose no node now") {
			t.Errorf("two voters are left, and it says %q", r.Message)
		}
		c.awaitMembers(leader, sorted(leader.id+":Voter", stays.id+":Voter", "r1:Nonvoter")...)
		// Without NonVoter, the same node is a standby, and becomes the third voter.
		c.kill(replica)
		c.change = nil
		c.mustStart("r1", replica.peerAddr, 0, leader.GossipAddr())
		c.awaitMembers(leader, sorted(leader.id+":Voter", stays.id+":Voter", "r1:Voter")...)
	})
}

func sorted(ids ...string) []string {
	slices.Sort(ids)
	return ids
}

// TestRemovedNodeIsNotTakenInAgain: at each turn of the membership loop, the leader adds the nodes
// that it finds outside the cluster. So a removal waits for the end of the turn. Otherwise the
// leader would add the removed node again.
func TestRemovedNodeIsNotTakenInAgain(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		_, leader, gone, _ := threeNodes(t, nil)
		leader.members.changing.Lock() // a turn has begun
		removed := make(chan error, 1)
		go func() {
			_, err := leader.Administer(t.Context(), AdminRequest{Op: AdminRemove, Node: gone.ID()})
			removed <- err
		}()
		time.Sleep(300 * time.Millisecond)
		if len(removed) > 0 {
			t.Error("a node was removed in the middle of a turn")
		}
		leader.members.changing.Unlock()
		must(t, <-removed)
		if members := leader.memberIDs(); len(members) != 2 {
			t.Errorf("after the removal of %s the members are %v", gone.id, members)
		}
	})
}

// TestRemovalDuringTheFirstSyncIsFinal: an operator removed a new node that had lost its connection
// before it had any data. Before this was fixed, the node became a member again when it was back.
func TestRemovalDuringTheFirstSyncIsFinal(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		c, leader, _, _ := threeNodes(t, nil)
		leader.members.changing.Lock() // the test adds the node in place of the membership loop
		unlock := sync.OnceFunc(leader.members.changing.Unlock)
		defer unlock()
		n4 := c.mustStart("n4", "", 0, leader.GossipAddr())
		clustertest.Until(t, time.Minute, func() error {
			_, err := ask(t.Context(), leader.send, n4.ID(), welcomeRequest{ClusterID: leader.ClusterID()})
			return err
		})
		c.isolate(n4, true)
		must(t, leader.group.instance().change(t.Context(), func() raft.IndexFuture {
			return leader.group.instance().raft.AddNonvoter(raft.ServerID(n4.ID()), raft.ServerAddress(n4.ID()), 0, changeTimeout)
		}))
		unlock()
		leader.must(t, AdminRequest{Op: AdminRemove, Node: "n4"})
		c.isolate(n4, false)
		clustertest.While(t, "the removed node is not told", func() bool {
			if members := leader.memberIDs(); len(members) > 3 {
				t.Fatalf("the removed node is a member again: %v", members)
			}
			return !n4.Removed()
		})
	})
}

// TestTwoReplacementsAtOnceRemoveOneVoter: before this was fixed, both requests counted four voters
// before either of them removed one, and two voters were left.
func TestTwoReplacementsAtOnceRemoveOneVoter(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		c, leader, a, b := threeNodes(t, nil)
		n4 := c.mustStart("n4", "", 0, leader.GossipAddr())
		c.awaitReady(n4)
		leader.members.changing.Lock()
		err := leader.members.promote(t.Context(), leader.group.instance(), n4.ID()) // the first half of a replacement
		var requests sync.WaitGroup
		for _, old := range []*testNode{a, b} {
			requests.Go(func() { _, _ = leader.Administer(t.Context(), AdminRequest{Op: AdminReplace, Node: old.id, New: "n4"}) })
		}
		time.Sleep(500 * time.Millisecond) // until both wait for the lock
		leader.members.changing.Unlock()
		requests.Wait()
		if members := leader.memberIDs(); err != nil || len(members) != 3 {
			t.Errorf("the members are %v; error %v", members, err)
		}
	})
}

// TestTwoTransfersAtOnceTakeTurns: before this was fixed, both successors began an election in the
// same term. That could cost both the election, and both requests were reported as done.
func TestTwoTransfersAtOnceTakeTurns(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		c, _, _, _ := threeNodes(t, nil)
		elections := func() (won uint64) {
			for _, n := range c.running() {
				won += n.group.Counters().Elected.Load()
			}
			return won
		}
		for range 5 {
			c.spread("k")
			leader, before := c.leader(), elections()
			var requests sync.WaitGroup
			for _, next := range c.others(leader) {
				requests.Go(func() {
					_, _ = leader.Administer(t.Context(), AdminRequest{Op: AdminTransfer, Node: next.id}) // the elections are counted below
				})
			}
			requests.Wait()
			clustertest.Until(t, 10*time.Second, func() error {
				if now := elections(); now < before+2 {
					return fmt.Errorf("%d of the 2 successors were elected", now-before)
				}
				return nil
			})
		}
	})
}
