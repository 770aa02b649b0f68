package flow

import (
	"container/list"
	"context"
	"sync"
	"time"
)

// SmallBytes is the largest message that delays no other one noticeably.
const SmallBytes = 4 << 10

// laneBytes has the largest message of each lane but the last.
var laneBytes = [...]int{512, SmallBytes, 64 << 10, 1 << 20}

// leastMessages may always be in flight in a busy lane. One is received while the other is worked
// on. After a pause, a message that fills the window goes alone, so that heartbeats slow down
// gradually, and their timeouts can follow.
const leastMessages = 2

// timerSlack is how much a paced lane may catch up, because timers fire late.
const timerSlack = 10 * time.Millisecond

// Gate lets messages leave as its Window allows. Messages of similar size share a lane, and the
// oldest leaves it first. Each lane may fill the window, so small messages never wait for large
// ones, and large ones are never kept out by small ones. The window is measured on all lanes
// together.
//
// If the receiver has a long queue, the window holds that queue too, and far more than the link
// does. A burst would then make heartbeats wait on the link. So large messages are paced: they
// leave evenly, at twice the rate at which they are answered.
type Gate struct {
	// Disks are those of the receiver, or nil. Set it before the first call of Enter.
	Disks *Disks

	mu     sync.Mutex
	window *Window
	lanes  [len(laneBytes) + 1]lane
	bytes  int // in flight, in all lanes
}

type lane struct {
	bytes, messages int       // in flight
	waiting         list.List // of *Pass
	busy            bool      // a message has ended since the lane was last empty

	perSecond float64     // the pace in bytes; 0 if there is none
	next      time.Time   // when the pace lets the next message leave
	timer     *time.Timer // admits it then; nil before the first use
}

// Pass is the right of one message to be in flight. Gate.mu guards its fields.
type Pass struct {
	gate   *Gate
	lane   *lane
	bytes  int
	since  time.Time     // see Enter
	ahead  int           // see Flight.Bytes
	inLane int           // the part of ahead that was in its own lane
	left   time.Time     // zero while it waits, and after its end
	opened chan struct{} // closed when it may leave; nil if it has not waited
}

// NewGate returns a gate whose window grows up to mostBytes.
func NewGate(mostBytes int) *Gate { return &Gate{window: NewWindow(mostBytes)} }

// WindowBytes returns how many bytes a lane may have in flight.
func (g *Gate) WindowBytes() int { return g.window.Bytes() }

// Enter waits until a message may leave. It returns nil if ctx ends or the deadline passes first.
// Otherwise the caller must end the pass, by Arrive or Cancel. since is when the message was first
// tried, so that another try keeps its place.
func (g *Gate) Enter(ctx context.Context, since, deadline time.Time, bytes int) *Pass {
	i := 0
	for i < len(laneBytes) && bytes > laneBytes[i] {
		i++
	}
	p := &Pass{gate: g, lane: &g.lanes[i], bytes: bytes, since: since}
	g.mu.Lock()
	if p.lane.waiting.Len() == 0 && g.hasRoomLocked(p.lane) {
		g.admitLocked(p)
		g.mu.Unlock()
		return p
	}
	p.opened = make(chan struct{})
	place := p.lane.insert(p)
	g.awaitPaceLocked(p.lane)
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

// insert adds a pass behind all that are at least as old.
func (l *lane) insert(p *Pass) *list.Element {
	for e := l.waiting.Back(); e != nil; e = e.Prev() {
		if other, _ := e.Value.(*Pass); !other.since.After(p.since) {
			return l.waiting.InsertAfter(p, e)
		}
	}
	return l.waiting.PushFront(p)
}

// Waited reports whether Enter has waited.
func (p *Pass) Waited() bool { return p.opened != nil }

// TravelTime estimates how long the message and those ahead of it take. It is 0 if they fit into
// the window, which a lane may exceed by its least messages.
func (p *Pass) TravelTime() time.Duration { return p.gate.window.TimeFor(int64(p.ahead)) }

// Arrive ends the pass of a message that has its answer. The arguments are as in Flight.
func (p *Pass) Arrive(usual, queued time.Duration) {
	g := p.gate
	g.mu.Lock()
	defer g.mu.Unlock()
	if p.left.IsZero() {
		return
	}
	took := time.Since(p.left)
	f := Flight{Bytes: p.ahead, Alone: p.ahead == p.bytes, Took: took, Usual: usual, Queued: queued}
	if g.Disks != nil {
		f.Sync = g.Disks.Sync()
	}
	g.window.Note(f)
	p.lane.perSecond = 0
	if queued > Margin && p.bytes > SmallBytes {
		flying := max(p.inLane, p.lane.bytes) // by inLane alone, the pace would double only in two flights
		p.lane.perSecond = 2 * float64(flying) / max(took, time.Microsecond).Seconds()
	}
	g.endLocked(p)
}

// Cancel ends the pass without a measurement. It does nothing if the pass has ended.
func (p *Pass) Cancel() {
	p.gate.mu.Lock()
	defer p.gate.mu.Unlock()
	p.gate.endLocked(p)
}

func (g *Gate) hasRoomLocked(l *lane) bool {
	if l.messages < leastMessages && (l.busy || l.bytes < g.window.Bytes()) {
		return true
	}
	due := l.perSecond == 0 || !time.Now().Before(l.next)
	return due && l.bytes < g.window.Bytes()
}

func (g *Gate) admitLocked(p *Pass) {
	g.bytes += p.bytes
	p.lane.bytes += p.bytes
	p.lane.messages++
	p.ahead, p.inLane, p.left = g.bytes, p.lane.bytes, time.Now()
	if l := p.lane; l.perSecond > 0 {
		from := p.left
		if l.next.Before(from) && from.Sub(l.next) < timerSlack {
			from = l.next
		}
		l.next = from.Add(time.Duration(float64(p.bytes) / l.perSecond * float64(time.Second)))
	}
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
	p.lane.busy = p.lane.messages > 0 || p.lane.waiting.Len() > 0
	g.admitWaitingLocked(p.lane, 2*p.bytes)
}

// admitWaitingLocked admits messages while there is room, until they have so many bytes.
func (g *Gate) admitWaitingLocked(l *lane, bytes int) {
	for bytes > 0 && l.waiting.Len() > 0 && g.hasRoomLocked(l) {
		next, _ := l.waiting.Remove(l.waiting.Front()).(*Pass)
		g.admitLocked(next)
		close(next.opened)
		bytes -= next.bytes
	}
	g.awaitPaceLocked(l)
}

// awaitPaceLocked sets the timer, if only the pace keeps a message waiting.
func (g *Gate) awaitPaceLocked(l *lane) {
	if l.perSecond == 0 || l.waiting.Len() == 0 || l.bytes >= g.window.Bytes() {
		return
	}
	if l.timer != nil {
		l.timer.Reset(time.Until(l.next))
		return
	}
	l.timer = time.AfterFunc(time.Until(l.next), func() {
		g.mu.Lock()
		defer g.mu.Unlock()
		g.admitWaitingLocked(l, LeastBytes)
	})
}
