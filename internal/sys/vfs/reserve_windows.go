package vfs

import (
	"io/fs"
	"path/filepath"

	"golang.org/x/sys/windows"

	"github.com/raftcask/raftcask/internal/sys/native"
)

// Free implements Spacer.
func (osFS) Free(dir string) (bytes int64, known bool) {
	free, size := native.Space(dir)
	return int64(free), size > 0
}

func (f *osFile) reserved() (int64, error) { return f.Size() }

// reserve appends random bytes, because a mere length takes no space in a compressed folder.
func (f *osFile) reserve(size int64) error {
	before, err := f.Size()
	if err != nil || size <= before {
		return err
	}
	// On a full disk the engine tries again for each write that it refuses, so fail early.
	if free, known := (osFS{}).Free(filepath.Dir(f.f.Name())); known && free < size-before {
		return &fs.PathError{Op: "reserve", Path: f.f.Name(), Err: windows.ERROR_DISK_FULL}
	}
	err = f.fill(before, size)
	if err != nil {
		_ = f.Truncate(before) // the first error is the one to report
	}
	return err
}
