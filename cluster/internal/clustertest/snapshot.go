package clustertest

import (
	"fmt"
	"math/rand/v2"
)

// SnapshotLike returns data that consists of text, which can be compressed, and of random bytes,
// which cannot. The last argument is the share of pieces that are text.
func SnapshotLike(rng *rand.Rand, size int, compressible float64) []byte {
	b := make([]byte, 0, size)
	for len(b) < size {
		if rng.Float64() < compressible {
			b = fmt.Appendf(b, `{"id":%d,"name":"customer number %d","city":"Springfield"}`, rng.IntN(1e6), rng.IntN(1e6))
			continue
		}
		for range 8 {
			b = append(b, byte(rng.Uint32()))
		}
	}
	return b[:size]
}
