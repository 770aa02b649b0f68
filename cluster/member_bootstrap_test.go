package cluster

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
	"uuid"

	"github.com/raftcask/raftcask/cluster/datadir"
	"github.com/raftcask/raftcask/cluster/internal/clustertest"
	"github.com/raftcask/raftcask/cluster/internal/gossip"
	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/rig/seedtest"
	"github.com/raftcask/raftcask/internal/rig/vtime"
	"github.com/raftcask/raftcask/internal/sys/vfs"
	"github.com/raftcask/raftcask/internal/sys/vfs/simdisk"
)

// foundry is a set of new nodes that create clusters. They have neither gossip nor raft.
type foundry struct {
	t      *testing.T
	mu     sync.Mutex
	nodes  map[string]*founder
	unseen int // how many addresses of --join do not answer
	// lose decides whether a request from one node to another is lost (before), or the answer to it
	// (after).
	lose func(from, to, op string) (before, after bool)
}

type founder struct {
	id       string
	expect   int
	fs       *simdisk.Mem
	sees     func(id string) bool // whether this node sees the other one by gossip
	boot     *bootstrapper
	identity *datadir.IdentityStore
	down     bool
	founded  []string // configurations that raft was given
}

// newFoundry starts new nodes that expect a cluster of three.
func newFoundry(t *testing.T, ids ...string) *foundry {
	f := &foundry{t: t, nodes: map[string]*founder{}}
	f.loseNothing()
	for _, id := range ids {
		f.add(id, 3)
	}
	return f
}

func (f *foundry) loseNothing() {
	f.lose = func(string, string, string) (bool, bool) { return false, false }
}

func (f *foundry) add(id string, expect int) *founder {
	n := &founder{id: id, expect: expect, fs: simdisk.NewMem(), sees: func(string) bool { return true }}
	f.nodes[id] = n
	f.start(n)
	return n
}

// start starts the process of a node, or starts it again.
func (f *foundry) start(n *founder) {
	f.t.Helper()
	if files, _ := n.fs.List("data"); datadir.NameOf(n.id) == n.id && len(files) == 0 { // an id without a random part, for readable tests
		must(f.t, errors.Join(vfs.MakeDir(n.fs, "data"), vfs.WriteFileAtomic(n.fs, "data", datadir.IdentityFile, fmt.Appendf(nil, `{"node_id":%q}`, n.id))))
	}
	identity, err := datadir.OpenIdentity(n.fs, "data", n.id)
	must(f.t, err)
	n.identity, n.down = identity, false
	n.boot = &bootstrapper{
		self: n.id, expect: n.expect, identity: identity, log: clustertest.Quiet(),
		unseen:  func() int { return f.unseen },
		met:     func() []gossip.Member { return nil },
		members: func() []gossip.Member { return f.seen(n) },
		send:    func(_ context.Context, id string, x exchange) error { return f.deliver(n, id, x) },
		found: func(_ context.Context, members []datadir.BootstrapMember) error {
			n.founded = append(n.founded, fmt.Sprint(members))
			return nil
		},
	}
}

func (f *foundry) seen(n *founder) []gossip.Member {
	f.mu.Lock()
	defer f.mu.Unlock()
	var out []gossip.Member
	for id, m := range f.nodes {
		if id != n.id && !m.down && n.sees(id) {
			out = append(out, gossip.Member{ID: id, Expect: m.expect, ClusterID: m.identity.Get().ClusterID})
		}
	}
	slices.SortFunc(out, func(a, b gossip.Member) int { return strings.Compare(a.ID, b.ID) })
	return out
}

func (f *foundry) deliver(from *founder, to string, x exchange) error {
	f.mu.Lock()
	defer f.mu.Unlock()
	before, after := f.lose(from.id, to, x.op)
	m := f.nodes[to]
	if before || m == nil || m.down {
		return errors.New("unreachable")
	}
	a := prepareAnswer{answerHead: answerHead{OK: true, MaxLevel: keyspace.KnownLevel}}
	var err error
	switch req := x.request.(type) {
	case prepareRequest:
		err = m.boot.prepare(req.Set, &a)
	case rejectRequest:
		err = m.boot.reject(req.ClusterID, &a.answerHead)
	}
	if err != nil || after {
		return errors.Join(err, errors.New("no answer"))
	}
	id := m.identity.Get()
	a.ClusterID, a.Prepared, a.Joined = id.ClusterID, id.Prepared, id.Joined
	data, err := json.Marshal(a)
	return errors.Join(err, json.Unmarshal(data, x.answer))
}

