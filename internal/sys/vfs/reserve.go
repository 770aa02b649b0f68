package vfs

// reserver is a File that can tell whether its bytes take up space on the disk.
type reserver interface {
	reserve(size int64) error
	reserved() (int64, error)
}

// Reserve is Preallocate for a file that exists only to keep disk space aside. Where Preallocate
// merely sets the length, Reserve fills the file, so its contents are undefined. After an error,
// the file has at least the space that it had before.
func Reserve(f File, size int64) error {
	if r, ok := f.(reserver); ok {
		return r.reserve(size)
	}
	return f.Preallocate(size)
}

// Reserved returns how much of a file's size takes up space on the disk.
func Reserved(f File) (int64, error) {
	if r, ok := f.(reserver); ok {
		return r.reserved()
	}
	return f.Size()
}

// Spacer is an FS that knows how much room it has left.
type Spacer interface {
	Free(dir string) (bytes int64, known bool)
}

// Free returns how many more bytes fit the volume that has dir.
func Free(fsys FS, dir string) (bytes int64, known bool) {
	if s, ok := fsys.(Spacer); ok {
		return s.Free(dir)
	}
	return 0, false
}
