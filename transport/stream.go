package transport

import (
	"context"
	"net"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/raftcask/raftcask/internal/sys/wait"
)

// StreamLayer provides the Raft connections of one group to the NetworkTransport of hashicorp/raft.
// They end with the Peer, or when raft closes them.
type StreamLayer struct {
	peer      *Peer
	group     uint32
	accepted  chan net.Conn // needs no buffer: raft accepts immediately, and starts a goroutine for each connection
	done      chan struct{} // closed by Close
	closeOnce sync.Once
	spares    *spares // a pointer, because earlier releases let programs compare StreamLayers
}

// spares has the connections of dialSpare.
type spares struct {
	to map[net.Conn]raft.ServerAddress // guarded by Peer.mu
}

var _ raft.StreamLayer = (*StreamLayer)(nil)

// StreamLayer returns a new StreamLayer for a group. The previous one of this group must be closed
// already.
func (p *Peer) StreamLayer(group uint32) *StreamLayer {
	s := &StreamLayer{peer: p, group: group, accepted: make(chan net.Conn), done: make(chan struct{}), spares: &spares{map[net.Conn]raft.ServerAddress{}}}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.streams[group] = s
	return s
}

// Accept returns the next connection that another node has opened to this group. After Close it
// returns net.ErrClosed.
func (s *StreamLayer) Accept() (net.Conn, error) {
	select {
	case conn := <-s.accepted:
		return conn, nil
	case <-s.done:
	case <-s.peer.ctx.Done():
	}
	return nil, net.ErrClosed
}

// deliver waits until raft accepts the connection.
func (s *StreamLayer) deliver(conn net.Conn) {
	select {
	case s.accepted <- conn:
		return
	case <-s.done:
	case <-s.peer.ctx.Done():
	}
	closeQuietly(conn)
}

// Dial opens a connection to the same group on another node, id@host:port.
func (s *StreamLayer) Dial(address raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	if conn := s.takeSpare(func(_ net.Conn, to raft.ServerAddress) bool { return to == address }); conn != nil {
		return conn, nil
	}
	return s.dial(address, timeout)
}

func (s *StreamLayer) dial(address raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(s.peer.ctx, timeout)
	defer cancel()
	owned, conn, err := s.peer.dial(ctx, string(address), KindRaft, s.group)
	if err == nil {
		s.peer.mu.Lock()
		defer s.peer.mu.Unlock()
		owned.replace = func() { s.dialSpare(address) }
	}
	return conn, err
}

// dialSpare keeps a connection ready for a while, for the next Dial.
func (s *StreamLayer) dialSpare(address raft.ServerAddress) {
	spare, err := s.dial(address, dialTimeout)
	if err != nil {
		return // raft dials for itself then
	}
	s.peer.mu.Lock()
	s.spares.to[spare] = address
	s.peer.mu.Unlock()
	wait.For(s.peer.ctx, 2*withdrawPause)
	if s.takeSpare(func(conn net.Conn, _ raft.ServerAddress) bool { return conn == spare }) != nil {
		closeQuietly(spare)
	}
}

func (s *StreamLayer) takeSpare(fits func(net.Conn, raft.ServerAddress) bool) net.Conn {
	s.peer.mu.Lock()
	defer s.peer.mu.Unlock()
	for conn, to := range s.spares.to {
		if fits(conn, to) {
			delete(s.spares.to, conn)
			return conn
		}
	}
	return nil
}

// Addr is the listener's address.
func (s *StreamLayer) Addr() net.Addr { return s.peer.Addr() }

// Close ends Accept. The Peer and the open connections continue. Close never fails.
func (s *StreamLayer) Close() error {
	s.closeOnce.Do(func() {
		close(s.done)
		s.peer.mu.Lock()
		defer s.peer.mu.Unlock()
		delete(s.peer.streams, s.group)
	})
	return nil
}
