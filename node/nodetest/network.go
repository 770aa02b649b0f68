package nodetest

// This file has the network between the nodes, which a partition splits.
//
// It filters at the node that dials or sends, so nobody needs to know who is behind an accepted
// connection. Clients dial by themselves, and are never cut off. Across a partition, packets are
// lost, a dial gets no answer, and a connection carries nothing: neither bytes nor its end. Such a
// connection has lost bytes, so it is closed when its two nodes can reach each other again.

import (
	"context"
	"io"
	"net"
	"net/netip"
	"slices"
	"sync"

	"github.com/raftcask/raftcask/internal/sys/network"
)

// switchboard connects the nodes of a cluster. Its methods are safe for concurrent use.
type switchboard struct {
	relays sync.WaitGroup // two goroutines for each link

	mu      sync.Mutex    // guards the fields below, and link.cut
	apart   []int         // the nodes on one side of the partition; empty without one
	changed chan struct{} // closed and replaced when apart changes
	owners  map[port]int  // the node that has opened a port
	links   map[*link]struct{}
}

// port is the address of a TCP or UDP port. The same number may belong to two nodes, one for each.
type port struct {
	protocol string
	netip.AddrPort
}

// link is a connection that a node has dialed. The node has one end of a pipe, and the switchboard
// copies between the other end and the socket. So the node's deadlines work during a partition.
type link struct {
	from         int
	to           port
	pipe, socket net.Conn
	cut          bool
}

func newSwitchboard() *switchboard {
	return &switchboard{changed: make(chan struct{}), owners: map[port]int{}, links: map[*link]struct{}{}}
}

// networkOf returns the network for one node.
func (s *switchboard) networkOf(node int) network.Network {
	return nodeNetwork{network.OrMachine(nil, net.KeepAliveConfig{}), s, node}
}

// split separates some nodes from the others. Without nodes, it ends the partition.
func (s *switchboard) split(nodes ...int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.apart = slices.Clone(nodes)
	close(s.changed)
	s.changed = make(chan struct{})
	for l := range s.links {
		switch {
		case s.separatesLocked(l.from, l.to):
			l.cut = true
		case l.cut:
			s.removeLocked(l)
		}
	}
}

// isApart reports whether a node is among those that split has got.
func (s *switchboard) isApart(node int) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Contains(s.apart, node)
}

// close ends all links, and waits for their goroutines. All nodes must have stopped.
func (s *switchboard) close() {
	s.mu.Lock()
	for l := range s.links {
		s.removeLocked(l)
	}
	s.mu.Unlock()
	s.relays.Wait()
}

// separates reports whether the partition lies between a node and an address. The channel is closed
// when the answer may have changed.
func (s *switchboard) separates(from int, to port) (bool, <-chan struct{}) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.separatesLocked(from, to), s.changed
}

func (s *switchboard) separatesLocked(from int, to port) bool {
	for p, owner := range s.owners {
		if p.receives(to) {
			return slices.Contains(s.apart, from) != slices.Contains(s.apart, owner)
		}
	}
	return false
}

// connect returns the connection that a node uses instead of a socket that it has dialed.
func (s *switchboard) connect(from int, socket net.Conn) net.Conn {
	ours, theirs := net.Pipe()
	l := &link{from: from, to: portAt(socket.RemoteAddr()), pipe: ours, socket: socket}
	s.mu.Lock()
	defer s.mu.Unlock()
	l.cut = s.separatesLocked(l.from, l.to) // the partition may have begun during the dial
	s.links[l] = struct{}{}
	s.relays.Go(func() {
		var inward sync.WaitGroup
		inward.Go(func() { s.relay(l, l.pipe, l.socket) })
		s.relay(l, l.socket, l.pipe)
		inward.Wait()
		s.mu.Lock()
		defer s.mu.Unlock()
		if !l.cut {
			s.removeLocked(l)
		}
	})
	return pipeEnd{theirs, socket}
}

// relay copies one direction of a link, and passes its end on. Once the link is cut, it does
// neither.
func (s *switchboard) relay(l *link, to, from net.Conn) {
	buf := make([]byte, relayBytes)
	for {
		n, err := from.Read(buf)
		if s.isCut(l) {
			_, _ = io.Copy(io.Discard, from) // it ends with an error when the link is removed
			return
		}
		if err == nil {
			_, err = to.Write(buf[:n])
		}
		if err != nil {
			_ = to.Close() // it may be closed already
			return
		}
	}
}

// relayBytes is the buffer for one direction of a link.
const relayBytes = 32 << 10

func (s *switchboard) isCut(l *link) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return l.cut
}

func (s *switchboard) removeLocked(l *link) {
	delete(s.links, l)
	_ = l.pipe.Close()   // never fails
	_ = l.socket.Close() // it may be closed already
}

// own notes whose a port is. It stays the node's while that is stopped, so that a dial from the
// other side is not refused.
func (s *switchboard) own(node int, addr net.Addr) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.owners[portAt(addr)] = node
}

func portAt(addr net.Addr) port {
	at, _ := netip.ParseAddrPort(addr.String()) // it fails for a Unix socket, which only clients dial
	return port{addr.Network(), at}
}

// receives reports whether p gets what is sent to an address.
func (p port) receives(to port) bool {
	return p.protocol == to.protocol && p.Port() == to.Port() && (p.Addr() == to.Addr() || p.Addr().IsUnspecified())
}

// nodeNetwork is the machine's network, as one node sees it.
type nodeNetwork struct {
	machine network.Network
	board   *switchboard
	node    int
}

func (n nodeNetwork) Listen(ctx context.Context, addr string) (net.Listener, error) {
	listener, err := n.machine.Listen(ctx, addr)
	if err != nil {
		return nil, err
	}
	n.board.own(n.node, listener.Addr())
	return listener, nil
}

func (n nodeNetwork) ListenPacket(ctx context.Context, addr string) (net.PacketConn, error) {
	socket, err := n.machine.ListenPacket(ctx, addr)
	if err != nil {
		return nil, err
	}
	n.board.own(n.node, socket.LocalAddr())
	return packetPort{socket, n}, nil
}

func (n nodeNetwork) Dial(ctx context.Context, addr string) (net.Conn, error) {
	to, err := net.ResolveTCPAddr("tcp", addr)
	if err != nil {
		return nil, err
	}
	for {
		separated, changed := n.board.separates(n.node, portAt(to))
		if !separated {
			break
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return nil, &net.OpError{Op: "dial", Net: "tcp", Addr: to, Err: ctx.Err()}
		}
	}
	socket, err := n.machine.Dial(ctx, addr)
	if err != nil {
		return nil, err
	}
	return n.board.connect(n.node, socket), nil
}

// pipeEnd is a node's end of a link. It has the addresses of the socket.
type pipeEnd struct {
	net.Conn
	socket net.Conn
}

func (p pipeEnd) LocalAddr() net.Addr  { return p.socket.LocalAddr() }
func (p pipeEnd) RemoteAddr() net.Addr { return p.socket.RemoteAddr() }

// packetPort loses the packets for the other side.
type packetPort struct {
	net.PacketConn
	of nodeNetwork
}

func (p packetPort) WriteTo(packet []byte, to net.Addr) (int, error) {
	if separated, _ := p.of.board.separates(p.of.node, portAt(to)); separated {
		return len(packet), nil
	}
	return p.PacketConn.WriteTo(packet, to)
}
