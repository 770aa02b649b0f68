package cluster

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/raftcask/raftcask/cluster/datadir"
	"github.com/raftcask/raftcask/cluster/internal/clustertest"
)

func TestThreeNodes(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		c, leader, follower, dead := threeNodes(t, nil)
		c.spread("a")
		if err := tryPut(follower, "b", "1"); !errors.Is(err, ErrNotLeader) {
			t.Errorf("a follower answers %v, want ErrNotLeader", err)
		}
		if err := follower.group.ConfirmLeader(t.Context()); !errors.Is(err, ErrNotLeader) {
			t.Errorf("a follower confirms with %v, want ErrNotLeader", err)
		}
		if id, peer, resp, ok := follower.group.Leader(); !ok || id != leader.ID() || peer != leader.ID()+"@"+leader.peerAddr || resp != leader.id+":7379" {
			t.Errorf("the follower knows leader %s %s %s %v", id, peer, resp, ok)
		}
		c.kill(dead)
		st := follower.ClusterStatus(t.Context())
		if st.Leader != leader.id || st.ClusterID != leader.ClusterID() || len(st.Nodes) != 3 {
			t.Errorf("cluster status: %+v", st)
		}
		roles := map[string]Role{leader.id: RoleLeader, follower.id: RoleFollower, dead.id: RoleUnreachable}
		for _, n := range st.Nodes {
			if n.Role != roles[n.ID] || n.Role != RoleUnreachable && (n.HTTPAddr != n.ID+":8379" || n.Keys != 1 || n.Applied == 0 || n.Term == 0 || !n.Ready) {
				t.Errorf("status of %s: %+v", n.ID, n)
			}
		}
	})
}

// TestPeersOfAnOlderVersionAreFound: an older version stored only the gossip addresses of its
// peers. They must be enough for a member that starts without --join.
func TestPeersOfAnOlderVersionAreFound(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		c, a, b, old := threeNodes(t, nil)
		c.kill(old)
		peers := fmt.Sprintf("[%q,%q]", a.GossipAddr(), b.GossipAddr())
		must(t, os.WriteFile(filepath.Join(c.dir, old.id, datadir.PeersFile), []byte(peers), 0o600))
		c.write("after", "1")
		back := c.mustStart(old.id, "", 0) // nobody knows its new address
		c.awaitValue(back, "after", "1")
	})
}

// TestWipedNodeTakesItsPlaceOnceTheOldOneIsRemoved: an emptied machine starts under its old name,
// because its unit file contains that name.
func TestWipedNodeTakesItsPlaceOnceTheOldOneIsRemoved(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		c, leader, victim, _ := threeNodes(t, nil)
		c.write("a", "1")
		c.kill(victim)
		must(t, os.RemoveAll(filepath.Join(c.dir, victim.id)))
		back := c.mustStart(victim.id, victim.peerAddr, 3, leader.GossipAddr())
		back.awaitReason(t, "raftcask cluster remove "+victim.id)
		if back.ClusterID() != "" || back.group.instance().raft.LastIndex() != 0 {
			t.Error("the wiped node takes part")
		}
		if r := leader.must(t, AdminRequest{Op: AdminRemove, Node: victim.id}); !strings.Contains(r.Message, "takes its place") {
			t.Errorf("the leader says %q", r.Message)
		}
		c.awaitReady(back)
		c.awaitValue(back, "a", "1")
		leader.mustRefuse(t, AdminRequest{Op: AdminRemove, Node: victim.id}, "to remove that one too, name it "+back.ID())
	})
}

func TestForeignNodesAreRejected(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		c := newTestCluster(t, nil)
		a := c.mustStart("a", "", 1)
		b := c.mustStart("b", "", 1)
		c.awaitReady(a, b)
		if a.ClusterID() == b.ClusterID() {
			t.Fatal("two nodes founded the same cluster")
		}
		if err := b.gossip.Join([]string{a.GossipAddr()}); err == nil {
			t.Error("gossip of two clusters joined")
		}
		// A node without a cluster talks to both, and must not bring them together.
		x := c.mustStart("x", "", 0, a.GossipAddr(), b.GossipAddr())
		c.awaitReady(x)
		for _, n := range []*testNode{a, b} {
			for _, m := range n.addrs.Alive() {
				if name := datadir.NameOf(m.ID); name == "a" || name == "b" {
					t.Errorf("%s sees %s", n.id, m.ID)
				}
			}
		}
	})
}

// TestSwappedDataIsRefused: an operator who copies files by hand may swap the data of two nodes, or
// only their logs. The other node's log may lack writes that this node has acknowledged.
func TestSwappedDataIsRefused(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		c := newTestCluster(t, nil)
		nodes := c.three()
		a, b := nodes[0], nodes[1]
		c.kill(a)
		c.kill(b)
		for _, part := range []string{"groups", filepath.Join("groups", "0000", "cask")} {
			swap := func() {
				x, y := filepath.Join(c.dir, a.id, part), filepath.Join(c.dir, b.id, part)
				must(t, errors.Join(os.Rename(x, x+"-"), os.Rename(y, x), os.Rename(x+"-", y)))
			}
			swap()
			for _, n := range []*testNode{a, b} {
				if _, err := c.start(n.id, n.peerAddr, 3); !errors.Is(err, ErrIdentity) || !strings.Contains(err.Error(), "put ") {
					t.Errorf("%s with the %s of the other: %v", n.id, part, err)
				}
			}
			swap()
		}
		c.awaitReady(c.mustStart(a.id, a.peerAddr, 3), c.mustStart(b.id, b.peerAddr, 3))
	})
}
