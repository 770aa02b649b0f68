package datadir

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/raftcask/raftcask/bitcask/engine"
	"github.com/raftcask/raftcask/cluster/internal/clustertest"
	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/sys/host"
	"github.com/raftcask/raftcask/internal/sys/vfs"
	"github.com/raftcask/raftcask/internal/sys/vfs/vfstest"
)

// TestRestoreIntoWhatOperatorsHave: the target may be missing, a link to an empty directory, or a
// volume that was just mounted.
func TestRestoreIntoWhatOperatorsHave(t *testing.T) {
	backup := clustertest.Backup(t, true)
	link := filepath.Join(t.TempDir(), "link")
	must(t, os.Symlink(t.TempDir(), link))
	dirs := map[string]func(t *testing.T) string{
		"missing": func(t *testing.T) string { return filepath.Join(t.TempDir(), "a", "b") },
		"link":    func(*testing.T) string { return link },
		"volume":  func(t *testing.T) string { return vfstest.SmallDisk(t, 64<<20) },
	}
	for name, dir := range dirs {
		t.Run(name, func(t *testing.T) {
			dir := dir(t)
			r, err := new(Computer).Restore(t.Context(), backup, dir, "r1")
			must(t, err)
			again, err := new(Computer).Inspect(dir)
			must(t, err)
			if r.Keys != 10 || r.Applied < 10+keyspace.SkippedIndexes || r.NodeID != "r1" || again.Keys != 10 || again.ClusterID != r.ClusterID || again.Interrupted || again.Term != 4 {
				t.Errorf("restored %+v, found %+v", r, again)
			}
			if older := (&Recovery{LastTerm: again.AppliedTerm, Last: again.Applied - 1}); !again.NewerThan(older) {
				t.Errorf("it has no log, and recover would prefer an older directory: %+v", again)
			}
			if _, err := new(Computer).Restore(t.Context(), backup, dir, "r1"); err == nil || !strings.Contains(err.Error(), "is not empty") {
				t.Errorf("a second time: %v", err)
			}
		})
	}
	if info, err := os.Lstat(link); err != nil || info.Mode()&os.ModeSymlink == 0 {
		t.Errorf("the link is gone: %v, %v", info, err)
	}
}

// TestSecondRestoreGivesNoRevisionAgain: a backup was restored, and a client read a revision in the
// new cluster. This cluster was lost, and the backup was restored again. Before this was fixed,
// another value then had the same revision, and the client's SET with IFREV overwrote it.
func TestSecondRestoreGivesNoRevisionAgain(t *testing.T) {
	backup := clustertest.Backup(t, true)
	var revisions []uint64
	for range 2 {
		dir := filepath.Join(t.TempDir(), "r1")
		r, err := new(Computer).Restore(t.Context(), backup, dir, "r1")
		if err != nil {
			t.Fatal(err)
		}
		revisions = append(revisions, r.Applied+1)
	}
	if revisions[0] >= revisions[1] {
		t.Errorf("the first writes of the two clusters get the revisions %d", revisions)
	}
}

// TestRestoreThatFailsLeavesNothing: after an error, the directory is as it was, and can be used
// again.
func TestRestoreThatFailsLeavesNothing(t *testing.T) {
	damaged := clustertest.Backup(t, true)
	segments, err := filepath.Glob(filepath.Join(damaged, "base-*", "*.seg"))
	if err != nil || len(segments) == 0 {
		t.Fatal(segments, err)
	}
	data, err := os.ReadFile(segments[0])
	must(t, err)
	data[len(data)/2] ^= 1
	must(t, os.WriteFile(segments[0], data, 0o600))
	for _, c := range []struct{ name, backup, id, want string }{
		{"a damaged backup", damaged, "r1", filepath.Base(segments[0])},
		{"no backup", t.TempDir(), "r1", "MANIFEST"},
		{"a bad id", clustertest.Backup(t, true), "no/id", "id"},
	} {
		empty, missing := t.TempDir(), filepath.Join(t.TempDir(), "n")
		for _, dir := range []string{empty, missing} {
			if _, err := new(Computer).Restore(t.Context(), c.backup, dir, c.id); err == nil || !strings.Contains(err.Error(), c.want) {
				t.Errorf("%s: got %v, want %q", c.name, err, c.want)
			}
		}
		if left, err := os.ReadDir(empty); err != nil || len(left) > 0 {
			t.Errorf("%s: left %v, %v", c.name, left, err)
		}
		if _, err := os.Stat(missing); !errors.Is(err, os.ErrNotExist) {
			t.Errorf("%s: the directory is there: %v", c.name, err)
		}
	}
}

// TestRestoreLeavesNoAcknowledgedWriteOut: a node was killed right after an OK, and only its store
// was left. Before this was fixed, the new cluster lacked that write, and nobody was told.
func TestRestoreLeavesNoAcknowledgedWriteOut(t *testing.T) {
	store, saved := t.TempDir(), filepath.Join(t.TempDir(), "saved")
	s, err := engine.Open(store, &engine.Options{Replicated: true})
	must(t, err)
	for i := range uint64(2) {
		var b engine.Batch
		b.Reset(3, 0)
		err := errors.Join(b.Put(fmt.Append(nil, "k", i), []byte("v"), 0), s.Append([]engine.Entry{{Index: i + 1, Term: 3, Data: b.Detach()}}))
		must(t, err)
	}
	must(t, errors.Join(s.Commit(1), s.Close()))
	if _, err := new(Computer).Restore(t.Context(), store, t.TempDir(), "r1"); !errors.Is(err, ErrRefused) || !strings.Contains(err.Error(), "cask salvage") {
		t.Errorf("a store with an entry that may have been acknowledged: %v", err)
	}
	if _, err := engine.Salvage(t.Context(), store, saved, nil); err != nil {
		t.Fatal(err)
	}
	if r, err := new(Computer).Restore(t.Context(), saved, t.TempDir(), "r1"); err != nil || r.Keys != 2 {
		t.Errorf("what was salvaged became %+v, %v", r, err)
	}
}

