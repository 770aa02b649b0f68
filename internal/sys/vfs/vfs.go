// Package vfs is the small interface through which the engine uses a disk.
//
// OS is the real file system: Sync is fdatasync, and SyncDir is fsync of the directory. Tests use
// package simdisk, whose disks lose power, fail, or fill up.
//
// Use:
//
//	fsys := vfs.OS()
//	f, err := fsys.Create("data/000001.seg")
//	...
//	err = f.Sync()               // the bytes and the size are durable now,
//	err = fsys.SyncDir("data")   // and now the name is too
//
// The rule every caller must know: File.Sync makes contents and size durable; the *name* of a
// created, renamed or removed file is durable only after SyncDir of its directory.
//
// All implementations are safe for concurrent use. No goroutines are started here.
package vfs

import (
	"errors"
	"fmt"
	"io"
	"path/filepath"
)

// FS is the part of a file system that the engine needs. Names are paths as in the os package.
// Errors satisfy errors.Is with fs.ErrNotExist, fs.ErrExist and the usual syscall numbers.
type FS interface {
	// Create makes a new file, mode 0o600, open for reading and writing. An existing name is an
	// error.
	Create(name string) (File, error)
	// Open opens an existing file for reading and writing.
	Open(name string) (File, error)
	// OpenRead opens an existing file for reading only.
	OpenRead(name string) (File, error)
	// Remove removes a file or an empty directory.
	Remove(name string) error
	// Rename gives a file the name `to`, atomically, and replaces any file of that name. It never
	// replaces an existing directory.
	Rename(from, to string) error
	// List returns the base names in dir, sorted.
	List(dir string) ([]string, error)
	// MkdirAll makes a directory and its missing parents, mode 0o700.
	MkdirAll(dir string) error
	// SyncDir makes the names in dir durable. It does not make the name of dir itself durable.
	SyncDir(dir string) error
	// Lock takes an exclusive advisory lock on a file. It creates the file if needed, and writes
	// holder into it: one line that tells who has the lock. If the lock is taken, in this process
	// or another, the error is a *LockedError. Closing the result frees the lock. The file is never
	// removed.
	Lock(name, holder string) (io.Closer, error)
}

// File is an open file. ReadAt and WriteAt may be called concurrently.
type File interface {
	io.ReaderAt
	io.WriterAt
	io.Closer
	// Sync makes contents and size durable (fdatasync). After an error nobody knows what is on
	// disk, and a second Sync proves nothing, so never retry it.
	Sync() error
	// Truncate sets the size. New bytes read as zeros.
	Truncate(size int64) error
	// Preallocate reserves disk space so that the file has at least size bytes. New bytes read as
	// zeros, old ones stay. If there is not enough space, the error is ENOSPC and the size does not
	// change. Do not call it while another goroutine makes the same file longer. Where the file
	// system cannot allocate ahead, Preallocate only sets the size; see Reserve.
	Preallocate(size int64) error
	Size() (int64, error)
}

// ErrLocked matches a *LockedError in errors.Is.
var ErrLocked = errors.New("vfs: locked")

// ErrSync marks an error of WriteFileSync: the bytes were written but could not be synced.
var ErrSync = errors.New("vfs: sync failed")

// LockedError says who has the lock that could not be taken.
type LockedError struct {
	Name   string // the lock file
	Holder string // the text that the holder wrote into the file
}

func (e *LockedError) Error() string {
	return fmt.Sprintf("lock %s: taken by %s", e.Name, e.Holder)
}

// Is makes errors.Is(err, ErrLocked) true.
func (e *LockedError) Is(target error) bool { return target == ErrLocked }

// RemoveAll removes dir and everything below it. A name that does not exist is no error.
func RemoveAll(fsys FS, dir string) error {
	err := fsys.Remove(dir)
	if err == nil || isNotExist(err) {
		return nil
	}
	names, _ := fsys.List(dir)
	for _, name := range names {
		if err := RemoveAll(fsys, filepath.Join(dir, name)); err != nil {
			return err
		}
	}
	if len(names) == 0 {
		return err // it is no directory, or cannot be removed
	}
	return RemoveAll(fsys, dir)
}

// WriteFileSync creates a file with the given contents and syncs it. Its name is durable only after
// SyncDir. If anything fails, WriteFileSync tries to remove the file. ErrSync marks a failed sync.
func WriteFileSync(fsys FS, name string, data []byte) error {
	f, err := fsys.Create(name)
	if err != nil {
		return err
	}
	_, err = f.WriteAt(data, 0)
	if err == nil {
		if err = f.Sync(); err != nil {
			err = fmt.Errorf("%w: %w", ErrSync, err)
		}
	}
	if err = errors.Join(err, f.Close()); err != nil {
		_ = fsys.Remove(name) // the first error is the one to report
	}
	return err
}

// WriteFileAtomic replaces a file. After a crash it has either the old contents or the new.
func WriteFileAtomic(fsys FS, dir, name string, data []byte) error {
	tmp := filepath.Join(dir, name+".tmp")
	if err := fsys.Remove(tmp); err != nil && !isNotExist(err) {
		return err
	}
	if err := WriteFileSync(fsys, tmp, data); err != nil {
		return err
	}
	d, err := OpenDir(fsys, dir)
	if err != nil {
		return err
	}
	defer func() { _ = d.Close() }() // it holds no data
	if err := fsys.Rename(tmp, filepath.Join(dir, name)); err != nil {
		return err
	}
	return d.Sync()
}
