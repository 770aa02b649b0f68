//go:build linux || darwin || freebsd

package vfs

import (
	"golang.org/x/sys/unix"
)

func (f *osFile) reserved() (int64, error) {
	const blockBytes = 512 // the unit of st_blocks, whatever the file system's block size is
	var stat unix.Stat_t
	err := f.control("fstat", func(fd uintptr) error { return unix.Fstat(int(fd), &stat) })
	return min(stat.Size, stat.Blocks*blockBytes), err
}

func (f *osFile) reserve(size int64) error {
	before, err := f.reserved()
	if err != nil {
		return err
	}
	// Preallocate would leave holes as they are, such as those in a copy of the file.
	if err := f.Truncate(before); err != nil {
		return err
	}
	if err := f.extend(before, size); err != nil {
		_ = f.Truncate(before) // the first error is the one to report
		return err
	}
	return nil
}

// extentBytes is the step in which a reserve can shrink on any file system.
const extentBytes = 64 << 10

// extend takes space for the bytes between the end of the file and an offset. It looks at the
// result of Preallocate, because fallocate(2) may be missing, and on ZFS it takes no space.
func (f *osFile) extend(from, to int64) error {
	// On a full disk the engine tries again for each write that it refuses, so fail early.
	var disk unix.Statfs_t
	err := f.control("fstatfs", func(fd uintptr) error { return unix.Fstatfs(int(fd), &disk) })
	if err == nil && disk.Blocks > 0 && int64(disk.Bfree)*int64(disk.Bsize) < to-from-int64(disk.Bsize) { //nolint:unconvert // the types differ between systems
		return f.control("reserve", func(uintptr) error { return unix.ENOSPC })
	}
	step := to - from
	if e, ok := File(f).(interface{ freesWholeExtents() bool }); ok && e.freesWholeExtents() {
		step = extentBytes
	}
	for at := from; at < to; at += step {
		if err := f.Preallocate(min(at+step, to)); err != nil {
			return err
		}
	}
	now, err := f.reserved()
	if err != nil || now >= to {
		return err
	}
	return f.fill(min(from, now), to)
}
