package simdisk

import (
	"syscall"
	"testing"

	"github.com/raftcask/raftcask/internal/sys/vfs"
)

// TestDirectoryIsMadeBelowOneThatMayNotBeListed: the parent has mode 0o311, as in containers that
// run as an arbitrary user.
func TestDirectoryIsMadeBelowOneThatMayNotBeListed(t *testing.T) {
	mem := NewMem()
	must(t, mem.MkdirAll("srv"))
	var synced string
	fsys := NewFaulty(mem, func(op Op) *Fault {
		if op.Name == "srv" && (op.Kind == OpList || op.Kind == OpSyncDir) {
			return &Fault{Err: syscall.EACCES}
		}
		if op.Kind == OpSyncDir {
			synced = op.Name
		}
		return nil
	})
	must(t, vfs.MakeDir(fsys, "srv/data"))
	if _, err := mem.List("srv/data"); err != nil || synced != "srv/data" {
		t.Errorf("synced %q; the new directory: %v", synced, err)
	}
}
