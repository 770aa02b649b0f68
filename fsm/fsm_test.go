package fsm

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/raftcask/raftcask/bitcask/engine"
	"github.com/raftcask/raftcask/internal/sys/vfs"
)

type node struct {
	store     *engine.Store
	log       *LogStore
	fsm       *FSM
	snapshots *SnapshotStore
}

func open(t *testing.T, dir string) *node { return openOn(t, nil, dir) }

func openOn(t *testing.T, fs vfs.FS, dir string) *node {
	t.Helper()
	quiet := slog.New(slog.DiscardHandler)
	store, err := engine.Open(dir, &engine.Options{Replicated: true, SegmentBytes: 4096, FS: fs, Logger: quiet})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = store.Close() })
	logs := NewLogStore(store)
	return &node{store, logs, New(store, quiet), NewSnapshotStore(logs)}
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// command returns an entry that sets key to value. The parameter valid is the term in which the
// entry was evaluated.
func command(index, term, valid uint64, key, value string) *raft.Log {
	var b engine.Batch
	b.Reset(valid, 0)
	_ = b.Put([]byte(key), []byte(value), 0)
	return &raft.Log{Index: index, Term: term, Type: raft.LogCommand, Data: b.Detach()}
}

// fill stores and applies entries. The parameters are the first and the last index.
func (n *node) fill(t testing.TB, from, last uint64) {
	t.Helper()
	for i := from; i <= last; i++ {
		n.apply(t, command(i, 1, 1, fmt.Sprint("k", i%10), fmt.Sprint("v", i)))
	}
}

func (n *node) apply(t testing.TB, log *raft.Log) {
	t.Helper()
	must(t, n.log.StoreLog(log))
	if r := n.fsm.Apply(log); r != nil {
		t.Fatalf("apply %d: %v", log.Index, r)
	}
}

func TestLogIsCutAtBothEnds(t *testing.T) {
	n := open(t, t.TempDir())
	n.fill(t, 1, 50)
	for i := uint64(51); i <= 60; i++ {
		must(t, n.log.StoreLog(command(i, 1, 1, "tail", "x")))
	}
	n.log.forget(30)                   // compaction
	must(t, n.log.DeleteRange(55, 60)) // a conflict
	if first, last := n.store.FirstIndex(), n.store.LastIndex(); first != 31 || last != 54 {
		t.Fatalf("the log is %d to %d, should be 31 to 54", first, last)
	}
	var log raft.Log
	for _, gone := range []uint64{30, 55} {
		if err := n.log.GetLog(gone, &log); !errors.Is(err, raft.ErrLogNotFound) {
			t.Errorf("entry %d: %v", gone, err)
		}
	}
	must(t, n.log.StoreLog(command(55, 2, 2, "tail", "other leader's")))
	must(t, n.log.GetLog(55, &log))
	if log.Term != 2 {
		t.Errorf("entry 55 is of term %d", log.Term)
	}
	n.mustHave(t, "k0", "v50")
}

// mustHave checks the value of a key.
func (n *node) mustHave(t *testing.T, key, want string) {
	t.Helper()
	if v, err := n.store.Get([]byte(key)); err != nil || string(v) != want {
		t.Errorf("%s is %q, %v; want %q", key, v, err, want)
	}
}

// TestStoreLogsAgainAfterAFailureReplaces: raft retries from the index that it thinks failed,
// although the first attempt may have left entries behind.
func TestStoreLogsAgainAfterAFailureReplaces(t *testing.T) {
	n := open(t, t.TempDir())
	n.fill(t, 1, 3)
	must(t, n.log.StoreLogs([]*raft.Log{command(4, 1, 1, "a", "lost"), command(5, 1, 1, "a", "lost")}))
	again := command(4, 2, 2, "a", "kept")
	must(t, n.log.StoreLog(again))
	if last := n.store.LastIndex(); last != 4 {
		t.Errorf("the log ends at %d, should at 4", last)
	}
	n.fsm.Apply(again)
	n.mustHave(t, "a", "kept")
}

func TestEntryOfAnotherTermIsToldNotApplied(t *testing.T) {
	n := open(t, t.TempDir())
	logs := []*raft.Log{
		command(1, 3, 3, "a", "good"), command(2, 3, 2, "a", "stale"),
		{Index: 3, Term: 3, Type: raft.LogConfiguration, Data: []byte("servers")},
	}
	must(t, n.log.StoreLogs(logs))
	r := n.fsm.ApplyBatch(logs)
	if len(r) != 3 || r[0] != nil || !errors.Is(r[1].(error), ErrStaleTerm) || r[2] != nil {
		t.Fatalf("responses are %v", r)
	}
	for range 2 {
		if v, _ := n.store.Get([]byte("a")); string(v) != "good" || n.fsm.AppliedIndex() != 3 {
			t.Fatalf("a is %q at entry %d", v, n.fsm.AppliedIndex())
		}
		if r := n.fsm.Apply(logs[0]); r != nil { // raft applies entries again after a restart
			t.Fatalf("applying again gave %v", r)
		}
	}
}

// takeSnapshot takes a snapshot up to an entry, which may be a barrier that the state machine never
// sees.
func (n *node) takeSnapshot(t testing.TB, index uint64) {
	t.Helper()
	must(t, n.store.Commit(index))
	must(t, n.snapshots.Begin(raft.Configuration{Servers: []raft.Server{{ID: "n1", Address: "a:1"}}}))
}

// send streams the newest snapshot to another node, which adopts it, as InstallSnapshot does.
func send(t *testing.T, from, to *node, meanwhile ...func([]byte)) error {
	t.Helper()
	arrived, err := deliver(t, from, to, meanwhile...)
	if err != nil {
		return err
	}
	return to.fsm.Restore(arrived)
}

