package transition

import (
	"container/list"
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"sync"
	"syscall"
	"time"

	"github.com/raftcask/raftcask/internal/sys/fdlimit"
	"github.com/raftcask/raftcask/internal/sys/network"
	"github.com/raftcask/raftcask/internal/sys/rawtcp"
	"github.com/raftcask/raftcask/internal/sys/vitals"
)

const (
	// handshakeRecord is the first byte of TLS. No request of Redis, HTTP or gRPC begins with it.
	handshakeRecord = 0x16
	// firstByteTime and maxUndecided are the limits that the Redis port has for a TLS handshake.
	firstByteTime = 10 * time.Second
	maxUndecided  = 1000
	// sparedTime is how long a connection may be silent before a new one can take its place. A
	// client sends its first bytes right after it has connected.
	sparedTime = 250 * time.Millisecond
)

// Secure adds TLS to a listener, unless cfg is nil. If TLS is optional, Accept returns a connection
// only after its first byte has arrived, and as a *tls.Conn only if that byte begins a handshake.
// The parameter port names the port in the list of the clients without TLS.
func (s *State) Secure(ln net.Listener, port string, cfg *tls.Config) net.Listener {
	switch {
	case cfg == nil:
		return ln
	case s == nil || !s.Optional.TLS:
		return tls.NewListener(ln, cfg)
	}
	l := &listener{
		Listener: ln, state: s, port: port, cfg: cfg,
		places: make(chan struct{}, s.undecidedLimit()), decided: make(chan accepted),
	}
	l.open, l.shut = context.WithCancel(context.Background())
	return l
}

// SecureNetwork returns a network whose listeners come from Secure.
func (s *State) SecureNetwork(n network.Network, port string, cfg *tls.Config) network.Network {
	return secureNetwork{n, func(ln net.Listener) net.Listener { return s.Secure(ln, port, cfg) }}
}

type secureNetwork struct {
	network.Network
	secure func(net.Listener) net.Listener
}

func (n secureNetwork) Listen(ctx context.Context, addr string) (net.Listener, error) {
	ln, err := n.Network.Listen(ctx, addr)
	if err != nil {
		return nil, err
	}
	return n.secure(ln), nil
}

// listener has one goroutine that accepts, from the first Accept on, and one for each connection
// that Accept has not returned yet. Close ends them.
type listener struct {
	net.Listener
	state *State
	port  string
	cfg   *tls.Config

	places  chan struct{} // has a token for each connection that Accept has not returned
	decided chan accepted
	open    context.Context // ends with Close
	shut    context.CancelFunc
	running sync.WaitGroup

	mu      sync.Mutex // guards what follows
	started bool
	silent  list.List // of *conn, the oldest first
}

type accepted struct {
	conn net.Conn
	err  error
}

// Accept implements net.Listener.
func (l *listener) Accept() (net.Conn, error) {
	l.mu.Lock()
	if !l.started && l.open.Err() == nil {
		l.started = true
		l.running.Go(l.acceptAll)
	}
	l.mu.Unlock()
	select {
	case next := <-l.decided:
		return next.conn, next.err
	case <-l.open.Done():
		return nil, net.ErrClosed
	}
}

// Close also closes the connections that Accept has not returned.
func (l *listener) Close() error {
	l.mu.Lock()
	l.shut()
	l.mu.Unlock()
	err := l.Listener.Close()
	l.running.Wait()
	return err
}

func (l *listener) acceptAll() {
	for l.open.Err() == nil {
		socket, err := l.Listener.Accept()
		if err != nil {
			l.deliver(accepted{err: err}) // the caller of Accept pauses before it asks again
			continue
		}
		if fdlimit.Left(socket) < fdlimit.Reserve() {
			l.closeOldest(0)
		}
		if !l.takePlace() {
			_ = socket.Close() // nothing was sent
			return
		}
		c := &conn{Conn: rawtcp.Wrap(socket), since: time.Now(), leave: func() {}}
		l.mu.Lock()
		entry := l.silent.PushBack(c)
		l.mu.Unlock()
		l.running.Go(func() {
			defer func() { <-l.places }()
			l.decide(c, entry)
		})
	}
}

