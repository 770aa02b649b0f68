package cluster

import (
	"bytes"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/raftcask/raftcask/bitcask/engine"
	"github.com/raftcask/raftcask/cluster/datadir"
	"github.com/raftcask/raftcask/cluster/internal/clustertest"
)

func smallSnapshots(cfg *Config) {
	cfg.Engine.SegmentBytes = 64 << 10
	cfg.Limits.SnapshotBytes = 256 << 10
	cfg.Limits.TrailingBytes = 32 << 10
}

// fill writes a number of values, each in an entry of its own. size is the length of one value.
func fill(t *testing.T, n *testNode, prefix string, count, size int) {
	t.Helper()
	for i := range count {
		must(t, tryPut(n, fmt.Sprint(prefix, i), letters(i, size)))
	}
}

// fill writes a number of values of the given size, whichever node leads.
func (c *testCluster) fill(prefix string, count, size int) {
	c.t.Helper()
	for i := range count {
		c.write(fmt.Sprint(prefix, i), letters(i, size))
	}
}

func letters(i, size int) string { return strings.Repeat(string(rune('a'+i%26)), size) }

// TestRestartedNodeWithoutLeaderDoesNotWarnOfSnapshots: the node's log is long enough for a
// snapshot. But the node does not know yet what is committed, so it has nothing to put into a
// snapshot.
func TestRestartedNodeWithoutLeaderDoesNotWarnOfSnapshots(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		c, leader, _, _ := threeNodes(t, nil)
		c.fill("fill", 300, 1<<10)
		c.stopAll()
		log := c.keepLog()
		c.change = smallSnapshots
		n := c.mustStart(leader.id, leader.peerAddr, 3)
		must(t, n.identity.Update(func(id *datadir.Identity) error { id.Joined = false; return nil }))
		time.Sleep(4 * snapshotCheck)
		if n.identity.Get().Joined {
			t.Error("it takes itself for a member, and nobody has told it what is committed")
		}
		if have, due := n.group.store.Stats().LogBytes, n.cfg.Limits.SnapshotBytes; have < due {
			t.Fatalf("the log has %d bytes; a snapshot is due at %d", have, due)
		}
		if strings.Contains(log.String(), "snapshot") {
			t.Errorf("it says:\n%s", log)
		}
	})
}

// lockedBuffer keeps what is logged.
type lockedBuffer struct {
	mu   sync.Mutex
	text bytes.Buffer
}

func (b *lockedBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.Write(p)
}

func (b *lockedBuffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.text.String()
}

// awaitCompaction waits until a node's log begins after the given index.
func awaitCompaction(t *testing.T, n *testNode, index uint64) {
	t.Helper()
	clustertest.Until(t, 20*time.Second, func() error {
		if first := n.group.store.FirstIndex(); first <= index {
			return fmt.Errorf("the log of %s begins at %d, and should begin after %d", n.id, first, index)
		}
		return nil
	})
}

// restartAll restarts the running nodes, and returns the leader. This empties the caches of their
// logs, which would still serve entries that the logs have dropped.
func (c *testCluster) restartAll() *testNode {
	c.t.Helper()
	for _, n := range c.running() {
		c.kill(n)
		c.mustStart(n.id, n.peerAddr, 3)
	}
	c.awaitReady(c.running()...)
	return c.leader()
}

// TestRestartRightAfterAnInstall: after a node has installed a snapshot, its log is empty.
func TestRestartRightAfterAnInstall(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		c, leader, behind, _ := threeNodes(t, smallSnapshots)
		c.kill(behind)
		c.fill("k", 200, 4<<10)
		awaitCompaction(t, leader, 50)
		leader = c.restartAll()
		c.write("last", "1") // or the new leader would log the time after the snapshot
		want := leader.group.AppliedIndex()
		if _, err := leader.group.instance().snapshots.Take(false); err != nil {
			t.Fatal(err)
		}
		for range 2 {
			behind = c.startAgain(behind)[0]
			clustertest.While(t, "it lacks entries", func() bool { return behind.group.AppliedIndex() < want })
			if first := behind.group.store.FirstIndex(); first != 0 {
				t.Fatalf("its log begins at %d: the test needs an empty one", first)
			}
			c.kill(behind)
		}
		behind = c.mustStart(behind.id, behind.peerAddr, 3)
		c.write("end", "1")
		c.awaitValue(behind, "end", "1")
	})
}

