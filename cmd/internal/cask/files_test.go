package cask

import (
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/raftcask/raftcask/bitcask/engine"
	"github.com/raftcask/raftcask/cluster/datadir"
	"github.com/raftcask/raftcask/cmd/internal/backup"
	"github.com/raftcask/raftcask/cmd/internal/cli"
	"github.com/raftcask/raftcask/internal/command"
)

// plant creates files, with their directories. It returns a check that they are still there.
func plant(t *testing.T, dir string, names ...string) (check func()) {
	t.Helper()
	for _, name := range names {
		must(t, os.MkdirAll(filepath.Dir(filepath.Join(dir, name)), 0o700))
		must(t, os.WriteFile(filepath.Join(dir, name), []byte(strings.Repeat("mine ", 100)), 0o600))
	}
	return func() {
		t.Helper()
		for _, name := range names {
			if _, err := os.Stat(filepath.Join(dir, name)); err != nil {
				t.Error(err)
			}
		}
	}
}

func TestNewVolumeCountsAsEmpty(t *testing.T) {
	store, backup := t.TempDir(), t.TempDir()
	closeCask(t, filledCask(t, store))
	run(t, cli.ExitDone, "backup "+store+" "+backup)
	fixtures := []string{"lost+found/#12", ".snapshot/hourly.0/MANIFEST", ".DS_Store", "._00000001.seg"}
	for _, name := range []string{"backup", "restore", "salvage"} {
		volume := t.TempDir()
		kept := plant(t, volume, fixtures...)
		run(t, cli.ExitDone, name+" "+backup+" "+volume)
		run(t, cli.ExitDone, "stats "+volume, "keys       49\n")
		kept()
	}
	node := t.TempDir()
	kept := plant(t, node, append(fixtures, "groups/0000/cask/lost+found/#12")...)
	_, err := datadir.NodeID(node, "n1")
	must(t, err)
	if _, err := new(datadir.Computer).Restore(t.Context(), t.TempDir(), node, "n1"); err == nil {
		t.Error("an empty directory was restored")
	}
	_, err = new(datadir.Computer).Restore(t.Context(), backup, node, "n1")
	must(t, err)
	kept()
}

func TestOnlyTheEnginesOwnFilesAreDeleted(t *testing.T) {
	store, backup := t.TempDir(), t.TempDir()
	closeCask(t, filledCask(t, store))
	run(t, cli.ExitDone, "backup "+store+" "+backup)
	for dir, tidy := range map[string]func(){
		backup: func() { run(t, cli.ExitDone, "backup "+store+" "+backup) },
		store:  func() { closeCask(t, filledCask(t, store)) },
	} {
		kept := plant(t, dir, "saved-00000001.seg", "._00000001.seg", "1.seg", "+0000900.seg", "00000900.seg.tmp", "x.hint", "notes.tmp",
			"old.tmp/a", "00000901.hint/a", "incoming-mail/00000001.seg", "incoming-00000902", "incoming-00000903/notes")
		leftOver := []string{"00000904.seg", "00000904.hint.tmp", "incoming-00000903/00000001.seg", "incoming-00000905/00000001.seg"}
		plant(t, dir, leftOver...)
		tidy()
		kept()
		for _, name := range append(leftOver, "incoming-00000905") {
			if _, err := os.Stat(filepath.Join(dir, name)); err == nil {
				t.Errorf("%s is still in %s", name, dir)
			}
		}
	}
}

func TestDataAndBackupsAreForTheirOwnerOnly(t *testing.T) {
	node, _ := clusterOfOne(t)
	backup := filepath.Join(t.TempDir(), "backup")
	if _, _, stderr := raftcask(t, "backup "+node+" "+backup); strings.Contains(stderr, "chmod") {
		t.Error(stderr)
	}
	for _, dir := range []string{node, backup} {
		must(t, filepath.Walk(dir, func(name string, info fs.FileInfo, err error) error {
			if err == nil && info.Mode()&0o077 != 0 {
				t.Errorf("%s has mode %v", name, info.Mode())
			}
			return err
		}))
	}
	generations, err := filepath.Glob(filepath.Join(backup, "base-*"))
	must(t, err)
	must(t, os.Chmod(generations[0], 0o755))
	segments, err := filepath.Glob(filepath.Join(generations[0], "*.seg"))
	must(t, errors.Join(err, os.Chmod(segments[0], 0o644)))
	must(t, os.Chmod(backup, 0o755))
	_, _, stderr := raftcask(t, "backup "+node+" "+backup)
	info, err := os.Stat(backup)
	must(t, err)
	if info.Mode().Perm() != 0o700 || strings.Contains(stderr, "chmod") {
		t.Errorf("an older backup that others could read has the mode %v: %q", info.Mode(), stderr)
	}
}

