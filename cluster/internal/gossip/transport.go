package gossip

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"sync"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/raftcask/raftcask/internal/sys/network"
)

// transport is what port needs of memberlist.NetTransport.
type transport interface {
	memberlist.Transport
	GetAutoBindPort() int
}

// maxPacketBytes is the size of the largest UDP packet.
const maxPacketBytes = 1 << 16

// networkTransport is a transport on a network that is not the machine's.
type networkTransport struct {
	network network.Network
	addr    netip.AddrPort
	tcp     net.Listener
	udp     net.PacketConn
	streams chan net.Conn
	packets chan *memberlist.Packet
	closed  chan struct{}
	once    sync.Once
	readers sync.WaitGroup
}

func listenOn(n network.Network, addr string) (*networkTransport, error) {
	tcp, err := n.Listen(context.Background(), addr)
	if err != nil {
		return nil, err
	}
	udp, err := n.ListenPacket(context.Background(), tcp.Addr().String())
	if err != nil {
		return nil, errors.Join(err, tcp.Close())
	}
	t := &networkTransport{
		network: n, addr: netip.MustParseAddrPort(tcp.Addr().String()), tcp: tcp, udp: udp,
		streams: make(chan net.Conn), packets: make(chan *memberlist.Packet), closed: make(chan struct{}),
	}
	t.readers.Go(t.accept)
	t.readers.Go(t.receive)
	return t, nil
}

func (t *networkTransport) accept() {
	for {
		conn, err := t.tcp.Accept()
		if err != nil {
			return
		}
		t.streams <- conn // port.run takes it until Shutdown has returned
	}
}

func (t *networkTransport) receive() {
	buf := make([]byte, maxPacketBytes)
	for {
		n, from, err := t.udp.ReadFrom(buf)
		if err != nil {
			return
		}
		select {
		case t.packets <- &memberlist.Packet{Buf: append([]byte(nil), buf[:n]...), From: from, Timestamp: time.Now()}:
		case <-t.closed:
		}
	}
}

func (t *networkTransport) GetAutoBindPort() int                { return int(t.addr.Port()) }
func (t *networkTransport) PacketCh() <-chan *memberlist.Packet { return t.packets }
func (t *networkTransport) StreamCh() <-chan net.Conn           { return t.streams }

func (t *networkTransport) FinalAdvertiseAddr(ip string, port int) (net.IP, int, error) {
	if ip != "" {
		return net.ParseIP(ip), port, nil
	}
	return t.addr.Addr().AsSlice(), int(t.addr.Port()), nil
}

func (t *networkTransport) WriteTo(b []byte, addr string) (time.Time, error) {
	to, err := netip.ParseAddrPort(addr)
	if err == nil {
		_, err = t.udp.WriteTo(b, net.UDPAddrFromAddrPort(to))
	}
	return time.Now(), err
}

func (t *networkTransport) DialTimeout(addr string, timeout time.Duration) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	return t.network.Dial(ctx, addr)
}

func (t *networkTransport) Shutdown() (err error) {
	t.once.Do(func() {
		close(t.closed)
		err = errors.Join(t.tcp.Close(), t.udp.Close())
	})
	t.readers.Wait()
	return err
}
