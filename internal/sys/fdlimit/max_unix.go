//go:build unix

package fdlimit

import (
	"errors"
	"math"
	"sync"
	"syscall"
)

// Max returns how many descriptors the process may have open. That is the hard limit, because Go
// raises the soft limit when the process starts.
var Max = sync.OnceValue(func() int {
	var limit syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit); err != nil {
		return math.MaxInt32
	}
	return int(min(limit.Cur, math.MaxInt32))
})

// Open returns about how many descriptors are open: the lowest free descriptor number. If standard
// input is closed, Open returns 0.
func Open() int {
	fd, err := syscall.Dup(0)
	if errors.Is(err, syscall.EMFILE) {
		return Max()
	}
	if err != nil {
		return 0
	}
	_ = syscall.Close(fd) // nothing was written
	return fd
}
