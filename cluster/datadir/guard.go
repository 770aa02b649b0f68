package datadir

import (
	"bytes"
	"errors"
	"fmt"
	iofs "io/fs"
	"maps"
	"path/filepath"
	"sync/atomic"

	"github.com/raftcask/raftcask/internal/sys/vfs"
)

// ErrReplaced means that the path of the data directory leads to another directory now.
var ErrReplaced = errors.New("the data directory was removed or replaced while the node ran, or a volume was mounted on it")

// storeLock is the lock file of a store.
const storeLock = "LOCK"

// Guard is a file system that changes no file once the data directory was replaced. A node may
// start on an empty mount point, and the volume may appear later. The node's open files are hidden
// then, but its paths lead into the volume, where it would overwrite the identity and the manifest.
//
// Guard knows the directory by the line that Lock has written. It reads that line before each
// operation that takes a path and may change something. A node has a few of those per second.
//
// A volume that is mounted between the check and the change goes unnoticed.
type Guard struct {
	vfs.FS
	vfs.DirOpener
	dir      string
	locks    atomic.Pointer[map[string][]byte] // the line in each lock file that could be read
	replaced atomic.Bool
}

// NewGuard guards a directory that the caller has just locked.
func NewGuard(fs vfs.FS, dir string) *Guard {
	g := &Guard{FS: fs, DirOpener: vfs.DirsOf(fs), dir: dir}
	g.locks.Store(&map[string][]byte{})
	g.watch(filepath.Join(dir, dirLock))
	return g
}

// WatchStore also guards the directories down to the store, which the caller has just opened. Each
// of them may be a volume of its own.
func (g *Guard) WatchStore() { g.watch(filepath.Join(storeDir(g.dir), storeLock)) }

func (g *Guard) watch(lock string) {
	if holder, err := vfs.ReadFile(g.FS, lock); err == nil {
		locks := maps.Clone(*g.locks.Load())
		locks[lock] = holder
		g.locks.Store(&locks)
	}
}

// Check returns ErrReplaced if the directory was replaced, and from then on.
func (g *Guard) Check() error {
	for lock, want := range *g.locks.Load() {
		if holder, err := vfs.ReadFile(g.FS, lock); errors.Is(err, iofs.ErrNotExist) || err == nil && !bytes.Equal(holder, want) {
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

// Outline describes the files of a directory that no node has open. It changes when a volume is
// mounted at any level, and when a person puts a store or a missing file back.
func Outline(fs vfs.FS, dir string) string {
	group, _ := vfs.Contents(fs, Group(dir)) // what cannot be read counts as missing
	store, _ := vfs.Contents(fs, storeDir(dir))
	holder, _ := vfs.ReadFile(fs, filepath.Join(dir, dirLock))
	manifest, _ := vfs.ReadFile(fs, filepath.Join(storeDir(dir), "MANIFEST"))
	return fmt.Sprint(group, store, string(holder), string(manifest))
}
