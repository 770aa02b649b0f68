//go:build unix

package cask

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"github.com/raftcask/raftcask/cluster/datadir"
	"github.com/raftcask/raftcask/cmd/internal/cli"
	"github.com/raftcask/raftcask/internal/sys/vfs"
)

// asOwner returns a disk whose new files get the owner and the permissions of the identity in dir.
// They get them before they replace anything, so an interrupted command locks no node out.
func asOwner(on *cli.Computer, dir string) vfs.FS {
	if !on.IsReal() {
		return on.Disk()
	}
	return ownedDisk{on.Disk(), filepath.Join(dir, datadir.IdentityFile)}
}

type ownedDisk struct {
	vfs.FS
	model string // the file whose owner counts
}

func (d ownedDisk) Create(name string) (vfs.File, error) {
	f, err := d.FS.Create(name)
	if err != nil {
		return nil, err
	}
	if err := d.give(name); err != nil {
		return nil, errors.Join(err, f.Close(), d.Remove(name))
	}
	return f, nil
}

func (d ownedDisk) Lock(name, holder string) (io.Closer, error) {
	if _, err := os.Lstat(name); errors.Is(err, fs.ErrNotExist) {
		if err := vfs.WriteFileSync(d, name, nil); err != nil {
			return nil, err
		}
	}
	return d.FS.Lock(name, holder)
}

func (d ownedDisk) give(name string) error {
	info, err := os.Stat(d.model)
	if err != nil {
		return err
	}
	owner, ok := info.Sys().(*syscall.Stat_t)
	if !ok {
		return nil
	}
	f, err := os.OpenFile(name, os.O_RDONLY|syscall.O_NOFOLLOW, 0)
	if err != nil {
		return err
	}
	_ = f.Chmod(info.Mode().Perm()) // some file systems have no permissions
	if err := f.Chown(int(owner.Uid), int(owner.Gid)); err != nil && int(owner.Uid) != os.Geteuid() {
		return errors.Join(fmt.Errorf("run the command as root, or as user %d, who owns the files: %w", owner.Uid, err), f.Close())
	}
	return f.Close()
}
