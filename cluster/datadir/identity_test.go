package datadir

import (
	"errors"
	"math/rand/v2"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/sys/vfs"
	"github.com/raftcask/raftcask/internal/sys/vfs/simdisk"
)

func mustIdentity(t *testing.T, fs vfs.FS, want string) *IdentityStore {
	t.Helper()
	s, err := OpenIdentity(fs, "data", want)
	must(t, err)
	return s
}

func TestIdentityIsKept(t *testing.T) {
	fs := simdisk.NewMem()
	s := mustIdentity(t, fs, "")
	id := s.Get().ID
	if id == "" {
		t.Fatal("no id was generated")
	}
	set := &BootstrapSet{ClusterID: "c1", Members: []BootstrapMember{{"a"}}}
	must(t, s.Update(func(id *Identity) error { id.Prepared, id.Never = set, []string{"x"}; return nil }))
	if err := s.Update(func(id *Identity) error { id.ClusterID = "lost"; return errors.New("no") }); err == nil {
		t.Error("the error of a change is lost")
	}
	s.fs = simdisk.NewFaulty(fs, func(simdisk.Op) *simdisk.Fault { return &simdisk.Fault{Err: syscall.ENOSPC} })
	if err := s.Update(func(id *Identity) error { id.ClusterID = "lost"; return nil }); err == nil || s.Get().ClusterID != "" {
		t.Errorf("on a full disk it joined cluster %q: %v", s.Get().ClusterID, err)
	}
	s.fs = fs
	again := mustIdentity(t, fs, id).Get()
	if again.ID != id || again.ClusterID != "" || again.Prepared.ClusterID != "c1" || again.Never[0] != "x" {
		t.Errorf("read back: %+v", again)
	}
}

func TestEachDirectoryHasAnIDOfItsOwn(t *testing.T) {
	first, second := mustIdentity(t, simdisk.NewMem(), "n1").Get(), mustIdentity(t, simdisk.NewMem(), "n1").Get()
	if first.ID == second.ID || first.Name != "n1" || NameOf(first.ID) != "n1" || NameOf(second.ID) != "n1" {
		t.Errorf("two directories of n1 have the ids %q and %q", first.ID, second.ID)
	}
	old := simdisk.NewMem() // a directory of an old version, in which raft knows the node by its name
	must(t, errors.Join(vfs.MakeDir(old, "data"), vfs.WriteFileAtomic(old, "data", IdentityFile, []byte(`{"node_id":"n1","cluster_id":"c"}`))))
	if got := mustIdentity(t, old, "n1").Get(); got.ID != "n1" || got.ClusterID != "c" {
		t.Errorf("a directory of an older version: %+v", got)
	}
}

func TestIdentityOfAnotherNodeIsRefused(t *testing.T) {
	fs := simdisk.NewMem()
	mustIdentity(t, fs, "n1")
	_, err := OpenIdentity(fs, "data", "n2")
	if !errors.Is(err, ErrRefused) || !strings.Contains(err.Error(), "n1") {
		t.Errorf("got %v", err)
	}
	for _, bad := range []string{"a b", "x/y", strings.Repeat("x", 65), "ä"} {
		if _, err := OpenIdentity(simdisk.NewMem(), "data", bad); !errors.Is(err, ErrConfig) {
			t.Errorf("id %q: %v", bad, err)
		}
	}
}

func TestDataWithoutIdentityIsRefused(t *testing.T) {
	fs := simdisk.NewMem()
	must(t, fs.MkdirAll(Group("data")))
	must(t, vfs.WriteFileSync(fs, filepath.Join(Group("data"), "raft.db"), nil))
	if _, err := OpenIdentity(fs, "data", "n1"); !errors.Is(err, ErrRefused) {
		t.Errorf("got %v, want errRefused", err)
	}
	for what, text := range map[string]string{"damaged": "{", "written by a newer version": `{"format":999,"node_id":"n1"}`} {
		must(t, vfs.WriteFileAtomic(fs, "data", IdentityFile, []byte(text)))
		if _, err := OpenIdentity(fs, "data", "n1"); !errors.Is(err, ErrRefused) {
			t.Errorf("%s: got %v, want errRefused", what, err)
		}
	}
}

// TestCrashLeavesTheOldIdentityOrTheNew crashes at every operation of an update.
func TestCrashLeavesTheOldIdentityOrTheNew(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	for crashAt := 1; ; crashAt++ {
		mem := simdisk.NewMem()
		mustIdentity(t, mem, "n1")
		ops := 0
		var crashed *simdisk.Mem
		faulty := simdisk.NewFaulty(mem, func(simdisk.Op) *simdisk.Fault {
			if ops++; ops == crashAt {
				crashed = mem.CrashClone(rng)
			}
			return nil
		})
		s := mustIdentity(t, faulty, "n1")
		err := s.Update(func(id *Identity) error { id.ClusterID = "c1"; return nil })
		must(t, err)
		if crashed == nil {
			if got := mustIdentity(t, mem.CrashClone(rng), "n1").Get().ClusterID; got != "c1" {
				t.Errorf("the update was lost: cluster id %q", got)
			}
			return
		}
		if got := mustIdentity(t, crashed, "n1").Get(); got.Name != "n1" || (got.ClusterID != "" && got.ClusterID != "c1") {
			t.Errorf("crash at operation %d leaves %+v", crashAt, got)
		}
	}
}