// wipe replaces a node by one of the same name with an empty disk.
func (f *foundry) wipe(id string) *founder {
	old := f.nodes[id]
	delete(f.nodes, id)
	fresh := f.add(id+"~new", old.expect)
	fresh.sees = old.sees
	return fresh
}

// step lets one node do a step, which may fail.
func (f *foundry) step(id string) { _, _ = f.nodes[id].boot.step(context.Background()) }

// converge steps all nodes until nothing changes any more.
func (f *foundry) converge() {
	for range 20 {
		for _, id := range f.ids() {
			if !f.nodes[id].down {
				f.step(id)
			}
		}
	}
}

func (f *foundry) ids() []string { return slices.Sorted(maps.Keys(f.nodes)) }

// clusters returns the nodes in each cluster. It fails the test if raft got two configurations for
// one cluster.
func (f *foundry) clusters() map[string][]string {
	f.t.Helper()
	clusters, configurations := map[string][]string{}, map[string]string{}
	for _, id := range f.ids() {
		n := f.nodes[id]
		cluster := n.identity.Get().ClusterID
		if cluster != "" {
			clusters[cluster] = append(clusters[cluster], id)
		}
		for _, c := range n.founded {
			if was := configurations[cluster]; was != "" && was != c {
				f.t.Errorf("cluster %s has two configurations: %s and, at %s, %s", cluster, was, id, c)
			}
			configurations[cluster] = c
		}
	}
	return clusters
}

func (f *foundry) wantOneCluster(members ...string) {
	f.t.Helper()
	clusters := f.clusters()
	if all := slices.Collect(maps.Values(clusters)); len(all) != 1 || !slices.Equal(all[0], members) {
		f.t.Fatalf("clusters: %v, want one of %v", clusters, members)
	}
	for _, id := range members {
		if len(f.nodes[id].founded) == 0 {
			f.t.Errorf("%s has not founded the cluster in raft", id)
		}
	}
}

func TestExpectedNodesFoundOneCluster(t *testing.T) {
	for n := range 5 {
		f := newFoundry(t)
		for i := range n + 1 {
			if clusters := f.clusters(); len(clusters) != 0 {
				t.Fatalf("%d of %d nodes founded %v", i, n+1, clusters)
			}
			f.add(fmt.Sprint("n", i), n+1)
			f.converge()
		}
		f.wantOneCluster(f.ids()...)
	}
}

func TestNodesThatExpectAnotherNumberDoNotCount(t *testing.T) {
	f := newFoundry(t, "a", "b")
	f.add("c", 0)
	f.add("d", 2)
	f.converge()
	if clusters := f.clusters(); len(clusters) != 0 {
		t.Errorf("founded %v", clusters)
	}
	f.add("e", 3)
	f.converge()
	f.wantOneCluster("a", "b", "e")
	f.add("f", 2) // d could found a cluster with f, but now there is one to join
	f.converge()
	f.wantOneCluster("a", "b", "e")
}

func TestCrashAfterTheDecision(t *testing.T) {
	f := newFoundry(t)
	a := f.add("a", 1)
	a.boot.found = func(context.Context, []datadir.BootstrapMember) error { return errors.New("the process dies here") }
	f.converge()
	if a.identity.Get().ClusterID == "" {
		t.Fatal("nothing was decided")
	}
	f.start(a)
	f.converge()
	f.wantOneCluster("a")
	// If raft had started and the log is missing, data was lost. Then the node must not found the
	// cluster again.
	must(t, a.identity.Update(func(id *datadir.Identity) error { id.Started = true; return nil }))
	a.founded = nil
	f.start(a)
	f.converge()
	if len(a.founded) > 0 {
		t.Error("a cluster whose raft had started was founded again")
	}
}

// agree makes a node agree to a set.
func (f *foundry) agree(id, cluster string, members ...string) {
	f.t.Helper()
	agreeTo(f.t, f.nodes[id].identity, setOf(cluster, members...))
}

