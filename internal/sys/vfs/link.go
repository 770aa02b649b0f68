package vfs

import (
	"errors"
	"os"
)

// Linker is an FS that may have hard links.
type Linker interface {
	Link(from, to string) error
	SameFile(a, b string) bool
}

// Link gives the file from a second name, which must not exist. Like any new name, it is durable
// only after SyncDir. Many file systems refuse this, each with an error of its own.
func Link(fsys FS, from, to string) error {
	if l, ok := fsys.(Linker); ok {
		return l.Link(from, to)
	}
	return errors.ErrUnsupported
}

// SameFile reports whether two names are known to lead to one file.
func SameFile(fsys FS, a, b string) bool {
	l, ok := fsys.(Linker)
	return ok && l.SameFile(a, b)
}

func (osFS) Link(from, to string) error { return os.Link(from, to) }

func (osFS) SameFile(a, b string) bool {
	first, err := os.Stat(a)
	second, secondErr := os.Stat(b)
	return err == nil && secondErr == nil && os.SameFile(first, second)
}
