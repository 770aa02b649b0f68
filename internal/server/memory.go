package server

import (
	"context"
	"os"
	"runtime/debug"
	"time"

	"github.com/raftcask/raftcask/internal/sys/headroom"
	"github.com/raftcask/raftcask/internal/sys/machine"
	"github.com/raftcask/raftcask/internal/sys/wait"
)

// heapCheck is the time between two corrections of Go's soft limit.
const heapCheck = 250 * time.Millisecond

// DefaultMaxMemory is the default limit for the index, by the memory that this process may use now.
func DefaultMaxMemory() int64 { return headroom.IndexLimit(memoryLimit("/")) }

// newHeadroom returns the budget of commands and clients. A simulated computer has none: its nodes
// share the memory of one process.
func (s *Server) newHeadroom() *headroom.Budget {
	if s.cfg.Host.Usage != nil {
		return nil
	}
	collect, idle := debug.FreeOSMemory, func() int64 { return 0 }
	if s.cfg.embedded { // the host decides when its heap is collected, and keeps what that frees
		collect, idle = nil, machine.IdleHeapBytes
	}
	budget := headroom.NewBudget(func() int64 { return machine.SpareMemory("/") }, collect)
	budget.Free = func() int64 { return machine.FreeMemory("/") + idle() }
	return budget
}

// fitClients limits what the clients may hold to half of what the index leaves of the memory. The
// other half is for their commands. They always have room for a few of the longest values.
func (s *Server) fitClients(index, memory int64) {
	if memory > 0 {
		s.dispatcher.CapMemory(max(headroom.Beside(index, memory)/2, 3*int64(s.cfg.Engine.MaxValueBytes), leastClientMemory))
	}
}

// KeepHeapLimited makes Go collect garbage before the process reaches the limit of its container or
// machine, until ctx ends. GOMEMLIMIT overrides this. The index is outside the heap, so the heap
// gets less as the index grows. The limit of a container can change too. KeepHeapLimited concerns
// the whole process, so Start does not call it.
func KeepHeapLimited(ctx context.Context) {
	memory, readAt := memoryLimit("/"), time.Now()
	limitHeap(memory)
	for wait.Tick(ctx, heapCheck) {
		if time.Since(readAt) >= measureEvery {
			memory, readAt = memoryLimit("/"), time.Now()
		}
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
