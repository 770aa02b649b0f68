// Package network is the small interface through which a node listens and dials. Tests use package
// simnet, whose links are slow, cut or reset.
//
//	listener, err := network.OrMachine(cfg.Network, keepAlive).Listen(ctx, addr)
package network

import (
	"context"
	"net"
)

// Network opens ports and connections. Addresses are host:port.
type Network interface {
	// Listen opens a TCP port. The network of this machine also opens Unix sockets; see ParseUnix.
	Listen(ctx context.Context, addr string) (net.Listener, error)
	// ListenPacket opens a UDP port.
	ListenPacket(ctx context.Context, addr string) (net.PacketConn, error)
	// Dial connects by TCP.
	Dial(ctx context.Context, addr string) (net.Conn, error)
}

// OrMachine returns n. If n is nil, it returns the network of this machine, whose connections use
// keepAlive. So do those of Sockets on this machine.
func OrMachine(n Network, keepAlive net.KeepAliveConfig) Network {
	if s, ok := n.(*Sockets); ok {
		return &Sockets{s.inner, keepAlive, s.registry}
	}
	if n != nil {
		return n
	}
	return machine{keepAlive}
}

type machine struct{ keepAlive net.KeepAliveConfig }

func (m machine) Listen(ctx context.Context, addr string) (net.Listener, error) {
	if IsUnix(addr) {
		return listenUnix(ctx, addr)
	}
	return (&net.ListenConfig{KeepAliveConfig: m.keepAlive}).Listen(ctx, "tcp", addr)
}

func (machine) ListenPacket(ctx context.Context, addr string) (net.PacketConn, error) {
	return new(net.ListenConfig).ListenPacket(ctx, "udp", addr)
}

func (m machine) Dial(ctx context.Context, addr string) (net.Conn, error) {
	return (&net.Dialer{KeepAliveConfig: m.keepAlive}).DialContext(ctx, "tcp", addr)
}
