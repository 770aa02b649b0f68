package workload

import "sync"

// gate holds the clients back during a checkpoint. Unlike sync.RWMutex, it lets the time of a
// synctest bubble pass while somebody waits.
type gate struct {
	changed *sync.Cond // its lock guards the other fields
	inside  int        // operations under way
	closed  bool
}

func newGate() *gate { return &gate{changed: sync.NewCond(new(sync.Mutex))} }

func (g *gate) enter() { g.when(func() bool { return !g.closed }, func() { g.inside++ }) }
func (g *gate) leave() { g.when(nil, func() { g.inside-- }) }
func (g *gate) open()  { g.when(nil, func() { g.closed = false }) }

// close waits for the operations under way, and lets no new one begin.
func (g *gate) close() {
	g.when(nil, func() { g.closed = true })
	g.when(func() bool { return g.inside == 0 }, func() {})
}

func (g *gate) when(ready func() bool, change func()) {
	g.changed.L.Lock()
	defer g.changed.L.Unlock()
	for ready != nil && !ready() {
		g.changed.Wait()
	}
	change()
	g.changed.Broadcast()
}
