//go:build unix

package machine

import "golang.org/x/sys/unix"

// CPUSeconds returns the processor time that this process has used.
func CPUSeconds() (system, user float64) {
	var usage unix.Rusage
	if err := unix.Getrusage(unix.RUSAGE_SELF, &usage); err != nil {
		return 0, 0
	}
	return seconds(usage.Stime), seconds(usage.Utime)
}

func seconds(t unix.Timeval) float64 { return float64(t.Sec) + float64(t.Usec)/1e6 }
