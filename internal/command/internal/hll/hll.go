// Package hll reads, changes and writes HyperLogLogs in the form in which Redis stores them.
//
//	var s hll.Sketch
//	err := s.Merge(value)
//	if s.Add(element) {
//		value = s.Encode()
//	}
//
// A sketch has 16,384 registers. The low 14 bits of an element's hash choose one. The register
// keeps the highest position of the first set bit among the other 50 bits.
//
// # Format
//
//	"HYLL" | 0 dense, 1 sparse | 3 unused bytes | count, 8 bytes, little-endian | registers
//
// The count is Redis's cache. This package never reads it, and sets its highest bit, which says that
// it is out of date. Dense registers have 6 bits each, and begin at the low bits of a byte. Sparse
// registers are a sequence of runs:
//
//	00nnnnnn           n+1 registers are 0
//	01nnnnnn nnnnnnnn  n+1 registers are 0
//	1vvvvvnn           n+1 registers are v+1
package hll

import (
	"encoding/binary"
	"errors"
	"math"
	"math/bits"
	"slices"
)

const (
	indexBits = 14
	registers = 1 << indexBits
	maxRank   = 64 - indexBits + 1

	magic       = "HYLL"
	formAt      = 4
	headerBytes = 16
	dense       = 0
	sparse      = 1
	outOfDate   = 1 << 63

	denseBytes = headerBytes + registers*6/8
	// maxSparseBytes is the default of hll-sparse-max-bytes in Redis.
	maxSparseBytes = 3000
	maxSparseRank  = 32
)

var (
	// ErrNotSketch means that a value is some other string.
	ErrNotSketch = errors.New("not a HyperLogLog")
	// ErrCorrupt means that the runs of a sparse value do not cover exactly all registers.
	ErrCorrupt = errors.New("corrupt HyperLogLog")
)

// Sketch estimates the number of different elements. The zero value is empty.
type Sketch struct {
	ranks [registers]uint8
	dense bool // a value that was merged into the sketch was dense
}

func check(value []byte) error {
	if len(value) < headerBytes || string(value[:len(magic)]) != magic ||
		value[formAt] > sparse || value[formAt] == dense && len(value) != denseBytes {
		return ErrNotSketch
	}
	return nil
}

// Merge adds the elements of a stored sketch. After an error, s is of no further use.
func (s *Sketch) Merge(value []byte) error {
	if err := check(value); err != nil {
		return err
	}
	body := value[headerBytes:]
	if value[formAt] == sparse {
		return s.mergeRuns(body)
	}
	s.dense = true
	for i := 0; i < registers; i, body = i+4, body[3:] {
		word := uint32(body[0]) | uint32(body[1])<<8 | uint32(body[2])<<16
		for j := range 4 {
			s.ranks[i+j] = max(s.ranks[i+j], uint8(word>>(6*j)&63))
		}
	}
	return nil
}

func (s *Sketch) mergeRuns(runs []byte) error {
	at := 0
	for ; len(runs) > 0; runs = runs[1:] {
		n, rank := int(runs[0]&63)+1, uint8(0)
		switch op := runs[0]; {
		case op&0x80 != 0:
			n, rank = int(op&3)+1, op>>2&31+1
		case op&0x40 == 0:
		case len(runs) == 1:
			return ErrCorrupt
		default:
			runs = runs[1:]
			n = int(op&63)<<8 + int(runs[0]) + 1
		}
		if at+n > registers {
			return ErrCorrupt
		}
		for i := at; rank > 0 && i < at+n; i++ {
			s.ranks[i] = max(s.ranks[i], rank)
		}
		at += n
	}
	if at != registers {
		return ErrCorrupt
	}
	return nil
}

// Add adds an element, and reports whether that has changed a register.
func (s *Sketch) Add(element []byte) (changed bool) {
	h := murmur64A(element)
	register := &s.ranks[h%registers]
	rank := uint8(min(bits.TrailingZeros64(h>>indexBits)+1, maxRank))
	if rank <= *register {
		return false
	}
	*register = rank
	return true
}

// murmur64A is Austin Appleby's MurmurHash64A, with the seed that the format demands.
func murmur64A(data []byte) uint64 {
	const seed, m, r = 0xadc83b19, 0xc6a4a7935bd1e995, 47
	h := seed ^ uint64(len(data))*m
	for ; len(data) >= 8; data = data[8:] {
		k := binary.LittleEndian.Uint64(data) * m
		h = (h ^ (k^k>>r)*m) * m
	}
	if len(data) > 0 {
		var tail [8]byte
		copy(tail[:], data)
		h = (h ^ binary.LittleEndian.Uint64(tail[:])) * m
	}
	h = (h ^ h>>r) * m
	return h ^ h>>r
}

// Encode returns the stored form, without a cached count. It is sparse as long as that is short,
// and no dense value was merged.
func (s *Sketch) Encode() []byte {
	var room [maxSparseBytes + 2]byte
	header := binary.LittleEndian.AppendUint64(append(room[:0], magic+"\x01\x00\x00\x00"...), outOfDate)
	if value, ok := s.appendRuns(header); ok {
		return slices.Clone(value)
	}
	value := append(make([]byte, 0, denseBytes), header...)
	value[formAt] = dense
	for i := 0; i < registers; i += 4 {
		word := uint32(s.ranks[i]) | uint32(s.ranks[i+1])<<6 | uint32(s.ranks[i+2])<<12 | uint32(s.ranks[i+3])<<18
		value = append(value, byte(word), byte(word>>8), byte(word>>16))
	}
	return value
}

// appendRuns returns false if the sketch must be dense.
func (s *Sketch) appendRuns(value []byte) ([]byte, bool) {
	for rest := s.ranks[:]; len(rest) > 0; {
		rank, n := rest[0], 1
		if s.dense || rank > maxSparseRank || len(value) > maxSparseBytes {
			return nil, false
		}
		for rank == 0 && n+8 <= len(rest) && binary.LittleEndian.Uint64(rest[n:]) == 0 {
			n += 8
		}
		for n < len(rest) && rest[n] == rank && (rank == 0 || n < 4) {
			n++
		}
		switch {
		case rank > 0:
			value = append(value, 0x80|(rank-1)<<2|byte(n-1))
		case n > 64:
			value = append(value, 0x40|byte((n-1)>>8), byte(n-1))
		default:
			value = append(value, byte(n-1))
		}
		rest = rest[n:]
	}
	return value, len(value) <= maxSparseBytes
}

// Count returns the estimate. It uses the improved estimator of Otmar Ertl's "New cardinality
// estimation algorithms for HyperLogLog sketches", as Redis does.
func (s *Sketch) Count() int64 {
	var histogram [64]int
	for _, rank := range &s.ranks {
		histogram[rank%64]++
	}
	const m = float64(registers)
	z := m * tau(1-float64(histogram[maxRank])/m)
	for rank := maxRank - 1; rank > 0; rank-- {
		z = (z + float64(histogram[rank])) / 2
	}
	z += m * sigma(float64(histogram[0])/m)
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
