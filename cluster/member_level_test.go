package cluster

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/raftcask/raftcask/cluster/datadir"
	"github.com/raftcask/raftcask/cluster/internal/clustertest"
	"github.com/raftcask/raftcask/internal/data/downgrade"
	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/sys/vfs"
)

// heldLevels gives each node the highest level, except the node that it names.
type heldLevels struct {
	held    atomic.Value // the name of the node that stays at the floor
	answers atomic.Pointer[func(op string, a answerFields)]
}

func holding(name string) *heldLevels {
	l := new(heldLevels)
	l.held.Store(name)
	return l
}

func (l *heldLevels) install(cfg *Config) {
	cfg.Peers = answers{cfg.Peers, &l.answers}
	if cfg.NodeID == l.held.Load() {
		cfg.MaxLevel = keyspace.FloorLevel
	}
}

func (c *testCluster) node(name string) *testNode {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.nodes[name]
}

// release restarts the node that holds the level back.
func (l *heldLevels) release(c *testCluster) {
	n := c.node(l.held.Swap("").(string))
	c.kill(n)
	c.restart(n)
}

// needed returns the context of a command that needs the level.
func needed(t testing.TB) (context.Context, context.CancelFunc) {
	return context.WithTimeout(downgrade.For(t.Context(), "a test"), time.Second)
}

// finalize is awaitLevel for a cluster that was upgraded.
func (c *testCluster) finalize() {
	c.t.Helper()
	clustertest.Until(c.t, time.Minute, func() error {
		_, err := c.leader().Administer(c.t.Context(), AdminRequest{Op: downgrade.Finalize})
		return err
	})
	c.awaitLevel()
}

// awaitLevel waits until all running nodes have the highest level, and checks their promises.
func (c *testCluster) awaitLevel() {
	c.t.Helper()
	for _, n := range c.running() {
		clustertest.While(c.t, n.id+" lacks the level", func() bool { return n.group.Level() != keyspace.KnownLevel })
		if format := n.identity.Get().Format; format != keyspace.KnownLevel {
			c.t.Errorf("%s has the level, but its directory has format %d", n.id, format)
		}
	}
}

// awaitWaiting waits until every node refuses the level for a reason, and its status gives it too.
func (c *testCluster) awaitWaiting(reason string) {
	c.t.Helper()
	for _, n := range c.running() {
		clustertest.Until(c.t, time.Minute, func() error {
			ctx, cancel := needed(c.t)
			defer cancel()
			err, status := n.NeedLevel(ctx, keyspace.KnownLevel), n.ClusterStatus(context.Background())
			if err == nil || status.Level > keyspace.FloorLevel {
				c.t.Fatalf("%s has the level, although %s", n.id, reason)
			}
			if !strings.Contains(err.Error(), reason) || !strings.Contains(status.LevelWaits, reason) {
				return fmt.Errorf("%s refuses with %w, and its status says %q; want %q", n.id, err, status.LevelWaits, reason)
			}
			return nil
		})
	}
}

func TestNewClusterHasTheHighestLevel(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		c, _, follower, _ := threeNodes(t, holding("").install)
		must(t, follower.NeedLevel(t.Context(), keyspace.KnownLevel))
		c.awaitLevel()
		if status := follower.ClusterStatus(t.Context()); status.Level != keyspace.KnownLevel || status.LevelWaits != "" || status.Nodes[0].Keys != 0 {
			t.Errorf("status: %+v", status)
		}
	})
}

// TestLevelWaitsForEveryMember: whether it leads, follows or has no vote, one member holds the
// level back. Meanwhile no directory is closed to older versions.
func TestLevelWaitsForEveryMember(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		l := holding("n3")
		c, _, _, _ := threeNodes(t, l.install)
		for _, leader := range []string{"n1", "n3"} {
			clustertest.Until(t, time.Minute, func() error {
				_, err := c.leader().Administer(t.Context(), AdminRequest{Op: AdminTransfer, Node: leader})
				return err
			})
			c.awaitWaiting("n3 supports only level 7")
		}
		l.held.Store("n4")
		standby := c.mustStart("n4", "", 0, c.node("n1").GossipAddr())
		c.awaitReady(standby)
		n3 := c.node("n3")
		c.kill(n3)
		c.restart(n3)
		c.awaitWaiting("n4 supports only level 7")
		c.kill(standby)
		c.awaitWaiting("n4 does not answer")
		for _, n := range c.running() {
			if format := n.identity.Get().Format; format != keyspace.FloorLevel {
				t.Errorf("%s has promised level %d too early", n.id, format)
			}
		}
		l.held.Store("")
		c.restart(standby)
		c.finalize()
	})
}

