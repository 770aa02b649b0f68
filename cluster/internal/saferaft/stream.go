package saferaft

import (
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/raftcask/raftcask/internal/sys/wait"
)

// Stream is a raft.StreamLayer whose Close also closes its connections. Otherwise the connections
// that raft's transport has accepted would stay open, and raft's requests would wait up to
// rpcTimeout for answers.
type Stream struct {
	inner raft.StreamLayer
	self  string // node id
	addrs Addresses

	hungUp  wait.Signal  // a connection that another node has opened has ended
	serving atomic.Int32 // is above 0 while such a connection has a request that is not answered yet

	mu    sync.Mutex
	over  bool
	conns map[*streamConn]struct{}
}

// NewStream returns a Stream on top of another layer, which Stream.Close closes too. The second
// argument is the id of this node.
func NewStream(inner raft.StreamLayer, self string, addrs Addresses) *Stream {
	return &Stream{inner: inner, self: self, addrs: addrs, hungUp: wait.NewSignal(), conns: map[*streamConn]struct{}{}}
}

// Accept implements net.Listener.
func (s *Stream) Accept() (net.Conn, error) {
	conn, err := s.inner.Accept()
	if err != nil {
		return nil, err
	}
	return s.adopt(conn, true)
}

// Addr implements net.Listener.
func (s *Stream) Addr() net.Addr { return idAddr(s.self) }

// Dial implements raft.StreamLayer. The address is a node id.
func (s *Stream) Dial(id raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	address, err := s.addrs.DialAddr(string(id))
	if err != nil {
		return nil, err
	}
	conn, err := s.inner.Dial(raft.ServerAddress(address), min(timeout, dialTimeout))
	if err != nil {
		return nil, err
	}
	return s.adopt(conn, false)
}

func (s *Stream) adopt(conn net.Conn, accepted bool) (net.Conn, error) {
	c := &streamConn{Conn: conn, owner: s, accepted: accepted}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.over {
		_ = conn.Close() // it was never used
		return nil, net.ErrClosed
	}
	s.conns[c] = struct{}{}
	return c, nil
}

// Close implements net.Listener.
func (s *Stream) Close() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.over {
		return nil
	}
	s.over = true
	for c := range s.conns {
		_ = c.Conn.Close() // its users get the error
	}
	clear(s.conns)
	return s.inner.Close()
}

// dropAccepted closes the connections that other nodes have opened. They open new ones.
func (s *Stream) dropAccepted() {
	s.mu.Lock()
	defer s.mu.Unlock()
	for c := range s.conns {
		if c.accepted {
			_ = c.Conn.Close() // its user gets the error
			delete(s.conns, c)
		}
	}
}

type streamConn struct {
	net.Conn
	owner    *Stream
	accepted bool // another node opened the connection
	// deadline is raft's deadline for a whole request. raft sets it before it uses the connection.
	deadline time.Time
	// serving is set from the end of a read until the next one begins. raft's transport reads the
	// next request only when it has answered the last one.
	serving atomic.Bool
}

func (c *streamConn) setServing(now bool) {
	switch {
	case !c.accepted || c.serving.Swap(now) == now:
	case now:
		c.owner.serving.Add(1)
	default:
		c.owner.serving.Add(-1)
	}
}

func (c *streamConn) SetDeadline(t time.Time) error {
	c.deadline = t
	return c.Conn.SetDeadline(t)
}

// Read implements net.Conn. raft's deadline for a request includes the time for sending it. On a
// slow network, a large request would miss the deadline at each try. So the time for the answer
// starts when the request has been sent.
func (c *streamConn) Read(p []byte) (int, error) {
	if now := time.Now(); !c.deadline.IsZero() && c.deadline.Before(now.Add(rpcTimeout)) {
		if err := c.SetReadDeadline(now.Add(rpcTimeout)); err != nil {
			return 0, err
		}
	}
	c.setServing(false)
	n, err := c.Conn.Read(p)
	c.setServing(n > 0)
	return n, err
}

// stepBytes is how much a connection must take within rpcTimeout.
const stepBytes = 256 << 10

// Write implements net.Conn. raft allows time for a snapshot in proportion to its size, hours for a
// large one. If the other node vanished, replication would wait that long. And a large entry on a
// slow link would miss any fixed deadline at each try. So each step has a deadline of its own.
func (c *streamConn) Write(p []byte) (written int, err error) {
	for step := range slices.Chunk(p, stepBytes) {
		if err := c.SetWriteDeadline(time.Now().Add(rpcTimeout)); err != nil {
			return written, err
		}
		n, err := c.Conn.Write(step)
		written += n
		if err != nil {
			return written, err
		}
	}
	return written, nil
}

func (c *streamConn) Close() error {
	c.owner.mu.Lock()
	delete(c.owner.conns, c)
	c.owner.mu.Unlock()
	if c.accepted {
		c.setServing(false)
		c.owner.hungUp.Notify()
	}
	return c.Conn.Close()
}

// idAddresses makes raft use a node's id as its address, so that raft's configuration and messages
// contain no addresses that could become stale. Stream.Dial looks up the real address.
// Configurations of older versions contain addresses; idAddresses overrides them.
type idAddresses struct{}

func (idAddresses) ServerAddr(id raft.ServerID) (raft.ServerAddress, error) {
	return raft.ServerAddress(id), nil
}

// idAddr is an id as a net.Addr, because raft asks the stream layer for this node's address.
type idAddr string

func (idAddr) Network() string  { return "raftcask" }
func (a idAddr) String() string { return string(a) }

// Voter returns a voter as it appears in raft's configuration. Its address is its id; see
// idAddresses.
func Voter(id string) raft.Server {
	return raft.Server{Suffrage: raft.Voter, ID: raft.ServerID(id), Address: raft.ServerAddress(id)}
}
