package native

import (
	"errors"
	"os"
	"syscall"
	"time"

	"golang.org/x/sys/windows"
)

// HasModes is false: access control lists say who may read a file.
const HasModes = false

// IsNoSpace reports whether the disk, or the quota, was full. Simulated disks return Unix's errors.
func IsNoSpace(err error) bool {
	switch code, _ := errors.AsType[syscall.Errno](err); code {
	case windows.ERROR_DISK_FULL, windows.ERROR_HANDLE_DISK_FULL, windows.ERROR_DISK_QUOTA_EXCEEDED, syscall.ENOSPC, syscall.EDQUOT:
		return true
	}
	return false
}

// Space returns how many bytes this user may still write to the volume of dir, and the volume's
// size. Both are 0 if they are unknown.
func Space(dir string) (free, size uint64) {
	if path, err := windows.UTF16PtrFromString(dir); err == nil {
		_ = windows.GetDiskFreeSpaceEx(path, &free, &size, nil) // both stay 0 on an error
	}
	return free, size
}

// Access only finds out whether the path exists.
func Access(path string, _ uint32) error {
	_, err := os.Stat(path)
	return err
}

// OpenFile is os.OpenFile for a file that may be renamed or removed while it is open. It takes
// O_RDONLY, O_RDWR, and O_CREATE with O_EXCL.
func OpenFile(name string, flag int, _ os.FileMode) (*os.File, error) {
	access, how := uint32(windows.GENERIC_READ), uint32(windows.OPEN_EXISTING)
	if flag&os.O_RDWR != 0 {
		access |= windows.GENERIC_WRITE
	}
	if flag&os.O_CREATE != 0 {
		how = windows.CREATE_NEW
	}
	const share = windows.FILE_SHARE_READ | windows.FILE_SHARE_WRITE | windows.FILE_SHARE_DELETE
	var handle windows.Handle
	err := whenFree(func() error {
		path, err := windows.UTF16PtrFromString(name)
		if err == nil {
			handle, err = windows.CreateFile(path, access, share, nil, how, windows.FILE_ATTRIBUTE_NORMAL, 0)
		}
		return err
	})
	if err != nil {
		return nil, &os.PathError{Op: "open", Path: name, Err: err}
	}
	return os.NewFile(uintptr(handle), name), nil
}

// ReadAt is f.ReadAt for a file whose position nobody uses. Package os saves and restores the
// position, with two more system calls and under a lock that writers need too.
func ReadAt(f *os.File, p []byte, off int64) (int, error) {
	if conn, err := f.SyscallConn(); err == nil && off >= 0 && len(p) > 0 {
		var n uint32
		_ = conn.Control(func(handle uintptr) { // n stays 0 if the file is closed
			err = windows.ReadFile(windows.Handle(handle), p, &n, &windows.Overlapped{Offset: uint32(off), OffsetHigh: uint32(off >> 32)})
		})
		if err == nil && int(n) == len(p) {
			return len(p), nil
		}
	}
	return f.ReadAt(p, off) // for the right error
}

// Rename is os.Rename for files that other processes may have open.
func Rename(from, to string) error { return whenFree(func() error { return os.Rename(from, to) }) }

// Remove is os.Remove for a file that other processes may have open.
func Remove(name string) error { return whenFree(func() error { return os.Remove(name) }) }

// busyLimit is how long another program may hold a file. It is below the time after which a node
// takes its disk for hanging.
const busyLimit = 5 * time.Second

// whenFree repeats a call while a reader or a virus scanner holds the file. Nothing has changed
// after these errors.
func whenFree(call func() error) error {
	for end := time.Now().Add(busyLimit); ; time.Sleep(2 * time.Millisecond) {
		err := call()
		busy := errors.Is(err, windows.ERROR_ACCESS_DENIED) || errors.Is(err, windows.ERROR_SHARING_VIOLATION) ||
			errors.Is(err, windows.ERROR_DELETE_PENDING)
		if !busy || time.Now().After(end) {
			return err
		}
	}
}
