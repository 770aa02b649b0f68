package network

import (
	"context"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"
)

const (
	// lookupTimeout ends a lookup in the background. A resolver tries a silent server twice for 5 s.
	lookupTimeout = 15 * time.Second
	// lookupPause is the time between the start of two lookups of one name.
	lookupPause = 200 * time.Millisecond
	// maxNames bounds the memory for names that are no longer dialed.
	maxNames = 1024
)

// Lookup returns the IP addresses of a host name.
type Lookup func(ctx context.Context, host string) ([]netip.Addr, error)

// LookupIP is the Lookup of this machine.
func LookupIP(ctx context.Context, host string) ([]netip.Addr, error) {
	return net.DefaultResolver.LookupNetIP(ctx, "ip", host)
}

// LookupOf returns the Lookup of a network that has a name server of its own, and otherwise
// LookupIP.
func LookupOf(n Network) Lookup {
	if own, ok := n.(interface {
		LookupIP(ctx context.Context, host string) ([]netip.Addr, error)
	}); ok {
		return own.LookupIP
	}
	return LookupIP
}

// Names dials host names without waiting for a name server, which may fail together with the
// machine of a leader. Only the first dial of a name waits. Later ones use the addresses that the
// name had, and look it up meanwhile. If it has moved, they begin again. An old address may have
// passed to another program, so the caller must check who answers.
type Names struct {
	network Network
	lookup  Lookup
	start   func(func(context.Context))

	mu    sync.Mutex
	known map[string]*name // by host:port
}

// name has the addresses of a host name. Names.mu guards it.
type name struct {
	addrs    []netip.Addr // the one that has worked last comes first
	valid    context.Context
	moved    context.CancelFunc // ends valid
	looking  bool
	lookedAt time.Time
}

// NewNames returns a dialer. start must run a function on a goroutine, with a context that ends when
// the dialer is no longer needed.
func NewNames(n Network, lookup Lookup, start func(func(context.Context))) *Names {
	return &Names{network: n, lookup: lookup, start: start, known: map[string]*name{}}
}

// Dial connects to host:port by TCP.
func (n *Names) Dial(ctx context.Context, addr string) (net.Conn, error) {
	host, port, err := net.SplitHostPort(addr)
	if _, notIP := netip.ParseAddr(host); err != nil || notIP == nil {
		return n.network.Dial(ctx, addr)
	}
	for {
		addrs, valid := n.recall(addr, host)
		if addrs == nil {
			conn, err := n.network.Dial(ctx, addr)
			n.remember(addr, conn)
			return conn, err
		}
		conn, err := n.dialAny(ctx, valid, addrs, port)
		n.remember(addr, conn)
		if err == nil || valid.Err() == nil || ctx.Err() != nil {
			return conn, err
		}
	}
}

// dialAny tries the addresses in order, until ctx or valid ends. Each gets an equal part of the
// time that is left.
func (n *Names) dialAny(ctx, valid context.Context, addrs []netip.Addr, port string) (net.Conn, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stop := context.AfterFunc(valid, cancel)
	defer stop()
	var errs []error
	for i, ip := range addrs {
		part, end := ctx, func() {}
		if deadline, ok := ctx.Deadline(); ok {
			part, end = context.WithTimeout(ctx, time.Until(deadline)/time.Duration(len(addrs)-i))
		}
		conn, err := n.network.Dial(part, net.JoinHostPort(ip.String(), port))
		end()
		if err == nil {
			return conn, nil
		}
		errs = append(errs, err)
	}
	return nil, errs[0] // as package net does
}

// recall returns the addresses that a name had, or nil, and a context that ends when it has moved.
func (n *Names) recall(addr, host string) ([]netip.Addr, context.Context) {
	n.mu.Lock()
	defer n.mu.Unlock()
	known := n.known[addr]
	if known == nil {
		return nil, nil
	}
	if !known.looking && time.Since(known.lookedAt) >= lookupPause {
		known.looking, known.lookedAt = true, time.Now()
		n.start(func(ctx context.Context) { n.refresh(ctx, known, host) })
	}
	return slices.Clone(known.addrs), known.valid
}

// refresh looks a name up. After a failure it keeps its addresses.
func (n *Names) refresh(ctx context.Context, known *name, host string) {
	ctx, cancel := context.WithTimeout(ctx, lookupTimeout)
	defer cancel()
	addrs, err := n.lookup(ctx, host)
	n.mu.Lock()
	defer n.mu.Unlock()
	known.looking = false
	if err != nil || len(addrs) == 0 {
		return
	}
	for i := range addrs {
		addrs[i] = addrs[i].Unmap()
	}
	last := known.addrs[0]
	known.addrs = addrs
	if slices.Contains(addrs, last) {
		known.prefer(last)
		return
	}
	known.moved()
	known.valid, known.moved = context.WithCancel(context.Background())
}

// remember notes the address at which a name has answered. conn is nil if it has not.
func (n *Names) remember(addr string, conn net.Conn) {
	if conn == nil {
		return
	}
	remote, err := netip.ParseAddrPort(conn.RemoteAddr().String())
	if err != nil {
		return
	}
	ip := remote.Addr().Unmap()
	n.mu.Lock()
	defer n.mu.Unlock()
	if known := n.known[addr]; known != nil {
		known.prefer(ip)
		return
	}
	if len(n.known) >= maxNames {
		clear(n.known)
	}
	known := &name{addrs: []netip.Addr{ip}}
	known.valid, known.moved = context.WithCancel(context.Background())
	n.known[addr] = known
}

// prefer moves an address to the front, if the name still has it.
func (n *name) prefer(ip netip.Addr) {
	if i := slices.Index(n.addrs, ip); i > 0 {
		n.addrs[0], n.addrs[i] = n.addrs[i], n.addrs[0]
	}
}
