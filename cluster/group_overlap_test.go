package cluster

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/raftcask/raftcask/bitcask/engine"
	"github.com/raftcask/raftcask/cluster/datadir"
	"github.com/raftcask/raftcask/cluster/internal/clustertest"
	"github.com/raftcask/raftcask/internal/rig/seedtest"
	"github.com/raftcask/raftcask/internal/sys/vfs/simdisk"
)

// cuttableDisks keep the engines' files in memory, so that power can be cut.
type cuttableDisks struct {
	faultyDisks
	mem map[string]*simdisk.Mem // by node id
}

func newCuttableDisks() *cuttableDisks { return &cuttableDisks{mem: map[string]*simdisk.Mem{}} }

func (d *cuttableDisks) install(cfg *Config) {
	id := datadir.NameOf(cfg.NodeID)
	if d.mem[id] == nil {
		d.mem[id] = simdisk.NewMem()
	}
	d.installOn(d.mem[id], cfg)
	// Nobody gives up while a test looks at a sync that hangs.
	cfg.Timing.StallLeader, cfg.Timing.StallLimit, cfg.Timing.Write = time.Hour, time.Hour, time.Hour
}

// openWrite is a write that its leader has not synced.
type openWrite struct {
	leader  *testNode
	term    uint64
	value   string
	entry   raft.Log
	outcome chan error
	release func() // lets the leader's syncs return
}

// beginWrite begins to write the key k while the leader's syncs hang. It returns when all running
// nodes have the entry in their logs, but does not wait for the nodes in the last argument. After
// w.release, the syncs end with the given error.
func (c *testCluster) beginWrite(t *testing.T, d *cuttableDisks, fault error, without ...*testNode) (w openWrite) {
	t.Helper()
	w = openWrite{leader: c.leader(), outcome: make(chan error, 1)}
	w.term = w.leader.group.term()
	// A power cut keeps a random part of the 512-byte sectors of a write. This write has 64, so it
	// hardly ever survives whole.
	w.value = strings.Repeat(fmt.Sprintf("%08d", w.term), 4<<10)
	w.release = d.hang(t, w.leader.id, fault)
	go func() { w.outcome <- tryPut(w.leader, "k", w.value) }()
	clustertest.While(t, "a node lacks the entry", func() bool {
		return slices.ContainsFunc(c.running(), func(n *testNode) bool { return !slices.Contains(without, n) && !w.findOn(n) })
	})
	return w
}

// findOn looks for the entry in a node's log.
func (w *openWrite) findOn(n *testNode) bool {
	for i := n.group.store.LastIndex(); n.group.logs.GetLog(i, &w.entry) == nil && w.entry.Term == w.term; i-- {
		if bytes.Contains(w.entry.Data, []byte(w.value)) {
			return true
		}
	}
	return false
}

// notYet fails the test if the write is acknowledged. It need not wait long: a leader that does not
// wait for its sync answers within milliseconds.
func (w *openWrite) notYet(t *testing.T, why string) {
	t.Helper()
	select {
	case err := <-w.outcome:
		if err == nil {
			t.Fatalf("the write is acknowledged, %s", why)
		}
		w.outcome <- err
	case <-time.After(200 * time.Millisecond):
	}
}

// cutPower ends a node whose syncs hang, and takes from its disk what was not synced.
func (c *testCluster) cutPower(n *testNode, d *cuttableDisks, release func()) {
	c.t.Helper()
	c.isolate(n, true) // nobody hears what it does until it has ended
	seed := seedtest.New(c.t)
	c.t.Logf("power cut at %s, seed %d", n.id, seed)
	d.mem[n.id] = d.mem[n.id].CrashClone(rand.New(rand.NewPCG(seed, 0)))
	d.heal(n.id)
	release()
	c.kill(n)
}

// restart starts a node again, and connects it to the others.
func (c *testCluster) restart(n *testNode) *testNode {
	c.t.Helper()
	again := c.mustStart(n.id, n.peerAddr, 3, c.running()[0].GossipAddr())
	c.isolate(again, false)
	return again
}

// TestPowerCutBetweenWriteAndSync: the leader and one follower have an entry. The leader loses it
// in a power cut, and the follower stops. So neither of the two nodes that go on has the entry.
func TestPowerCutBetweenWriteAndSync(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		disks := newCuttableDisks()
		c := newTestCluster(t, disks.install)
		nodes := c.three()
		c.write("k", "1")
		lacks := nodes[0]
		c.isolate(lacks, true)
		w := c.beginWrite(t, disks, nil, lacks)
		w.notYet(t, "and the leader can still lose it")

		has := nodes[1]
		if has == w.leader {
			has = nodes[2]
		}
		c.cutPower(w.leader, disks, w.release)
		c.kill(has)
		old := c.restart(w.leader)
		c.write("k2", "1")
		got, _ := c.leader().local("k")
		if got == w.value {
			t.Error("k has a value that nobody of the two had on disk")
		}
		for _, n := range []*testNode{old, c.restart(has), lacks} {
			c.awaitValue(n, "k2", "1")
			c.awaitValue(n, "k", got)
		}
	})
}

