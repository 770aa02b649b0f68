package keydir

import (
	"unsafe"

	"github.com/raftcask/raftcask/bitcask/internal/offheap"
)

const (
	minSlots = 8
	// A table that would be more than 7/8 full is replaced by one that is a tenth larger, rounded
	// up to a block size of offheap. So a key takes 18.3 to 22.6 bytes of the table. When the table
	// is 7/8 full, a search for a missing key examines 32 slots on average (Knuth vol. 3, 6.4).
	//
	// A small table grows by half instead. This makes the first 500,000 puts of a store a few
	// percent faster, but takes up to 9 bytes more per key.
	maxLoadNum, maxLoadDen = 7, 8
	smallTableBytes        = 12 << 10
	slotBytes              = int(unsafe.Sizeof(slot{}))
)

// slot is one place of a table. It says where a key's records are, in the arena and on disk. In an
// empty slot, addr is 0. Four slots fill a cache line.
//
// The field hash has 32 bits of the key's hash: those after the bits that select the shard. With
// them, a search hardly ever reads the record of another key, and a table can be rebuilt without
// reading the keys.
type slot struct {
	hash    uint32
	addr    uint32 // of the record in the arena
	segment uint32
	offset  uint32
}

// table is a hash table with linear probing. The home slot of a key is the key's hash, scaled to
// the number of slots. So the keys are in the order of their hashes, except those whose home slot
// was already taken. Scan relies on this order. A table that is not nil always has an empty slot,
// where searches end.
type table []slot

// slotHash returns the bits of a key's hash that a slot keeps.
func slotHash(h uint64) uint32 { return uint32(h << shardBits >> 32) }

// home is the slot where a search for a hash begins.
func (t table) home(hash uint32) int { return int(uint64(hash) * uint64(len(t)) >> 32) }

// firstHash is the lowest hash whose home is slot i.
func (t table) firstHash(i int) uint64 {
	n := uint64(len(t))
	return (uint64(i)<<32 + n - 1) / n
}

// next is the slot after i. The first slot follows the last.
func (t table) next(i int) int {
	i++
	if i < len(t) {
		return i
	}
	return 0
}

// distance is how many steps a search takes from the home of hash to slot i.
func (t table) distance(i int, hash uint32) int {
	d := i - t.home(hash)
	if d < 0 {
		d += len(t)
	}
	return d
}

// place stores s in the first empty slot at or after its home, and returns the index of that slot.
func (t table) place(s slot) int {
	i := t.home(s.hash)
	for t[i].addr != 0 {
		i = t.next(i)
	}
	t[i] = s
	return i
}

// vacate empties slot i. It then moves back those later keys that a search would no longer find, so
// that the table needs no marks for deleted slots (Knuth vol. 3, 6.4, algorithm R).
func (t table) vacate(i int) {
	hole := i
	for i = t.next(i); t[i].addr != 0; i = t.next(i) {
		gap := i - hole
		if gap < 0 {
			gap += len(t)
		}
		if t.distance(i, t[i].hash) >= gap {
			t[hole] = t[i]
			hole = i
		}
	}
	t[hole] = slot{}
}

// full tells whether n keys are too many for the table.
func (t table) full(n int) bool { return n*maxLoadDen > len(t)*maxLoadNum }

// sizeFor returns the number of slots of a new table for n keys. The table fills the whole block
// that Alloc returns for it.
func sizeFor(n int) int {
	slots := n*maxLoadDen/maxLoadNum + 1
	if slots*slotBytes < smallTableBytes {
		slots += slots / 2
	} else {
		slots += slots / 10
	}
	slots = max(slots, minSlots)
	return offheap.RoundUp(slots*slotBytes) / slotBytes
}

// makeTable returns an empty table of n slots, and its memory.
func makeTable(pool *offheap.Pool, n int) (table, offheap.Block) {
	block := alloc(pool.Alloc(n * slotBytes))
	t := slotsIn(block.Mem)[:n]
	clear(t)
	return t, block
}

// slotsIn returns mem as a slice of slots. This is safe, because blocks begin at multiples of 16
// bytes.
func slotsIn(mem []byte) []slot {
	return unsafe.Slice((*slot)(unsafe.Pointer(unsafe.SliceData(mem))), len(mem)/slotBytes)
}
