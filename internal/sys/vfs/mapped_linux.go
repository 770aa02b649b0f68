package vfs

import (
	"errors"
	"fmt"
	"strconv"

	"golang.org/x/sys/unix"
)

// Map implements Mapper. The address space of 32-bit systems is too small for it.
func (f *osFile) Map(sizeBytes int) (mem []byte, err error) {
	if strconv.IntSize < 64 {
		return nil, errors.ErrUnsupported
	}
	err = f.control("mmap", func(fd uintptr) error {
		mem, err = unix.Mmap(int(fd), 0, sizeBytes, unix.PROT_READ, unix.MAP_SHARED)
		return err
	})
	return mem, err
}

func (f *osFile) WriteBack(from, to int64) error {
	err := f.control("sync_file_range", func(fd uintptr) error {
		return unix.SyncFileRange(int(fd), from, to-from, unix.SYNC_FILE_RANGE_WRITE)
	})
	switch {
	case errors.Is(err, unix.ENOSYS), errors.Is(err, unix.EPERM), errors.Is(err, unix.EINVAL): // in a sandbox, or if pages have another size
		return fmt.Errorf("%w: %w", errors.ErrUnsupported, err)
	}
	return err
}

// Unmap ends a mapping. Nobody may touch mem afterwards.
func Unmap(mem []byte) error { return unix.Munmap(mem) }

// AdviseRandom tells the system that reads come in no order, so that it does not read ahead.
func AdviseRandom(mem []byte) error { return unix.Madvise(mem, unix.MADV_RANDOM) }

// BlocksRead returns how many blocks this process has read from disks, not counting cached ones.
func BlocksRead() int64 {
	var usage unix.Rusage
	_ = unix.Getrusage(unix.RUSAGE_SELF, &usage) // fails only for wrong arguments
	return int64(usage.Inblock)                  //nolint:unconvert // it is an int32 on 32-bit systems
}

// PageBytes is the size of a page of memory, and its alignment.
const PageBytes = 4 << 10
