package cluster

import (
	"errors"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/raftcask/raftcask/cluster/datadir"
	"github.com/raftcask/raftcask/cluster/internal/clustertest"
	"github.com/raftcask/raftcask/internal/sys/vfs"
	"github.com/raftcask/raftcask/internal/sys/vfs/simdisk"
)

// faultyDisks lets a test make the log on a node's disk fail or hang.
type faultyDisks struct {
	hooks sync.Map // by node name: func(op simdisk.Op) *simdisk.Fault
}

func (d *faultyDisks) set(id string, hook func(op simdisk.Op) *simdisk.Fault) {
	d.hooks.Store(id, hook)
}

// heal makes a node's disk work again.
func (d *faultyDisks) heal(id string) { d.hooks.Delete(id) }

// fill makes a node's disk full.
func (d *faultyDisks) fill(id string) {
	d.set(id, func(op simdisk.Op) *simdisk.Fault {
		if op.Kind == simdisk.OpWrite || op.Kind == simdisk.OpPreallocate || op.Kind == simdisk.OpCreate {
			return &simdisk.Fault{Err: syscall.ENOSPC}
		}
		return nil
	})
}

// hang blocks the node's syncs until release is called or the test ends. Then they return err.
func (d *faultyDisks) hang(t *testing.T, id string, err error) (release func()) {
	over := make(chan struct{})
	release = sync.OnceFunc(func() { close(over) })
	t.Cleanup(release)
	d.set(id, func(op simdisk.Op) *simdisk.Fault {
		if op.Kind != simdisk.OpSync {
			return nil
		}
		<-over
		if err != nil {
			return &simdisk.Fault{Err: err}
		}
		return nil
	})
	return release
}

func (d *faultyDisks) install(cfg *Config) { d.installOn(vfs.OS(), cfg) }

func (d *faultyDisks) installOn(disk vfs.FS, cfg *Config) {
	id := datadir.NameOf(cfg.NodeID)
	cfg.Engine.FS = simdisk.NewFaulty(disk, func(op simdisk.Op) *simdisk.Fault {
		found, _ := d.hooks.Load(id)
		hook, ok := found.(func(op simdisk.Op) *simdisk.Fault)
		if !ok || !strings.HasSuffix(op.Name, ".seg") && !strings.Contains(op.Name, "RESERVE") {
			return nil
		}
		return hook(op)
	})
}

// TestLeaderWithAHangingDiskGivesWay: raft alone would let such a leader go on, because heartbeats
// need no disk (hashicorp/raft#503, #614).
func TestLeaderWithAHangingDiskGivesWay(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		var disks faultyDisks
		c, old, _, _ := threeNodes(t, func(cfg *Config) {
			disks.install(cfg)
			cfg.Timing.StallLeader, cfg.Timing.StallLimit = 300*time.Millisecond, time.Minute
			cfg.ReadLease = true
		})
		release := disks.hang(t, old.id, nil)
		hanging := make(chan error, 1)
		go func() { hanging <- tryPut(old, "k", "2") }()
		c.writeWithout(old, "k2", "1")
		if id, _, _, known := old.group.Leader(); known && id == old.ID() || old.group.IsLeader() {
			t.Error("the node with the hanging disk sends its clients nowhere else")
		}
		if err := old.Live(); !errors.Is(err, ErrStalled) {
			t.Errorf("the node with the hanging disk says %v", err)
		}
		if err := <-hanging; err == nil || (Definite(err) && !errors.Is(err, ErrNotLeader)) {
			t.Errorf("the hanging write ended with %v", err)
		}
		disks.heal(old.id)
		release()
		c.awaitValue(old, "k2", "1")
		mustRun(t, old)
	})
}

