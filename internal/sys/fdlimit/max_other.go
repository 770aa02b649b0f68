//go:build !unix

package fdlimit

import "math"

// Max returns the largest number. Nodes do not run on these systems, but the tests of the SDK do.
func Max() int { return math.MaxInt32 }

// Open returns 0, because the number is not known on this system.
func Open() int { return 0 }
