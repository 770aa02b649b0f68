package histogram

import (
	"math/rand/v2"
	"testing"
	"time"
)

func TestDurationsAreCloseFromAbove(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 1))
	for range 100_000 {
		v := rng.Uint64() >> (1 + rng.IntN(63))
		if u := upper(bucketOf(v)); u < v || float64(u) > float64(v)*(1+1.0/steps)+1 {
			t.Fatalf("%d is in a bucket up to %d", v, u)
		}
	}
	var h, other Durations
	for n := range 1000 {
		h.Add(time.Duration(n))
	}
	other.Add(time.Hour)
	h.Merge(&other)
	if p := h.At(0.5); p < 499 || p > 516 || h.At(1) != time.Hour || h.N != 1001 {
		t.Fatalf("the median of 0 to 999 is %d, the largest %v of %d", p, h.At(1), h.N)
	}
}