// takePlace waits for room. Silent connections must not keep the others out, so they make room. It
// returns false if the listener is closed.
func (l *listener) takePlace() bool {
	for {
		select {
		case l.places <- struct{}{}:
			return true
		default:
		}
		select {
		case l.places <- struct{}{}:
			return true
		case <-l.open.Done():
			return false
		case <-time.After(l.closeOldest(sparedTime)):
		}
	}
}

// closeOldest closes the connection that has been silent longest, unless it is younger than spared.
// It returns the time after which another call is worthwhile.
func (l *listener) closeOldest(spared time.Duration) time.Duration {
	l.mu.Lock()
	defer l.mu.Unlock()
	entry := l.silent.Front()
	if entry == nil {
		return spared
	}
	oldest, _ := entry.Value.(*conn) // the list has no other type
	if age := time.Since(oldest.since); age < spared {
		return spared - age
	}
	l.silent.Remove(entry)
	_ = oldest.Conn.Close() // its goroutine notices that
	return spared
}

// decide waits for the first byte of a connection, and then for a call of Accept.
func (l *listener) decide(c *conn, entry *list.Element) {
	stop := context.AfterFunc(l.open, func() { _ = c.Conn.Close() }) // ends the wait
	err := c.peek()
	stop()
	l.mu.Lock()
	l.silent.Remove(entry) // does nothing after closeOldest
	l.mu.Unlock()
	if err != nil { // such as a balancer's probe of the port
		_ = c.Close()
		return
	}
	var result net.Conn = c
	if c.first[0] == handshakeRecord {
		result = tls.Server(c, l.cfg)
	} else {
		c.leave = sync.OnceFunc(l.state.Note(vitals.LacksTLS, l.port, c.RemoteAddr()))
	}
	if taken := l.deliver(accepted{conn: result}); !taken {
		_ = c.Close() // nothing was sent
	}
}

func (l *listener) deliver(next accepted) (taken bool) {
	select {
	case l.decided <- next:
		return true
	case <-l.open.Done():
		return false
	}
}

// conn is a connection whose first byte was read ahead.
type conn struct {
	net.Conn
	since time.Time
	first []byte // until Read has returned it
	leave func() // may be called repeatedly
}

func (c *conn) peek() error {
	c.first = make([]byte, 1)
	if err := c.SetReadDeadline(c.since.Add(firstByteTime)); err != nil {
		return err
	}
	if _, err := io.ReadFull(c.Conn, c.first); err != nil {
		return err
	}
	return c.SetReadDeadline(time.Time{})
}

// Read returns the first byte together with those that have arrived behind it.
func (c *conn) Read(p []byte) (int, error) {
	if len(c.first) == 0 || len(p) == 0 {
		return c.Conn.Read(p)
	}
	p[0], c.first = c.first[0], nil
	more := 0
	if len(p) > 1 {
		_ = rawtcp.WithoutWaiting(c.Conn, func() (err error) { // a lost connection fails the next read too
			more, err = c.Conn.Read(p[1:])
			return err
		})
	}
	return 1 + more, nil
}

func (c *conn) Close() error {
	c.leave()
	return c.Conn.Close()
}

// NetConn lets package rawtcp ask the kernel about the socket.
func (c *conn) NetConn() net.Conn { return c.Conn }

// SyscallConn implements syscall.Conn. The caller must not read through it.
func (c *conn) SyscallConn() (syscall.RawConn, error) {
	if socket, ok := c.Conn.(syscall.Conn); ok {
		return socket.SyscallConn()
	}
	return nil, errors.ErrUnsupported
}

// CloseWrite closes the sending side.
func (c *conn) CloseWrite() error {
	if half, ok := c.Conn.(interface{ CloseWrite() error }); ok {
		return half.CloseWrite()
	}
	return errors.ErrUnsupported
}
