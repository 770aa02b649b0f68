//go:build unix

package cask

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/raftcask/raftcask/cluster/datadir"
	"github.com/raftcask/raftcask/internal/data/restored"
	"github.com/raftcask/raftcask/internal/sys/vfs"
)

func TestMarkRestoredKeepsTheOwnerAndCanBeRepeated(t *testing.T) {
	dir, _ := clusterOfOne(t)
	identity, lock, owner := filepath.Join(dir, datadir.IdentityFile), filepath.Join(dir, "LOCK"), os.Geteuid()
	if owner == 0 {
		owner = 4711 // the directory stays root's, as a mount point does
	}
	must(t, os.Chown(identity, owner, -1))
	must(t, os.Chmod(identity, 0o660))
	must(t, os.Remove(lock))
	for range 2 {
		run(t, 0, "mark-restored "+dir, "(node n1) as restored", "whom they wait for")
	}
	for _, name := range []string{identity, lock} {
		info, err := os.Stat(name)
		must(t, err)
		if got := int(info.Sys().(*syscall.Stat_t).Uid); got != owner || info.Mode().Perm() != 0o660 {
			t.Errorf("%s belongs to %d, with %v", name, got, info.Mode())
		}
	}
	found, err := new(datadir.Computer).Inspect(dir)
	must(t, err)
	if !found.Quarantined {
		t.Error("the node would vote")
	}
}

func TestMarkRestoredRefusesARunningNodeAndOtherDirectories(t *testing.T) {
	dir, _ := clusterOfOne(t)
	lock, err := datadir.Lock(vfs.OS(), dir)
	must(t, err)
	run(t, 1, "mark-restored "+dir, "stopped node")
	must(t, lock.Close())
	empty := t.TempDir()
	for _, other := range []string{empty, filepath.Join(empty, "missing"), filepath.Join(datadir.Group(dir), "cask")} {
		run(t, 1, "mark-restored "+other, "not the data directory of a node")
	}
	if left, _ := os.ReadDir(empty); len(left) > 0 {
		t.Errorf("a refusal leaves %v", left)
	}
	run(t, 2, "mark-restored")
}

func TestMarkRestoredChecksAndStoresTheMembers(t *testing.T) {
	dir, _ := clusterOfOne(t)
	mark := "mark-restored " + dir + " --members="
	for _, wrong := range []string{"", "n1,", "n1,host:10379", "n1~abc", strings.Repeat("n2,", maxMembers) + "n1"} {
		run(t, 2, mark+wrong, "--members takes")
	}
	run(t, 1, mark+"n2", "node n1, which --members lacks")
	run(t, 0, mark+"n1,n2", "as restored")
	identity, err := datadir.OpenIdentity(vfs.OS(), dir, "")
	must(t, err)
	if got := restored.Members(identity.Get().RolledBack); !slices.Equal(got, []string{"n1", "n2"}) {
		t.Errorf("the node would wait for %q", got)
	}
}
