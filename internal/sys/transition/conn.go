package transition

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"net"
	"sync"
	"syscall"

	"github.com/raftcask/raftcask/internal/sys/network"
	"github.com/raftcask/raftcask/internal/sys/rawtcp"
	"github.com/raftcask/raftcask/internal/sys/vitals"
)

// handshakeRecord is the first byte of TLS. No request of Redis, HTTP or gRPC begins with it.
const handshakeRecord = 0x16

// ErrHandshake is the result of the first Read of a Conn whose client begins with TLS.
var ErrHandshake = errors.New("the client begins a TLS handshake")

// Secure adds TLS to a listener, unless cfg is nil. If TLS is optional, the result is a *Listener.
// The parameter port names the port in the list of the clients without TLS.
func (s *State) Secure(ln net.Listener, port string, cfg *tls.Config) net.Listener {
	switch {
	case cfg == nil:
		return ln
	case s == nil || !s.Optional.TLS:
		return tls.NewListener(ln, cfg)
	}
	return &Listener{ln, s, port, cfg}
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

// Listener accepts each connection as a *Conn. It does not wait for a first byte, so a silent
// connection has the limits that its port has for any other.
type Listener struct {
	net.Listener
	state *State
	port  string
	cfg   *tls.Config
}

// Accept implements net.Listener.
func (l *Listener) Accept() (net.Conn, error) {
	socket, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return &Conn{Conn: rawtcp.Wrap(socket), from: l}, nil
}

// Conn is a connection that may turn out to use TLS. One goroutine at a time may read.
type Conn struct {
	net.Conn
	from    *Listener
	decided bool   // the first bytes have arrived
	unread  []byte // of those

	mu     sync.Mutex // guards what follows
	leave  func()     // ends the note that the client lacks TLS; may be nil
	closed bool
}

// Read returns ErrHandshake if the first byte begins TLS. The caller must then go on with TLS.
func (c *Conn) Read(p []byte) (int, error) {
	if len(c.unread) > 0 {
		n := copy(p, c.unread)
		c.unread = c.unread[n:]
		return n, nil
	}
	n, err := c.Conn.Read(p)
	if c.decided || n == 0 {
		return n, err
	}
	c.decided = true
	if p[0] == handshakeRecord {
		c.unread = bytes.Clone(p[:n])
		return 0, ErrHandshake
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.closed {
		c.leave = c.from.state.Note(vitals.LacksTLS, c.from.port, c.RemoteAddr())
	}
	return n, err
}

// TLS returns the connection to use after ErrHandshake.
func (c *Conn) TLS() *tls.Conn { return tls.Server(c, c.from.cfg) }

// Decide waits for the first byte, and returns c or c.TLS(). It must come before any Read.
func (c *Conn) Decide() (net.Conn, error) {
	first := make([]byte, 1)
	n, err := c.Read(first)
	if errors.Is(err, ErrHandshake) {
		return c.TLS(), nil
	}
	c.unread = first[:n]
	return c, err
}

// Close implements net.Conn.
func (c *Conn) Close() error {
	c.mu.Lock()
	if c.leave != nil {
		c.leave()
	}
	c.leave, c.closed = nil, true
	c.mu.Unlock()
	return c.Conn.Close()
}

// NetConn lets package rawtcp ask the kernel about the socket.
func (c *Conn) NetConn() net.Conn { return c.Conn }

// SyscallConn implements syscall.Conn. The caller must not read through it.
func (c *Conn) SyscallConn() (syscall.RawConn, error) {
	if socket, ok := c.Conn.(syscall.Conn); ok {
		return socket.SyscallConn()
	}
	return nil, errors.ErrUnsupported
}

// CloseWrite closes the sending side.
func (c *Conn) CloseWrite() error {
	if half, ok := c.Conn.(interface{ CloseWrite() error }); ok {
		return half.CloseWrite()
	}
	return errors.ErrUnsupported
}
