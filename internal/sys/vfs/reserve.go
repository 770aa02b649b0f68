package vfs

import "math/rand/v2"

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

// WriteInPlace asks a copy-on-write file system to overwrite a file in place, which needs no free
// space. The file must be empty. It gets no checksums and no compression from the file system.
func WriteInPlace(f File) {
	if w, ok := f.(interface{ writeInPlace() }); ok {
		w.writeInPlace()
	}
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

// fill writes random bytes between two offsets. A file system that compresses would store zeros in
// no space.
func (f *osFile) fill(from, to int64) error {
	var seed [32]byte
	for i := range seed {
		seed[i] = byte(rand.Uint32()) // equal blocks in two files could be stored once
	}
	random, buf := rand.NewChaCha8(seed), make([]byte, min(1<<20, to-from))
	for at := from; at < to; at += int64(len(buf)) {
		b := buf[:min(int64(len(buf)), to-at)]
		_, _ = random.Read(b) // never fails
		if _, err := f.WriteAt(b, at); err != nil {
			return err
		}
	}
	return f.Sync() // NFS reports a full disk only now
}