func setOf(cluster string, members ...string) *datadir.BootstrapSet {
	set := &datadir.BootstrapSet{ClusterID: cluster}
	for _, id := range members {
		set.Members = append(set.Members, datadir.BootstrapMember{ID: id})
	}
	return set
}

func agreeTo(t *testing.T, identity *datadir.IdentityStore, set *datadir.BootstrapSet) {
	t.Helper()
	must(t, identity.Update(func(id *datadir.Identity) error { agree(id, set); return nil }))
}

// TestNobodyWithdrawsFromASetThatAllAgreeTo: another node may already have seen that all agree, and
// have founded the cluster.
func TestNobodyWithdrawsFromASetThatAllAgreeTo(t *testing.T) {
	f := newFoundry(t)
	a := f.add("a", 2)
	f.add("b", 2)
	f.add("c", 2)
	f.agree("a", "2", "a", "b")
	f.agree("b", "1", "b", "c")
	asked := false
	f.lose = func(_, _, op string) (bool, bool) {
		if op == opReject { // b agrees just before it is asked to promise that it never will
			asked = true
			f.agree("b", "2", "a", "b")
		}
		return false, false
	}
	f.step("a")
	if a.identity.Get().Prepared == nil || !asked {
		t.Errorf("b agrees to a's set, and a withdrew from it; b was asked: %v", asked)
	}
}

// TestFoundingSurvivesALostDisk: a node agreed to found a cluster, and lost its disk before the
// cluster existed. Before this was fixed, the others waited for ever.
func TestFoundingSurvivesALostDisk(t *testing.T) {
	f := newFoundry(t, "a", "b", "c")
	f.lose = func(from, _, op string) (bool, bool) { return from != "a", from == "a" && op == opPrepare } // all agree, but no answer arrives
	f.step("a")
	if f.nodes["b"].identity.Get().Prepared == nil || f.nodes["c"].identity.Get().Prepared == nil {
		t.Fatal("the proposal did not get where it should")
	}
	f.wipe("c") // the new node waits for an operator, as after any lost disk
	f.loseNothing()
	f.converge()
	f.wantOneCluster("a", "b")
}

// TestFounderThatLostItsDiskLeavesOneCluster: a and b had agreed to found a cluster with x, but x
// founded another one with y and z. Before this was fixed, a and b founded theirs without x after x
// had lost its disk, and two clusters accepted writes.
func TestFounderThatLostItsDiskLeavesOneCluster(t *testing.T) {
	f := newFoundry(t, "a", "b", "x")
	a, b := f.nodes["a"], f.nodes["b"]
	f.lose = func(_, to, op string) (bool, bool) { return to == "x" && op == opPrepare, false }
	f.step("a")
	f.loseNothing()
	a.down, b.down = true, true
	f.add("y", 3)
	f.add("z", 3)
	f.converge()
	f.wantOneCluster("x", "y", "z")
	f.wipe("x")
	f.start(a)
	f.start(b)
	f.converge()
	f.wantOneCluster("y", "z")
}

// TestNodesThatAreCutOffFoundNoSecondCluster: all five nodes are in --join, and three found a
// cluster. One of these loses its disk, and then meets only the two that were left out. Before this
// was fixed, they founded a second cluster, in which clients did not find their keys.
func TestNodesThatAreCutOffFoundNoSecondCluster(t *testing.T) {
	for _, agreed := range []bool{false, true} {
		f := newFoundry(t, "x", "y", "z")
		f.converge()
		f.unseen = 2
		cutOff := func(id string) bool { return id != "y" && id != "z" }
		for _, n := range []*founder{f.add("a", 3), f.add("b", 3), f.wipe("x")} {
			n.sees = cutOff
		}
		if agreed { // their proposal had not reached x
			f.agree("a", "1", "a", "b", "x")
			f.agree("b", "1", "a", "b", "x")
		}
		f.converge()
		f.wantOneCluster("y", "z")
	}
}

// TestOneMissingSeedDoesNotStopAFounding: one node alone cannot be a working cluster of three.
func TestOneMissingSeedDoesNotStopAFounding(t *testing.T) {
	f := newFoundry(t)
	f.unseen = 1
	for _, id := range []string{"a", "b", "c"} {
		f.add(id, 3)
	}
	f.converge()
	f.wantOneCluster("a", "b", "c")
}

