package world

// A place that a queue has lost harms nobody until enough are lost, which takes longer than a run.
// So the simulation looks at the queues themselves, once all clients have left.

import (
	"fmt"
	"maps"
	"net/netip"

	"github.com/raftcask/raftcask/tests/sim/goruntime"
	"github.com/raftcask/raftcask/tests/sim/rest"
)

// checkRest shuts all clients out. Each queue and budget of each node must then be empty, at least
// for a moment: the nodes' own work passes through some of them.
func (w *world) checkRest() {
	if !goruntime.Exact() { // other goroutines would run during a look
		return
	}
	clients := []netip.Addr{deskAddr, crowdAddr, w.backups.full.addr, w.backups.continuous.addr}
	for _, p := range w.programs {
		clients = append(clients, p.addr)
	}
	var heals []func()
	for _, m := range w.machines {
		for _, addr := range clients {
			heals = append(heals, w.net.Refuse(addr, m.addr))
		}
	}
	readmit := all(heals...)
	defer readmit()
	for _, m := range w.machines {
		var kept map[string]int64 // what was never empty
		w.await(leavesNothing, "the queues and budgets of "+m.name+" are empty without clients", func() error {
			now := m.holdings()
			if kept == nil {
				kept = now
			}
			if maps.DeleteFunc(kept, func(place string, _ int64) bool { return now[place] == 0 }); len(kept) > 0 {
				return fmt.Errorf("it holds %v; if that is right, add it to rest.lasting", kept)
			}
			return nil
		})
	}
}

func (m *machine) holdings() map[string]int64 {
	if p := m.process.Load(); p != nil {
		return rest.Holdings(p.server.Load())
	}
	return nil
}
