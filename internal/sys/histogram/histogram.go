// Package histogram counts how long requests took.
//
//	var h histogram.Durations
//	h.Add(time.Since(begin))
//	h.At(0.99) // no more than 1 % took longer
package histogram

import (
	"math/bits"
	"time"
)

// Durations counts durations in buckets, with an error of at most 1/32. The zero value is ready.
type Durations struct {
	counts [64 * steps]int64
	N      int64         // how many durations were added
	Max    time.Duration // the longest
}

const steps = 32 // buckets for each power of two

// Add counts a duration.
func (h *Durations) Add(d time.Duration) {
	h.counts[bucketOf(uint64(max(0, d)))]++
	h.N++
	h.Max = max(h.Max, d)
}

// At returns the p-quantile: a share p of all durations is not longer. At(0.5) is the median.
func (h *Durations) At(p float64) time.Duration {
	want, seen := int64(p*float64(h.N)), int64(0)
	for i, c := range h.counts {
		if seen += c; c > 0 && seen >= want {
			return min(time.Duration(upper(i)), h.Max)
		}
	}
	return h.Max
}

// Merge adds the durations that o has counted.
func (h *Durations) Merge(o *Durations) {
	for i, c := range o.counts {
		h.counts[i] += c
	}
	h.N += o.N
	h.Max = max(h.Max, o.Max)
}

// bucketOf returns the index of a value's bucket. Each small value has its own bucket.
func bucketOf(v uint64) int {
	if v < steps {
		return int(v)
	}
	shift := bits.Len64(v) - bits.Len64(steps)
	return (shift+1)*steps + int(v>>shift) - steps
}

// upper is the largest value of a bucket.
func upper(bucket int) uint64 {
	if bucket < steps {
		return uint64(bucket)
	}
	shift := bucket/steps - 1
	return uint64(steps+bucket%steps+1)<<shift - 1
}
