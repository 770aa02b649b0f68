package network

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"
)

const (
	// closeTimeout limits the wait for sockets to close. Closing a Unix socket can wait for the disk
	// that has its file.
	closeTimeout = time.Second
	// sweepSlack is the least number of new sockets between two searches for closed ones.
	sweepSlack = 64
)

// Sockets is a Network that can close its listeners and connections without the help of their
// owners, which may be waiting for a disk. Exiting is no substitute: a thread that waits for a disk
// cannot die, and the kernel keeps all sockets of the process open until it does.
//
// The machine's connections keep their types, and cost nothing more to read or write.
type Sockets struct {
	inner     Network // nil: that of the machine
	keepAlive net.KeepAliveConfig
	*registry
}

// registry is shared by the copies of a Sockets that OrMachine makes.
type registry struct {
	cutting sync.Once

	mu      sync.Mutex // guards the fields below
	all     []socket
	sweepAt int // the length of all at which the closed ones are dropped
	cut     bool
}

type socket struct {
	close  func() error
	closed func() bool
}

// Track returns Sockets on n, or on the network of this machine if n is nil. If n is a *Sockets
// already, Track returns n.
func Track(n Network) *Sockets {
	if s, ok := n.(*Sockets); ok {
		return s
	}
	return &Sockets{inner: n, registry: new(registry)}
}

// Untracked returns the network that Track was given.
func (s *Sockets) Untracked() Network { return s.inner }

// Listen implements Network. It also takes a list (see Split), and then the listener's Addr is Addrs.
func (s *Sockets) Listen(ctx context.Context, addr string) (net.Listener, error) {
	if addrs := Split(addr); len(addrs) > 1 {
		return listenOnAll(ctx, s, addrs)
	}
	inner, err := OrMachine(s.inner, s.keepAlive).Listen(ctx, addr)
	if err != nil {
		return nil, err
	}
	l := &listener{Listener: inner, sockets: s}
	l.owned, l.disown = context.WithCancel(context.Background())
	s.Add(l.abandon, l.closed.Load)
	return l, nil
}

// ListenPacket implements Network. A caller that keeps the port must pass it to Add.
func (s *Sockets) ListenPacket(ctx context.Context, addr string) (net.PacketConn, error) {
	return OrMachine(s.inner, s.keepAlive).ListenPacket(ctx, addr)
}

// Dial implements Network.
func (s *Sockets) Dial(ctx context.Context, addr string) (net.Conn, error) {
	s.mu.Lock()
	cut := s.cut
	s.mu.Unlock()
	if cut {
		return nil, &net.OpError{Op: "dial", Net: "tcp", Err: net.ErrClosed}
	}
	conn, err := OrMachine(s.inner, s.keepAlive).Dial(ctx, addr)
	if err != nil {
		return nil, err
	}
	return s.addConn(conn), nil
}

// LookupIP asks the name server of the network that Track was given.
func (s *Sockets) LookupIP(ctx context.Context, host string) ([]netip.Addr, error) {
	return LookupOf(s.inner)(ctx, host)
}

// Add tracks a socket that was opened in another way, until closed returns true. Several goroutines
// may call shut at the same time. After CutOff, Add calls shut at once.
func (s *Sockets) Add(shut func() error, closed func() bool) {
	s.mu.Lock()
	if len(s.all) >= s.sweepAt {
		s.all = slices.DeleteFunc(s.all, func(old socket) bool { return old.closed() })
		s.sweepAt = 2*len(s.all) + sweepSlack
	}
	s.all = append(s.all, socket{shut, closed})
	cut := s.cut
	s.mu.Unlock()
	if cut {
		_ = shut() // it was never used
	}
}

// CloseAll closes the sockets that are open now. The file of a Unix socket stays, as after a crash.
// A listener's Accept goes on waiting until its owner calls Close, so no port seems broken.
func (s *Sockets) CloseAll() {
	s.mu.Lock()
	all := slices.Clone(s.all)
	s.mu.Unlock()
	done := make(chan struct{}, len(all))
	for _, one := range all {
		go func() {
			_ = one.close() // an error means that the owner was faster
			done <- struct{}{}
		}()
	}
	limit := time.NewTimer(closeTimeout)
	defer limit.Stop()
	for range all {
		select {
		case <-done:
		case <-limit.C:
			return
		}
	}
}

// CutOff is CloseAll, and also closes each later socket. A second call waits for the first.
func (s *Sockets) CutOff() {
	s.cutting.Do(func() {
		s.mu.Lock()
		s.cut = true
		s.mu.Unlock()
		s.CloseAll()
	})
}

// addConn tracks conn, and returns the connection to use instead.
func (s *Sockets) addConn(conn net.Conn) net.Conn {
	if _, ok := conn.(syscall.Conn); !ok {
		conn = &simulatedConn{Conn: conn}
	}
	s.Add(conn.Close, func() bool { return Closed(conn) })
	return conn
}

// Closed reports whether this side has closed a connection of a Sockets, which may be wrapped.
func Closed(conn net.Conn) bool {
	switch c := conn.(type) {
	case *simulatedConn:
		return c.closed.Load()
	case interface{ NetConn() net.Conn }:
		return Closed(c.NetConn())
	case syscall.Conn:
		raw, err := c.SyscallConn()
		return err != nil || raw.Control(func(uintptr) {}) != nil // no system call
	}
	return false
}

// simulatedConn is a connection without a descriptor that could tell whether it is closed.
type simulatedConn struct {
	net.Conn
	closed atomic.Bool
}

// NetConn lets package rawtcp reach the connection itself.
func (c *simulatedConn) NetConn() net.Conn { return c.Conn }

// CloseWrite lets a node close its own side, as on a real socket.
func (c *simulatedConn) CloseWrite() error {
	if half, ok := c.Conn.(interface{ CloseWrite() error }); ok {
		return half.CloseWrite()
	}
	return errors.ErrUnsupported
}

func (c *simulatedConn) Close() error {
	defer c.closed.Store(true)
	return c.Conn.Close()
}

// listener tracks the connections that it accepts.
type listener struct {
	net.Listener
	sockets   *Sockets
	owned     context.Context // ends when the owner calls Close
	disown    context.CancelFunc
	abandoned atomic.Bool // CloseAll has closed the socket
	closed    atomic.Bool // Close has returned
}

func (l *listener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err == nil {
		conn = l.sockets.addConn(conn)
	}
	if !l.abandoned.Load() {
		return conn, err
	}
	if err == nil {
		_ = conn.Close() // it came too late for CloseAll, and was never used
	}
	<-l.owned.Done()
	return nil, net.ErrClosed
}

func (l *listener) Close() error {
	defer l.closed.Store(true)
	l.disown()
	if l.abandoned.Load() { // the path of a Unix socket may belong to another node by now
		return nil
	}
	return l.Listener.Close()
}

func (l *listener) abandon() error {
	l.abandoned.Store(true)
	if unix, ok := l.Listener.(unixListener); ok {
		return unix.UnixListener.Close()
	}
	return l.Listener.Close()
}