// twoSets returns five nodes. All but x have agreed to found a cluster with x: a and b one, y and z
// another one.
func twoSets(t *testing.T) *foundry {
	f := newFoundry(t, "a", "b", "x", "y", "z")
	f.agree("a", "1", "a", "b", "x")
	f.agree("b", "1", "a", "b", "x")
	f.agree("y", "2", "x", "y", "z")
	f.agree("z", "2", "x", "y", "z")
	return f
}

// TestTwoSetsThatLostTheirCommonFounderLeaveOneCluster: x belonged to two sets of founders, and had
// agreed to one of them. Before this was fixed, each set founded a cluster without x after x had
// lost its disk.
func TestTwoSetsThatLostTheirCommonFounderLeaveOneCluster(t *testing.T) {
	f := twoSets(t)
	f.wipe("x")
	f.converge()
	if got := f.clusters(); len(got) > 0 {
		t.Errorf("clusters: %v", got)
	}
	f.wipe("a") // the nodes' logs tell the operator to do this
	f.wipe("b")
	f.converge()
	f.wantOneCluster("a~new", "b~new", "x~new")
}

// TestLostFounderMayReturnWithoutBootstrapExpect: the same, but x was started again as the
// documentation says, without --bootstrap-expect. Before this was fixed, a and b founded a cluster
// without x, and y and z could do the same at that moment.
func TestLostFounderMayReturnWithoutBootstrapExpect(t *testing.T) {
	f := twoSets(t)
	delete(f.nodes, "x")
	f.add("x~new", 0)
	f.converge()
	if got := f.clusters(); len(got) > 0 {
		t.Errorf("clusters: %v", got)
	}
}

// loneFounder returns five nodes. The node x has founded a cluster with a and z, but these two do
// not know that yet. The nodes b and c could take the place of x.
func loneFounder(t *testing.T) *foundry {
	f := newFoundry(t, "a", "x", "z")
	f.lose = func(_, to, op string) (bool, bool) { return false, to != "a" && op == opPrepare } // all agree, but a gets no answer
	f.step("a")
	f.loseNothing()
	f.step("x")
	f.add("b", 3)
	f.add("c", 3)
	return f
}

// TestClusterOfMostFoundersIsNotReplaced: two of three founders have lost their disks. Before that,
// they may have founded the cluster and acknowledged writes. So the third one must not found
// another cluster with the new nodes.
func TestClusterOfMostFoundersIsNotReplaced(t *testing.T) {
	f := newFoundry(t, "a", "b", "c")
	f.agree("c", "x", "a", "b", "c")
	f.wipe("a")
	f.wipe("b")
	f.converge()
	if got := f.clusters(); len(got) > 0 {
		t.Errorf("clusters: %v", got)
	}
}

func TestConflictingSetsAreResolved(t *testing.T) {
	f := newFoundry(t, "a", "b", "c", "d")
	// The nodes a and d have agreed to different sets, and both sets contain b and c.
	f.agree("a", "1", "a", "b", "c")
	f.agree("b", "1", "a", "b", "c")
	f.agree("d", "2", "b", "c", "d")
	f.agree("c", "2", "b", "c", "d")
	f.converge()
	if clusters := f.clusters(); len(clusters) != 1 {
		t.Errorf("clusters %v", clusters)
	}
}

