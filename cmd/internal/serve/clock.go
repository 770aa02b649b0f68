//go:build !faults

package serve

import "time"

// clock is the clock for expiry times.
func clock() time.Time { return time.Now() }
