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
func missingDirs(dir string) (missing []string) {
	for d := storeDir(dir); d != filepath.Dir(d); d = filepath.Dir(d) {
		if _, err := os.Lstat(d); !os.IsNotExist(err) {
			break
		}
		missing = append(missing, d)
	}
	return missing
}
