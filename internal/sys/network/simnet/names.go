package simnet

import (
	"context"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"
)

const (
	// A resolver repeats its query after queryPause, and gives up after lookupTimeout.
	queryPause, lookupTimeout = 2 * time.Second, 10 * time.Second
	// Silent is a delay of the name server for which no resolver waits.
	Silent = time.Hour
)

// names is the name server. Net.mu guards it.
type names struct {
	records []record
	given   uint16 // how many addresses it has given out
	delay   time.Duration
}

// record is a name, its address, and the computer to which that address leads.
type record struct {
	host           string
	addr, computer netip.Addr
}

// Name gives a host name a new address, which leads to a computer as a port mapping does. At the
// name's old address nobody answers any more, and the connections through it break.
func (n *Net) Name(host string, computer netip.Addr) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if i := n.names.find(host); i >= 0 {
		for _, c := range n.conns {
			if c.via.Addr() == n.names.records[i].addr {
				c.failLocked(errReset)
				c.peer.failLocked(errReset)
			}
		}
		n.names.records = slices.Delete(n.names.records, i, i+1)
	}
	n.names.given++
	addr := netip.AddrFrom4([4]byte{127, 1, byte(n.names.given >> 8), byte(n.names.given)})
	n.names.records = append(n.names.records, record{host, addr, computer})
}

// DelayNames makes the name server slower.
func (n *Net) DelayNames(delay time.Duration) (heal func()) {
	add := func(d time.Duration) {
		n.mu.Lock()
		defer n.mu.Unlock()
		n.names.delay += d
	}
	add(delay)
	return sync.OnceFunc(func() { add(-delay) })
}

// LookupIP asks the name server.
func (p *Process) LookupIP(ctx context.Context, host string) ([]netip.Addr, error) {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	for {
		addr, pause := p.net.query(host)
		answered := pause < lookupTimeout
		if !answered {
			pause = queryPause
		}
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return nil, &net.DNSError{Err: "i/o timeout", Name: host, IsTimeout: true, UnwrapErr: ctx.Err()}
		}
		switch {
		case !answered:
		case addr.IsValid():
			return []netip.Addr{addr}, nil
		default:
			return nil, &net.DNSError{Err: "no such host", Name: host, IsNotFound: true}
		}
	}
}

// query returns the address of a name, if it has one, and how long that answer takes.
func (n *Net) query(host string) (addr netip.Addr, took time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if i := n.names.find(host); i >= 0 {
		addr = n.names.records[i].addr
	}
	return addr, n.names.delay + 2*minLatency
}

// resolve parses host:port, and looks the host up if it is a name.
func (p *Process) resolve(ctx context.Context, addr string) (netip.AddrPort, error) {
	host, port, err := net.SplitHostPort(addr)
	if _, notIP := netip.ParseAddr(host); err != nil || notIP == nil {
		return netip.ParseAddrPort(addr)
	}
	addrs, err := p.LookupIP(ctx, host)
	if err != nil {
		return netip.AddrPort{}, err
	}
	return netip.ParseAddrPort(net.JoinHostPort(addrs[0].String(), port))
}

func (n *names) find(host string) int {
	return slices.IndexFunc(n.records, func(r record) bool { return r.host == host })
}

// route returns the computer to which an address leads.
func (n *names) route(addr netip.Addr) netip.Addr {
	if i := slices.IndexFunc(n.records, func(r record) bool { return r.addr == addr }); i >= 0 {
		return n.records[i].computer
	}
	return addr
}
