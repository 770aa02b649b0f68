package disk

// A record has one checksum, so a part of its value cannot be checked alone. The first read of a
// part therefore reads and checks the whole value, and remembers a checksum for each of its blocks.
// Later reads check only their blocks. These checksums are never stored.

import (
	"hash/crc32"
	"slices"
	"sync"
)

const (
	// blockBytes is the least that a read of a part takes from the file.
	blockBytes = 4 << 10
	// maxSumsBytes limits the memory for checksums. It is enough for 4 GiB of values of 1 MiB each.
	maxSumsBytes = 4 << 20
	// sumsOverhead is about what a record takes in blockSums besides its checksums.
	sumsOverhead = 96
)

// Part is Value for the bytes from … to-1, as far as they exist. waiter may be nil.
func (c *PageCache) Part(s *Segment, offset, size uint32, expireAt int64, key []byte, from, to int, waiter Waiter) ([]byte, error) {
	length := ValueLen(size, len(key), expireAt, s.Kind == MergedSegment)
	if from == 0 && to >= length {
		return c.Value(s, offset, size, expireAt, key, nil, waiter)
	}
	to = min(to, length)
	from = min(from, to)
	place := recordPlace{s.UID, offset}
	inBlocks := size > mappedBytes
	if inBlocks {
		if sums := c.sums.of(place); sums != nil {
			start := from / blockBytes * blockBytes
			end := min((to+blockBytes-1)/blockBytes*blockBytes, length)
			blocks, err := c.readBlocks(s, offset+size-uint32(length-start), end-start, waiter)
			if err != nil {
				return nil, err
			}
			if intact(blocks, sums[start/blockBytes:]) {
				return blocks[from-start : to-start : to-start], nil
			}
			// The read of the whole record reports the damage.
		}
	}
	value, err := c.Value(s, offset, size, expireAt, key, nil, waiter)
	if err != nil {
		return nil, err
	}
	if inBlocks {
		c.sums.add(place, value)
		return slices.Clone(value[from:to]), nil // the part must not keep the value in memory
	}
	return value[from:to:to], nil
}

func (c *PageCache) readBlocks(s *Segment, offset uint32, size int, waiter Waiter) ([]byte, error) {
	blocks := make([]byte, size)
	if size == 0 {
		return blocks, nil
	}
	if !c.Has(s, offset, uint32(size)) {
		if waiter != nil {
			waiter.Pause()
		}
		defer c.endWait(c.beginWait(s, offset, uint32(size)))
	}
	_, err := s.ReadAt(blocks, int64(offset))
	return blocks, err
}

// intact reports whether the blocks have the first of the checksums.
func intact(blocks []byte, sums []uint32) bool {
	for block := range slices.Chunk(blocks, blockBytes) {
		if crc32.Checksum(block, Castagnoli) != sums[0] {
			return false
		}
		sums = sums[1:]
	}
	return true
}

// recordPlace names a committed record. No other record ever takes its place.
type recordPlace struct {
	segment UID
	offset  uint32
}

// blockSums has the checksums of the blocks of some values. When it is full, it forgets random ones.
type blockSums struct {
	mu      sync.RWMutex
	records map[recordPlace][]uint32
	bytes   int
}

func (b *blockSums) of(place recordPlace) []uint32 {
	b.mu.RLock()
	defer b.mu.RUnlock()
	return b.records[place]
}

// add remembers the checksums of a value that has passed its record's check.
func (b *blockSums) add(place recordPlace, value []byte) {
	sums := make([]uint32, 0, (len(value)+blockBytes-1)/blockBytes)
	for block := range slices.Chunk(value, blockBytes) {
		sums = append(sums, crc32.Checksum(block, Castagnoli))
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.records[place] != nil {
		return
	}
	if b.records == nil {
		b.records = map[recordPlace][]uint32{}
	}
	b.bytes += sumsBytes(sums)
	for other, forgotten := range b.records {
		if b.bytes <= maxSumsBytes {
			break
		}
		b.bytes -= sumsBytes(forgotten)
		delete(b.records, other)
	}
	b.records[place] = sums
}

func sumsBytes(sums []uint32) int { return crc32.Size*len(sums) + sumsOverhead }