func TestNodeKeepsItsPromises(t *testing.T) {
	f := newFoundry(t)
	n := f.add("a", 2)
	prepare := func(cluster string, members ...string) prepareRequest {
		return prepareRequest{Set: setOf(cluster, members...)}
	}
	ask := func(agrees bool, why string, req interface{ op() string }) (a prepareAnswer) {
		t.Helper()
		err := f.deliver(&founder{id: "test"}, "a", exchange{op: req.op(), request: req, answer: &a})
		if err != nil || a.OK != agrees {
			t.Errorf("%s: %+v, %v", why, a, err)
		}
		return a
	}
	ask(true, "no promise", rejectRequest{ClusterID: "s"})
	f.start(n) // the node must keep its promise after a restart
	if a := ask(false, "it agreed to what it promised not to", prepare("s", "a", "b")); !a.Never {
		t.Errorf("it does not say that it never will: %+v", a)
	}
	ask(true, "it did not agree", prepare("o", "a", "b"))
	welcome := answerHead{OK: true}
	member := &Node{identity: n.identity, log: clustertest.Quiet(), levels: &levels{group: &Group{groupParts: groupParts{identity: n.identity}}}}
	if err := member.welcomed("", welcomeRequest{ClusterID: "w"}, &welcome); err != nil || welcome.OK {
		t.Errorf("it joined a cluster, and has agreed to found another one: %v", err)
	}
	ask(false, "it promised not to agree to what it has agreed to", rejectRequest{ClusterID: "o"})
	ask(false, "it agreed to two sets", prepare("p", "a", "b"))
	ask(false, "it agreed to a set without it", prepare("q", "x", "b"))
	if err := n.boot.decide(t.Context(), setOf("s", "a", "b")); err == nil {
		t.Error("it founded a cluster to which it had not agreed")
	}
	f.add("c", 2)
	var a prepareAnswer
	if err := f.deliver(n, "c", newExchange(prepare("r", "a", "b", "c"), &a)); err != nil || a.OK {
		t.Errorf("it expects two nodes, and agreed to three: %+v, %v", a, err)
	}
}

// TestFoundingUnderFaults runs random schedules with lost messages, partial gossip, crashes and a
// lost disk. No cluster may get two configurations. Once the faults end, the nodes must found one
// cluster.
func TestFoundingUnderFaults(t *testing.T) {
	seed := seedtest.New(t)
	rng := rand.New(rand.NewPCG(seed, 0))
	for round := range 200 {
		ids := []string{"a", "b", "c", "d"}[:3+rng.IntN(2)]
		f := newFoundry(t, ids...)
		for _, n := range f.nodes {
			n.sees = func(string) bool { return rng.IntN(3) > 0 }
		}
		f.lose = func(string, string, string) (bool, bool) { return rng.IntN(3) == 0, rng.IntN(3) == 0 }
		wipeAt := rng.IntN(120)
		for i := range 60 {
			at := rng.IntN(len(ids))
			n := f.nodes[ids[at]]
			if i == wipeAt {
				ids[at] = f.wipe(n.id).id
				continue
			}
			switch rng.IntN(10) {
			case 0:
				n.down = true
			case 1:
				n.fs = n.fs.CrashClone(rng)
				f.start(n)
			default:
				if !n.down {
					f.step(n.id)
				}
			}
			f.clusters()
		}
		f.loseNothing()
		for _, n := range f.nodes {
			n.sees = func(string) bool { return true }
			f.start(n)
		}
		f.converge()
		clusters := slices.Collect(maps.Values(f.clusters()))
		if len(clusters) != 1 || len(clusters[0]) < 2 || wipeAt >= 60 && len(clusters[0]) != 3 { // a node that lost its disk joins later, through the leader
			for _, id := range f.ids() {
				t.Logf("%s: %+v %+v", id, f.nodes[id].identity.Get(), f.nodes[id].identity.Get().Prepared)
			}
			t.Fatalf("round %d: clusters %v", round, clusters)
		}
	}
}

