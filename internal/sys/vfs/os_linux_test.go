package vfs

import (
	"errors"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/raftcask/raftcask/internal/sys/vfs/vfstest"
)

// TestPreallocateOnFullDiskGivesBackWhatItFound: if the disk is too small for a preallocation, ext4
// fails only after it has given the file all free blocks.
func TestPreallocateOnFullDiskGivesBackWhatItFound(t *testing.T) {
	root := vfstest.SmallDisk(t, 4<<20)
	f, err := OS().Create(filepath.Join(root, "f"))
	must(t, err)
	defer f.Close()
	_, err = f.WriteAt([]byte("abc"), 0)
	must(t, err)
	must(t, f.Sync())
	before := freeBlocks(t, root)
	if err := f.Preallocate(1 << 30); !errors.Is(err, syscall.ENOSPC) {
		t.Fatalf("preallocate 1 GiB: %v", err)
	}
	if size, err := f.Size(); err != nil || size != 3 {
		t.Fatalf("size after a failed preallocation: %d, %v", size, err)
	}
	if after := freeBlocks(t, root); after != before {
		t.Errorf("%d blocks free, %d before", after, before)
	}
}

// TestFailedSyncIsReported: /proc has no disk, so Linux refuses to sync what is there.
func TestFailedSyncIsReported(t *testing.T) {
	if err := OS().SyncDir("/proc/self"); !errors.Is(err, syscall.EINVAL) {
		t.Errorf("sync of a directory: %v", err)
	}
	f, err := OS().Open("/proc/self/comm")
	must(t, err)
	if err := f.Sync(); !errors.Is(err, syscall.EINVAL) {
		t.Errorf("sync of a file: %v", err)
	}
	must(t, f.Close())
}

func freeBlocks(t *testing.T, root string) uint64 {
	t.Helper()
	var stat syscall.Statfs_t
	must(t, syscall.Statfs(root, &stat))
	return stat.Bfree
}

func TestLockIsTakenEvenIfTheHolderCannotBeWritten(t *testing.T) {
	// Writes to /dev/full fail with ENOSPC, as they would on a full disk; Lock must still succeed.
	lock, err := OS().Lock("/dev/full", "me")
	must(t, err)
	must(t, lock.Close())
}

// TestReserveTakesSpaceWithoutFallocate: ext2 has no fallocate.
func TestReserveTakesSpaceWithoutFallocate(t *testing.T) {
	root := vfstest.SmallDiskOf(t, "ext2", 8<<20)
	f, err := OS().Create(filepath.Join(root, "f"))
	must(t, err)
	defer f.Close()
	must(t, f.Preallocate(1<<20))
	if held, err := Reserved(f); err != nil || held != 0 {
		t.Fatalf("a file with only a length holds %d bytes: %v", held, err)
	}
	must(t, Reserve(f, 2<<20))
	if err := Reserve(f, 16<<20); !errors.Is(err, syscall.ENOSPC) {
		t.Errorf("reserve more than the disk has: %v", err)
	}
	size, _ := f.Size()
	if held, err := Reserved(f); err != nil || held != 2<<20 || size != held {
		t.Errorf("a reserve of 2 MiB has %d bytes and holds %d: %v", size, held, err)
	}
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
