//go:build linux || darwin || freebsd

package vfs

import "golang.org/x/sys/unix"

// Free implements Spacer.
func (osFS) Free(dir string) (bytes int64, known bool) {
	var stat unix.Statfs_t
	if err := unix.Statfs(dir, &stat); err != nil || stat.Blocks == 0 { // some file systems report no size
		return 0, false
	}
	return max(int64(stat.Bavail)*int64(stat.Bsize), 0), true //nolint:unconvert // the types differ between systems
}
