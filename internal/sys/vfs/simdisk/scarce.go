package simdisk

import (
	"io/fs"

	"github.com/raftcask/raftcask/internal/sys/vfs"
)

// Scarce is a file system whose process can run out of descriptors.
type Scarce struct {
	*Faulty
	take func() error
}

// NewScarce wraps inner. Each operation that needs a new descriptor first calls take, and fails with
// its error. The function must be safe for concurrent use.
func NewScarce(inner vfs.FS, take func() error) *Scarce {
	hook := func(op Op) *Fault {
		switch op.Kind {
		case OpCreate, OpOpen, OpSyncDir, OpList, OpLock:
			if err := take(); err != nil {
				return &Fault{Err: &fs.PathError{Op: "open", Path: op.Name, Err: err}}
			}
		default:
		}
		return nil
	}
	return &Scarce{NewFaulty(inner, hook), take}
}

// OpenDir implements vfs.DirOpener.
func (s *Scarce) OpenDir(dir string) (vfs.Dir, error) {
	if err := s.take(); err != nil {
		return nil, &fs.PathError{Op: "open", Path: dir, Err: err}
	}
	return vfs.OpenDir(s.inner, dir)
}