func TestNoDirectoryIsNamedAfterAURL(t *testing.T) {
	store, backup, here := t.TempDir(), t.TempDir(), t.TempDir()
	closeCask(t, filledCask(t, store))
	run(t, cli.ExitDone, "backup "+store+" "+backup)
	t.Chdir(here)
	for _, name := range []string{"backup ", "restore ", "salvage "} {
		for _, dst := range []string{"s3://bucket/x", "-", "host:/backups", "me@host:backups", "~/backups", "file:///tmp/x"} {
			run(t, cli.ExitUsage, name+backup+" "+dst, "DST is a local directory")
		}
	}
	run(t, cli.ExitUsage, "backup 127.0.0.1:7379 x", "address of a node")
	if made := dirState(t, here); made != "" {
		t.Errorf("made %s", made)
	}
	run(t, cli.ExitDone, "backup "+store+" 2026-01-02T03:04:05")
	run(t, cli.ExitDone, "backup "+store+" ./-")
}

// openNodeStore opens the store of a node as the node does.
func openNodeStore(t *testing.T, node string) *engine.Store {
	t.Helper()
	s, err := engine.Open(filepath.Join(datadir.Group(node), "cask"), &engine.Options{Replicated: true, Logger: slog.New(slog.DiscardHandler)})
	must(t, err)
	return s
}

func TestBackupOfAStoppedNodeSaysHowOldItIs(t *testing.T) {
	node, r := clusterOfOne(t)
	backup := t.TempDir()
	s := openNodeStore(t, node)
	var b engine.Batch
	b.Reset(r.Term, 4102444800_000)
	must(t, b.Put([]byte("k"), []byte("v"), 0))
	must(t, s.Append([]engine.Entry{{Index: r.Last + 1, Term: r.Term, Data: b.Detach()}}))
	must(t, s.Commit(r.Last+1))
	run(t, cli.ExitDone, "backup "+node+" "+backup, "last write 2100-01-01T00:00:00Z")
	must(t, s.Close())
	code, stdout, stderr := raftcask(t, "backup "+node+" "+backup+" --output json")
	if code != cli.ExitDone || !strings.Contains(stdout, "node_stopped") || !strings.Contains(stderr, "is not running") || !strings.Contains(stderr, "2100-01-01") {
		t.Errorf("exit code %d, stdout %q, stderr %q", code, stdout, stderr)
	}
	if _, _, stderr := raftcask(t, "restore "+backup+" "+t.TempDir()); !strings.Contains(stderr, "raftcask restore "+backup) {
		t.Errorf("restore of a node's backup says %q", stderr)
	}
}

// TestBarrierAtTheEndOfTheLogIsNoLostWrite: a refused change of the membership leaves an entry
// without data, which the store never commits.
func TestBarrierAtTheEndOfTheLogIsNoLostWrite(t *testing.T) {
	node, r := clusterOfOne(t)
	s := openNodeStore(t, node)
	defer closeCask(t, s)
	const barrier = 4 // raft.LogBarrier
	must(t, s.Append([]engine.Entry{{Index: r.Last + 1, Term: r.Term, Kind: barrier}}))
	run(t, cli.ExitDone, "backup "+node+" "+t.TempDir()) // run fails on any warning
	run(t, cli.ExitDone, "salvage "+node+" "+t.TempDir())
}

func TestRecoverCountsTheKeysThatClientsSee(t *testing.T) {
	store := t.TempDir()
	s := filledCask(t, store)
	must(t, s.Put(command.UsersKey, []byte("{}")))
	must(t, s.Close())
	r, err := new(datadir.Computer).Restore(t.Context(), store, filepath.Join(t.TempDir(), "my node"), "n1")
	must(t, err)
	if advice := backup.StartAdvice(r); r.Keys != 49 || !strings.Contains(advice, "my node' --join") {
		t.Errorf("%d keys, and the advice %q", r.Keys, advice)
	}
}
