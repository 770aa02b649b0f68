package simnet

import (
	"context"
	"net"
	"net/netip"
	"os"
	"slices"
	"time"

	"github.com/raftcask/raftcask/internal/sys/native"
	"github.com/raftcask/raftcask/internal/sys/network"
)

// Process is the network as one process sees it.
type Process struct {
	// KeepAlive is how long the other end of an idle connection may be out of reach before the
	// connection fails. Set it before the first use.
	KeepAlive time.Duration

	net       *Net
	addr      netip.Addr
	computer  *computer
	listeners []*listener
	sockets   []*packetConn
	dead      bool
}

var _ network.Network = (*Process)(nil)

const (
	// defaultKeepAlive is the result of Go's default settings.
	defaultKeepAlive = 150 * time.Second
	firstFreePort    = 32768
	backlog          = 1024
	// synPause is the time after which a connection is tried again.
	synPause = time.Second
	// probeTime is the longest time after which a connection finds that its peer has rebooted.
	probeTime = 5 * time.Second
)

// Start gives the computer at an address power, and starts a process there. The earlier one must
// have ended.
func (n *Net) Start(addr netip.Addr) *Process {
	n.mu.Lock()
	defer n.mu.Unlock()
	c := n.computers[addr]
	if c == nil {
		c = &computer{}
		n.computers[addr] = c
	}
	for _, other := range n.conns {
		if !c.offSince.IsZero() && other.remote.Addr() == addr {
			other.endLocked(errReset, n.upToLocked(probeTime))
		}
	}
	c.process, c.offSince = &Process{KeepAlive: defaultKeepAlive, net: n, addr: addr, computer: c}, time.Time{}
	return c.process
}

// Kill ends the process. Its computer closes its connections, and refuses new ones.
func (p *Process) Kill() { p.end(false) }

// PowerOff ends the process. Its computer sends nothing until the next Start.
func (p *Process) PowerOff() { p.end(true) }

func (p *Process) end(silently bool) {
	p.net.mu.Lock()
	defer p.net.mu.Unlock()
	if p.dead {
		return
	}
	p.dead, p.computer.process = true, nil
	if silently {
		p.computer.offSince = time.Now()
	}
	for _, c := range p.net.connsLocked(p) {
		c.closeLocked(silently)
	}
	for _, l := range slices.Clone(p.listeners) {
		l.closeLocked()
	}
	for _, s := range slices.Clone(p.sockets) {
		s.closeLocked()
	}
}

// bindLocked returns the address for a new port.
func (p *Process) bindLocked(addr string, taken func(port uint16) bool) (netip.AddrPort, error) {
	want, err := netip.ParseAddrPort(addr)
	switch {
	case err != nil:
		return want, err
	case p.dead:
		return want, net.ErrClosed
	case want.Addr() != p.addr && !want.Addr().IsUnspecified():
		return want, os.NewSyscallError("bind", native.ErrForeignAddr)
	case want.Port() == 0:
		return p.freePortLocked(), nil
	case taken(want.Port()):
		return want, os.NewSyscallError("bind", native.ErrAddrInUse)
	}
	return netip.AddrPortFrom(p.addr, want.Port()), nil
}

func (p *Process) freePortLocked() netip.AddrPort {
	p.computer.lastPort = max(p.computer.lastPort+1, firstFreePort)
	return netip.AddrPortFrom(p.addr, p.computer.lastPort)
}

// Listen implements network.Network.
func (p *Process) Listen(_ context.Context, addr string) (net.Listener, error) {
	p.net.mu.Lock()
	defer p.net.mu.Unlock()
	own, err := p.bindLocked(addr, func(port uint16) bool { return p.listenerLocked(port) != nil })
	if err != nil {
		return nil, &net.OpError{Op: "listen", Net: "tcp", Err: err}
	}
	l := &listener{process: p, addr: own, waiting: make(chan *conn, backlog)}
	p.listeners = append(p.listeners, l)
	return l, nil
}

func (p *Process) listenerLocked(port uint16) *listener {
	for _, l := range p.listeners {
		if l.addr.Port() == port {
			return l
		}
	}
	return nil
}

// DialContext is Dial in the form of net.Dialer.
func (p *Process) DialContext(ctx context.Context, _, addr string) (net.Conn, error) {
	return p.Dial(ctx, addr)
}

// Dial implements network.Network.
func (p *Process) Dial(ctx context.Context, addr string) (net.Conn, error) {
	to, err := p.resolve(ctx, addr)
	for pause := p.roundTrip(to.Addr()); err == nil; pause = synPause {
		timer := time.NewTimer(pause)
		select {
		case <-timer.C:
			var c *conn
			if c, err = p.connect(to); c != nil {
				return c, nil
			}
		case <-ctx.Done():
			timer.Stop()
			err = ctx.Err()
		}
	}
	return nil, &net.OpError{Op: "dial", Net: "tcp", Addr: net.TCPAddrFromAddrPort(to), Err: err}
}

func (p *Process) roundTrip(to netip.Addr) time.Duration {
	n := p.net
	n.mu.Lock()
	defer n.mu.Unlock()
	to = n.names.route(to)
	return n.latencyLocked(n.linkLocked(p.addr, to)) + n.latencyLocked(n.linkLocked(to, p.addr))
}

// connect returns neither a connection nor an error if nobody answers.
func (p *Process) connect(via netip.AddrPort) (*conn, error) {
	n := p.net
	n.mu.Lock()
	defer n.mu.Unlock()
	to := netip.AddrPortFrom(n.names.route(via.Addr()), via.Port())
	out, back, other := n.linkLocked(p.addr, to.Addr()), n.linkLocked(to.Addr(), p.addr), n.computers[to.Addr()]
	switch {
	case p.dead:
		return nil, net.ErrClosed
	case out.refusals > 0:
		return nil, errRefused
	case out.cuts > 0 || back.cuts > 0 || out.blocked[to.Port()] > 0 || other == nil || !other.offSince.IsZero():
		return nil, nil
	case other.process == nil || other.process.listenerLocked(to.Port()) == nil:
		return nil, errRefused
	}
	l := other.process.listenerLocked(to.Port())
	if len(l.waiting) == backlog {
		return nil, nil
	}
	own := p.freePortLocked()
	near, far := newConn(p, own, to, back), newConn(other.process, to, own, out)
	near.peer, far.peer, near.dialed, near.via = far, near, true, via
	n.conns = append(n.conns, near, far)
	l.waiting <- far
	return near, nil
}

// listener is a TCP port.
type listener struct {
	process *Process
	addr    netip.AddrPort
	waiting chan *conn // closed with the listener
}

func (l *listener) Addr() net.Addr { return net.TCPAddrFromAddrPort(l.addr) }

func (l *listener) Accept() (net.Conn, error) {
	c, open := <-l.waiting
	if !open {
		return nil, &net.OpError{Op: "accept", Net: "tcp", Addr: l.Addr(), Err: net.ErrClosed}
	}
	return c, nil
}

func (l *listener) Close() error {
	l.process.net.mu.Lock()
	defer l.process.net.mu.Unlock()
	if !l.closeLocked() {
		return &net.OpError{Op: "close", Net: "tcp", Addr: l.Addr(), Err: net.ErrClosed}
	}
	return nil
}

func (l *listener) closeLocked() (wasOpen bool) {
	i := slices.Index(l.process.listeners, l)
	if i < 0 {
		return false
	}
	l.process.listeners = slices.Delete(l.process.listeners, i, i+1)
	close(l.waiting)
	for c := range l.waiting {
		c.closeLocked(false)
	}
	return true
}
