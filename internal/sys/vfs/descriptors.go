package vfs

import (
	"errors"
	"io"
	"syscall"
)

// IsOutOfDescriptors reports whether a file or directory could not be opened, because the process or
// the machine has too many open files. That says nothing about the disk. Even SyncDir has not begun
// to sync then, so it may be repeated.
func IsOutOfDescriptors(err error) bool {
	return errors.Is(err, syscall.EMFILE) || errors.Is(err, syscall.ENFILE)
}

// Dir is an open directory.
type Dir interface {
	io.Closer
	// Sync is FS.SyncDir, but needs no further descriptor.
	Sync() error
}

// DirOpener is a file system whose SyncDir needs a descriptor. Its wrappers pass OpenDir on.
type DirOpener interface {
	OpenDir(dir string) (Dir, error)
}

// OpenDir opens a directory ahead of a change that cannot be taken back. A shortage of descriptors
// then cannot come between the change and its sync.
func OpenDir(fsys FS, dir string) (Dir, error) { return DirsOf(fsys).OpenDir(dir) }

// DirsOf returns the DirOpener for any file system.
func DirsOf(fsys FS) DirOpener {
	if opener, ok := fsys.(DirOpener); ok {
		return opener
	}
	return namedDir{fsys: fsys}
}

// namedDir is a directory of a file system without descriptors, which syncs by name.
type namedDir struct {
	fsys FS
	name string
}

func (d namedDir) OpenDir(dir string) (Dir, error) { return namedDir{d.fsys, dir}, nil }
func (d namedDir) Sync() error                     { return d.fsys.SyncDir(d.name) }
func (namedDir) Close() error                      { return nil }
