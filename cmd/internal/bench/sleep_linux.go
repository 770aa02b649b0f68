package bench

import (
	"time"

	"golang.org/x/sys/unix"
)

// sleep replaces time.Sleep, which may wake an idle program on Linux a millisecond late. That would
// count as latency.
func sleep(d time.Duration) {
	t := unix.NsecToTimespec(int64(d))
	_ = unix.Nanosleep(&t, nil) // a signal may end it early
}
