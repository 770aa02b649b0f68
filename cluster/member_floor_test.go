package cluster

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/raftcask/raftcask/cluster/datadir"
	"github.com/raftcask/raftcask/cluster/internal/clustertest"
	"github.com/raftcask/raftcask/internal/data/downgrade"
	"github.com/raftcask/raftcask/internal/data/keyspace"
)

// oldCluster returns three stopped nodes with the directories of an earlier feature level. They
// have the key k, and the given ones.
func oldCluster(t *testing.T, level int, keys ...string) (*testCluster, []*testNode) {
	t.Helper()
	l := holding("n3")
	c, leader, _, _ := threeNodes(t, l.install)
	for _, key := range append(keys, "k") {
		c.write(key, "v")
	}
	l.answers.Store(new(refusePromises))
	must(t, errors.Join(leader.group.Propose(t.Context(), 1, 0, func(tx *Tx, _ int) {
		if level == 0 {
			_ = tx.Delete(keyspace.Level)
		} else {
			_ = tx.Put(keyspace.Level, keyspace.FormatLevel(level), 0)
		}
	})...))
	nodes := []*testNode{c.node("n1"), c.node("n2"), c.node("n3")}
	c.awaitLevelOf(level)
	c.stopAll()
	for _, n := range nodes {
		must(t, n.identity.Update(func(id *datadir.Identity) error { id.Format, id.Upgrade = level, downgrade.Upgrade{}; return nil }))
	}
	l.held.Store("")
	l.answers.Store(nil)
	return c, nodes
}

func refusePromises(op string, a answerFields) {
	if op == opPromise {
		delete(a, "ok")
	}
}

func (c *testCluster) awaitLevelOf(level int) {
	c.t.Helper()
	for _, n := range c.running() {
		clustertest.While(c.t, fmt.Sprint(n.id, " lacks level ", level), func() bool { return n.group.Level() != level })
	}
}

// awaitGate waits until the leader refuses writes for a reason.
func (c *testCluster) awaitGate(reason string) *testNode {
	c.t.Helper()
	clustertest.Until(c.t, time.Minute, func() error {
		err := tryPut(c.leader(), keyspace.Prefix+"new", "v")
		if err == nil {
			c.t.Fatalf("a write is applied, although %s", reason)
		}
		if !errors.Is(err, ErrBelowFloor) || !strings.Contains(err.Error(), reason) {
			return err
		}
		return nil
	})
	return c.leader()
}

// At the floor, the last release can still run.
func TestOldDataRisesToTheFloorAndNoFurther(t *testing.T) {
	t.Parallel()
	for _, level := range []int{0, keyspace.FloorLevel - 1} {
		clustertest.Run(t, fmt.Sprint("level ", level), func(t *testing.T) {
			c, nodes := oldCluster(t, level)
			nodes = c.startAgain(nodes...)
			clustertest.While(t, "the downgrade window is not open", func() bool { return c.leader().levels.downgradeUntil().IsZero() })
			c.awaitLevelOf(keyspace.FloorLevel)
			c.write("new", "v")
			for _, n := range nodes {
				c.awaitValue(n, "k", "v")
				if format := n.identity.Get().Format; format != keyspace.FloorLevel {
					t.Errorf("%s has promised level %d", n.id, format)
				}
			}
		})
	}
}

func TestMissingMemberHoldsWritesBackUntilItIsRemoved(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		c, nodes := oldCluster(t, keyspace.FloorLevel-1, "gone")
		c.startAgain(nodes[:2]...)
		leader := c.awaitGate(`n3 does not answer: start each such member with this version, or remove it with "raftcask cluster remove NAME"`)
		g, ctx := leader.group, t.Context()
		must(t, g.ConfirmLeader(ctx))

		put := func(tx *Tx, _ int) { _ = tx.Put([]byte("k"), []byte("new"), 0) }
		if err := g.ProposeLong(ctx, Long{Eval: put, Limit: time.Minute}); !errors.Is(err, ErrBelowFloor) {
			t.Errorf("a long command passes the gate: %v", err)
		}
		if errs := g.Propose(ctx, 1, 0, func(tx *Tx, _ int) { _ = tx.Clear() }); !errors.Is(errors.Join(errs...), ErrBelowFloor) {
			t.Errorf("a flush passes the gate: %v", errs)
		}
		steps := []func(*Tx, int){func(tx *Tx, _ int) { _ = tx.Delete([]byte("gone")) }, put, func(tx *Tx, _ int) { _ = tx.Delete([]byte("k")) }}
		errs := g.Propose(ctx, len(steps), 0, func(tx *Tx, i int) { steps[i](tx, i) })
		if len(errs) != 3 || errs[0] != nil || !errors.Is(errs[1], ErrBelowFloor) || !errors.Is(errs[2], ErrBelowFloor) {
			t.Fatalf("only the delete before the write may be applied: %v", errs)
		}
		if _, found := leader.local("gone"); found {
			t.Error("the deleted key is there")
		}
		c.awaitValue(leader, "k", "v")

		leader.must(t, AdminRequest{Op: AdminRemove, Node: "n3"})
		c.awaitLevelOf(keyspace.FloorLevel)
		c.write("k", "new")
	})
}

func TestStrayHoldsWritesBackUntilItIsDeleted(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		const stray = keyspace.Prefix + "level"
		c, nodes := oldCluster(t, 0, stray)
		c.startAgain(nodes...)
		leader := c.awaitGate(`the key "\x00raftcask:level" begins with the reserved prefix`)
		if keys := leader.Status(t.Context()).Keys; keys != 2 {
			t.Errorf("%d keys, want k and the stray", keys)
		}
		must(t, errors.Join(leader.group.Propose(t.Context(), 1, 0, func(tx *Tx, _ int) { _ = tx.Delete([]byte(stray)) })...))
		c.awaitLevelOf(keyspace.FloorLevel)
		c.write("k", "new")
	})
}

func TestFinalizeBelowTheFloorReachesTheHighestLevel(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		c, nodes := oldCluster(t, 0, keyspace.Prefix+"mine")
		c.startAgain(nodes...)
		leader := c.awaitGate("reserved prefix")
		must(t, errors.Join(leader.group.Propose(t.Context(), 1, 0, func(tx *Tx, _ int) { _ = tx.Delete([]byte(keyspace.Prefix + "mine")) })...))
		leader.must(t, AdminRequest{Op: downgrade.Finalize})
		if level := leader.group.Level(); level != keyspace.KnownLevel {
			t.Errorf("the level is %d", level)
		}
	})
}

// n3 has agreed to the cluster, and dies before there is a leader.
func TestNewClusterTakesWritesWithoutABootstrapMember(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		c := newTestCluster(t, nil)
		first := c.mustStart("n1", "", 3)
		c.mustStart("n2", "", 3, first.GossipAddr())
		last := c.mustStart("n3", "", 3, first.GossipAddr())
		for first.ClusterID() == "" {
			time.Sleep(time.Millisecond)
		}
		c.kill(last)
		if format := last.identity.Get().Format; format != keyspace.FloorLevel {
			t.Errorf("n3 has promised level %d", format)
		}
		must(t, tryPut(c.leader(), "k", "v"))
	})
}