func TestDiskThatNeverComesBackIsFatal(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		var disks faultyDisks
		_, n := oneNode(t, func(cfg *Config) {
			disks.install(cfg)
			cfg.Timing.StallLeader, cfg.Timing.StallLimit = 100*time.Millisecond, 300*time.Millisecond
			cfg.Timing.Write = 200 * time.Millisecond
		})
		disks.hang(t, n.id, nil)
		if err := tryPut(n, "k", "1"); !errors.Is(err, ErrUnknown) {
			t.Errorf("the write ended with %v, want ErrUnknown", err)
		}
		n.awaitEnd(t, ErrStalled)
	})
}

// TestReadAfterAnUnknownWriteSettlesIt: a leader whose disk is slow reports a write as unknown,
// stays the leader, and stores the write after all. A client that has read the old value meanwhile
// would write again.
func TestReadAfterAnUnknownWriteSettlesIt(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		var disks faultyDisks
		c, n := oneNode(t, func(cfg *Config) {
			disks.install(cfg)
			cfg.Timing.Write, cfg.ReadLease = 200*time.Millisecond, true
		})
		release := disks.hang(t, n.id, nil)
		if err := tryPut(n, "k", "1"); !errors.Is(err, ErrUnknown) {
			t.Errorf("the write ended with %v, want ErrUnknown", err)
		}
		before := n.group.Counters().Reads.Load()
		if err := n.group.ConfirmLeader(t.Context()); err == nil {
			got, _ := n.local("k")
			t.Errorf("a read saw %q while the write was on its way to the disk", got)
		}
		if n.group.Counters().Reads.Load() > before {
			t.Error("leadership was confirmed first: it may be lost before the write is settled")
		}
		clustertest.While(t, "there is no lease", func() bool { return !n.group.instance().rounds.Leased() })
		if n.group.Lease(t.Context()) != nil {
			t.Error("a read by the lease does not wait for the write")
		}
		release()
		c.leader()
		if got, _ := n.local("k"); got != "1" {
			t.Errorf("the next read saw %q", got)
		}
	})
}

// TestClusterIsFoundedAfterAFullDisk: raft had stored its first term when the disk became full, so
// it could not store its first entry. raft refuses to bootstrap a second time, yet the node must
// go on without a restart.
func TestClusterIsFoundedAfterAFullDisk(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		var disks faultyDisks
		c := newTestCluster(t, disks.install)
		disks.set("n1", func(op simdisk.Op) *simdisk.Fault {
			if op.Kind == simdisk.OpWrite && op.Len > 64 { // there is room for the header of a segment
				return &simdisk.Fault{Err: syscall.ENOSPC}
			}
			return nil
		})
		n := c.mustStart("n1", "", 1)
		clustertest.While(t, "raft has stored its first entry", func() bool { return n.group.Counters().Restarts.Load() == 0 })
		disks.heal("n1")
		c.awaitReady(n)
	})
}

// TestNodeThatMissedAPromotionVotesForTheNewVoter: a node's disk was full when another node became
// a voter, so the first node did not learn of this. Then the leader died. The first node must
// vote for the new voter, which alone has everything, or the two never have a leader again.
func TestNodeThatMissedAPromotionVotesForTheNewVoter(t *testing.T) {
	if testing.Short() {
		t.Skip("takes long")
	}
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		var disks faultyDisks
		c := newTestCluster(t, func(cfg *Config) {
			disks.install(cfg)
			cfg.Timing.Stable = time.Hour
		})
		n1 := c.mustStart("n1", "", 2)
		c.awaitReady(n1, c.mustStart("n2", "", 2, n1.GossipAddr()))
		leader := c.leader()
		full := c.others(leader)[0].id
		n3 := c.mustStart("n3", "", 0, leader.GossipAddr())
		c.awaitMembers(leader, "n1:Voter", "n2:Voter", "n3:Nonvoter")
		c.spread("before")
		disks.fill(full)
		must(t, leader.members.promote(t.Context(), leader.group.instance(), n3.ID()))
		c.write("k", "1")
		c.kill(leader)
		disks.heal(full)
		if got, _ := c.leader().local("k"); got != "1" {
			t.Errorf("the next leader has %q", got)
		}
		mustRun(t, c.running()...) // a full disk must not stop a node
	})
}
