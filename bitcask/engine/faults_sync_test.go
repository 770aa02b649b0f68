package engine

// After a failed sync, Linux skips the same pages or names in the next one.

import (
	"bytes"
	"fmt"
	"strings"
	"syscall"
	"testing"

	"github.com/raftcask/raftcask/internal/sys/vfs"
	"github.com/raftcask/raftcask/internal/sys/vfs/simdisk"
)

// failingSyncs is a disk on which the syncs fail that fails accepts.
func failingSyncs(mem *simdisk.Mem, fails func(name string) bool) vfs.FS {
	return simdisk.NewFaulty(mem, func(op simdisk.Op) *simdisk.Fault {
		if op.Kind != simdisk.OpSync && op.Kind != simdisk.OpSyncDir || !fails(op.Name) {
			return nil
		}
		mem.FailSync(op.Name)
		return &simdisk.Fault{Err: syscall.EIO}
	})
}

// Each sync of an incremental backup fails in turn. The next backup succeeds.
func TestBackupAfterAFailedSyncOutlivesAPowerCut(t *testing.T) {
	for n := 1; ; n++ {
		mem, left, failed := simdisk.NewMem(), 0, ""
		s := mustOpen(t, tinyOptions(failingSyncs(mem, func(name string) bool {
			if !strings.HasPrefix(name, "backup") {
				return false
			}
			if left--; left == 0 {
				failed = name
			}
			return left == 0
		})))
		must(t, s.Put([]byte("old"), []byte("v")))
		_, err := s.Backup(t.Context(), "backup")
		must(t, err)
		for i := range 3 { // they begin new segments, whose copies the next backup takes over
			must(t, s.Put(fmt.Append(nil, "new", i), bytes.Repeat([]byte("v"), 1500)))
		}
		left = n
		if _, err = s.Backup(t.Context(), "backup"); failed == "" {
			must(t, s.Close())
			return
		} else if err == nil {
			t.Errorf("the failed sync of %s goes unnoticed", failed)
		}
		_, err = s.Backup(t.Context(), "backup")
		must(t, err)
		if _, err := Restore(t.Context(), "backup", "restored", tinyOptions(mem.CrashClone(nil))); err != nil {
			t.Errorf("after a failed sync of %s, a complete backup and a power cut: %v", failed, err)
		}
		must(t, s.Close())
	}
}

func TestNewDirectoryOutlivesAFailedSyncOfItsName(t *testing.T) {
	mem, failing := simdisk.NewMem(), "stores"
	must(t, vfs.MakeDir(mem, "stores"))
	must(t, vfs.MakeDir(mem, "backups"))
	options := tinyOptions(failingSyncs(mem, func(name string) bool { return name == failing }))
	if _, err := Open("stores/new", options); err == nil {
		t.Fatal("Open has not noticed the failed sync")
	}
	failing = "backups"
	s, err := Open("stores/new", options)
	must(t, err)
	must(t, s.Put([]byte("k"), []byte("v")))
	if _, err := s.Backup(t.Context(), "backups/new"); err == nil {
		t.Fatal("Backup has not noticed the failed sync")
	}
	failing = ""
	_, err = s.Backup(t.Context(), "backups/new")
	must(t, err)
	must(t, s.Close())
	for _, dir := range []string{"stores/new", "backups/new"} {
		s, err := OpenReadOnly(dir, tinyOptions(mem.CrashClone(nil)))
		must(t, err)
		if got, err := s.Get([]byte("k")); string(got) != "v" {
			t.Errorf("after a power cut, %s has %q: %v", dir, got, err)
		}
		must(t, s.Close())
	}
}
