package server

import (
	"context"
	"os"
	"runtime/debug"
	"time"

	"github.com/raftcask/raftcask/internal/sys/machine"
	"github.com/raftcask/raftcask/internal/sys/wait"
)

const (
	// baseMemory is about what a busy node needs besides its index, however small that is.
	baseMemory = 76 << 20
	// heapCheck is the time between two corrections of Go's soft limit.
	heapCheck = 250 * time.Millisecond
)

// DefaultMaxMemory is the default limit for the index: half of the memory that this process may
// use, but so that baseMemory remains. It is 0, no limit, if the system does not tell its memory.
func DefaultMaxMemory() int64 { return indexLimit(memoryLimit("/")) }

func indexLimit(memory int64) int64 {
	return max(min(memory/2, memory-baseMemory), memory/8)
}

// LimitHeap makes Go collect garbage before the process reaches the limit of its container or
// machine, which Go does not know. GOMEMLIMIT overrides this. LimitHeap concerns the whole process,
// so Start does not call it.
func LimitHeap() { limitHeap(memoryLimit("/")) }

// KeepHeapLimited is LimitHeap until ctx ends. The index is outside the heap, so the heap gets less
// as the index grows.
func KeepHeapLimited(ctx context.Context) {
	memory := memoryLimit("/")
	limitHeap(memory)
	for wait.Tick(ctx, heapCheck) {
		limitHeap(memory)
	}
}

func limitHeap(memory int64) {
	if memory > 0 && os.Getenv("GOMEMLIMIT") == "" {
		debug.SetMemoryLimit(heapLimit(memory, machine.OffHeapBytes()))
	}
}

// heapLimit leaves a quarter of the memory to the kernel, the page cache and bursts of garbage. The
// heap keeps a quarter in any case, or the collector would run all the time.
func heapLimit(memory, offHeap int64) int64 { return max(memory/4*3-offHeap, memory/4) }
