package world

import (
	"math/rand/v2"

	"github.com/raftcask/raftcask/cluster"
)

// fillMemory gives a node a limit that is about what its keys take now. Unless the node is a voter,
// the others go on.
func fillMemory(m *machine) func() {
	p := m.process.Load()
	if p == nil {
		return nil
	}
	m.w.compacted.Store(true)
	m.w.memoryLimited.Store(true)
	m.maxMemory.Store(max(p.indexBytes.Load()+rand.Int64N(2<<10)-1<<10, 1))
	return func() { m.maxMemory.Store(0) }
}

// limitMemory passes the machine's limit on to its node, as CONFIG SET does.
func (p *process) limitMemory(g *cluster.Group) {
	memory := g.Memory()
	p.indexBytes.Store(memory.IndexBytes)
	if limit := p.maxMemory.Load(); limit != memory.MaxBytes {
		g.SetMaxMemory(limit)
	}
	if memory.Full && p.leads.Load() > 0 {
		p.w.reach(memoryWasFull)
	}
}
