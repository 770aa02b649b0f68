package vfstest

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"unsafe"
)

// Shortage is one way in which other files can exhaust a volume.
type Shortage struct {
	Name  string
	New   func(t *testing.T) *Volume
	Begin func(v *Volume)
}

// Shortages returns a lack of space on each supported file system, and of inodes and of quota.
func Shortages() []Shortage {
	of := func(kind string, options ...string) func(t *testing.T) *Volume {
		return func(t *testing.T) *Volume { return NewVolume(t, kind, LeastBytes, options...) }
	}
	withQuota := func(t *testing.T) *Volume {
		v := NewVolume(t, "btrfs", 2*LeastBytes)
		v.run("btrfs", "quota", "enable", v.Root)
		v.run("btrfs", "quota", "rescan", "-w", v.Root)
		v.run("btrfs", "qgroup", "limit", "200M", v.Root)
		return v
	}
	return []Shortage{
		{"ext4", of("ext4", "-b", "4096"), (*Volume).Fill},
		{"xfs", of("xfs"), (*Volume).Fill},
		{"btrfs", of("btrfs"), (*Volume).Fill},
		{"inodes", of("ext4", "-b", "4096", "-N", "128"), (*Volume).UseUpInodes},
		{"quota", withQuota, (*Volume).Fill},
	}
}

// Fill takes all free space, as another program could.
func (v *Volume) Fill() {
	v.t.Helper()
	f, err := os.CreateTemp(v.Root, "other")
	v.must(err)
	for at, step := int64(0), int64(16<<20); step >= 4<<10; {
		err := syscall.Fallocate(int(f.Fd()), 0, at, step)
		switch {
		case errors.Is(err, syscall.ENOSPC), errors.Is(err, syscall.EDQUOT):
			step /= 4
		case !errors.Is(err, syscall.EINTR):
			v.must(err)
			at += step
		}
	}
	v.must(f.Close())
}

// UseUpInodes creates empty files until the volume refuses one.
func (v *Volume) UseUpInodes() {
	v.t.Helper()
	for i := 0; ; i++ {
		err := os.WriteFile(filepath.Join(v.Root, fmt.Sprint("empty", i)), nil, 0o600)
		if errors.Is(err, syscall.ENOSPC) {
			return
		}
		v.must(err)
	}
}

// CutPower stops ext4 or XFS at once, without writing its journal or its cached pages. All
// operations fail until Remount.
func (v *Volume) CutPower() {
	v.t.Helper()
	root, err := os.Open(v.Root)
	v.must(err)
	var own, outer syscall.Stat_t
	v.must(errors.Join(syscall.Fstat(int(root.Fd()), &own), syscall.Stat(filepath.Dir(v.Root), &outer)))
	if own.Dev == outer.Dev {
		v.t.Fatalf("%s is not mounted, so the cut would hit the machine's own file system", v.Root)
	}
	const shutDown = 0x8004587d // FS_IOC_SHUTDOWN
	withoutJournal := uint32(2) // FS_SHUTDOWN_FLAGS_NOLOGFLUSH
	if _, _, errno := syscall.Syscall(syscall.SYS_IOCTL, root.Fd(), shutDown, uintptr(unsafe.Pointer(&withoutJournal))); errno != 0 {
		v.t.Errorf("shut %s down: %v", v.Root, errno)
	}
	v.must(root.Close())
}