// TestRestoreKilledAtAnyStepFoundsNoEmptyCluster: no node starts from half a backup, and the
// restore can be repeated.
func TestRestoreKilledAtAnyStepFoundsNoEmptyCluster(t *testing.T) {
	backup, dir := clustertest.Backup(t, true), t.TempDir()
	whole := 0
	again := func(step int, dir string) {
		if r, err := new(Computer).Restore(t.Context(), backup, dir, "r2"); err != nil || r.Keys != 10 {
			t.Errorf("killed at step %d: the next restore gives %+v, %v", step, r, err)
		}
	}
	for i, dir := range clustertest.KilledAtEachStep(t, dir, func(fs vfs.FS) error {
		_, err := Computer{host.Host{FS: fs}}.restoreInto(dir, "r1", func(fs vfs.FS, to string) error { return copyStore(t.Context(), fs, backup, to) })
		return err
	}) {
		if _, err := os.Stat(filepath.Join(dir, IdentityFile)); errors.Is(err, os.ErrNotExist) {
			again(i, dir)
			continue
		}
		if _, err := NodeID(dir, "r1"); err != nil {
			if _, taken := new(Computer).Recover(dir); taken == nil {
				t.Errorf("killed at step %d: recover without the backup takes it", i)
			}
			if _, err := NodeID(dir, "r1"); err == nil || !strings.Contains(err.Error(), "repeat \"raftcask restore\"") {
				t.Errorf("killed at step %d: a start says %v", i, err)
			}
			again(i, dir)
			continue
		}
		whole++
		if r, err := new(Computer).Inspect(dir); err != nil || r.Keys != 10 || r.ClusterID == "" {
			t.Errorf("killed at step %d: a node starts from %+v, %v", i, r, err)
		}
	}
	if whole == 0 {
		t.Error("no node starts from the whole")
	}
}

// TestRemovedNodeCanBeRecovered: its data may be needed if the others are lost later.
func TestRemovedNodeCanBeRecovered(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "n1")
	if _, err := new(Computer).Restore(t.Context(), clustertest.Backup(t, true), dir, "n1"); err != nil {
		t.Fatal(err)
	}
	ids, err := OpenIdentity(vfs.OS(), dir, "n1")
	if err == nil {
		err = ids.Update(func(id *Identity) error { id.Removed = true; return nil })
	}
	must(t, err)
	if _, err := NodeID(dir, "n1"); !errors.Is(err, ErrRefused) {
		t.Errorf("a removed node starts: %v", err)
	}
	if _, err := new(Computer).Recover(dir); err != nil {
		t.Fatal(err)
	}
	if _, err := NodeID(dir, "n1"); err != nil {
		t.Errorf("it was recovered, and does not start: %v", err)
	}
}

// stalledRestore begins a restore from a pipe that delivers nothing. The result breaks the pipe,
// and waits for the restore to fail.
func stalledRestore(t *testing.T, dir string) (breakPipe func()) {
	t.Helper()
	archive, pipe := io.Pipe()
	failed := make(chan error)
	go func() {
		_, err := new(Computer).RestoreArchive(t.Context(), archive, dir, "r1")
		_ = archive.Close() // ends the write below if the restore has not read
		failed <- err
	}()
	_, err := pipe.Write([]byte("M"))
	must(t, err)
	return func() {
		must(t, pipe.Close())
		if <-failed == nil {
			t.Error("a restore of one byte has succeeded")
		}
	}
}

// TestRunningRestoreIsNotCalledInterrupted: that message tells the operator to begin anew.
func TestRunningRestoreIsNotCalledInterrupted(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "r1")
	breakPipe := stalledRestore(t, dir)
	defer breakPipe()
	if _, err := Lock(vfs.OS(), dir); !errors.Is(err, engine.ErrLocked) {
		t.Errorf("a node that starts gets %v", err)
	}
	if _, err := new(Computer).Restore(t.Context(), clustertest.Backup(t, true), dir, "r1"); !errors.Is(err, engine.ErrLocked) {
		t.Errorf("a second restore gets %v", err)
	}
}

// TestFailedRestoreLeavesTheDataOfALaterOne: the operator takes a restore for dead, removes its
// directory, and restores again.
func TestFailedRestoreLeavesTheDataOfALaterOne(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "r1")
	breakPipe := stalledRestore(t, dir)
	must(t, os.RemoveAll(dir))
	_, err := new(Computer).Restore(t.Context(), clustertest.Backup(t, true), dir, "r1")
	must(t, err)
	breakPipe()
	if r, err := new(Computer).Inspect(dir); err != nil || r.Keys != 10 {
		t.Errorf("the second restore has become %+v, %v", r, err)
	}
}
