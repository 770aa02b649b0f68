//go:build simulation

package threshold

import "math/rand/v2"

// seed is 0 while the thresholds have their real values.
var seed uint64

// Shrink lowers most thresholds, each to a value that depends on s. The caller must not have
// started a node yet.
func Shrink(s uint64) { seed = s<<1 | 1 }

// Count returns n, or a number from 4 to 32.
func Count(n int) int { return lowered(n, 4) }

// Bytes returns n, or a size from 64 to 512.
func Bytes(n int) int { return lowered(n, 64) }

// lowered leaves one threshold in five alone, because a low one can hide the code behind another.
func lowered(n, least int) int {
	if seed == 0 {
		return n
	}
	choice := rand.NewPCG(seed, uint64(n)).Uint64() % 5
	if choice == 4 {
		return n
	}
	return min(n, least<<choice)
}
