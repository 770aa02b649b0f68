package machine

import "github.com/raftcask/raftcask/internal/sys/native"

// SpaceOf returns the space in dir's volume.
func SpaceOf(dir string) Space {
	free, size := native.Space(dir)
	return Space{Free: free, Size: size}
}