// TestIdentityInUseSurvivesAPowerCut: the previous process changed the identity, and was killed
// before the directory was synced, or after that sync had failed. The present process uses the new
// identity, so a power cut must not bring back the old one.
func TestIdentityInUseSurvivesAPowerCut(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 2))
	for _, failed := range []bool{false, true} {
		mem := simdisk.NewMem()
		s := mustIdentity(t, mem, "n1")
		s.fs = simdisk.NewFaulty(mem, func(op simdisk.Op) *simdisk.Fault {
			if op.Kind != simdisk.OpSyncDir {
				return nil
			}
			if failed {
				mem.FailSync(op.Name)
			}
			return &simdisk.Fault{Err: syscall.EIO}
		})
		if err := s.Update(func(id *Identity) error { id.ClusterID = "c1"; return nil }); !errors.Is(err, syscall.EIO) {
			t.Fatalf("the sync of the directory: %v", err)
		}
		used := mustIdentity(t, mem, "n1").Get().ClusterID
		for range 20 { // a power cut takes each unsynced change with a probability of one half
			if got := mustIdentity(t, mem.CrashClone(rng), "n1").Get().ClusterID; got != used {
				t.Fatalf("failed sync: %v; the node was in cluster %q, and after a power cut it is in %q", failed, used, got)
			}
		}
	}
}

// TestNodeWhoseFirstStartFailedSurvivesAPowerCut: the first start could not sync the name of the
// data directory. The second start succeeds, so a power cut must not take the directory.
func TestHangingWriteOfTheIdentityHoldsUpNoReader(t *testing.T) {
	var s *IdentityStore
	syncs := 0
	s = mustIdentity(t, simdisk.NewFaulty(simdisk.NewMem(), func(op simdisk.Op) *simdisk.Fault {
		if s == nil || op.Kind != simdisk.OpSync {
			return nil
		}
		syncs++
		read := make(chan Identity, 1)
		go func() { read <- s.Get() }()
		select {
		case id := <-read:
			if id.Joined {
				t.Error("a reader sees what is not on disk yet")
			}
		case <-time.After(time.Minute):
			t.Error("a reader waits for the disk")
		}
		return nil
	}), "a")
	must(t, s.Update(func(id *Identity) error { id.Joined = true; return nil }))
	if syncs == 0 || !s.Get().Joined {
		t.Fatalf("after %d syncs, the identity is %+v", syncs, s.Get())
	}
}

func TestNodeWhoseFirstStartFailedSurvivesAPowerCut(t *testing.T) {
	mem, rng := simdisk.NewMem(), rand.New(rand.NewPCG(1, 2))
	broken := simdisk.NewFaulty(mem, func(op simdisk.Op) *simdisk.Fault {
		if op.Kind != simdisk.OpSyncDir {
			return nil
		}
		mem.FailSync(op.Name)
		return &simdisk.Fault{Err: syscall.EIO}
	})
	if _, err := OpenIdentity(broken, "data", "n1"); !errors.Is(err, syscall.EIO) {
		t.Fatalf("the first start: %v", err)
	}
	id := mustIdentity(t, mem, "n1").Get().ID
	must(t, mem.SyncDir(".")) // as the engine does when it creates a store
	for range 20 {
		if got := mustIdentity(t, mem.CrashClone(rng), "n1").Get().ID; got != id {
			t.Fatalf("the node was %s, and after a power cut it is %s", id, got)
		}
	}
}

func TestStartCheckRefusesWhatWasLost(t *testing.T) {
	good := startState{applied: 50, appliedTerm: 3, first: 10, last: 60, lastTerm: 4, atApplied: 3, snapshot: 20, snapshotApplied: 18, term: 5, started: true}
	with := func(change func(st *startState)) startState {
		st := good
		change(&st)
		return st
	}
	for name, c := range map[string]struct {
		state startState
		want  string // part of the error; empty if the node starts
	}{
		"all there":                  {good, ""},
		"new node":                   {startState{}, ""},
		"new node that has voted":    {startState{term: 7}, ""},
		"only a snapshot":            {startState{applied: 20, appliedTerm: 3, snapshot: 20, term: 5, started: true}, ""},
		"snapshot at a barrier":      {startState{applied: 18, appliedTerm: 3, snapshot: 20, snapshotApplied: 18, term: 5, started: true}, ""},
		"log lost":                   {startState{term: 5, started: true}, "they were lost"},
		"everything but identity":    {startState{started: true}, "they were lost"},
		"raft.db lost":               {with(func(st *startState) { st.term = 0 }), "votes"},
		"raft.db of a backup":        {with(func(st *startState) { st.term = 3 }), "older than the log"},
		"end of the log lost":        {with(func(st *startState) { st.last, st.atApplied = 40, 0 }), "end of the log"},
		"engine behind the snapshot": {with(func(st *startState) { st.applied, st.atApplied = 15, 3 }), "snapshot is at"},
		"hole behind the snapshot":   {with(func(st *startState) { st.first = 22 }), "missing"},
		"no beginning":               {with(func(st *startState) { st.snapshot = 0 }), "missing"},
		"another log":                {with(func(st *startState) { st.atApplied = 2 }), "holds one of term"},
	} {
		err := c.state.check()
		if c.want == "" && err != nil || c.want != "" && (!errors.Is(err, ErrRefused) || !strings.Contains(err.Error(), c.want)) {
			t.Errorf("%s: got %v, want an error with %q", name, err, c.want)
		}
	}
}

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
