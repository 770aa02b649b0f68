package netfault

import (
	"fmt"
	"net"
	"net/netip"
)

// port takes TCP connections at the advertised address of a node. Network.mu guards its fields.
type port struct {
	node     string
	target   *net.TCPAddr
	listener *net.TCPListener
	closers  int // calls of ClosePort that are not undone yet
}

func (n *Network) serveLocked(p *port, listener *net.TCPListener) {
	p.listener = listener
	n.wg.Go(func() { n.accept(listener, p.node, p.target) })
}

// ClosePort stops listening for a real address that was given to Add, so that the kernel refuses
// new connections from all nodes. Open connections go on. Call reopen once; Heal does not.
func (n *Network) ClosePort(realAddr string) (reopen func() error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	p := n.ports[realAddr]
	p.closers++
	_ = p.listener.Close() // it may be closed already
	return func() error {
		n.mu.Lock()
		defer n.mu.Unlock()
		if p.closers--; p.closers > 0 || n.closed {
			return nil
		}
		listener, err := net.ListenTCP("tcp", net.TCPAddrFromAddrPort(netip.MustParseAddrPort(p.listener.Addr().String())))
		if err != nil {
			return fmt.Errorf("listen for %s again: %w", p.node, err)
		}
		n.serveLocked(p, listener)
		return nil
	}
}