// TestLogThatRaftBelievesInIsNotThere: hashicorp/raft#697. A leader that was cut off has many
// entries that the others lack. It is so far behind that it gets a snapshot, which replaces its
// log. But raft remembers the old end of the log, and refuses every AppendEntries. Without the
// watchdog, the node would get one snapshot after the other.
func TestLogThatRaftBelievesInIsNotThere(t *testing.T) {
	if testing.Short() {
		t.Skip("takes long")
	}
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		c, old, _, _ := threeNodes(t, smallSnapshots)
		s := old.group.instance()
		term := s.raft.CurrentTerm()
		c.isolate(old, true)
		// The entries go directly to raft, because the proposer would keep only two of them in flight.
		var batch engine.Batch
		for range 600 {
			batch.Reset(term, 0)
			s.raft.Apply(bytes.Clone(batch.Bytes()), 0)
		}
		end := s.raft.LastIndex()
		c.fill("new", 250, 4<<10)
		others := c.others(old)
		for _, n := range others {
			awaitCompaction(t, n, 100)
			if last := n.group.store.LastIndex(); last >= end {
				t.Fatalf("the log of the old leader ends at %d, which must be beyond %d", end, last)
			}
			c.kill(n) // its cache would still serve entries that the log has dropped
			c.mustStart(n.id, n.peerAddr, 3)
		}
		c.writeWithout(old, "new249", "last")
		c.isolate(old, false)
		c.awaitValue(old, "new249", "last")
		// New writes can also arrive in a snapshot, so the test waits until the watchdog has restarted
		// raft.
		clustertest.Until(t, time.Minute, func() error {
			restarts := old.group.Counters().Restarts.Load()
			if st := old.Status(t.Context()); restarts == 0 || st.Restarts != restarts {
				return fmt.Errorf("%d restarts, the status shows %d: if raft got out by itself, hashicorp/raft#697 is fixed", restarts, st.Restarts)
			}
			return nil
		})
		c.write("end", "1")
		c.awaitValue(old, "end", "1")
		mustRun(t, old)
	})
}

// TestLeadershipTransferThatHangs: the successor gets the message and never answers. Meanwhile the
// old leader must take a write, long before the transfer times out.
func TestLeadershipTransferThatHangs(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		c, leader, successor, _ := threeNodes(t, func(cfg *Config) { cfg.Timing.Transfer = 10 * time.Second })
		c.spread("k")
		hole := clustertest.NewTCPLayer(t, "127.0.0.1:0") // accepts, and never answers
		defer hole.Close()
		// The transfer must open a new connection. One that a heartbeat uses now would return to the pool.
		leader.conns.redirect(successor.peerAddr, hole.Addr().String())
		leader.conns.drop()
		leader.group.instance().transport.CloseStreams()
		transferred := make(chan error, 1)
		go func() { transferred <- leader.group.Transfer(t.Context(), successor.ID()) }()
		time.Sleep(200 * time.Millisecond) // until the message is on its way
		if err := tryPut(leader, "after", "1"); err != nil {
			t.Errorf("a write beside the transfer: %v", err)
		}
		if err := <-transferred; err == nil {
			t.Error("the transfer succeeded without an answer")
		}
		c.awaitValue(leader, "after", "1")
	})
}

func TestExpiredKeysAreSwept(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		_, n := oneNode(t, func(cfg *Config) { cfg.Timing.Sweep = 20 * time.Millisecond })
		errs := n.group.Propose(t.Context(), 3000, 3000*256, func(tx *Tx, i int) {
			expireAt := int64(0)
			if i%3 != 0 {
				expireAt = tx.Now() + 3_600_000
			}
			_ = tx.Put([]byte(fmt.Sprint(i)), []byte("x"), expireAt)
		})
		if errs != nil || n.group.store.CountKeys().Visible != 3000 {
			t.Fatalf("%d keys: %v", n.group.store.CountKeys().Visible, errors.Join(errs...))
		}
		n.group.clock.Reach(time.Now().Add(2 * time.Hour))
		clustertest.Until(t, time.Minute, func() error {
			if left, swept := n.group.store.CountKeys().Visible, n.group.Counters().ExpiredKeys.Load(); left != 1000 || swept != 2000 {
				return fmt.Errorf("%d keys are left, and %d were counted", left, swept)
			}
			return nil
		})
	})
}

var _ raft.StreamLayer = (*cuttableLayer)(nil)
