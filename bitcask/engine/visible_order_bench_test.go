package engine

import (
	"encoding/hex"
	"fmt"
	"math/rand/v2"
	"testing"
)

// BenchmarkRangeOfRandomKeys reads about 100 neighbors among 400,000 keys, in each round.
func BenchmarkRangeOfRandomKeys(b *testing.B) {
	const keys = 400_000
	for _, keyBytes := range []int{40, 208} {
		b.Run(fmt.Sprint(keyBytes), func(b *testing.B) {
			s := openOnDisk(b, Options{Ordered: true, Durability: Never, Merge: MergePolicy{Disabled: true}})
			rng, digits := rand.NewChaCha8([32]byte{}), make([]byte, keyBytes/2-4)
			randomKey := func() []byte {
				_, _ = rng.Read(digits) // it never fails
				return hex.AppendEncode([]byte("session:"), digits)
			}
			for range keys {
				must(b, s.Put(randomKey(), []byte("value")))
			}
			b.ReportAllocs()
			for b.Loop() {
				must(b, s.Range(randomKey()[:len("session:")+3], func(_, _ []byte) error { return nil }))
			}
			stats := s.Stats()
			b.ReportMetric(float64(stats.KeydirBytes+stats.OrderBytes)/keys, "bytes/key")
		})
	}
}