// TestLostFounderThatReturnsLeavesOneCluster: in half of the rounds, only x knows that a cluster is
// founded. In the others, all five nodes are new. All nodes act at the same time. Messages are late
// or lost, and groups of nodes cannot reach each other for a long time. In the end there must be
// one cluster, with a majority of its founders.
func TestLostFounderThatReturnsLeavesOneCluster(t *testing.T) {
	rounds := 300
	if testing.Short() {
		rounds = 60
	}
	seed := seedtest.New(t)
	for round := range rounds {
		vtime.Test(t, func(t *testing.T) {
			f := newFoundry(t, "a", "b", "c", "x", "z")
			if round%2 == 0 {
				f = loneFounder(t)
			}
			rng := seedtest.Shared(seed + uint64(round))
			side := map[string]int{"x": 1} // guarded by f.mu
			f.lose = func(from, to, _ string) (bool, bool) { return side[from] != side[to], rng.IntN(5) == 0 }
			ctx, stop := context.WithCancel(t.Context())
			var nodes sync.WaitGroup
			for id, n := range f.nodes {
				n.sees = func(other string) bool { return side[id] == side[other] }
				send := n.boot.send
				n.boot.send = func(ctx context.Context, to string, x exchange) error {
					err := send(ctx, to, x)
					if rng.IntN(4) == 0 {
						time.Sleep(time.Duration(rng.Int64N(int64(controlTimeout))))
					}
					return err
				}
			}
			for id := range f.nodes {
				nodes.Go(func() { every(ctx, foundingPause, func() { f.step(id) }) })
			}
			for range 12 {
				time.Sleep(time.Duration(rng.Int64N(int64(10*time.Millisecond)<<rng.IntN(15) + 1)))
				f.mu.Lock()
				for id := range f.nodes {
					side[id] = rng.IntN(2)
				}
				f.mu.Unlock()
			}
			f.mu.Lock()
			clear(side)
			f.mu.Unlock()
			time.Sleep(time.Minute)
			stop()
			nodes.Wait()
			clusters := f.clusters()
			maps.DeleteFunc(clusters, func(_ string, members []string) bool { return len(members) < 2 })
			if len(clusters) != 1 {
				t.Errorf("clusters with a majority: %v", clusters)
			}
		})
		if t.Failed() {
			return
		}
	}
}

// TestFounderThatLostItsDiskTakesItsPlace: n3 had agreed to found a cluster, and lost its disk
// before the cluster existed.
func TestFounderThatLostItsDiskTakesItsPlace(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		c := newTestCluster(t, nil)
		set := &datadir.BootstrapSet{ClusterID: uuid.New().String()}
		var identities []*datadir.IdentityStore
		for _, name := range []string{"n1", "n2", "n3"} {
			identity, err := datadir.OpenIdentity(vfs.OS(), filepath.Join(c.dir, name), name)
			must(t, err)
			identities = append(identities, identity)
			set.Members = append(set.Members, datadir.BootstrapMember{ID: identity.Get().ID})
		}
		for _, identity := range identities {
			agreeTo(t, identity, set)
		}
		n1 := c.mustStart("n1", "", 3)
		c.mustStart("n2", "", 3, n1.GossipAddr())
		n3 := c.mustStart("n3+new", "", 3, n1.GossipAddr())
		n3.awaitReason(t, "raftcask cluster remove n3")
		c.write("a", "1")
		c.leader().must(t, AdminRequest{Op: AdminRemove, Node: "n3"})
		c.awaitReady(n3)
		c.awaitValue(n3, "a", "1")
	})
}

// TestNodeThatIsNotTakenKnowsWhy: before this was fixed, only the leader's log said why the cluster
// did not accept a node.
func TestNodeThatIsNotTakenKnowsWhy(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		c, leader, taken, _ := threeNodes(t, nil)
		log := c.keepLog()
		why := "has a member " + taken.id + " already"
		c.mustStart(taken.id+"+new", "", 0, leader.GossipAddr()).awaitReason(t, why)
		if !strings.Contains(log.String(), why) {
			t.Errorf("its log:\n%s", log)
		}
	})
}

// A leader that was frozen may refuse a node which its successor has accepted meanwhile.
func TestMemberStaysReadyAfterADeposedLeaderRefusesIt(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		c, _, member, deposed := threeNodes(t, nil)
		clustertest.While(t, "the member has not noted that it has joined", func() bool { return !member.identity.Get().Joined })
		waits := &DiskState{Fault: datadir.Empty, Stage: StageWaiting}
		if _, err := ask(t.Context(), deposed.send, member.ID(), refuseRequest{Reason: waits.String(), Disk: waits}); err != nil {
			t.Fatal(err)
		}
		c.awaitReady(member)
		if status := member.Status(t.Context()); status.Disk.Troubled() {
			t.Errorf("the member reports a fault: %s", status.Problem)
		}
	})
}

// TestOutgrownFounderSaysThatItNeedsJoinNow: with the same settings and empty directories, the
// founders would create a second cluster beside the nodes that have joined.
func TestOutgrownFounderSaysThatItNeedsJoinNow(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		c := newTestCluster(t, nil)
		log := c.keepLog()
		n1 := c.three()[0]
		const advice = "start this node with --join and without --bootstrap-expect"
		if strings.Contains(log.String(), advice) {
			t.Error("a node says so before the cluster has grown")
		}
		c.mustStart("n4", "", 0, n1.GossipAddr())
		clustertest.While(t, "no founder says so", func() bool { return !strings.Contains(log.String(), advice) })
	})
}

