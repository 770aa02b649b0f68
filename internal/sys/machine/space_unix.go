//go:build linux || darwin

package machine

import "golang.org/x/sys/unix"

// SpaceOf returns the space in dir's file system. Space that is reserved for root does not count as
// free.
func SpaceOf(dir string) Space {
	var stat unix.Statfs_t
	if err := unix.Statfs(dir, &stat); err != nil {
		return Space{}
	}
	block := uint64(stat.Bsize)
	return Space{Free: stat.Bavail * block, Size: stat.Blocks * block}
}
