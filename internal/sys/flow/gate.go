package flow

import (
	"container/list"
	"context"
	"sync"
	"time"
)

// SmallBytes is the largest message of the first lane.
const SmallBytes = 4 << 10

// laneBytes has the largest message of each lane but the last.
var laneBytes = [...]int{SmallBytes, 64 << 10, 1 << 20}

// leastMessages may always be in flight in a lane. One is received while the other is worked on.
const leastMessages = 2

// Gate lets messages leave as its Window allows. Messages of similar size share a lane, and leave
// it in order. Each lane may fill the window, so small messages never wait for large ones, and
// large ones are never kept out by small ones. The window is measured on all lanes together.
type Gate struct {
	mu     sync.Mutex
	window *Window
	lanes  [len(laneBytes) + 1]lane
	bytes  int // in flight, in all lanes
}

type lane struct {
	bytes, messages int       // in flight
	waiting         list.List // of *Pass
}

// Pass is the right of one message to be in flight. Gate.mu guards its fields.
type Pass struct {
	gate   *Gate
	lane   *lane
	bytes  int
	ahead  int           // see Flight.Bytes
	left   time.Time     // zero while it waits, and after its end
	opened chan struct{} // closed when it may leave; nil if it has not waited
}

// NewGate returns a gate whose window grows up to mostBytes.
func NewGate(mostBytes int) *Gate { return &Gate{window: NewWindow(mostBytes)} }

// Enter waits until a message may leave. It returns nil if ctx ends or the deadline passes first.
// Otherwise the caller must end the pass, by Arrive or Cancel.
func (g *Gate) Enter(ctx context.Context, deadline time.Time, bytes int) *Pass {
	i := 0
	for i < len(laneBytes) && bytes > laneBytes[i] {
		i++
	}
	p := &Pass{gate: g, lane: &g.lanes[i], bytes: bytes}
	g.mu.Lock()
	if p.lane.waiting.Len() == 0 && g.hasRoomLocked(p.lane) {
		g.admitLocked(p)
		g.mu.Unlock()
		return p
	}
	p.opened = make(chan struct{})
	place := p.lane.waiting.PushBack(p)
	g.mu.Unlock()

	ctx, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()
	select {
	case <-p.opened:
		return p
	case <-ctx.Done():
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	p.lane.waiting.Remove(place)
	g.endLocked(p) // it may have been admitted meanwhile
	return nil
}

// Waited reports whether Enter has waited.
func (p *Pass) Waited() bool { return p.opened != nil }

// Arrive ends the pass of a message that has its answer. The arguments are as in Flight.
func (p *Pass) Arrive(usual, queued time.Duration) {
	g := p.gate
	g.mu.Lock()
	defer g.mu.Unlock()
	if p.left.IsZero() {
		return
	}
	g.window.Note(Flight{Bytes: p.ahead, Alone: p.ahead == p.bytes, Took: time.Since(p.left), Usual: usual, Queued: queued})
	g.endLocked(p)
}

// Cancel ends the pass without a measurement. It does nothing if the pass has ended.
func (p *Pass) Cancel() {
	p.gate.mu.Lock()
	defer p.gate.mu.Unlock()
	p.gate.endLocked(p)
}

func (g *Gate) hasRoomLocked(l *lane) bool {
	return l.messages < leastMessages || l.bytes < g.window.Bytes()
}

func (g *Gate) admitLocked(p *Pass) {
	g.bytes += p.bytes
	p.lane.bytes += p.bytes
	p.lane.messages++
	p.ahead, p.left = g.bytes, time.Now()
}

// endLocked frees the room of a pass that is in flight, and admits those that wait: twice its
// bytes at most, as in TCP's slow start. A window that has grown at once would otherwise put a burst
// on the link, and heartbeats would wait behind it.
func (g *Gate) endLocked(p *Pass) {
	if p.left.IsZero() {
		return
	}
	p.left = time.Time{}
	g.bytes -= p.bytes
	p.lane.bytes -= p.bytes
	p.lane.messages--
	l := p.lane
	for freed := 2 * p.bytes; freed > 0 && l.waiting.Len() > 0 && g.hasRoomLocked(l); {
		next, _ := l.waiting.Remove(l.waiting.Front()).(*Pass)
		g.admitLocked(next)
		close(next.opened)
		freed -= next.bytes
	}
}
