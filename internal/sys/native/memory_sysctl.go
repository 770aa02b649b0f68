// macOS and the BSDs tell the size by sysctl, each under its own name.

//go:build darwin || dragonfly || freebsd || netbsd || openbsd

package native

import "golang.org/x/sys/unix"

// TotalMemory returns the size of the machine's memory in bytes, or 0.
func TotalMemory() int64 {
	for _, name := range []string{"hw.memsize", "hw.physmem64", "hw.physmem"} {
		if size, err := unix.SysctlUint64(name); err == nil {
			return int64(size)
		}
	}
	return 0
}
