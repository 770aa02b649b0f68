package etcd

import (
	"crypto/tls"
	"io"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/raftcask/raftcask/internal/dispatch"
	"github.com/raftcask/raftcask/internal/sys/fdlimit"
	"github.com/raftcask/raftcask/internal/sys/transition"
)

// conn is the connection of a client. Its calls run at the same time, each with a session.
type conn struct {
	net.Conn // socket, with TLS if the client uses it

	server   *Server
	socket   net.Conn
	accepted time.Time
	local    bool // the client is on the node's machine
	// owner runs no command. It has the memory of the connection, which is closed if it takes most.
	owner    *dispatch.Client
	loggedIn atomic.Bool
	spare    atomic.Bool // it is in Server.spare

	// open sets these.
	first     []byte // was read to tell the protocols apart
	secure    bool   // Conn is a *tls.Conn
	certified bool
	name      string // the common name of the client's certificate

	// Only a connection of gRPC's own server has these.
	frames *frames
	unread atomic.Int64 // about how much of incomplete messages has arrived
	calls  atomic.Int64

	rests rests

	mu     sync.Mutex
	idle   []*session // guarded by mu
	closed bool       // guarded by mu
}

// withProtocols adds ALPN. A client that offers both protocols may want gRPC, which needs HTTP/2.
func withProtocols(c *tls.Config) *tls.Config {
	if c == nil {
		return nil
	}
	c = c.Clone()
	c.NextProtos = []string{"h2", "http/1.1"}
	if latest := c.GetConfigForClient; latest != nil {
		c.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
			current, err := latest(hello)
			return withProtocols(current), err
		}
	}
	return c
}

const (
	// spareConns is how many connections a full port keeps for administrators.
	spareConns = 8
	// spareGap is the least time between two replacements there. A library connects again at once
	// after it has lost a connection, and waits only after a refusal. Without a gap, leaked clients
	// would replace each other, and the administrator, hundreds of times a second.
	spareGap = 100 * time.Millisecond
)

// admit returns nil, and closes the socket, if there is no room for it. The oldest connection that
// has never logged in makes room. Without one, the new connection is a spare one. Programs may log
// in as administrators too, so it then replaces an old spare one if need be.
func (s *Server) admit(socket net.Conn) *conn {
	c := &conn{Conn: socket, server: s, accepted: time.Now()}
	if secure, ok := socket.(*tls.Conn); ok {
		socket = secure.NetConn()
	}
	c.socket = socket
	c.local = s.cfg.Local(socket.RemoteAddr().String(), socket.LocalAddr().String())
	c.owner = s.cfg.Dispatcher.NewClient(s.ctx, dispatch.Origin{Addr: socket.RemoteAddr(), Port: port, Disconnect: c.disconnect, Shed: c.rests.shed})
	s.mu.Lock()
	var surplus *conn
	switch {
	case fdlimit.Left(socket) < fdlimit.Reserve()/2:
		surplus = c
	case !s.hasRoomLocked(socket):
		surplus = s.makeRoomLocked(c)
	}
	s.conns[c] = struct{}{}
	s.mu.Unlock()
	s.metrics.conns.Inc()
	if surplus != nil {
		s.log.Warn("a client of etcd's API is closed: the port has too many (--max-clients, or the limit of open files)", "client", surplus.socket.RemoteAddr())
		_ = surplus.Close() // its library connects again
	}
	if surplus == c {
		return nil
	}
	return c
}

func (s *Server) hasRoomLocked(socket net.Conn) bool {
	return len(s.conns)-len(s.spare) < s.cfg.MaxConns && fdlimit.Left(socket) >= fdlimit.Reserve()
}

// makeRoomLocked returns the connection that must be closed for c, if any.
func (s *Server) makeRoomLocked(c *conn) (surplus *conn) {
	for other := range s.conns {
		if !other.loggedIn.Load() && !other.spare.Load() && (surplus == nil || other.accepted.Before(surplus.accepted)) {
			surplus = other
		}
	}
	if surplus != nil {
		return surplus
	}
	if len(s.spare) >= spareConns { // clients on the node's own machine go ahead of all others
		surplus = s.spare[max(slices.IndexFunc(s.spare, func(other *conn) bool { return !other.local }), 0)]
		if ahead := c.local && !surplus.local; !ahead && c.accepted.Sub(s.spare[len(s.spare)-1].accepted) < spareGap {
			return c
		}
	}
	c.spare.Store(true)
	s.spare = append(s.spare, c)
	return surplus
}

// isSpare reports whether only administrators may use the connection. It becomes an ordinary one
// when the port has room.
func (c *conn) isSpare() bool {
	if !c.spare.Load() {
		return false
	}
	c.server.mu.Lock()
	defer c.server.mu.Unlock()
	if c.server.hasRoomLocked(c.socket) {
		c.unspareLocked()
	}
	return c.spare.Load()
}

func (c *conn) unspareLocked() {
	c.spare.Store(false)
	c.server.spare = slices.DeleteFunc(c.server.spare, func(other *conn) bool { return other == c })
}

const (
	// port names this front end in the audit log.
	port = "etcd"
	// openTime is how long a client may take for TLS and its first bytes.
	openTime = 10 * time.Second
	// maxSettingsBytes is more than any library of gRPC sends.
	maxSettingsBytes = 256
)

