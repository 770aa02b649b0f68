package cluster

import (
	"bytes"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/raftcask/raftcask/bitcask/engine"
	"github.com/raftcask/raftcask/cluster/datadir"
	"github.com/raftcask/raftcask/cluster/internal/clustertest"
)

// spoil flips a bit of a value in a node's files, as a disk may.
func spoil(t *testing.T, n *testNode, value string) {
	t.Helper()
	names, _ := filepath.Glob(filepath.Join(datadir.Group(n.cfg.Dir), "cask", "*.seg"))
	for _, name := range names {
		data, err := os.ReadFile(name)
		must(t, err)
		at := bytes.Index(data, []byte(value))
		if at < 0 {
			continue
		}
		file, err := os.OpenFile(name, os.O_WRONLY, 0)
		if err == nil {
			_, err = file.WriteAt([]byte{value[0] ^ 1}, int64(at))
			err = errors.Join(err, file.Close())
		}
		must(t, err)
		return
	}
	t.Fatalf("%q is in no segment of %s", value, n.id)
}

// TestNodeWithDamageStopsUnlessItIsNeeded: while one of three nodes is away, a damaged leader goes
// on with what is intact. When the missing node is back, the leader hands over and stops.
func TestNodeWithDamageStopsUnlessItIsNeeded(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		c, leader, away, _ := threeNodes(t, nil)
		c.write("whole", "1")
		c.write("broken", "a value that the disk spoils")
		c.kill(away)
		spoilKey(t, leader, "broken", "a value that the disk spoils")
		mustGoOn(t, leader)
		if leader.group.entryDamaged(leader.group.store.LastIndex()+1, engine.ErrCorrupt) {
			t.Error("it would go on without an entry that it has not applied")
		}
		if leader.group.exceeds(0, 0) {
			t.Error("it is not fit to lead, and would keep the others from electing one who lacks something")
		}
		if v, _ := leader.local("whole"); v != "1" {
			t.Errorf("what is intact is %q", v)
		}
		c.mustStart(away.id, away.peerAddr, 3)
		leader.awaitEnd(t, engine.ErrCorrupt)
		if leader.group.IsLeader() {
			t.Error("it stopped without handing over")
		}
	})
}

// spoilKey damages the value of a key on a node, and reads the key, so that the node notices.
func spoilKey(t *testing.T, n *testNode, key, value string) {
	t.Helper()
	spoil(t, n, value)
	if _, _, _, err := n.group.ReadTx().Get([]byte(key)); !errors.Is(err, engine.ErrCorrupt) {
		t.Fatalf("%s reads the damaged value of %s as %v", n.id, key, err)
	}
}

// mustGoOn lets a damaged node check the others, and fails the test if the damaged node stops. The
// first check only notes what this node has applied. The second one counts the other nodes that
// have applied as much.
func mustGoOn(t *testing.T, n *testNode) {
	t.Helper()
	n.stopIfDamaged(t.Context())
	n.stopIfDamaged(t.Context())
	mustRun(t, n)
}

// TestOneDamagedValueOnEachOfTwoNodesStopsNeither: when the third node comes back, each of the
// damaged nodes sees that both others answer. If both stopped, nobody would lead.
func TestOneDamagedValueOnEachOfTwoNodesStopsNeither(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		c, leader, away, follower := threeNodes(t, nil)
		c.kill(away)
		c.write("a", "the first disk spoils this")
		c.write("b", "the second disk spoils this")
		c.awaitValue(follower, "b", "the second disk spoils this")
		spoilKey(t, leader, "a", "the first disk spoils this")
		spoilKey(t, follower, "b", "the second disk spoils this")
		c.awaitReady(c.mustStart(away.id, away.peerAddr, 3))
		mustGoOn(t, leader)
		mustGoOn(t, follower)
		c.write("c", "served")
		for _, st := range leader.ClusterStatus(t.Context()).Nodes {
			if says := strings.Contains(st.Problem, "damaged"); says != (st.ID != away.id) {
				t.Errorf("the status of %s is %q", st.ID, st.Problem)
			}
		}
	})
}

// TestDamagedEntryThatAReturningNodeLacksStopsNobody: two nodes cannot read an entry of their logs
// that the third one needs.
func TestDamagedEntryThatAReturningNodeLacksStopsNobody(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		c, _, away, _ := threeNodes(t, nil)
		c.kill(away)
		c.write("broken", "a value that both disks spoil")
		c.restartAll() // so that no node has the log in memory
		damaged := c.running()
		for _, n := range damaged {
			c.awaitValue(n, "broken", "a value that both disks spoil")
			spoilKey(t, n, "broken", "a value that both disks spoil")
		}
		c.mustStart(away.id, away.peerAddr, 3)
		for _, n := range damaged {
			mustGoOn(t, n)
		}
		c.write("after", "served")

		// With only the returned node, the leader commits nothing. But it hears from a majority, so it
		// goes on leading. It must still be possible to stop it.
		leader := c.leader()
		for _, n := range damaged {
			if n != leader {
				c.kill(n)
			}
		}
		c.forget(leader)
		closed := make(chan error, 1)
		go func() { closed <- leader.Close(t.Context()) }()
		select {
		case err := <-closed:
			if err != nil {
				t.Error(err)
			}
		case <-time.After(20 * time.Second):
			t.Fatalf("%s cannot be stopped", leader.id)
		}
	})
}

// TestDamagedLogEntryIsRefusedAtTheStart: the engine opens a sealed segment by its hint, without
// reading the entries. So before this was fixed, raft was the first to read the damaged entry, and
// its panic ended the process with a stack trace.
func TestDamagedLogEntryIsRefusedAtTheStart(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		c, n := oneNode(t, func(cfg *Config) { cfg.Engine.SegmentBytes = 16 << 10 })
		c.write("broken", "a value that the disk spoils")
		fill(t, n, "fill", 20, 4<<10)
		clustertest.While(t, "the first segment has no hint", func() bool {
			hints, _ := filepath.Glob(filepath.Join(datadir.Group(n.cfg.Dir), "cask", "*1.hint"))
			return len(hints) == 0
		})
		c.kill(n)
		spoil(t, n, "a value that the disk spoils")
		if _, err := c.start(n.id, n.peerAddr, 1); !errors.Is(err, engine.ErrCorrupt) || !strings.Contains(err.Error(), "at offset") {
			t.Errorf("it starts with %v", err)
		}
	})
}
