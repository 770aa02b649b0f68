package vfs

import (
	"errors"
	"math/bits"
	"os"
	"sync"

	"golang.org/x/sys/unix"
)

// mincoreMayKill reports whether systemd may filter this process's system calls. The usual filter,
// @system-service, lacks mincore and kills the caller, so there is no way to try. The filters of
// container runtimes allow the call. So does the shipped unit, which says so in a variable. Its name
// lacks the prefix of the settings, so that earlier releases ignore it.
var mincoreMayKill = sync.OnceValue(func() bool {
	if os.Getenv("MINCORE_ALLOWED") == "1" {
		return false
	}
	mode, _ := unix.PrctlRetInt(unix.PR_GET_SECCOMP, 0, 0, 0, 0) // fails if the kernel has no filters
	_, err := os.Stat("/run/systemd/system")
	return mode == unix.SECCOMP_MODE_FILTER && (!isNotExist(err) || os.Getenv("INVOCATION_ID") != "")
})

// AskingReads reports whether Cached makes the disk read a page that is missing.
func AskingReads() bool { return mincoreMayKill() }

// Cached is Resident for the map of f that begins at an offset, and is safe under systemd's
// filters. It may leave out the pages that are not in wanted.
func Cached(f File, mem []byte, offset int64, wanted uint32) (pages uint32) {
	if !mincoreMayKill() {
		return Resident(mem)
	}
	if file, ok := f.(*osFile); ok {
		return file.readable(offset, wanted)
	}
	return wanted
}

// readable returns the wanted pages up to the first one for which a read would wait.
func (f *osFile) readable(offset int64, wanted uint32) (pages uint32) {
	one := [][]byte{{0}}
	for pages != wanted {
		page := bits.TrailingZeros32(wanted &^ pages)
		err := f.control("preadv2", func(fd uintptr) error {
			_, err := unix.Preadv2(int(fd), one, offset+int64(page*os.Getpagesize()), unix.RWF_NOWAIT)
			return err
		})
		if errors.Is(err, unix.EAGAIN) { // after any other error, the page counts as cached
			break
		}
		pages |= 1 << page
	}
	return pages
}