// TestDeposedLeaderClaimsOnlyWhatItHasSynced: if the old leader says that it has an entry, the next
// leader counts the old one towards the majority.
func TestDeposedLeaderClaimsOnlyWhatItHasSynced(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		disks := newCuttableDisks()
		c := newTestCluster(t, disks.install)
		c.three()
		c.write("k", "1")
		w := c.beginWrite(t, disks, nil)
		old := w.leader
		c.isolate(old, true)
		next := c.leader()
		c.awaitValue(next, "k", w.value) // committed by the others
		c.isolate(old, false)

		clustertest.Until(t, time.Minute, func() error { // until the next leader sends entries to the old one
			if id, _, _, ok := old.group.Leader(); !ok || id == old.ID() {
				return errors.New("the old leader follows nobody")
			}
			return nil
		})
		claims := make(chan bool, 1)
		go func() { claims <- old.group.hasEntry(w.entry.Index, w.entry.Term) }()
		select {
		case has := <-claims:
			t.Fatalf("it says %v to an entry that it can still lose", has)
		case <-time.After(200 * time.Millisecond):
		}
		if applied := old.group.AppliedIndex(); applied >= w.entry.Index {
			t.Errorf("it has applied entry %d, and can still lose entry %d", applied, w.entry.Index)
		}
		c.cutPower(old, disks, w.release)
		<-claims
		if err := <-w.outcome; err != nil && Definite(err) { // the others have committed it
			t.Errorf("the write ended with %v, want success or an unknown outcome", err)
		}
		c.awaitValue(c.restart(old), "k", w.value)
	})
}

// TestOnlyVoterSyncsFirst: the only voter must sync a write before it acknowledges the write,
// because no other node has it.
func TestOnlyVoterSyncsFirst(t *testing.T) {
	onRealClock(t) // raft waits for the lock of the sync that hangs
	disks := newCuttableDisks()
	c := newTestCluster(t, func(cfg *Config) {
		disks.install(cfg)
		cfg.Timing.Stable = time.Hour    // the other node does not become a voter again
		cfg.Timing.Heartbeat = noTimeout // and no delay costs the leader its place
	})
	c.mustStart("n2", "", 2, c.mustStart("n1", "", 2).GossipAddr())
	c.electFirst()
	c.write("k", "1")

	w := c.beginWrite(t, disks, nil)
	shrink := func(leader *testNode) error {
		s := leader.group.instance()
		others, _ := s.voters()
		if len(others) == 0 {
			return nil
		}
		return s.raft.DemoteVoter(raft.ServerID(others[0]), 0, 0).Error()
	}
	shrunk := make(chan error, 1)
	go func() { shrunk <- shrink(w.leader) }()
	w.notYet(t, "while the cluster shrinks to a voter that can still lose it")
	disks.heal(w.leader.id)
	w.release()
	t.Logf("the write ended with %v, the change with %v", <-w.outcome, <-shrunk)
	clustertest.Until(t, time.Minute, func() error { return shrink(c.leader()) })

	w = openWrite{leader: c.leader(), outcome: make(chan error, 1)}
	w.release = disks.hang(t, w.leader.id, nil)
	go func() { w.outcome <- tryPut(w.leader, "k", "third") }()
	w.notYet(t, "and the only voter can still lose it")
	w.release()
	if err := <-w.outcome; err != nil {
		t.Error(err)
	}
}

func TestSyncThatFailsAfterAFollowerHasAnsweredIsFatal(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		disks := newCuttableDisks()
		c := newTestCluster(t, disks.install)
		c.three()
		w := c.beginWrite(t, disks, syscall.EIO)
		w.release()
		w.leader.awaitEnd(t, engine.ErrPoisoned)
		if w.leader.Live() == nil {
			t.Error("the node is alive after a failed sync")
		}
		w.notYet(t, "and its leader does not know whether it has it")
		c.kill(w.leader)
		if err := <-w.outcome; !errors.Is(err, ErrUnknown) {
			t.Errorf("the write ended with %v, want ErrUnknown", err)
		}
		c.write("k2", "1")
		if got, _ := c.leader().local("k"); got != w.value {
			t.Error("k has another value; both others had this one on disk")
		}
	})
}

// TestReadAfterAFailedSyncShowsNoValueThatChangesLater: raft answers a write whose sync has failed
// before it steps down, and the process ends later still. The entry may be in the file, and then
// the next process applies it. So no read may miss the write in between.
func TestReadAfterAFailedSyncShowsNoValueThatChangesLater(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		d := newCuttableDisks()
		c, n := oneNode(t, d.install)
		c.write("k", "1")
		resume := make(chan struct{})
		n.group.instance().raft.RegisterObserver(raft.NewObserver(nil, false, func(*raft.Observation) bool {
			<-resume // raft's thread gets no processor just before it steps down
			return false
		}))
		d.hang(t, n.id, errors.New("the disk fails"))()
		outcome := tryPut(n, "k", "2")
		confirmed := n.group.ConfirmLeader(t.Context()) == nil
		read, _ := n.local("k")
		close(resume)
		if !errors.Is(outcome, ErrUnknown) {
			t.Fatalf("the write ended with %v", outcome)
		}
		c.forget(n)
		_ = n.close(t.Context(), false) // it reports the failed sync
		d.heal(n.id)
		c.mustStart(n.id, n.peerAddr, 1)
		if final, _ := c.leader().local("k"); confirmed && final != read {
			t.Errorf("after UNKNOWN, a read showed %s, and later the key became %s", read, final)
		}
	})
}

// TestFailedSyncInTheBackgroundEndsAQuietNode: before this was fixed, the node stayed ready until
// the next write, although it could store nothing any more.
func TestFailedSyncInTheBackgroundEndsAQuietNode(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		var failing atomic.Bool
		c, n := oneNode(t, func(cfg *Config) {
			cfg.Engine.FS = simdisk.NewFaulty(simdisk.NewMem(), func(op simdisk.Op) *simdisk.Fault {
				if failing.Load() && op.Kind == simdisk.OpSyncDir {
					return &simdisk.Fault{Err: syscall.EIO}
				}
				return nil
			})
		})
		c.write("k", "1")
		failing.Store(true)
		_, _ = n.group.instance().snapshots.Take(true) // it fails, unless another sync has failed first
		n.awaitEnd(t, engine.ErrPoisoned)
		c.kill(n)
	})
}
