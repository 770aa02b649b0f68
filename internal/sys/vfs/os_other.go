//go:build !linux

package vfs

import (
	"errors"
	"io/fs"
	"syscall"
)

// syncData is a full fsync here. On macOS the os package uses F_FULLFSYNC.
func syncData(f *osFile) error { return f.f.Sync() }

// allocate does nothing here; the caller extends the file instead.
func allocate(f *osFile, size int64) error {
	if size < 0 {
		return &fs.PathError{Op: "preallocate", Path: f.f.Name(), Err: syscall.EINVAL}
	}
	return errors.ErrUnsupported
}
