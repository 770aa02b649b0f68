package cluster

import (
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/raftcask/raftcask/cluster/datadir"
	"github.com/raftcask/raftcask/cluster/internal/clustertest"
	"github.com/raftcask/raftcask/internal/sys/vfs/simdisk"
)

// TestFullDisksNeedNobody: the disk is full before the log is long enough for a snapshot, and
// merges cannot free what the log holds. The node must go on without an operator.
func TestFullDisksNeedNobody(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		disk := simdisk.NewMem()
		c, n := oneNode(t, func(cfg *Config) { cfg.Engine.FS, cfg.Engine.SegmentBytes = disk, 64<<10 })
		disk.SetLimit(disk.Used() + 2<<20)
		for i := range 1000 { // four times the size of the disk
			c.write(fmt.Sprint("k", i%7), letters(i, 8<<10))
		}
		if n.group.Counters().Snapshots.Load() == 0 {
			t.Error("the disk was never full")
		}
	})
}

// TestClusterGoesOnAfterFullDisksWithoutOneNode: a leader's disk was full, so the leader had given
// up the files of its snapshot. Then all three nodes were stopped, and one never came back. The
// remaining follower needed that snapshot. raft takes a new snapshot only after it has applied an
// entry, and for this the leader needed the follower. Before this was fixed, the two never had a
// leader that could serve.
func TestClusterGoesOnAfterFullDisksWithoutOneNode(t *testing.T) {
	if testing.Short() {
		t.Skip("takes long")
	}
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		disks := map[string]*simdisk.Mem{"n1": simdisk.NewMem(), "n2": simdisk.NewMem(), "n3": simdisk.NewMem()}
		c, full, behind, lost := threeNodes(t, func(cfg *Config) {
			cfg.Engine.FS, cfg.Engine.SegmentBytes = disks[datadir.NameOf(cfg.NodeID)], 64<<10
		})
		c.write("k", "1")
		c.awaitValue(behind, "k", "1")
		c.kill(behind)
		last := behind.group.store.LastIndex()

		disk := disks[full.id]
		room := disk.Used() + 2<<20
		disk.SetLimit(room)
		clustertest.Until(t, time.Minute, func() error {
			emptied := func() bool {
				saved := full.group.store.Checkpoints()
				return len(saved) == 1 && saved[0].Emptied && full.group.store.FirstIndex() > last+1
			}
			for i := 0; i < 20 && !emptied(); i++ { // the next snapshot follows soon
				c.write("k"+strconv.Itoa(i%7), strings.Repeat("x", 8<<10))
			}
			disk.SetLimit(1) // no other snapshot finds room
			if emptied() {
				return nil
			}
			disk.SetLimit(room)
			return errors.New("the snapshot still has its files")
		})
		c.kill(lost)
		c.kill(full)
		disk.SetLimit(0)

		full = c.mustStart(full.id, full.peerAddr, 3)
		behind = c.mustStart(behind.id, behind.peerAddr, 3, full.GossipAddr())
		c.awaitReady(full, behind)
		c.write("k", "2")
		c.awaitValue(behind, "k", "2")
	})
}

// TestEntriesThatArriveDuringASnapshotEndNobody: a leader sent entries to a new node on a
// connection that the leader gave up later. The entries arrive only while the node receives a
// snapshot.
func TestEntriesThatArriveDuringASnapshotEndNobody(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		c := newTestCluster(t, nil)
		leader := c.mustStart("n1", "", 1)
		for range 9 {
			c.write("k", "1")
		}
		req, data := leader.newestSnapshot(t)
		first := new(raft.Log)
		must(t, leader.group.logs.GetLog(1, first))

		fresh := c.mustStart("n2", "", 3) // it waits for two others
		sender, to := rawTransport(t), raft.ServerID(fresh.ID())
		arriving, sending := io.Pipe()
		outcome := make(chan error, 2)
		go func() {
			outcome <- sender.InstallSnapshot(to, fresh.raftAddr(), req, &raft.InstallSnapshotResponse{}, arriving)
		}()
		if _, err := io.CopyN(sending, data, req.Size/2); err != nil {
			t.Fatal(err)
		}
		clustertest.While(t, "raft does not read the snapshot yet", func() bool { return fresh.group.term() != req.Term })
		go func() {
			outcome <- sender.AppendEntries(to, fresh.raftAddr(), &raft.AppendEntriesRequest{RPCHeader: req.RPCHeader, Term: req.Term, Entries: []*raft.Log{first}}, &raft.AppendEntriesResponse{})
		}()
		time.Sleep(100 * time.Millisecond) // now the entries wait for raft
		if _, err := io.Copy(sending, data); err != nil {
			t.Fatal(err)
		}
		_ = sending.Close() // never fails
		if err := errors.Join(<-outcome, <-outcome); err != nil {
			t.Error(err)
		}
		if err := fresh.fatal.Load(); err != nil {
			t.Errorf("the node has ended: %v", *err)
		}
		c.awaitValue(fresh, "k", "1")
	})
}

// newestSnapshot takes a snapshot on a leader. It returns the request with which the leader would
// send the snapshot, and the data.
func (n *testNode) newestSnapshot(t *testing.T) (*raft.InstallSnapshotRequest, io.Reader) {
	t.Helper()
	s := n.group.instance()
	_, err := s.snapshots.Take(false)
	must(t, err)
	saved, err := s.snapshots.List()
	must(t, err)
	meta, data, err := s.snapshots.Open(saved[0].ID)
	must(t, err)
	t.Cleanup(func() { _ = data.Close() }) // it was only read
	return &raft.InstallSnapshotRequest{
		RPCHeader: headerOf(n.ID()), SnapshotVersion: meta.Version, Term: s.raft.CurrentTerm(), LastLogIndex: meta.Index, LastLogTerm: meta.Term, Size: meta.Size,
		Configuration: raft.EncodeConfiguration(meta.Configuration), ConfigurationIndex: meta.ConfigurationIndex,
	}, data
}

// TestQuietNodeGivesBackTheDiskOfDeletedKeys: before this was fixed, the last snapshot kept the
// segments of deleted keys until the log had grown enough for the next one.
func TestQuietNodeGivesBackTheDiskOfDeletedKeys(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		disk := simdisk.NewMem()
		c, n := oneNode(t, func(cfg *Config) {
			cfg.Engine.FS, cfg.Engine.SegmentBytes = disk, 64<<10
			cfg.Limits.SnapshotBytes = 256 << 10
		})
		const keys, valueBytes = 500, 8 << 10
		for i := range keys {
			c.write(fmt.Sprint("k", i), letters(i, valueBytes))
		}
		before := disk.Used()
		must(t, errors.Join(n.group.Propose(n.ctx, 1, 0, func(tx *Tx, _ int) { _ = tx.Clear() })...)) // Clear never fails
		clustertest.While(t, "the disk is not given back", func() bool { return before-disk.Used() < keys*valueBytes*3/4 })
	})
}
