// Package hll reads, changes and writes HyperLogLogs in the form in which Redis stores them.
//
//	changed, err := hll.Add(value, elements)
//	n, err := hll.Count(changed)
//
// A sketch has 16,384 registers. The low 14 bits of an element's hash choose one. The register
// keeps the highest position of the first set bit among the other 50 bits.
//
// # Format
//
//	"HYLL" | 0 dense, 1 sparse | 3 unused bytes | count, 8 bytes, little-endian | registers
//
// The count is a cache, and out of date if its highest bit is set. Redis fills it when it counts.
// Counting is a read here, so this package fills it when it writes a dense value. A sparse value is
// quick to count, and only counting notices if its runs are corrupt.
//
// Dense registers have 6 bits each, and begin at the low bits of a byte. Sparse registers are a
// sequence of runs:
//
//	00nnnnnn           n+1 registers are 0
//	01nnnnnn nnnnnnnn  n+1 registers are 0
//	1vvvvvnn           n+1 registers are v+1
package hll

import (
	"encoding/binary"
	"errors"
	"math/bits"
	"slices"
)

const (
	indexBits = 14
	registers = 1 << indexBits
	maxRank   = 64 - indexBits + 1

	magic       = "HYLL"
	formAt      = 4
	countAt     = 8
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

func check(value []byte) error {
	if len(value) < headerBytes || string(value[:len(magic)]) != magic ||
		value[formAt] > sparse || value[formAt] == dense && len(value) != denseBytes {
		return ErrNotSketch
	}
	return nil
}

// Add returns a copy of a value with further elements, or nil if they change no register.
func Add(value []byte, elements [][]byte) (changed []byte, err error) {
	if err := check(value); err != nil {
		return nil, err
	}
	if value[formAt] == dense {
		return addDense(value, elements), nil
	}
	if len(elements) <= fewElements && runsCover(value[headerBytes:], elements) {
		return nil, nil
	}
	var s Sketch
	if err := s.Merge(value); err != nil {
		return nil, err
	}
	if s.Add(elements) {
		changed = s.Encode()
	}
	return changed, nil
}

func addDense(value []byte, elements [][]byte) (changed []byte) {
	for _, element := range elements {
		index, rank := place(element)
		// The register lies in these two bytes. The first one may belong to the header.
		last := (headerBytes*8 + 6*index + 5) / 8
		shift := headerBytes*8 + 6*index - 8*(last-1)
		pair := binary.LittleEndian.Uint16(value[last-1:])
		if uint8(pair>>shift&63) >= rank {
			continue
		}
		if changed == nil {
			changed = slices.Clone(value)
			value = changed
		}
		binary.LittleEndian.PutUint16(changed[last-1:], pair&^(63<<shift)|uint16(rank)<<shift)
	}
	if changed != nil {
		binary.LittleEndian.PutUint64(changed[countAt:], uint64(countDense(changed[headerBytes:])))
	}
	return changed
}

// fewElements is how many walks over the runs cost about as much as unpacking them.
const fewElements = 4

// runsCover reports whether it is certain that the elements change no register.
func runsCover(runs []byte, elements [][]byte) bool {
	for _, element := range elements {
		index, rank := place(element)
		found := uint8(0)
		_ = eachRun(runs, func(at, n int, rank uint8) bool { // Merge reports corrupt runs
			if index < at+n {
				found = rank
			}
			return index >= at+n
		})
		if found < rank {
			return false
		}
	}
	return true
}

// eachRun passes each run to visit, until that returns false. at is the run's first register.
func eachRun(runs []byte, visit func(at, n int, rank uint8) bool) error {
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
		if !visit(at, n, rank) {
			return nil
		}
		at += n
	}
	if at != registers {
		return ErrCorrupt
	}
	return nil
}

// place returns the register of an element, and the least rank that it needs there.
func place(element []byte) (index int, rank uint8) {
	h := murmur64A(element)
	return int(h % registers), uint8(min(bits.TrailingZeros64(h>>indexBits)+1, maxRank))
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
