package transport

import (
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"strings"
	"sync"
	"time"
)

const (
	// dialTimeout limits connecting and the handshake together.
	dialTimeout = handshakeTimeout

	// redialPause is the pause after a failed dial. During this pause, calls fail immediately.
	redialPause = 50 * time.Millisecond

	// When there are maxLinks links, those without a connection are removed. Such links remain when
	// nodes change their addresses.
	maxLinks = 256
)

// dial connects to addr and runs the dialing side of the handshake. Every error is an ErrNotSent.
func (p *Peer) dial(ctx context.Context, addr string, kind Kind, group uint32) (*ownedConn, net.Conn, error) {
	to, addr, ok := strings.Cut(addr, "@")
	if !ok || to == "" || len(to) > maxIDBytes {
		return nil, nil, notSent(fmt.Errorf("the address %q names no node: id@host:port is needed", to))
	}
	hello := Hello{ClusterID: p.cfg.ClusterID(), NodeID: p.cfg.NodeID, To: to, Group: group, Kind: kind}
	if hello.ClusterID == "" && kind != KindControl {
		return nil, nil, notSent(fmt.Errorf("this node belongs to no cluster yet, it may open no %s connection", kind))
	}
	owned, conn, err := p.connect(ctx, addr, hello, p.tls)
	if err != nil && p.tls != nil && p.cfg.AlsoPlain && ctx.Err() == nil {
		owned, conn, err = p.connect(ctx, addr, hello, nil)
	}
	if err == nil && p.cfg.Meet != nil && (kind == KindRaft || kind == KindConfirm) {
		if err = p.cfg.Meet(ctx, to); err != nil {
			closeQuietly(owned)
		}
	}
	if err != nil {
		return nil, nil, notSent(err)
	}
	owned.countFor(to)
	return owned, conn, nil
}

// connect dials and introduces this node. If secure is nil, it uses no TLS.
func (p *Peer) connect(ctx context.Context, addr string, hello Hello, secure *tls.Config) (*ownedConn, net.Conn, error) {
	raw, err := p.names.Dial(ctx, addr)
	if err != nil {
		return nil, nil, err
	}
	owned, ok := p.own(raw)
	if !ok {
		return nil, nil, net.ErrClosed
	}
	conn, err := introduce(ctx, owned, hello, secure)
	if err != nil {
		closeQuietly(owned)
		if cause := context.Cause(ctx); cause != nil && ctx.Err() != nil {
			err = fmt.Errorf("%w: %w", cause, err) // err alone only says that the connection timed out
		}
		return nil, nil, fmt.Errorf("handshake: %w", err)
	}
	return owned, conn, nil
}

// introduce runs TLS and the hello on a new connection, until ctx ends.
func introduce(ctx context.Context, owned *ownedConn, hello Hello, secure *tls.Config) (net.Conn, error) {
	stop := context.AfterFunc(ctx, func() { _ = owned.SetDeadline(time.Unix(1, 0)) }) // ends the handshake when ctx ends
	defer stop()

	var conn net.Conn = owned
	if secure != nil {
		conn = tls.Client(owned, secure)
	}
	if _, err := conn.Write(appendHello(nil, hello)); err != nil {
		return nil, fmt.Errorf("write the hello: %w", err)
	}
	if err := readAnswer(conn); err != nil {
		return nil, explainAlert(err)
	}
	if protected, ok := conn.(*tls.Conn); ok {
		owned.noteShown(protected)
	}
	if !stop() {
		return nil, context.Cause(ctx) // ctx has ended, so the connection gets a deadline in the past
	}
	return conn, nil
}

// linkKey identifies the calls that share a connection.
type linkKey struct {
	addr  string
	kind  Kind
	group uint32
	apart bool // see CallApart
}

// link holds the connection for one linkKey, and dials if there is none.
type link struct {
	peer *Peer
	key  linkKey

	mu sync.Mutex
	// mu guards what follows.
	conn    *callConn
	dialing chan struct{} // closed when the current dial has ended; nil if there is none
	retryAt time.Time     // no dial before this time
	lastErr error         // of the last dial
}

// link returns the link for a key, and creates it if there is none.
func (p *Peer) link(key linkKey) (*link, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.ctx.Err() != nil {
		return nil, net.ErrClosed
	}
	if l, ok := p.links[key]; ok {
		return l, nil
	}
	if len(p.links) >= maxLinks {
		for k, l := range p.links {
			if l.idle() {
				delete(p.links, k) // at worst, a caller that still has the link dials a connection of its own
			}
		}
	}
	l := &link{peer: p, key: key}
	p.links[key] = l
	return l, nil
}

// idle reports whether the link can be dropped without loss.
func (l *link) idle() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.dialing == nil && (l.conn == nil || !l.conn.alive())
}

// get returns the connection. If there is none, it waits for a dial, or fails immediately if the
// last dial has just failed. If the connection dies before the caller uses it, calls on it return
// ErrNotSent.
func (l *link) get(ctx context.Context) (*callConn, error) {
	l.mu.Lock()
	if l.conn != nil && !l.conn.alive() {
		l.conn = nil
	}
	conn := l.conn
	if conn != nil && !l.peer.outdated(conn) {
		l.mu.Unlock()
		return conn, nil
	}
	if l.dialing == nil {
		if err := l.dialLocked(); err != nil {
			l.mu.Unlock()
			if conn != nil {
				return conn, nil // the credentials have changed, but the old connection still works
			}
			return nil, err
		}
	}
	dialing := l.dialing
	l.mu.Unlock()
	if conn != nil && l.peer.inGrace() { // to a distant node, the dial takes longer than a read may wait
		return conn, nil
	}

	select {
	case <-dialing:
	case <-ctx.Done():
		return nil, notSent(fmt.Errorf("still connecting: %w", ctx.Err()))
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case l.conn != nil:
		return l.conn, nil
	case l.lastErr != nil:
		return nil, l.lastErr
	default:
		return nil, notSent(errConnDead) // the new connection broke before this caller woke up
	}
}

// dialLocked starts a dial, or returns the last error if it is too early for another try. The dial
// continues even if the caller gives up, because other calls need the connection too.
func (l *link) dialLocked() error {
	if l.lastErr != nil && time.Now().Before(l.retryAt) {
		return l.lastErr
	}
	dialing := make(chan struct{})
	if !l.peer.start(func() { l.dial(dialing) }) {
		return notSent(net.ErrClosed)
	}
	l.dialing = dialing
	return nil
}

// dial makes the connection, or records the error and the time of the next try.
func (l *link) dial(dialing chan struct{}) {
	ctx, cancel := context.WithTimeout(l.peer.ctx, dialTimeout)
	defer cancel()
	var by *proof
	if l.peer.cfg.Credentials != nil {
		by = l.peer.cfg.Credentials.now.Load()
	}
	owned, raw, err := l.peer.dial(ctx, l.key.addr, l.key.kind, l.key.group)
	var conn *callConn
	if err == nil {
		var ok bool
		if conn, ok = l.peer.newCallConn(raw, owned, l.key.kind); !ok {
			conn, err = nil, notSent(net.ErrClosed)
		}
	}

	l.mu.Lock()
	defer l.mu.Unlock()
	l.dialing = nil
	close(dialing)
	l.lastErr = err
	if err == nil {
		conn.proof = by
		if l.conn != nil {
			l.conn.retire()
		}
		l.conn = conn
		return
	}
	l.retryAt = time.Now().Add(redialPause)
}
