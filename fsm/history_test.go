package fsm

import (
	"encoding/json"
	"errors"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/raftcask/raftcask/internal/data/snapshotinfo"
)

// lead adds the entries that a leader writes in a term, takes a snapshot, and compacts the log.
func (n *node) lead(t *testing.T, term uint64) {
	t.Helper()
	last, _ := n.store.Applied()
	for i := range uint64(5) {
		log := command(last+1+i, term, term, "k", "v")
		if i == 0 {
			log = &raft.Log{Index: last + 1, Term: term, Type: raft.LogNoop}
		}
		must(t, n.log.StoreLog(log))
		n.fsm.Apply(log)
	}
	n.takeSnapshot(t, last+5)
	n.log.forget(last + 5)
}

// Most nodes were restored from old copies, and compacted their logs before the last node came
// back. Before this was fixed, that node took their snapshot, and silently dropped writes that it
// had acknowledged.
func TestSnapshotOfAnotherLogIsRefused(t *testing.T) {
	for name, terms := range map[string][]uint64{"the same term": {2, 3, 4}, "other terms": {3, 4, 5}} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			restored, odd, fresh, behind := open(t, dir), open(t, t.TempDir()), open(t, t.TempDir()), open(t, t.TempDir())
			restored.lead(t, 1)
			for _, n := range []*node{odd, behind} {
				must(t, send(t, restored, n))
			}
			odd.lead(t, 2)
			for _, term := range terms {
				restored.lead(t, term)
				must(t, restored.store.Close())
				restored = open(t, dir)
			}
			var noticed *DivergedError
			odd.log.OnDiverged = func(err *DivergedError) { noticed = err }
			if _, err := deliver(t, restored, odd); !errors.As(err, new(*DivergedError)) || noticed == nil || noticed.Term != 2 {
				t.Errorf("the node that has other entries is sent the snapshot: %v; it noticed %v", err, noticed)
			}
			for _, n := range []*node{fresh, behind} {
				if _, err := deliver(t, restored, n); err != nil {
					t.Errorf("a node that has fewer entries is sent the snapshot: %v", err)
				}
			}
		})
	}
}

// TestUncommittedEntryAccusesNobody: the node that holds the entry may still replace it.
func TestUncommittedEntryAccusesNobody(t *testing.T) {
	committed, uncommitted := Point{Term: 2, Committed: true}, Point{Term: 3}
	if _, known := committed.Compare(uncommitted); known {
		t.Error("a log is said to differ because of an entry that is not committed there")
	}
	if same, known := committed.Compare(Point{Term: 3, Committed: true}); same || !known {
		t.Errorf("two committed entries of different terms: same %v, known %v", same, known)
	}
}

// Snapshots of earlier versions don't tell where terms begin. Other nodes must still accept them.
func TestSnapshotOfAnEarlierVersionIsTaken(t *testing.T) {
	leader, follower := open(t, t.TempDir()), open(t, t.TempDir())
	leader.lead(t, 1)
	must(t, send(t, leader, follower))
	leader.lead(t, 2)
	saved := leader.log.saved()
	checkpoint, err := leader.store.Checkpoint()
	must(t, err)
	info, err := json.Marshal(&snapshotinfo.Info{SnapshotMeta: saved.SnapshotMeta})
	must(t, err)
	must(t, checkpoint.Save(saved.ID, info))
	checkpoint.Release()
	if known := leader.log.terms(10); len(known) != 0 {
		t.Fatalf("the snapshot tells %v", known)
	}
	_, err = deliver(t, leader, follower)
	must(t, err)
	leader.lead(t, 3)
	if p := leader.log.Point(8); p.Start != 0 {
		t.Errorf("the leader claims to know where the term of entry 8 began: %+v", p)
	}
	_, err = deliver(t, leader, follower)
	must(t, err)
}
