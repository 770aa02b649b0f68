package datadir

import (
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/raftcask/raftcask/cluster/internal/clustertest"
)

// TestLookingAsRootLeavesTheNodeItsFiles: root ran "raftcask recover" without --yes, with a umask
// of 077. Before this was fixed, the node, which runs as another user, could then not read its
// MANIFEST.
func TestLookingAsRootLeavesTheNodeItsFiles(t *testing.T) {
	if testing.Short() {
		t.Skip("needs root")
	}
	dir := filepath.Join(t.TempDir(), "n1")
	if _, err := new(Computer).Restore(t.Context(), clustertest.Backup(t, true), dir, "n1"); err != nil {
		t.Fatal(err)
	}
	if out, err := exec.Command("chown", "-R", "65532", dir).CombinedOutput(); err != nil {
		t.Fatalf("%s: %v", out, err)
	}
	if _, err := new(Computer).Inspect(dir); err != nil {
		t.Fatal(err)
	}
	if taken, err := exec.Command("find", dir, "!", "-user", "65532").Output(); err != nil || len(taken) > 0 {
		t.Errorf("these files have another owner now: %s, %v", taken, err)
	}
}
