package simnet

import (
	"bytes"
	"context"
	"errors"
	"net"
	"net/netip"
	"slices"
	"time"
)

// lostPackets is how many of a thousand packets get lost on a link that is not cut.
const lostPackets = 5

// packetConn is a UDP port. It has no deadlines.
type packetConn struct {
	process *Process
	addr    netip.AddrPort
	arrived chan packet // closed with the port
}

type packet struct {
	from netip.AddrPort
	data []byte
}

// ListenPacket implements network.Network.
func (p *Process) ListenPacket(_ context.Context, addr string) (net.PacketConn, error) {
	p.net.mu.Lock()
	defer p.net.mu.Unlock()
	own, err := p.bindLocked(addr, func(port uint16) bool { return p.socketLocked(port) != nil })
	if err != nil {
		return nil, &net.OpError{Op: "listen", Net: "udp", Err: err}
	}
	s := &packetConn{process: p, addr: own, arrived: make(chan packet, backlog)}
	p.sockets = append(p.sockets, s)
	return s, nil
}

func (p *Process) socketLocked(port uint16) *packetConn {
	for _, s := range p.sockets {
		if s.addr.Port() == port {
			return s
		}
	}
	return nil
}

func (s *packetConn) ReadFrom(b []byte) (int, net.Addr, error) {
	p, open := <-s.arrived
	if !open {
		return 0, nil, &net.OpError{Op: "read", Net: "udp", Err: net.ErrClosed}
	}
	return copy(b, p.data), net.UDPAddrFromAddrPort(p.from), nil
}

func (s *packetConn) WriteTo(b []byte, addr net.Addr) (int, error) {
	to, err := netip.ParseAddrPort(addr.String())
	if err != nil {
		return 0, err
	}
	n := s.process.net
	n.mu.Lock()
	defer n.mu.Unlock()
	if !slices.Contains(s.process.sockets, s) {
		return 0, &net.OpError{Op: "write", Net: "udp", Err: net.ErrClosed}
	}
	if n.Sent != nil {
		n.Sent(s.addr, to, b)
	}
	l := n.linkLocked(s.addr.Addr(), to.Addr())
	if l.cuts == 0 && !l.dropsLocked(b) && l.refusals == 0 && l.blocked[to.Port()] == 0 && n.rng.IntN(1000) >= lostPackets {
		sent := packet{s.addr, bytes.Clone(b)}
		time.AfterFunc(n.latencyLocked(l), func() { n.deliver(to, sent) })
	}
	return len(b), nil
}

func (n *Net) deliver(to netip.AddrPort, p packet) {
	n.mu.Lock()
	defer n.mu.Unlock()
	c := n.computers[to.Addr()]
	if c == nil || c.process == nil {
		return
	}
	if s := c.process.socketLocked(to.Port()); s != nil && len(s.arrived) < backlog {
		s.arrived <- p
	}
}

func (s *packetConn) Close() error {
	s.process.net.mu.Lock()
	defer s.process.net.mu.Unlock()
	s.closeLocked()
	return nil
}

func (s *packetConn) closeLocked() {
	if i := slices.Index(s.process.sockets, s); i >= 0 {
		s.process.sockets = slices.Delete(s.process.sockets, i, i+1)
		close(s.arrived)
	}
}

func (s *packetConn) LocalAddr() net.Addr              { return net.UDPAddrFromAddrPort(s.addr) }
func (s *packetConn) SetDeadline(time.Time) error      { return errors.ErrUnsupported }
func (s *packetConn) SetReadDeadline(time.Time) error  { return errors.ErrUnsupported }
func (s *packetConn) SetWriteDeadline(time.Time) error { return errors.ErrUnsupported }
