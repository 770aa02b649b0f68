package http

import (
	"cmp"
	"context"
	"crypto/tls"
	"net"
	nethttp "net/http"
	"sync"

	"github.com/raftcask/raftcask/internal/sys/fdlimit"
	"github.com/raftcask/raftcask/internal/sys/flow"
)

// crowd limits the number of open connections. At the limit, a new connection replaces the one on
// which no request has begun or ended for the longest time, unless the clients are logging in
// (flow.Logins). So a health probe always gets a connection. Connections that the router has
// adopted do not count, and are never replaced.
type crowd struct {
	net.Listener
	limit  int
	logins flow.Logins
	open   context.Context // ends with Close
	close  context.CancelFunc

	mu      sync.Mutex // guards what follows
	conns   map[net.Conn]*place
	adopted map[net.Conn]*place
	last    uint64
}

// place is what crowd knows of a connection.
type place struct {
	since uint64             // number of its latest change of state, counted over all connections
	end   context.CancelFunc // ends the context of its requests; set by crowd.began
}

func limit(l net.Listener, n int) *crowd {
	c := &crowd{Listener: l, limit: n, conns: map[net.Conn]*place{}, adopted: map[net.Conn]*place{}}
	c.open, c.close = context.WithCancel(context.Background())
	return c
}

// Close ends a wait in Accept too.
func (c *crowd) Close() error {
	c.close()
	return c.Listener.Close()
}

func (c *crowd) pending() (n, limit int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return len(c.conns), c.limit
}

// Accept makes room for each new connection.
func (c *crowd) Accept() (net.Conn, error) {
	conn, err := c.Listener.Accept()
	if err != nil {
		return nil, err
	}
	c.logins.AwaitRoom(c.open, c.pending)
	if oldest := c.enter(socket(conn), fdlimit.Left(conn) < fdlimit.Reserve()/2); oldest != nil {
		_ = oldest.Close() // net/http notices that the connection is closed
	}
	return conn, nil
}

// enter adds a connection. If too many are open, or if descriptors are scarce, it returns the one
// that must be closed.
func (c *crowd) enter(conn net.Conn, scarce bool) (oldest net.Conn) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(c.conns) >= c.limit || scarce {
		for other, p := range c.conns {
			if oldest == nil || p.since < c.conns[oldest].since {
				oldest = other
			}
		}
		c.leaveLocked(oldest)
	}
	c.last++
	c.conns[conn] = &place{since: c.last}
	return oldest
}

func (c *crowd) leaveLocked(conn net.Conn) {
	if p := cmp.Or(c.conns[conn], c.adopted[conn]); p != nil && p.end != nil {
		p.end()
	}
	delete(c.conns, conn)
	delete(c.adopted, conn)
}

// adopt stops counting a connection. It returns false if the connection was replaced already.
func (c *crowd) adopt(conn net.Conn) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	p := c.conns[conn]
	if p != nil {
		c.logins.Note()
		c.adopted[conn] = p
		delete(c.conns, conn)
	}
	return p != nil
}

// began is the ConnContext of the http.Server. It returns the context for the requests of a
// connection, which ends when the connection is closed. net/http itself does not end the context of
// a request whose body has not arrived completely.
func (c *crowd) began(ctx context.Context, conn net.Conn) context.Context {
	ctx, end := context.WithCancel(ctx)
	c.mu.Lock()
	defer c.mu.Unlock()
	if p := c.conns[socket(conn)]; p != nil {
		p.end = end
	} else {
		end() // a newer connection has replaced this one already
	}
	return ctx
}

// changed is the ConnState of the http.Server.
func (c *crowd) changed(conn net.Conn, state nethttp.ConnState) {
	conn = socket(conn)
	c.mu.Lock()
	defer c.mu.Unlock()
	p := cmp.Or(c.conns[conn], c.adopted[conn])
	switch {
	case p == nil:
	case state == nethttp.StateClosed || state == nethttp.StateHijacked:
		c.leaveLocked(conn)
	case state != nethttp.StateNew: // a request has begun, or its answer was sent
		c.last++
		p.since = c.last
	}
}

// socket returns the connection below TLS.
func socket(conn net.Conn) net.Conn {
	if t, ok := conn.(*tls.Conn); ok {
		return t.NetConn()
	}
	return conn
}
