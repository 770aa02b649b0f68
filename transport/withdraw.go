package transport

import (
	"crypto/x509"
	"time"

	"github.com/raftcask/raftcask/internal/sys/wait"
)

// When a secret is withdrawn, the connections that were opened with it are closed, because they
// could live for months. By then, the members of the cluster use new connections.

const (
	withdrawPause = 5 * time.Second // time for calls that are running on old connections
	withdrawLook  = time.Second
)

// expel waits for withdrawPause after each change of the credentials. Then it closes the
// connections that the new credentials would not accept.
func (p *Peer) expel() {
	checked := p.cfg.Credentials.now.Load()
	seen, since := checked, time.Now()
	for wait.For(p.ctx, withdrawLook) {
		now := p.cfg.Credentials.now.Load()
		switch {
		case now != seen:
			seen, since = now, time.Now()
			p.replaceWithdrawn(now)
		case now != checked && time.Since(since) >= withdrawPause:
			p.closeWithdrawn(now)
			checked = now
		}
	}
}

// withdrawn returns the connections that the credentials would not accept.
func (p *Peer) withdrawn(now *proof) (conns []*ownedConn) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for conn := range p.conns {
		if len(conn.shown) > 0 && !now.counted(conn.shown) {
			conns = append(conns, conn)
		}
	}
	return conns
}

// replaceWithdrawn dials ahead for raft, which dials only when a connection has broken. Between
// distant nodes, that takes longer than a leader may be silent.
func (p *Peer) replaceWithdrawn(now *proof) {
	for _, conn := range p.withdrawn(now) {
		p.mu.Lock()
		replace := conn.replace
		conn.replace = nil
		p.mu.Unlock()
		if replace != nil {
			p.start(replace)
		}
	}
}

func (p *Peer) closeWithdrawn(now *proof) {
	withdrawn := p.withdrawn(now)
	for _, conn := range withdrawn {
		closeQuietly(conn)
	}
	if len(withdrawn) > 0 {
		p.cfg.Logger.Info("closed connections that were opened with a secret or certificate that is no longer accepted", "connections", len(withdrawn))
	}
}

// counted reports whether a certificate is trusted now, or was when its validity began. So a
// connection may stay open after its certificate has expired.
func (p *proof) counted(shown []*x509.Certificate) bool {
	return p.verify(shown, time.Now()) == nil || p.verify(shown, shown[0].NotBefore.Add(time.Second)) == nil
}

// outdated reports whether the credentials have changed since a connection was made.
func (p *Peer) outdated(c *callConn) bool {
	return p.cfg.Credentials != nil && c.proof != p.cfg.Credentials.now.Load()
}

// inGrace reports whether the credentials have changed so lately that an outdated connection has
// time for another call.
func (p *Peer) inGrace() bool {
	return time.Since(p.cfg.Credentials.now.Load().made) < withdrawPause/2
}

// retire lets running calls finish, but accepts no new ones.
func (c *callConn) retire() {
	c.mu.Lock()
	c.retired = true
	c.mu.Unlock()
}

// finished reports whether the connection is retired and has no running calls.
func (c *callConn) finished() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.retired && len(c.pending) == 0
}
