package cluster

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/raftcask/raftcask/cluster/internal/clustertest"
)

// aloneAsInServe does what the settings of a server do.
func aloneAsInServe(cfg *Config) { cfg.Alone = cfg.BootstrapExpect == 1 }

func TestNodeWithoutJoinAdmitsNobodyUntilItHasJoin(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		c := newTestCluster(t, aloneAsInServe)
		log := c.keepLog()
		n1 := c.mustStart("n1", "", 1)
		c.write("lock", "ada")
		n2 := c.mustStart("n2", "", 0, n1.GossipAddr())
		n2.awaitReason(t, "restart n1 with --join "+n2.GossipAddr())
		time.Sleep(10 * time.Second)
		if got := strings.Count(log.String(), `level=WARN msg="a node wants to join, and is refused"`); got != 1 || n2.ClusterID() != "" {
			t.Fatalf("n1 has warned %d times, and n2 is in the cluster %q", got, n2.ClusterID())
		}

		c.kill(n1)
		n1 = c.mustStart("n1", "", 1) // a node that it has refused is no member
		c.awaitReady(n1)
		c.kill(n1)
		c.mustStart("n1", "", 0, n2.GossipAddr())
		c.awaitValue(n2, "lock", "ada")
	})
}

func TestMemberDoesNotStartWithoutJoin(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		c, leader, a, b := threeNodes(t, aloneAsInServe)
		c.write("lock", "ada")
		c.awaitValue(a, "lock", "ada")
		time.Sleep(time.Second) // it saves the addresses
		c.kill(a)
		_, err := c.start(a.id, "", 1)
		if !errors.Is(err, ErrIdentity) {
			t.Fatalf("the start has returned %v", err)
		}
		_, join, _ := strings.Cut(err.Error(), "start it with --join ")
		if !strings.Contains(join, leader.GossipAddr()) || !strings.Contains(join, b.GossipAddr()) {
			t.Fatalf("the error lacks an address: %v", err)
		}
		c.write("lock", "bob")
		c.awaitValue(c.mustStart(a.id, "", 0, strings.Split(join, ",")...), "lock", "bob")
	})
}

// The node has met a cluster before it could create its own.
func TestNodeWithoutJoinEntersNoCluster(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		c := newTestCluster(t, func(cfg *Config) { cfg.Alone = cfg.NodeID == "n2" })
		n1 := c.mustStart("n1", "", 1)
		c.awaitReady(n1)
		n2 := c.mustStart("n2", "", 0, n1.GossipAddr())
		n2.awaitReason(t, "restart n2 with --join "+n1.GossipAddr())
		if servers := n1.group.servers(); len(servers) != 1 {
			t.Errorf("the members are %v", servers)
		}
	})
}

// No watermark exposes the copy, which would otherwise go into quarantine.
func TestCopyFromBeforeTheClusterGrewStopsWithoutJoin(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		c := newTestCluster(t, func(cfg *Config) {
			aloneAsInServe(cfg)
			hideWatermarksOfN1(cfg)
		})
		n1 := c.mustStart("n1", "", 1)
		c.write("lock", "ada")
		c.kill(n1)
		must(t, os.CopyFS(filepath.Join(c.dir, "n1+copy"), os.DirFS(filepath.Join(c.dir, "n1"))))

		n1 = c.mustStart("n1", "", 0)
		others := []*testNode{c.mustStart("n2", "", 0, n1.GossipAddr()), c.mustStart("n3", "", 0, n1.GossipAddr())}
		clustertest.While(t, "the others do not vote", func() bool { return n1.Members(t.Context()).Voters < 3 })
		c.awaitReady(others...)
		c.kill(n1)
		c.writeWithout(n1, "lock", "bob")
		c.mustStart("n1+copy", n1.peerAddr, 1, others[0].GossipAddr()).awaitEnd(t, ErrIdentity)
	})
}
