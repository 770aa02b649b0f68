package hll

import (
	"encoding/binary"
	"math"
)

// Count returns the estimate for a stored sketch. Like Redis, it believes the cached count.
func Count(value []byte) (int64, error) {
	if err := check(value); err != nil {
		return 0, err
	}
	if cached := binary.LittleEndian.Uint64(value[countAt:]); cached&outOfDate == 0 {
		return int64(cached), nil
	}
	if value[formAt] == dense {
		return countDense(value[headerBytes:]), nil
	}
	var h histogram
	err := eachRun(value[headerBytes:], func(_, n int, rank uint8) bool {
		h[rank] += n
		return true
	})
	return h.estimate(), err
}

func countDense(packed []byte) int64 {
	var s Sketch
	s.mergeDense(packed)
	return s.Count()
}

// Count returns the estimate.
func (s *Sketch) Count() int64 {
	var h histogram
	var tallies [4][256]uint16 // several, so that an increment need not wait for the one before it
	for i := 0; i < registers; i += 8 {
		w := binary.LittleEndian.Uint64(s.ranks[i:])
		if w == 0 {
			h[0] += 8
			continue
		}
		tallies[0][byte(w)]++
		tallies[1][byte(w>>8)]++
		tallies[2][byte(w>>16)]++
		tallies[3][byte(w>>24)]++
		tallies[0][byte(w>>32)]++
		tallies[1][byte(w>>40)]++
		tallies[2][byte(w>>48)]++
		tallies[3][byte(w>>56)]++
	}
	for rank := range h {
		h[rank] += int(tallies[0][rank] + tallies[1][rank] + tallies[2][rank] + tallies[3][rank])
	}
	return h.estimate()
}

// histogram counts the registers by their rank.
type histogram [64]int

// estimate uses the improved estimator of Otmar Ertl's "New cardinality estimation algorithms for
// HyperLogLog sketches", as Redis does.
func (h *histogram) estimate() int64 {
	const m = float64(registers)
	z := m * tau(1-float64(h[maxRank])/m)
	for rank := maxRank - 1; rank > 0; rank-- {
		z = (z + float64(h[rank])) / 2
	}
	z += m * sigma(float64(h[0])/m)
	if estimate := math.Round(m * m / (2 * math.Ln2) / z); estimate < math.MaxInt64 {
		return int64(estimate)
	}
	return math.MaxInt64
}

// sigma corrects for the share x of the registers that are 0.
func sigma(x float64) float64 {
	if x == 1 {
		return math.Inf(1)
	}
	for sum, weight := x, 1.0; ; weight *= 2 {
		x *= x
		next := sum + x*weight
		if next == sum {
			return sum
		}
		sum = next
	}
}

// tau corrects for the share 1-x of the registers that have the highest rank.
func tau(x float64) float64 {
	if x == 0 || x == 1 {
		return 0
	}
	for sum, weight := 1-x, 0.5; ; weight /= 2 {
		x = math.Sqrt(x)
		next := sum - (1-x)*(1-x)*weight
		if next == sum {
			return sum / 3
		}
		sum = next
	}
}
