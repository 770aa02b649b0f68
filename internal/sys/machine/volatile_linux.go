package machine

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"golang.org/x/sys/unix"
)

// Volatile returns the kind of storage, such as tmpfs, if dir is kept only in memory, and otherwise
// "". A directory that does not exist yet is judged by the place where it would be created.
func Volatile(dir string) string {
	var system unix.Statfs_t
	err := unix.Statfs(dir, &system)
	if parent := filepath.Dir(dir); errors.Is(err, fs.ErrNotExist) && parent != dir {
		return Volatile(parent)
	}
	switch uint32(system.Type) { // 0 after an error
	case unix.TMPFS_MAGIC:
		return "tmpfs"
	case unix.RAMFS_MAGIC:
		return "ramfs"
	}
	if driver := strings.TrimRight(deviceOf(dir), "0123456789"); driver == "zram" || driver == "ram" {
		return "a RAM disk"
	}
	return ""
}

// deviceOf returns the name of the block device that has dir, or "".
func deviceOf(dir string) string {
	var stat unix.Stat_t
	if err := unix.Stat(dir, &stat); err != nil {
		return ""
	}
	device := uint64(stat.Dev) //nolint:unconvert // it is narrower on MIPS
	path, err := os.Readlink(fmt.Sprintf("/sys/dev/block/%d:%d", unix.Major(device), unix.Minor(device)))
	if err != nil {
		return ""
	}
	return filepath.Base(path)
}
