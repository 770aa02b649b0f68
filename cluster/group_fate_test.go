package cluster

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/raftcask/raftcask/cluster/internal/clustertest"
)

// putAndWait proposes a write, and returns when it is evaluated. Its outcome comes later.
func putAndWait(n *testNode, key string) <-chan error {
	outcome, evaluated := make(chan error, 1), make(chan struct{})
	go func() {
		outcome <- errors.Join(n.group.Propose(context.Background(), 1, 1, func(tx *Tx, _ int) {
			_ = tx.Put([]byte(key), []byte("v"), 0) // Propose returns the error
			close(evaluated)
		})...)
	}()
	<-evaluated
	return outcome
}

func TestDeposedLeaderLearnsThatItsWriteWasDropped(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		c, old, _, _ := threeNodes(t, func(cfg *Config) { cfg.Timing.Write = time.Minute })
		c.isolate(old, true)
		outcome := putAndWait(old, "k")
		c.writeWithout(old, "other", "v")
		c.isolate(old, false)
		if err := <-outcome; !errors.Is(err, ErrNotLeader) {
			t.Errorf("the write ended with %v", err)
		}
		c.awaitValue(old, "other", "v")
		if _, found := old.local("k"); found {
			t.Error("the write was applied")
		}
	})
}

func TestWriteInDoubtOutlivesARestartOfRaft(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		c, old, _, _ := threeNodes(t, func(cfg *Config) { cfg.Timing.Write = time.Minute })
		c.isolate(old, true)
		outcome := putAndWait(old, "k")
		c.writeWithout(old, "other", "v")
		if err := old.group.supervisor.restart(errors.New("stuck")); err != nil {
			t.Fatal(err)
		}
		c.isolate(old, false)
		if err := <-outcome; !errors.Is(err, ErrNotLeader) {
			t.Errorf("the write ended with %v", err)
		}
	})
}

// The followers store the entry while the leader's own disk hangs, so its successor commits it.
func TestDeposedLeaderLearnsThatItsWriteWasApplied(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		var disks faultyDisks
		c, old, a, b := threeNodes(t, func(cfg *Config) {
			disks.install(cfg)
			cfg.Timing.Write, cfg.Timing.StallLeader, cfg.Timing.StallLimit = time.Minute, 300*time.Millisecond, time.Minute
		})
		last := old.group.store.LastIndex()
		release := disks.hang(t, old.id, nil)
		outcome := putAndWait(old, "k")
		clustertest.While(t, "a follower lacks the entry", func() bool {
			return min(a.group.store.LastIndex(), b.group.store.LastIndex()) <= last
		})
		c.writeWithout(old, "other", "v")
		disks.heal(old.id)
		release()
		err := <-outcome
		c.awaitValue(old, "other", "v")
		if _, found := old.local("k"); found != (err == nil) || errors.Is(err, ErrUnknown) {
			t.Errorf("the write ended with %v; applied: %t", err, found)
		}
		t.Log("outcome:", err)
	})
}

// Of the last entry of a snapshot, the log knows only the index and the term. If that entry counted
// as dropped, its writes would go to the next leader and run again.
func TestWriteAtTheEndOfASnapshotIsNotReportedAsDropped(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		c, _, behind, _ := threeNodes(t, smallSnapshots)
		c.kill(behind)
		c.fill("k", 120, 4<<10)
		for _, n := range c.running() {
			awaitCompaction(t, n, behind.group.store.LastIndex()+1)
		}
		leader := c.restartAll()
		behind = c.mustStart(behind.id, behind.peerAddr, 3)
		c.awaitValue(behind, "k119", letters(119, 4<<10))
		g := behind.group
		var write, left raft.Log
		must(t, leader.group.logs.GetLog(g.store.Checkpoints()[0].Index, &write))
		if must(t, g.logs.GetLog(write.Index, &left)); len(left.Data) > 0 {
			t.Fatal("the node has got the entry, and no snapshot")
		}
		if applied, known := g.fate(write.Index, write.Term, write.Data); known && !applied {
			t.Error("a write that was applied is reported as dropped")
		}
		if applied, known := g.fate(write.Index, write.Term-1, write.Data); !known || applied {
			t.Errorf("a write of an earlier term: applied %t, known %t", applied, known)
		}
	})
}
