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
	case unix.OVERLAYFS_SUPER_MAGIC:
		return belowOverlay(&system)
	}
	if isRAMDisk(deviceOf(dir)) {
		return "a RAM disk"
	}
	return ""
}

func isRAMDisk(device string) bool {
	driver := strings.TrimRight(device, "0123456789")
	return driver == "zram" || driver == "ram"
}

// belowOverlay is Volatile for an overlay. Its option upperdir may be relative, or name a path from
// before the root was changed. But an overlay reports the size of its writable layer, in blocks and
// in inodes, so belowOverlay looks for a file system in memory with the same two numbers.
func belowOverlay(overlay *unix.Statfs_t) string {
	mounts, _ := os.ReadFile("/proc/self/mountinfo") // without it, the system shows nothing
	unescape := strings.NewReplacer(`\040`, " ", `\011`, "\t", `\012`, "\n", `\134`, `\`)
	for line := range strings.Lines(string(mounts)) {
		before, after, _ := strings.Cut(line, " - ")
		mount, source := strings.Fields(before), strings.Fields(after) // see proc_pid_mountinfo(5)
		if len(mount) < 5 || len(source) < 2 {
			continue
		}
		kind := source[0]
		if isRAMDisk(strings.TrimPrefix(source[1], "/dev/")) {
			kind = "a RAM disk"
		} else if kind != "tmpfs" && kind != "ramfs" {
			continue // a network file system could hang
		}
		var layer unix.Statfs_t
		if err := unix.Statfs(unescape.Replace(mount[4]), &layer); err != nil || layer.Type == overlay.Type {
			continue // another mount hides this one
		}
		if layer.Blocks == overlay.Blocks && layer.Files == overlay.Files {
			return "an overlay over " + kind
		}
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
