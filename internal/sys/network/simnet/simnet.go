// Package simnet is a network in memory, for tests in a testing/synctest bubble.
//
//	n := simnet.New(seed)
//	a, b := n.Start(ipA), n.Start(ipB) // each one is a network.Network
//	heal := n.Cut(ipA, ipB)            // one direction
//	b.Kill()                           // its connections end, and new ones are refused
//
// As with TCP, a connection loses nothing: what a cut holds up arrives later, when nobody may
// expect it any more. UDP packets get lost. All methods are safe for concurrent use, and no
// goroutines are started here.
package simnet

import (
	"math/rand/v2"
	"net/netip"
	"slices"
	"sync"
	"time"
)

// Net connects processes.
type Net struct {
	// Sent is told of all bytes that a process sends. Set it before the first Start, or leave it nil.
	// It must not use the network.
	Sent func(from, to netip.AddrPort, data []byte)
	// Hiccups is how many of a million messages take up to a second. Set it before the first Start.
	Hiccups int

	mu        sync.Mutex // guards the fields below, and all state of processes and connections
	rng       *rand.Rand
	computers map[netip.Addr]*computer
	links     map[[2]netip.Addr]*link
	conns     []*conn // those that are not closed
	names     names
}

// computer has one address, and runs one process at a time.
type computer struct {
	process  *Process  // nil while none runs
	offSince time.Time // zero while it has power
	lastPort uint16
}

// link carries what one address sends to another.
type link struct {
	cuts, refusals int // how many faults do that
	narrowings     int // how many faults drop large packets
	cutSince       time.Time
	delay          time.Duration
	limits         []int          // bytes a second; without any, only byteTime limits each connection
	busyUntil      time.Time      // when it would have sent all that waits, without a burst
	burst          int            // see Shape
	blocked        map[uint16]int // by port
}

const (
	minLatency, latencySpread = 50 * time.Microsecond, 500 * time.Microsecond
	// byteTime is the time for one byte at a gigabit a second.
	byteTime = 8 * time.Nanosecond
	// resendTime is the longest time after the end of a cut until a connection sends again.
	resendTime = 200 * time.Millisecond
	// smallBytes is the largest write that passes DropLarge.
	smallBytes = 1200
)

// New returns a network whose delays and losses follow from the seed.
func New(seed uint64) *Net {
	return &Net{rng: rand.New(rand.NewPCG(seed, 0)), computers: map[netip.Addr]*computer{}, links: map[[2]netip.Addr]*link{}}
}

// Cut holds up all that goes from one address to another.
func (n *Net) Cut(from, to netip.Addr) (heal func()) {
	return n.change(from, to, func(l *link, by int) {
		if l.cuts += by; by > 0 && l.cuts == 1 {
			l.cutSince = time.Now()
		}
	})
}

// DropLarge does what a path with too small an MTU does. A connection hangs from its first large
// write on, in this direction, and large UDP packets get lost. All else passes.
func (n *Net) DropLarge(from, to netip.Addr) (heal func()) {
	return n.change(from, to, func(l *link, by int) { l.narrowings += by })
}

// Refuse does what a firewall does that rejects: it resets the connections that one address has
// opened to another, and refuses new ones.
func (n *Net) Refuse(from, to netip.Addr) (heal func()) {
	defer n.Reset(from, to)
	return n.change(from, to, func(l *link, by int) { l.refusals += by })
}

// Block does what a firewall does that drops: no packet and no new connection from an address
// reaches one port.
func (n *Net) Block(from netip.Addr, to netip.AddrPort) (heal func()) {
	return n.change(from, to.Addr(), func(l *link, by int) { l.blocked[to.Port()] += by })
}

// Delay adds to the latency from one address to another.
func (n *Net) Delay(from, to netip.Addr, delay time.Duration) (heal func()) {
	return n.change(from, to, func(l *link, by int) { l.delay += time.Duration(by) * delay })
}

// Limit gives the link from one address to another a bandwidth. All its connections share one queue
// without a limit, as in a router with large buffers. Of several limits, the lowest counts.
func (n *Net) Limit(from, to netip.Addr, bytesPerSecond int) (heal func()) {
	return n.change(from, to, func(l *link, by int) {
		if by > 0 {
			l.limits = append(l.limits, bytesPerSecond)
		} else if i := slices.Index(l.limits, bytesPerSecond); i >= 0 {
			l.limits = slices.Delete(l.limits, i, i+1)
		}
	})
}

// Shape is Limit for a token bucket, as in `tc tbf`: an idle link lets a burst pass at once. Its
// queue is short, so each connection has only shapedWindowBytes under way.
func (n *Net) Shape(from, to netip.Addr, bytesPerSecond, burstBytes int) (heal func()) {
	unlimit := n.Limit(from, to, bytesPerSecond)
	unshape := n.change(from, to, func(l *link, by int) { l.burst += by * burstBytes })
	return func() {
		unshape()
		unlimit()
	}
}

// Reset breaks the connections that one address has opened to another.
func (n *Net) Reset(from, to netip.Addr) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, c := range n.conns {
		if c.dialed && c.local.Addr() == from && c.remote.Addr() == to {
			c.failLocked(errReset)
			c.peer.failLocked(errReset)
		}
	}
}

// change calls apply with 1 now, and with -1 when the result is called.
func (n *Net) change(from, to netip.Addr, apply func(l *link, by int)) (undo func()) {
	step := func(by int) {
		n.mu.Lock()
		defer n.mu.Unlock()
		l := n.linkLocked(from, to)
		wasCut := l.cuts > 0
		apply(l, by)
		for _, c := range n.conns {
			if wasCut && l.cuts == 0 && c.link == l {
				c.notBefore = time.Now().Add(n.upToLocked(resendTime))
			}
			if c.link == l || c.peer.link == l {
				c.armLocked()
			}
		}
	}
	step(1)
	return sync.OnceFunc(func() { step(-1) })
}

func (n *Net) linkLocked(from, to netip.Addr) *link {
	l := n.links[[2]netip.Addr{from, to}]
	if l == nil {
		l = &link{blocked: map[uint16]int{}}
		n.links[[2]netip.Addr{from, to}] = l
	}
	return l
}

func (n *Net) latencyLocked(l *link) time.Duration {
	if n.rng.IntN(1_000_000) < n.Hiccups {
		return l.delay + n.upToLocked(time.Second)
	}
	return l.delay + minLatency + n.upToLocked(latencySpread)
}

func (l *link) dropsLocked(data []byte) bool { return l.narrowings > 0 && len(data) > smallBytes }

// occupyLocked puts bytes into the queue of a link, and returns how long it takes to send them.
func (l *link) occupyLocked(bytes int) time.Duration {
	if len(l.limits) == 0 {
		return 0
	}
	rate := time.Duration(slices.Min(l.limits))
	queued := max(time.Until(l.busyUntil), 0) + time.Duration(bytes)*time.Second/rate
	l.busyUntil = time.Now().Add(queued)
	return max(queued-time.Duration(l.burst)*time.Second/rate, 0)
}

// windowLocked returns how much a connection on this link takes that its other end has not read.
func (l *link) windowLocked() int {
	if l.burst > 0 {
		return shapedWindowBytes
	}
	return windowBytes
}

func (n *Net) upToLocked(most time.Duration) time.Duration {
	return time.Duration(n.rng.Int64N(int64(most)))
}

// connsLocked returns the connections of a process.
func (n *Net) connsLocked(p *Process) []*conn {
	return slices.DeleteFunc(slices.Clone(n.conns), func(c *conn) bool { return c.process != p })
}
