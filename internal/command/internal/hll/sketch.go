package hll

import (
	"encoding/binary"
	"slices"
)

// Sketch is a HyperLogLog with its registers unpacked, for merging. The zero value is empty.
type Sketch struct {
	ranks [registers]uint8
	dense bool // a value that was merged into the sketch was dense
}

// Merge adds the elements of a stored sketch. After an error, s is of no further use.
func (s *Sketch) Merge(value []byte) error {
	if err := check(value); err != nil {
		return err
	}
	if value[formAt] == dense {
		s.mergeDense(value[headerBytes:])
		return nil
	}
	return eachRun(value[headerBytes:], func(at, n int, rank uint8) bool {
		for i := at; rank > 0 && i < at+n; i++ {
			s.ranks[i] = max(s.ranks[i], rank)
		}
		return true
	})
}

// mergeDense takes eight registers at a time, each in one byte of a word.
func (s *Sketch) mergeDense(packed []byte) {
	const highBits = 0x8080808080808080
	s.dense = true
	for i := 0; i < registers; i, packed = i+8, packed[6:] {
		w := eightRegisters(packed)
		w = w&0x0000_0000_00ff_ffff | w<<8&0x00ff_ffff_0000_0000
		w = w&0x0000_0fff_0000_0fff | w<<4&0x0fff_0000_0fff_0000
		w = w&0x003f_003f_003f_003f | w<<2&0x3f00_3f00_3f00_3f00
		old := binary.LittleEndian.Uint64(s.ranks[i:])
		keep := ((old | highBits) - w) & highBits >> 7 * 0xff // the bytes in which old is not lower
		binary.LittleEndian.PutUint64(s.ranks[i:], old&keep|w&^keep)
	}
}

// eightRegisters returns the first 48 bits.
func eightRegisters(packed []byte) uint64 {
	return uint64(binary.LittleEndian.Uint32(packed)) | uint64(binary.LittleEndian.Uint16(packed[4:]))<<32
}

// Add adds elements, and reports whether that has changed a register.
func (s *Sketch) Add(elements [][]byte) (changed bool) {
	for _, element := range elements {
		if index, rank := place(element); rank > s.ranks[index] {
			s.ranks[index], changed = rank, true
		}
	}
	return changed
}

// Encode returns the stored form. It is sparse as long as that is short, and no dense value was
// merged.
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
	binary.LittleEndian.PutUint64(value[countAt:], uint64(s.Count()))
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
