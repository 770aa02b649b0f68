package datadir

import (
	"os"
	"path/filepath"

	"github.com/raftcask/raftcask/internal/sys/vfs"
)

// storeDir returns the directory of the engine.
func storeDir(dir string) string { return filepath.Join(Group(dir), "cask") }

// firstContent returns the path of something in a node's directory, or in the part of it that
// begins at below. It returns "" if there is nothing. The directories on the way to the store don't
// count, because each of them may be a volume of its own. Nor does the lock file.
func firstContent(fs vfs.FS, dir, below string) (string, error) {
	names, err := vfs.Contents(fs, filepath.Join(dir, below))
	for _, name := range names {
		name = filepath.Join(below, name)
		if name == dirLock {
			continue
		}
		if name != groupsDir && name != Group("") && name != storeDir("") {
			return name, nil
		}
		if found, err := firstContent(fs, dir, name); found != "" || err != nil {
			return found, err
		}
	}
	return "", err
}

// missingDirs returns the store's directory and those above it, as far as they do not exist, the
// deepest first.
func (c Computer) missingDirs(dir string) (missing []string) {
	look := func(name string) error { _, err := os.Lstat(name); return err } // a link exists, wherever it leads
	if c.Host.FS != nil {
		look = func(name string) error { _, err := c.Host.FS.List(name); return err }
	}
	for d := storeDir(dir); d != filepath.Dir(d); d = filepath.Dir(d) {
		if !os.IsNotExist(look(d)) {
			break
		}
		missing = append(missing, d)
	}
	return missing
}
