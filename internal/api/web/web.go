// Package web lets HTTP requests reach the dispatcher. The HTTP API and the console are its
// routes.
//
//	rt := web.New(cfg)
//	rt.Handle("/v1/", func(v *web.Request) {
//		reply := v.Do(dispatch.Mode{}, web.Args("GET", "k")...)
//		v.Text(http.StatusOK, reply.Text())
//	})
//
// # Never a weaker way in than the Redis port
//
// Operators open the HTTP port to Prometheus and to probes, which must get no data. So a route runs
// only if all of this holds (admit.go):
//
//   - The client could use the Redis port too. It has a certificate if that port demands one, and
//     it has reached an address on which that port listens.
//   - No page of another site has sent the request. Browsers add certificates and Basic
//     credentials by themselves, so this does not depend on the login.
//   - The client has logged in, and the dispatcher checks each of its commands.
//   - If its user needs no password, the client runs on this machine or has a certificate, and it
//     calls the node by a name that no outsider controls. Otherwise any site could point its own
//     name at the node, and the browser would take the node for a part of that site. A browser
//     must also say that a page of the node has sent the request.
//
// # Connections
//
// A connection keeps its login while the credentials and the users stay the same. So a changed
// password takes effect at the next command, and a neighbor who guesses passwords delays only the
// first request. A connection that has logged in counts towards Config.MaxConns, and no longer
// towards the limit of the port. So waiting clients take no room from probes.
//
// A client that has closed only its sending side looks like one that has left. So its request stops
// waiting, and is answered. The dispatcher decides whether its write still runs.
//
// The package starts no goroutine.
package web

import (
	"context"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/raftcask/raftcask/internal/dispatch"
	"github.com/raftcask/raftcask/internal/sys/fdlimit"
)

// Config says who may come in. Dispatcher, Local and MaxConns are required.
type Config struct {
	Dispatcher *dispatch.Dispatcher
	// Local reports whether a client at the address remote, which has connected to the address own,
	// runs on this machine.
	Local func(remote, own string) bool
	// MaxConns limits the connections that have logged in.
	MaxConns int

	// RedisIPs are the addresses on which the Redis port listens. None, or an unspecified one: all.
	RedisIPs []net.IP
	// NeedCertificate says that the Redis port demands a client certificate.
	NeedCertificate bool
	// Open lets the dispatcher alone decide about clients of other machines that need no password.
	Open bool
	// Names returns the host names of this node, besides localhost. It may be nil.
	Names func() []string
}

// Router is an http.Handler. All routes must be added before the first request.
type Router struct {
	cfg     Config
	routes  []route
	conns   atomic.Int64    // connections that have logged in
	closing context.Context // ends with Close
	close   context.CancelFunc
}

// route has either a handler that needs a login, or a public one.
type route struct {
	prefix string
	handle func(*Request)
	public http.Handler
	// fallback, if not nil, answers a GET that is not admitted.
	fallback http.HandlerFunc
}

// New returns a router without routes.
func New(cfg Config) *Router {
	rt := &Router{cfg: cfg}
	rt.closing, rt.close = context.WithCancel(context.Background())
	return rt
}

// Handle adds a route that needs a login. A prefix that ends in a slash matches all paths that
// begin with it, and any other prefix matches only itself. The longest prefix wins. Paths are not
// cleaned: that is left to the handler, which knows what a key may contain.
func (rt *Router) Handle(prefix string, handler func(*Request)) {
	rt.routes = append(rt.routes, route{prefix: prefix, handle: handler})
}

// HandleOr is Handle, but a GET that is not admitted goes to fallback, which must tell no more than
// the probes do.
func (rt *Router) HandleOr(prefix string, handler func(*Request), fallback http.HandlerFunc) {
	rt.routes = append(rt.routes, route{prefix: prefix, handle: handler, fallback: fallback})
}

// Public adds a route for files that are the same in every cluster. It needs no login.
func (rt *Router) Public(prefix string, handler http.Handler) {
	rt.routes = append(rt.routes, route{prefix: prefix, public: handler})
}

// AfterClose calls fn in a goroutine of its own after Close.
func (rt *Router) AfterClose(fn func()) { context.AfterFunc(rt.closing, fn) }

