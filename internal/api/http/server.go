// Package http is the HTTP port of a node: health, metrics, and the routes of package web.
//
//	GET /          the endpoints, one per line
//	GET /livez     200 "ok", or 503 and the reason: the process must be restarted
//	GET /readyz    200 "ok", or 503 and the reason: do not rely on this node now
//	GET /metrics   the metrics of the Gatherer, for Prometheus
//	GET /debug/pprof/{kind}   whatever Config.Profiles answers
//	/v1/…, /ui/…   whatever Config.Routes answers
//
// With ?verbose, /livez and /readyz first list their check, as "ok" or "failed".
//
// Clients that are not Trusted get no metrics, and /livez and /readyz do not tell them the reason.
//
// New opens the port, so that a wrong address is reported immediately. All goroutines belong to
// net/http.
package http

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	nethttp "net/http"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/raftcask/raftcask/internal/api/web"
	"github.com/raftcask/raftcask/internal/sys/fdlimit"
	"github.com/raftcask/raftcask/internal/sys/network"
	"github.com/raftcask/raftcask/internal/sys/transition"
)

const (
	readHeaderTimeout = 5 * time.Second   // headers normally arrive immediately
	readTimeout       = 60 * time.Second  // for a whole request, with its body
	writeTimeout      = 60 * time.Second  // for the handler and its answer
	idleTimeout       = 120 * time.Second // longer than the scrape interval of most setups
	maxHeaderBytes    = 64 << 10
	maxConns          = 1024 // at this limit, a new connection replaces an old one

	// descriptorShare lowers maxConns to a sixteenth of the process's file descriptors. The others
	// are for the store, the other nodes and Redis clients.
	descriptorShare = 16

	// closeGrace is how long Close waits for running requests.
	closeGrace = 5 * time.Second
)

// Config configures a Server. All fields except Network, TLS, Profiles, Routes and Unavailable are
// required.
type Config struct {
	// Addr is where to listen, host:port; port 0 picks a free one.
	Addr string
	// Network has the port. Nil: the network of the machine.
	Network network.Network
	// TLS of the port. Nil: none.
	TLS *tls.Config
	// Live and Ready are the checks behind /livez and /readyz.
	Live, Ready Check
	// Trusted reports whether a client may see more than the node's status.
	Trusted func(*nethttp.Request) bool
	// Gatherer provides the metrics for /metrics.
	Gatherer prometheus.Gatherer
	// Profiles answers /debug/pprof/{kind}. It must check the client's rights itself.
	Profiles nethttp.HandlerFunc
	// Routes answers the paths that it has routes for. It limits its own connections.
	Routes *web.Router
	// Unavailable answers all other paths with 503 instead of 404, which a client of Consul's API
	// takes for a key that does not exist.
	Unavailable bool
	// Logger receives errors from net/http and the metrics handler.
	Logger *slog.Logger
}

// Server serves the HTTP port of one node.
type Server struct {
	listener net.Listener
	mux      *nethttp.ServeMux
	server   *nethttp.Server
	logger   *slog.Logger
}

// New opens cfg.Addr and registers the routes of the package comment. The caller must call Close
// even if it never calls Serve.
func New(cfg Config) (*Server, error) {
	listener, err := network.OrMachine(cfg.Network, net.KeepAliveConfig{}).Listen(context.Background(), cfg.Addr)
	if err != nil {
		return nil, fmt.Errorf("listen for HTTP: %w", err)
	}
	limited := limit(listener, min(maxConns, fdlimit.Max()/descriptorShare))
	var accepted net.Listener = limited
	if cfg.TLS != nil {
		accepted = tls.NewListener(accepted, cfg.TLS)
	} else if _, optional := listener.(*transition.Listener); optional {
		accepted = transition.Decided(limited, readHeaderTimeout, func(conn net.Conn) { limited.changed(conn, nethttp.StateClosed) })
	}
	mux := nethttp.NewServeMux()
	s := &Server{
		listener: accepted,
		mux:      mux,
		logger:   cfg.Logger,
		server: &nethttp.Server{
			Handler:           mux,
			ReadHeaderTimeout: readHeaderTimeout,
			ReadTimeout:       readTimeout,
			WriteTimeout:      writeTimeout,
			IdleTimeout:       idleTimeout,
			MaxHeaderBytes:    maxHeaderBytes,
			ConnContext:       limited.began,
			ConnState:         limited.changed,
			ErrorLog:          newErrorLog(cfg.Logger),
		},
	}
	if cfg.Routes != nil {
		s.mount(cfg.Routes, limited)
	}
	mux.HandleFunc("GET /{$}", index(cfg.Routes))
	mux.HandleFunc("GET /livez", probe(cfg.Live, cfg.Trusted))
	mux.HandleFunc("GET /readyz", probe(cfg.Ready, cfg.Trusted))
	mux.Handle("GET /metrics", trustedOnly(cfg.Trusted, metricsHandler(cfg.Gatherer, cfg.Logger)))
	if cfg.Unavailable {
		mux.HandleFunc("/", func(w nethttp.ResponseWriter, _ *nethttp.Request) {
			w.Header().Set("Connection", "close")
			writeText(w, nethttp.StatusServiceUnavailable, "not applied: this node cannot use its data; ask another node\n")
		})
	}
	if cfg.Profiles != nil {
		mux.Handle("GET /debug/pprof/{kind}", cfg.Profiles)
	}
	return s, nil
}

// mount puts the router in front of the other routes. A ServeMux would redirect keys that contain
// "//".
func (s *Server) mount(d *web.Router, limited *crowd) {
	s.server.Handler = nethttp.HandlerFunc(func(w nethttp.ResponseWriter, r *nethttp.Request) {
		if d.Serves(r.URL.Path) {
			d.ServeHTTP(w, r)
		} else {
			s.mux.ServeHTTP(w, r)
		}
	})
	s.server.ConnContext = func(ctx context.Context, conn net.Conn) context.Context {
		below := socket(conn)
		return d.Connect(limited.began(ctx, conn), below, func() bool { return limited.adopt(below) })
	}
	s.server.RegisterOnShutdown(d.Close)
	// A removed node closes only the router. Its clients must connect anew to reach another node.
	d.AfterClose(func() { s.server.SetKeepAlivesEnabled(false) })
}

// Addr returns the address of the listener, with the port that was picked.
func (s *Server) Addr() net.Addr { return s.listener.Addr() }

// Serve answers requests until Close, and then returns nil.
func (s *Server) Serve() error {
	err := s.server.Serve(s.listener)
	if errors.Is(err, nethttp.ErrServerClosed) {
		return nil
	}
	return fmt.Errorf("serve HTTP: %w", err)
}

// Close stops listening, gives running requests a few seconds to finish, and then closes their
// connections.
func (s *Server) Close() error {
	ctx, cancel := context.WithTimeout(context.Background(), closeGrace)
	defer cancel()
	err := s.server.Shutdown(ctx)
	if errors.Is(err, context.DeadlineExceeded) {
		s.logger.Warn("closing the HTTP port: aborted the requests that were still running", "after", closeGrace)
		err = s.server.Close()
	}
	// If Serve was never called, the http.Server has not closed the listener.
	if closeErr := s.listener.Close(); err == nil && !errors.Is(closeErr, net.ErrClosed) {
		err = closeErr
	}
	return err
}
