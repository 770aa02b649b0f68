//go:build linux || darwin || freebsd

package vfs

import (
	"math/rand/v2"

	"golang.org/x/sys/unix"
)

func (f *osFile) reserved() (int64, error) {
	const blockBytes = 512 // the unit of st_blocks, whatever the file system's block size is
	var stat unix.Stat_t
	err := f.control("fstat", func(fd uintptr) error { return unix.Fstat(int(fd), &stat) })
	return min(stat.Size, stat.Blocks*blockBytes), err
}

// reserve looks at the result of Preallocate, because fallocate(2) may be missing, and on ZFS it
// succeeds without taking any space.
func (f *osFile) reserve(size int64) error {
	before, err := f.reserved()
	if err != nil {
		return err
	}
	if err := f.Preallocate(size); err != nil {
		return err
	}
	if now, err := f.reserved(); err != nil || now >= size {
		return err
	}
	if err := f.fill(before, size); err != nil {
		_ = f.Truncate(before) // the first error is the one to report
		return err
	}
	return nil
}

// fill writes random bytes between two offsets. A file system that compresses would store zeros in
// no space.
func (f *osFile) fill(from, to int64) error {
	// On a full disk the engine tries again for each write that it refuses, so fail early.
	var disk unix.Statfs_t
	err := f.control("fstatfs", func(fd uintptr) error { return unix.Fstatfs(int(fd), &disk) })
	if err == nil && disk.Blocks > 0 && disk.Bfree*uint64(disk.Bsize) < uint64(to-from) {
		return f.control("reserve", func(uintptr) error { return unix.ENOSPC })
	}
	var seed [32]byte
	for i := range seed {
		seed[i] = byte(rand.Uint32()) // equal blocks in two files could be stored once
	}
	random, buf := rand.NewChaCha8(seed), make([]byte, min(1<<20, to-from))
	for at := from; at < to; at += int64(len(buf)) {
		b := buf[:min(int64(len(buf)), to-at)]
		_, _ = random.Read(b) // never fails
		if _, err := f.WriteAt(b, at); err != nil {
			return err
		}
	}
	return f.Sync() // NFS reports a full disk only now
}