// Serves reports whether a route matches the path.
func (rt *Router) Serves(path string) bool { return rt.find(path) != nil }

func (rt *Router) find(path string) (best *route) {
	for i := range rt.routes {
		r := &rt.routes[i]
		matches := path == r.prefix || strings.HasSuffix(r.prefix, "/") && strings.HasPrefix(path, r.prefix)
		if matches && (best == nil || len(r.prefix) > len(best.prefix)) {
			best = r
		}
	}
	return best
}

// Close ends the requests that wait.
func (rt *Router) Close() { rt.close() }

// ServeHTTP answers a request.
func (rt *Router) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	header := w.Header()
	header.Set("X-Content-Type-Options", "nosniff")
	route := rt.find(r.URL.Path)
	switch {
	case route == nil:
		http.NotFound(w, r)
		return
	case route.public != nil:
		route.public.ServeHTTP(w, r)
		return
	}
	header.Set("Cache-Control", "no-store")
	header.Set("Cross-Origin-Resource-Policy", "same-origin")
	header.Set("Content-Security-Policy", "default-src 'none'; sandbox; frame-ancestors 'none'")

	c, ok := r.Context().Value(connKey{}).(*conn)
	if !ok { // the server does not use Connect, so the login lasts for this request
		c = rt.newConn(r.Context())
		defer c.close()
	}
	v := &Request{W: w, R: r, conn: c}
	v.serve(route)
	v.discardBody()
}

func (v *Request) serve(route *route) {
	v.conn.mu.Lock()
	defer v.conn.mu.Unlock()
	switch refused := v.admit(); {
	case refused == nil:
		defer v.end()
		v.begin()
		route.handle(v)
	case route.fallback != nil && (v.R.Method == http.MethodGet || v.R.Method == http.MethodHead):
		route.fallback(v.W, v.R)
	default:
		v.turnAway(refused)
	}
}

type connKey struct{}

// conn is what the router keeps of a connection between its requests.
type conn struct {
	router *Router
	ctx    context.Context // ends when the connection is closed
	socket net.Conn        // nil without Connect
	adopt  func() bool     // see Connect

	// waits ends when the node stops, or when the client has closed its side of the connection.
	waits    context.Context
	endWaits context.CancelFunc

	mu      sync.Mutex // held during a request; guards what follows
	counted bool       // in Router.conns
	client  *dispatch.Client
	login   login // what client has logged in with
	changed bool  // the users have changed since then
}

// Connect returns the context for the requests of a new connection; ctx must end when the
// connection is closed. The router calls adopt when the client has logged in, so that the port stops
// counting the connection. If adopt returns false, the port has closed the connection already.
func (rt *Router) Connect(ctx context.Context, socket net.Conn, adopt func() bool) context.Context {
	c := rt.newConn(ctx)
	c.socket, c.adopt = socket, adopt
	context.AfterFunc(ctx, c.close)
	return context.WithValue(ctx, connKey{}, c)
}

func (rt *Router) newConn(ctx context.Context) *conn {
	c := &conn{router: rt, ctx: ctx}
	c.waits, c.endWaits = context.WithCancel(rt.closing)
	return c
}

// countLocked counts the connection, or returns false if there is no room for it.
func (c *conn) countLocked() bool {
	if c.counted {
		return true
	}
	rt := c.router
	c.counted = rt.conns.Add(1) <= int64(rt.cfg.MaxConns) && c.ctx.Err() == nil &&
		(c.socket == nil || fdlimit.Left(c.socket) >= fdlimit.Reserve() && c.adopt())
	if !c.counted {
		rt.conns.Add(-1)
	}
	return c.counted
}

func (c *conn) close() {
	c.endWaits()
	c.mu.Lock()
	defer c.mu.Unlock()
	c.logOutLocked()
	if c.counted {
		c.counted = false
		c.router.conns.Add(-1)
	}
}

func (c *conn) logOutLocked() {
	if c.client != nil {
		c.client.Close()
		c.client = nil
	}
}

func (c *conn) disconnect() {
	if c.socket != nil {
		_ = c.socket.Close() // net/http notices that the connection is closed
	}
}
