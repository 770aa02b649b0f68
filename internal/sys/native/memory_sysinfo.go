// Linux tells the size by sysinfo, also where /proc is not mounted.

//go:build linux

package native

import "golang.org/x/sys/unix"

// TotalMemory returns the size of the machine's memory in bytes, or 0.
func TotalMemory() int64 {
	var info unix.Sysinfo_t
	_ = unix.Sysinfo(&info) // it stays zero on an error
	return int64(info.Totalram) * int64(info.Unit)
}
