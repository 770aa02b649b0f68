package world

import (
	"math/rand/v2"
	"sync/atomic"
	"time"

	"github.com/raftcask/raftcask/cluster"
)

// memory is the limit of all nodes' memory.
type memory struct {
	limit atomic.Int64 // 0: none
	used  atomic.Int64 // by the leader, at its last inspection
}

// fillsMemory reports whether the run has a limit that its keys reach. A fifth of the runs do.
func (p *plan) fillsMemory() bool {
	return rand.New(rand.NewPCG(p.seed, hashOf("memory limit"))).IntN(5) == 0
}

// limitMemory holds the keys at about their present size for some seconds, again and again during
// the storm.
func (w *world) limitMemory() {
	if !w.plan.fillsMemory() {
		return
	}
	w.compacted.Store(true)
	for end := time.Now().Add(stormTime); time.Until(end) > 20*time.Second; time.Sleep(upTo(10 * time.Second)) {
		used := w.memory.used.Load()
		limit := used - rand.Int64N(used/8+1)
		w.note("", "the memory is limited to %d bytes", limit)
		w.memory.limit.Store(limit)
		time.Sleep(2*time.Second + upTo(8*time.Second))
		w.memory.limit.Store(0)
	}
}

// passMemoryLimit gives the node the present limit, as CONFIG SET does.
func (w *world) passMemoryLimit(g *cluster.Group) {
	if !w.plan.fillsMemory() {
		return
	}
	g.SetMaxMemory(w.memory.limit.Load())
	if g.LeaderTerm() == 0 {
		return
	}
	now := g.Memory()
	w.memory.used.Store(now.IndexBytes)
	if now.Full {
		w.reach(memoryWasFull)
	}
}
