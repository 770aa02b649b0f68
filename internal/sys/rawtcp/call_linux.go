//go:build !race

package rawtcp

import (
	"syscall"
	"unsafe"
)

// maxRawBytes limits a call that the scheduler is not told about, because the garbage collector may
// have to wait for its end. Copying this much takes about a tenth of a millisecond.
const maxRawBytes = 256 << 10

// Write is like syscall.Write. The descriptor must be in non-blocking mode.
func Write(fd uintptr, p []byte) (int, error) { return call(syscall.SYS_WRITE, fd, p) }

func read(fd uintptr, p []byte) (int, error) { return call(syscall.SYS_READ, fd, p) }

func call(trap, fd uintptr, p []byte) (int, error) {
	var n uintptr
	var errno syscall.Errno
	if len(p) <= maxRawBytes {
		n, _, errno = syscall.RawSyscall(trap, fd, uintptr(unsafe.Pointer(unsafe.SliceData(p))), uintptr(len(p)))
	} else {
		n, _, errno = syscall.Syscall(trap, fd, uintptr(unsafe.Pointer(unsafe.SliceData(p))), uintptr(len(p)))
	}
	if errno != 0 {
		return 0, errno
	}
	return int(n), nil
}