func TestNodeBelowTheLevelCannotJoin(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		c, leader, _, _ := threeNodes(t, holding("n4").install)
		c.awaitLevel()
		old := c.mustStart("n4", "", 0, leader.GossipAddr())
		old.awaitReason(t, fmt.Sprintf("has agreed to feature level %d, and this node supports only level 7", keyspace.KnownLevel))
		if id := old.identity.Get(); id.ClusterID != "" || len(leader.group.instance().servers()) != 3 {
			t.Errorf("the node has joined: %+v", id)
		}
		c.kill(old)
		c.awaitReady(c.mustStart("n5", "", 0, leader.GossipAddr()))
		c.awaitLevel()
	})
}

func TestLevelNeverFalls(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		l := holding("")
		c, _, follower, _ := threeNodes(t, l.install)
		c.awaitLevel()
		l.held.Store(follower.id)
		c.kill(follower)
		c.awaitReady(c.restart(follower))
		c.awaitLevel()
	})
}

// TestCrashAtEachStepOfRaisingTheLevel stops all nodes without a handover. Whatever promises they
// have saved by then, they start again and keep their data. A promise has closed the downgrade
// window, so the level rises by itself then.
func TestCrashAtEachStepOfRaisingTheLevel(t *testing.T) {
	t.Parallel()
	for _, step := range []struct {
		name     string
		promised []string
		level    bool
	}{
		{name: "before the promises"},
		{name: "after one promise", promised: []string{"n2"}},
		{name: "after two promises", promised: []string{"n1", "n3"}},
		{name: "after all promises", promised: []string{"n1", "n2", "n3"}},
		{name: "after the level was sent", promised: []string{"n1", "n2", "n3"}, level: true},
	} {
		clustertest.Run(t, step.name, func(t *testing.T) {
			l := holding("n3")
			c, leader, _, _ := threeNodes(t, l.install)
			c.write("k", "v")
			for _, name := range step.promised {
				if name == "n3" { // otherwise the leader would go on by itself
					l.answers.Store(new(refusePromises))
				}
				must(t, c.node(name).identity.Promise(keyspace.KnownLevel))
			}
			if step.level { // the leader has the entry, and cannot commit it
				c.isolate(leader, true)
				ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
				defer cancel()
				_ = leader.levels.commit(ctx, leader.group.instance(), leader.group.LeaderTerm(), keyspace.KnownLevel)
			}
			nodes := c.running()
			for _, n := range nodes {
				c.kill(n)
			}
			l.held.Store("")
			l.answers.Store(nil)
			c.mustStart(nodes[0].id, nodes[0].peerAddr, 3)
			c.restart(nodes[1])
			c.restart(nodes[2])
			if step.promised == nil {
				c.finalize()
			}
			c.awaitLevel()
			for _, n := range c.running() {
				c.awaitValue(n, "k", "v")
			}
		})
	}
}

func TestRestoredDirectoryHasTheLevelOfItsBackup(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		c, n := oneNode(t, holding("").install)
		c.awaitLevel()
		backup := filepath.Join(t.TempDir(), "backup")
		_, err := n.group.store.Backup(t.Context(), backup)
		must(t, err)
		c.kill(n)
		_, err = new(datadir.Computer).Restore(t.Context(), backup, filepath.Join(c.dir, "r1"), "r1")
		must(t, err)
		identity, err := datadir.OpenIdentity(vfs.OS(), filepath.Join(c.dir, "r1"), "r1")
		must(t, err)
		if format := identity.Get().Format; format != keyspace.KnownLevel {
			t.Errorf("the directory has format %d, so an older version would start there", format)
		}
		if err := identity.Promise(keyspace.KnownLevel + 1); !errors.Is(err, datadir.ErrRefused) {
			t.Errorf("data of a later level: %v", err)
		}
	})
}
