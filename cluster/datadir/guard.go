package datadir

import (
	"bytes"
	"errors"
	iofs "io/fs"
	"path/filepath"
	"sync/atomic"

	"github.com/raftcask/raftcask/internal/sys/vfs"
)

// ErrReplaced means that the path of the data directory leads to another directory now.
var ErrReplaced = errors.New("the data directory was removed or replaced while the node ran, or a volume was mounted on it")

// Guard is a file system that changes no file once the data directory was replaced. A node may
// start on an empty mount point, and the volume may appear later. The node's open files are hidden
// then, but its paths lead into the volume, where it would overwrite the identity and the manifest.
//
// Guard knows the directory by the line that Lock has written. It reads that line before each
// operation that takes a path and may change something. A node has a few of those per second.
type Guard struct {
	vfs.FS
	lock     string
	holder   []byte // nil if it could not be read: then nothing is guarded
	replaced atomic.Bool
}

// NewGuard guards a directory that the caller has just locked.
func NewGuard(fs vfs.FS, dir string) *Guard {
	g := &Guard{FS: fs, lock: filepath.Join(dir, dirLock)}
	if holder, err := vfs.ReadFile(fs, g.lock); err == nil {
		g.holder = append([]byte{}, holder...)
	}
	return g
}

// Check returns ErrReplaced if the directory was replaced, and from then on.
func (g *Guard) Check() error {
	if g.holder != nil && !g.replaced.Load() {
		holder, err := vfs.ReadFile(g.FS, g.lock)
		if errors.Is(err, iofs.ErrNotExist) || err == nil && !bytes.Equal(holder, g.holder) {
			g.replaced.Store(true)
		}
	}
	if g.Replaced() {
		return ErrReplaced
	}
	return nil
}

// Replaced reports whether a check has failed. It does not wait for the disk.
func (g *Guard) Replaced() bool { return g.replaced.Load() }

// Create implements vfs.FS.
func (g *Guard) Create(name string) (vfs.File, error) {
	if err := g.Check(); err != nil {
		return nil, err
	}
	return g.FS.Create(name)
}

// Open implements vfs.FS.
func (g *Guard) Open(name string) (vfs.File, error) {
	if err := g.Check(); err != nil {
		return nil, err
	}
	return g.FS.Open(name)
}

// Remove implements vfs.FS.
func (g *Guard) Remove(name string) error {
	if err := g.Check(); err != nil {
		return err
	}
	return g.FS.Remove(name)
}

// Rename implements vfs.FS.
func (g *Guard) Rename(from, to string) error {
	if err := g.Check(); err != nil {
		return err
	}
	return g.FS.Rename(from, to)
}

// MkdirAll implements vfs.FS.
func (g *Guard) MkdirAll(dir string) error {
	if err := g.Check(); err != nil {
		return err
	}
	return g.FS.MkdirAll(dir)
}