// open passes the connection to the server of its protocol.
func (c *conn) open() {
	s := c.server
	_ = c.socket.SetDeadline(time.Now().Add(openTime)) // fails only if the socket is closed
	if optional, ok := c.Conn.(*transition.Conn); ok {
		decided, err := optional.Decide()
		if err != nil {
			_ = c.Close()
			return
		}
		c.Conn = decided
	}
	if secure, ok := c.Conn.(*tls.Conn); ok {
		c.secure = true
		if err := secure.HandshakeContext(s.ctx); err != nil {
			s.log.Debug("TLS with a client of etcd's API has failed", "client", c.socket.RemoteAddr(), "error", err)
			_ = c.Close()
			return
		}
		if chains := secure.ConnectionState().VerifiedChains; len(chains) > 0 {
			c.certified, c.name = true, chains[0][0].Subject.CommonName
		}
		c.owner.NoteCertificate(c.certified)
	}
	native, err := c.wantsGRPC()
	to := s.toHTTP
	if native {
		to, c.frames = s.toGRPC, &frames{left: len(preface)}
	}
	if err != nil || c.socket.SetDeadline(time.Time{}) != nil || !to.give(c) {
		_ = c.Close()
	}
}

// wantsGRPC reads the first bytes, and reports whether gRPC's own server can take the connection.
// As in etcd, HTTP/2 without TLS is always gRPC.
func (c *conn) wantsGRPC() (bool, error) {
	more := func(n int) error {
		c.first = append(c.first, make([]byte, n)...)
		_, err := io.ReadFull(c.Conn, c.first[len(c.first)-n:])
		return err
	}
	const start, beforeSettings = len("PRI "), len(preface) + frameHeaderBytes
	if err := more(start); err != nil || string(c.first) != preface[:start] {
		return false, err
	}
	if !c.secure {
		return true, nil
	}
	if err := more(beforeSettings - start); err != nil || frameBytes(c.first[len(preface):]) > maxSettingsBytes {
		return false, err
	}
	err := more(frameBytes(c.first[len(preface):]))
	return onlyGRPC(c.first[beforeSettings:]), err
}

// gRPC collects a message before a call sees it, so Read counts the data. Small frames are left
// out, because the window of a stream bounds them. A message that arrives gives back its size, and
// framingBytes more, which wears away what is left of canceled ones.
const (
	smallFrameBytes = 1 << 10
	framingBytes    = 512
)

func (c *conn) Read(b []byte) (n int, err error) {
	if len(c.first) > 0 {
		n = copy(b, c.first)
		c.first = c.first[n:]
	} else {
		n, err = c.Conn.Read(b)
	}
	if c.server.metrics.receivedBytes.Add(float64(n)); c.frames != nil {
		if data := int64(c.frames.countData(b[:n])); data > 0 {
			c.owner.Memory.Take(data)
			c.unread.Add(data)
		}
	}
	return n, err
}

func (c *conn) Write(b []byte) (int, error) {
	n, err := c.Conn.Write(b)
	c.server.metrics.sentBytes.Add(float64(n))
	return n, err
}

// received notes that a message of at most n bytes has arrived, or never will.
func (c *conn) received(n int) {
	for {
		unread := c.unread.Load()
		less := min(unread, int64(n)+framingBytes)
		if less == 0 {
			return
		}
		if c.unread.CompareAndSwap(unread, unread-less) {
			c.owner.Memory.Take(-less)
			return
		}
	}
}

// remoteAddr lets a call find its connection.
type remoteAddr struct {
	net.Addr
	conn *conn
}

func (c *conn) RemoteAddr() net.Addr { return remoteAddr{c.socket.RemoteAddr(), c} }

// disconnect does not block. The server of the protocol notices it, and calls Close.
func (c *conn) disconnect() { _ = c.socket.Close() }

func (c *conn) Close() error {
	c.mu.Lock()
	idle, again := c.idle, c.closed
	c.idle, c.closed = nil, true
	c.mu.Unlock()
	if again {
		return nil
	}
	c.disconnect()
	for _, s := range idle {
		s.client.Close()
	}
	c.owner.Close()
	c.rests.shed()
	c.server.mu.Lock()
	defer c.server.mu.Unlock()
	delete(c.server.conns, c)
	c.unspareLocked()
	c.server.metrics.conns.Dec()
	return nil
}

// handover is the listener of one protocol's server.
type handover struct {
	addr   net.Addr
	conns  chan net.Conn
	closed chan struct{}
	once   sync.Once
}

func newHandover(addr net.Addr) *handover {
	return &handover{addr: addr, conns: make(chan net.Conn), closed: make(chan struct{})}
}

func (h *handover) give(c net.Conn) bool {
	select {
	case h.conns <- c:
		return true
	case <-h.closed:
		return false
	}
}

func (h *handover) Accept() (net.Conn, error) {
	select {
	case c := <-h.conns:
		return c, nil
	case <-h.closed:
		return nil, net.ErrClosed
	}
}

func (h *handover) Close() error {
	h.once.Do(func() { close(h.closed) })
	return nil
}

func (h *handover) Addr() net.Addr { return h.addr }
