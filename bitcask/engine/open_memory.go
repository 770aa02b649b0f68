package engine

import (
	"math"

	system "github.com/raftcask/raftcask/internal/sys/machine"
)

// Loading takes more memory than the keys need afterwards: for deleted keys, and for each worker.
// So the loader asks the system how much is free, and keeps within that (keydir.Load).

const (
	// leastRoomBytes is the room that a pass has in any case.
	leastRoomBytes = 8 * mib
	// workerRoomBytes of room allow one more worker, whose batch and buffers take about 10 MiB.
	workerRoomBytes = 32 * mib
)

// freeMemory returns how much more memory the process can take.
func (s *Store) freeMemory() int64 {
	if s.opts.freeMemory != nil {
		return s.opts.freeMemory()
	}
	if free := system.FreeMemory("/"); free > 0 {
		return free
	}
	return math.MaxInt64 // the system does not tell
}

// room returns the memory for the next pass. A third of what is free stays for the heap, and for
// the clients of a node that adopts a snapshot. If next to nothing is free, the room still grows
// with the keydir, which limits the number of passes.
func (l *loader) room() int64 {
	if l.mostBytes <= leastRoomBytes { // asking would slow down the start of a small store
		return math.MaxInt64
	}
	return max(l.store.freeMemory()/3*2, l.keys.Bytes()/16, leastRoomBytes)
}
