//go:build !unix

package machine

// CPUSeconds returns zeros, which mean that the time is unknown.
func CPUSeconds() (system, user float64) { return 0, 0 }
