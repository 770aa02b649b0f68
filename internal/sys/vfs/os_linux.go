package vfs

import "golang.org/x/sys/unix"

// syncData uses fdatasync. Unlike fsync, it does not write the times of change, which saves a
// journal commit per write.
func syncData(f *osFile) error {
	return f.control("fdatasync", func(fd uintptr) error { return unix.Fdatasync(int(fd)) })
}

// allocate uses fallocate(2) with mode 0, which extends the file and keeps its contents.
func allocate(f *osFile, size int64) error {
	return f.control("fallocate", func(fd uintptr) error { return unix.Fallocate(int(fd), 0, 0, size) })
}
