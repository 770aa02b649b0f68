package fsm

import (
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/raftcask/raftcask/internal/sys/vfs/simdisk"
)

// TestFollowerFromASnapshotBringsUpTheNext: a follower that got its data from a snapshot may become
// the leader, and then has to send a snapshot itself.
func TestFollowerFromASnapshotBringsUpTheNext(t *testing.T) {
	first, second, third := open(t, t.TempDir()), open(t, t.TempDir()), open(t, t.TempDir())
	first.fill(t, 1, 50)
	first.takeSnapshot(t, 50)
	must(t, send(t, first, second))
	must(t, send(t, second, third)) // second sends the snapshot that it has adopted
	second.takeSnapshot(t, 50)
}

// TestSnapshotThatWasNotAdoptedIsDroppedForTheNext: a leader that gets no answer sends the snapshot
// again. Each copy is as large as the data.
func TestSnapshotThatWasNotAdoptedIsDroppedForTheNext(t *testing.T) {
	dir := t.TempDir()
	leader, follower := open(t, t.TempDir()), open(t, dir)
	leader.fill(t, 1, 50)
	leader.takeSnapshot(t, 50)
	for range 2 {
		_, err := deliver(t, leader, follower)
		must(t, err)
	}
	if left, _ := filepath.Glob(filepath.Join(dir, "incoming-*")); len(left) != 1 {
		t.Errorf("%d received snapshots are on disk, want the last one: %v", len(left), left)
	}
	follower.snapshots.Close() // called when raft ends; raft may start again in this process
	if left, _ := filepath.Glob(filepath.Join(dir, "incoming-*")); len(left) != 0 {
		t.Errorf("nobody will adopt %v", left)
	}
}

// TestSnapshotNamesTheMembersOfItsTime: the snapshot must contain the member that was added after
// the previous snapshot. It must not contain the next change, which is in the log but may never be
// committed.
func TestSnapshotNamesTheMembersOfItsTime(t *testing.T) {
	leader, follower := open(t, t.TempDir()), open(t, t.TempDir())
	leader.fill(t, 1, 10)
	leader.takeSnapshot(t, 10)
	members := raft.Configuration{Servers: []raft.Server{{ID: "a", Address: "a"}, {ID: "b", Address: "b"}}}
	added := &raft.Log{Index: 11, Term: 1, Type: raft.LogConfiguration, Data: raft.EncodeConfiguration(members)}
	must(t, leader.log.StoreLog(added))
	leader.fsm.Apply(added)
	must(t, leader.log.StoreLog(&raft.Log{Index: 12, Term: 1, Type: raft.LogConfiguration, Data: raft.EncodeConfiguration(raft.Configuration{})})) // not committed
	_, err := leader.snapshots.Take(false)
	must(t, err)
	saved, err := leader.snapshots.List()
	must(t, err)
	if s := saved[0]; s.Index != 11 || s.Term != 1 || s.ConfigurationIndex != 11 || len(s.Configuration.Servers) != 2 {
		t.Errorf("the snapshot is %+v", s)
	}
	must(t, send(t, leader, follower))
}

// TestSnapshotDoesNotReadTheWholeLog: a busy node takes a snapshot every few seconds, and keeps 128
// MiB of log.
func TestSnapshotDoesNotReadTheWholeLog(t *testing.T) {
	var reads atomic.Int64
	n := openOn(t, simdisk.NewFaulty(simdisk.NewMem(), func(op simdisk.Op) *simdisk.Fault {
		if op.Kind == simdisk.OpRead && strings.HasSuffix(op.Name, ".seg") {
			reads.Add(1)
		}
		return nil
	}), "db")
	n.fill(t, 1, 1000)
	n.takeSnapshot(t, 1000)
	n.fill(t, 1001, 1010)
	snapshots := NewSnapshotStore(NewLogStore(n.store)) // with nothing in the cache
	reads.Store(0)
	if taken, err := snapshots.Take(false); err != nil || !taken {
		t.Fatalf("taken: %t, %v", taken, err)
	}
	if got := reads.Load(); got > 100 {
		t.Errorf("a snapshot read the log %d times, and only 10 entries were new", got)
	}
}
