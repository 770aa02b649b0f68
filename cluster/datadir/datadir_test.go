package datadir

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/raftcask/raftcask/bitcask/engine"
	"github.com/raftcask/raftcask/internal/sys/vfs"
)

func TestDirectoryHasOneHolder(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "new", "n1")
	for range 2 { // another process can start when the first has ended
		lock, err := Lock(vfs.OS(), dir)
		must(t, err)
		if _, err := Lock(vfs.OS(), dir); !errors.Is(err, engine.ErrLocked) || !strings.Contains(err.Error(), "process ") {
			t.Errorf("second holder: %v", err)
		}
		if err := lock.Close(); err != nil {
			t.Error(err)
		}
	}
}

// TestRestoredStoreIsNotTakenForANode: a node that is started on a directory from "cask restore"
// would serve nothing of it.
func TestRestoredStoreIsNotTakenForANode(t *testing.T) {
	for _, file := range []string{"MANIFEST", "00000001.seg"} {
		dir := t.TempDir()
		must(t, os.WriteFile(filepath.Join(dir, file), nil, 0o644))
		_, locked := Lock(vfs.OS(), dir)
		_, inspected := new(Computer).Inspect(dir)
		_, recovered := new(Computer).Recover(dir)
		for _, err := range []error{locked, inspected, recovered} {
			if !errors.Is(err, ErrRefused) || !strings.Contains(err.Error(), file) || !strings.Contains(err.Error(), "backup of the engine") {
				t.Errorf("%s: got %v", file, err)
			}
		}
		if left, err := os.ReadDir(dir); err != nil || len(left) != 1 {
			t.Errorf("%s: the directory was changed: %v, %v", file, left, err)
		}
	}
}