// TestAddedNodesDoNotStandInForMissingSeeds: --join names the three nodes of a cluster. Two are
// down, and the third has lost its disk. It meets two added nodes that have the same flags.
func TestAddedNodesDoNotStandInForMissingSeeds(t *testing.T) {
	if testing.Short() {
		t.Skip("takes long")
	}
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		c := newTestCluster(t, nil)
		log := c.keepLog()
		seeds := []string{"127.0.0.1:1", "127.0.0.1:2"}
		n1 := c.mustStart("n1", "", 3, seeds...)
		seeds = append(seeds, strings.Replace(n1.GossipAddr(), ":", ":0", 1)) // like a host name, it is not what gossip says
		c.mustStart("n4", "", 3, seeds...)
		c.mustStart("n5", "", 3, seeds...)
		clustertest.While(t, "they do not say for whom they wait", func() bool {
			if n1.ClusterID() != "" {
				t.Fatal("they have founded a second cluster")
			}
			return strings.Count(log.String(), "may be in a cluster: [127.0.0.1:1 127.0.0.1:2]") < 3
		})
	})
}

// TestNodesThatMetAClusterFoundNoSecondOne: one node of three has lost its disk, and one is down.
// The empty node and two added ones meet the third node, which is then stopped too.
func TestNodesThatMetAClusterFoundNoSecondOne(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		c, lost, down, last := threeNodes(t, nil)
		seeds := []string{down.GossipAddr(), strings.Replace(last.GossipAddr(), ":", ":0", 1)} // like a host name, it is not what gossip says
		c.kill(down)
		c.kill(lost)
		var fresh []*testNode
		for _, id := range []string{lost.id + "+new", "n4", "n5"} {
			n := c.mustStart(id, "", 3, seeds...)
			fresh, seeds = append(fresh, n), append(seeds[:2:2], n.GossipAddr())
		}
		clustertest.While(t, "they have not met yet", func() bool {
			return slices.ContainsFunc(fresh, func(n *testNode) bool { return len(n.addrs.Alive()) < 3 || !n.gossip.Tried() })
		})
		c.kill(last)
		time.Sleep(2 * foundingPause)
		for _, n := range fresh {
			if id := n.identity.Get(); id.ClusterID != "" || id.Prepared != nil {
				t.Errorf("%s founds a second cluster", n.id)
			}
		}
	})
}

// TestNodeThatMissesItsSeedsAgreesToNoFounding: x has lost its disk, and misses the other two
// nodes of its cluster. Two added nodes have only x in their --join, so they miss nobody.
func TestNodeThatMissesItsSeedsAgreesToNoFounding(t *testing.T) {
	f := newFoundry(t, "x", "y", "z")
	f.converge()
	x := f.wipe("x")
	x.boot.unseen = func() int { return 2 }
	for _, n := range []*founder{f.add("a", 3), f.add("b", 3), x} {
		n.sees = func(id string) bool { return id != "y" && id != "z" }
	}
	f.converge()
	f.wantOneCluster("y", "z")
}

func TestNodeWithoutClusterSaysForWhomItWaits(t *testing.T) {
	if testing.Short() {
		t.Skip("takes long")
	}
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		c := newTestCluster(t, nil)
		log := c.keepLog()
		n1 := c.mustStart("n1", "", 3)
		c.mustStart("n2", "", 3, n1.GossipAddr())
		n1.addrs.See(gossip.Member{ID: "n3"}, false) // it was there a moment ago
		clustertest.While(t, "they do not say for whom they wait", func() bool {
			return strings.Count(log.String(), "3 nodes with the same --bootstrap-expect, seen 2") != 2
		})
		time.Sleep(time.Second) // enough for several turns of the membership loop
		if n := strings.Count(log.String(), "waiting_for"); n != 2 {
			t.Errorf("two nodes said it %d times", n)
		}
		if n1.addrs.Get("n3").ID == "" {
			t.Error("it has forgotten a node that it waits for")
		}
	})
}
