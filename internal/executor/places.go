package executor

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/data/refusal"
	"github.com/raftcask/raftcask/internal/sys/wait"
)

const (
	// placeTime is how long places are kept after the last one was added.
	placeTime = 10 * time.Second
	// maxPlaces bounds their memory, to about 2 MiB.
	maxPlaces = 10_000
)

// places lets a write keep its age when it comes again, after it has waited in vain in the leader's
// queue. The next try may come from the dispatcher, from a follower of any release, or from the
// SDK, and no message says that it is one. So the leader recognizes a write by its look. A mistake
// only lets another write go earlier. The zero value is empty.
type places struct {
	any atomic.Bool // any says, without the lock, that arrivals is not empty.

	mu       sync.Mutex
	arrivals map[look]time.Time
	added    time.Time
}

// look is what two tries of a write have in common.
type look struct {
	name  string
	key   string // key is the first key, cut off if it is long.
	bytes int
}

func lookOf(call command.Call) look {
	return look{name: call.Spec.Name, key: newWaiter("", call).Key, bytes: callBytes(call)}
}

// keep notes when a write has first arrived, if its reply says that it has waited in vain.
func (p *places) keep(call command.Call, reply *command.Reply, arrived time.Time) {
	if reply.Cause() != refusal.Slow {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.arrivals == nil || len(p.arrivals) >= maxPlaces {
		p.arrivals = map[look]time.Time{}
	}
	p.arrivals[lookOf(call)] = arrived
	p.added = time.Now()
	p.any.Store(true)
}

// resume returns a context with the first arrival of a write, if that is kept and earlier than the
// one of ctx. Otherwise it returns ctx.
func (p *places) resume(ctx context.Context, call command.Call) context.Context {
	if !p.any.Load() {
		return ctx
	}
	l := lookOf(call)
	now := time.Now()
	p.mu.Lock()
	defer p.mu.Unlock()
	if now.Sub(p.added) > placeTime {
		p.arrivals = nil
	}
	arrived, kept := p.arrivals[l]
	delete(p.arrivals, l)
	p.any.Store(len(p.arrivals) > 0)
	if kept && arrived.Before(wait.Arrival(ctx, now)) {
		return wait.WithArrival(ctx, arrived)
	}
	return ctx
}
