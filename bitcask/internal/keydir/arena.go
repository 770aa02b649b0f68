package keydir

import "github.com/raftcask/raftcask/bitcask/internal/offheap"

const (
	chunkLog   = 16 // log2 of the addresses in a chunk
	chunkBytes = 1 << chunkLog
	// The first chunk begins small, and grows by 1/arenaGrowthDen whenever it is full. So at most
	// that fraction is unused, and each byte is copied about arenaGrowthDen times.
	arenaGrowthDen = 8
	// The first chunk grows until it has smallBytes. Larger chunks are reserved blocks, which take
	// memory page by page: on average, half a page is unused.
	smallBytes = 3584
)

// This compiles only if a reserved block has the size of a chunk.
const _ = -uint(chunkBytes ^ offheap.ReserveBytes)

// arena holds the records of a shard, one after another. The lowest chunkLog bits of a record's
// address are its offset in a chunk, the other bits are the number of the chunk. No address is 0. A
// record never crosses into another chunk. A record of more than chunkBytes (a key of almost 64
// KiB) gets a larger chunk, which uses the addresses of two.
//
// The zero arena is empty.
type arena struct {
	chunks  []chunk
	bytes   int // of all records
	expect  int // expected value of arena.bytes, 0 if unknown; saves copies of small chunks
	garbage int // size of the records that no slot points to
}

type chunk struct {
	block offheap.Block // empty if the addresses belong to the large chunk before this one
	used  int
}

// address returns the address at which append would put a record of n bytes.
func (a *arena) address(n int) uint64 {
	last := len(a.chunks) - 1
	if last < 0 {
		return 1 // address 0 marks an empty slot
	}
	if at := a.chunks[last].used; at > 0 && at+n <= chunkBytes {
		return uint64(last)<<chunkLog | uint64(at)
	}
	return uint64(last+1) << chunkLog
}

// append makes room for a record of n bytes at address(n).
func (a *arena) append(pool *offheap.Pool, n int) record {
	addr := a.address(n)
	i, at := int(addr>>chunkLog), int(addr&(chunkBytes-1))
	if i == len(a.chunks) {
		a.chunks = append(a.chunks, chunk{block: a.make(pool, i, at+n), used: at})
		if at+n > chunkBytes {
			a.chunks = append(a.chunks, chunk{}) // used is 0, so address puts no record here, but continues with a new chunk
		}
	}
	c := &a.chunks[i]
	if at+n > len(c.block.Mem) {
		block := a.make(pool, i, at+n)
		copy(block.Mem, c.block.Mem[:c.used])
		pool.Free(c.block)
		c.block = block
	}
	a.bytes += n
	c.used += n
	if len(c.block.Mem) == chunkBytes {
		pool.Use(&c.block, c.used)
	}
	return record(c.block.Mem[at : at+n])
}

// make returns memory for chunk i, which must hold the needed bytes.
func (a *arena) make(pool *offheap.Pool, i, needed int) offheap.Block {
	switch {
	case needed > chunkBytes:
		return alloc(pool.Alloc(needed))
	case a.expect-a.bytes >= chunkBytes: // it will be full
		return alloc(pool.Alloc(chunkBytes))
	case i > 0, max(needed, a.expect) > smallBytes:
		return alloc(pool.Reserve())
	}
	return alloc(pool.Alloc(min(max(needed+a.bytes/arenaGrowthDen, a.expect), smallBytes)))
}

// oversized reports whether much of the arena's memory was made for records that have not come.
func (a *arena) oversized() bool {
	return a.expect >= chunkBytes && min(a.expect-a.bytes, chunkBytes)*garbageDen > a.bytes+chunkBytes/2
}

// alloc panics if the system has no memory left, as the Go runtime does.
func alloc(block offheap.Block, err error) offheap.Block {
	if err != nil {
		panic("keydir: out of memory: " + err.Error())
	}
	return block
}

// at returns the record at an address, and whatever follows it.
func (a *arena) at(addr uint32) record {
	return record(a.chunks[addr>>chunkLog].block.Mem[addr&(chunkBytes-1):])
}

// clone copies an arena. Every record keeps its address.
func (a *arena) clone(pool *offheap.Pool) arena {
	c := arena{chunks: make([]chunk, len(a.chunks)), bytes: a.bytes, garbage: a.garbage}
	for i, from := range a.chunks {
		if from.used == 0 {
			continue
		}
		to := chunk{used: from.used}
		if len(from.block.Mem) == chunkBytes && i == len(a.chunks)-1 { // earlier chunks will not grow any more
			to.block = alloc(pool.Reserve())
			pool.Use(&to.block, to.used)
		} else {
			to.block = alloc(pool.Alloc(len(from.block.Mem)))
		}
		copy(to.block.Mem, from.block.Mem[:from.used])
		c.chunks[i] = to
	}
	return c
}

func (a *arena) free(pool *offheap.Pool) {
	for _, c := range a.chunks {
		pool.Free(c.block)
	}
	a.chunks = nil
}