// deliver streams the newest snapshot to another node. When it has read half of the stream, it
// passes that half to the functions from the caller.
func deliver(t *testing.T, from, to *node, meanwhile ...func([]byte)) (io.ReadCloser, error) {
	t.Helper()
	meta, src, err := from.snapshots.Open(from.newestID(t))
	must(t, err)
	data, err := io.ReadAll(io.LimitReader(src, meta.Size/2))
	must(t, err)
	for _, do := range meanwhile {
		do(data)
	}
	rest, err := io.ReadAll(src)
	must(t, err)
	must(t, src.Close())
	if data = append(data, rest...); int64(len(data)) != meta.Size {
		t.Fatalf("the stream has %d bytes, Size said %d", len(data), meta.Size)
	}
	sink, err := to.snapshots.Create(meta.Version, meta.Index, meta.Term, meta.Configuration, meta.ConfigurationIndex, nil)
	must(t, err)
	if _, err := sink.(io.ReaderFrom).ReadFrom(bytes.NewReader(data)); err != nil {
		must(t, sink.Cancel())
		return nil, err
	}
	if err := sink.Close(); err != nil {
		return nil, err
	}
	if list, _ := to.snapshots.List(); len(list) != 0 && list[0].ID == sink.ID() {
		t.Fatal("a snapshot that was not restored yet is listed: a crash now would skip entries")
	}
	_, arrived, err := to.snapshots.Open(sink.ID())
	must(t, err)
	return arrived, nil
}

func TestSnapshotBringsAFollowerUp(t *testing.T) {
	leader, dir := open(t, t.TempDir()), t.TempDir()
	leader.fill(t, 1, 200)
	must(t, leader.log.StoreLog(&raft.Log{Index: 201, Term: 1, Type: raft.LogBarrier}))
	leader.takeSnapshot(t, 201) // raft counts the barrier, the FSM never saw it
	leader.log.forget(201)
	follower := open(t, dir)
	follower.fill(t, 1, 5)
	must(t, follower.log.StoreLog(command(6, 1, 1, "k1", "uncommitted")))
	if err := send(t, leader, follower, func(b []byte) { b[len(b)/2] ^= 1 }); err == nil {
		t.Fatal("a damaged stream was adopted")
	}
	follower.mustHave(t, "k5", "v5")
	must(t, send(t, leader, follower))
	for range 2 {
		for i := 191; i <= 200; i++ {
			follower.mustHave(t, fmt.Sprint("k", i%10), fmt.Sprint("v", i))
		}
		list, err := follower.snapshots.List()
		must(t, err)
		if len(list) != 1 || list[0].Index != 201 || len(list[0].Configuration.Servers) != 1 {
			t.Fatalf("the follower lists %+v", list)
		}
		if err := follower.log.GetLog(6, new(raft.Log)); !errors.Is(err, raft.ErrLogNotFound) {
			t.Fatalf("an entry from before the snapshot is still served: %v", err)
		}
		must(t, follower.store.Close())
		follower = open(t, dir)
	}
	next := command(202, 2, 2, "k1", "after")
	follower.apply(t, next)
}

func TestEntryThatNamesTheClusterIsTold(t *testing.T) {
	n := open(t, t.TempDir())
	var told []string
	n.fsm.OnClusterID = func(index, term uint64, id string) { told = append(told, fmt.Sprint(index, term, id)) }
	n.fill(t, 1, 2)
	log := ClusterEntry(4, "c1")
	log.Index, log.Term = 3, 4
	must(t, n.log.StoreLog(&log))
	n.log.cache = logCache{} // as after a restart
	stored := new(raft.Log)
	must(t, n.log.GetLog(3, stored))
	if r := n.fsm.Apply(stored); r != nil {
		t.Fatal(r)
	}
	if len(told) != 1 || told[0] != "3 4c1" {
		t.Errorf("told %q", told)
	}
	if n.store.Len() != 2 {
		t.Errorf("%d keys", n.store.Len())
	}
}

// TestEntryThatNoStoreTakesIsRefusedAtOnce: otherwise raft would be asked to store it again and
// again.
func TestEntryThatNoStoreTakesIsRefusedAtOnce(t *testing.T) {
	for data, refused := range map[string]bool{"no batch": true, string(command(1, 1, 1, "k", "v").Data): false} {
		err := CheckRequest(&raft.AppendEntriesRequest{Term: 1, Entries: []*raft.Log{{Index: 1, Term: 1, Data: []byte(data)}}})
		if refused != (err != nil) {
			t.Errorf("an entry with the data %q: %v", data, err)
		}
	}
}

// A leader may read entries while its log is compacted. For the last entry of its snapshot, the log
// then returns only the index and the term. No node may store this as an entry.
func TestEndOfASnapshotIsNoEntry(t *testing.T) {
	n := open(t, t.TempDir())
	n.fill(t, 1, 10)
	n.takeSnapshot(t, 10)
	n.log.forget(10)
	n.log.cache = logCache{} // as after a restart
	end := new(raft.Log)
	must(t, n.log.GetLog(10, end))
	if end.Index != 10 || end.Term != 1 {
		t.Errorf("the snapshot ends at entry 10 of term 1, the log says %d of term %d", end.Index, end.Term)
	}
	if err := n.log.CheckEntries(1, []*raft.Log{end}); err == nil {
		t.Error("it may be replicated")
	}
	end.Index = 11
	if err := n.log.StoreLog(end); err == nil {
		t.Error("it was stored as an entry")
	}
}
