// Package etcd is the port for etcd's API: gRPC, and the same calls as JSON.
//
//	port, err := etcd.Listen(cfg)
//	go port.Serve()
//	defer port.Close()
//
// It is a front end like the others. A call becomes the command ETCD, which the dispatcher checks
// and runs; package mvcc has the keys. Only events and snapshots are read from this node's data
// directly, as the events of CHANGES are. The dispatcher checks the user again before any is sent.
//
// # Users
//
// A call acts for the user of its token, or else for the user that the common name of its
// certificate names, or else for "default" if that user has no password. A token holds the name and
// the password. So it is valid on every node, until the password changes.
//
// # Errors
//
// Clients compare the codes and texts of errors, so those are etcd's. An unknown outcome is etcd's
// "request timed out". "No leader" means that nothing was applied.
//
// # Files
//
//	methods.go                     the table of calls, with their traits
//	conn.go                        connections, and which protocol they speak
//	grpc.go, http2.go, gateway.go  the protocols: gRPC alone, gRPC beside JSON, and JSON
//	call.go, login.go, memory.go   what all calls share: commands, users, --client-memory
//	contact.go                     what becomes of calls while the node is cut off
//	kv.go, range.go, convert.go    keys
//	count.go, rest.go, ahead.go    lists that a client reads page by page
//	watch.go, deliver.go, tail.go  watches, their responses, and the newest events
//	resume.go                      what lets a client open its watches again
//	lease.go, lock.go, auth.go, snapshot.go, cluster.go   the other services
//	probes.go, metrics.go          monitoring
package etcd

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/mem"

	"github.com/raftcask/raftcask/internal/data/mvcc"
	"github.com/raftcask/raftcask/internal/dispatch"
	"github.com/raftcask/raftcask/internal/sys/logging"
	"github.com/raftcask/raftcask/internal/sys/network"
	"github.com/raftcask/raftcask/internal/sys/rawtcp"
)

// Version is that of the etcd whose API the port offers. Clients choose features by it.
const Version = "3.7.0"

// The defaults of Config. The two limits are those of etcd.
const (
	DefaultProgressInterval = 5 * time.Second
	DefaultMaxRequestBytes  = 1536 << 10
	DefaultMaxTxnOps        = 128
)

// Config says how to serve. The fields after ProgressInterval are required.
type Config struct {
	// Network has the port. Nil: the network of the machine.
	Network network.Network
	// TLS is nil for a port without it.
	TLS *tls.Config
	// ProgressInterval is how often a quiet watch that has asked for it learns the revision.
	ProgressInterval time.Duration

	// MostRequestBytes is the most that SetLimits will be given. gRPC's own limit cannot change.
	MostRequestBytes int
	Addr             string
	MaxConns         int
	Dispatcher       *dispatch.Dispatcher
	History          History
	Cluster          Cluster
	// Local reports whether a client at the address remote, which has connected to the address own,
	// runs on this machine.
	Local func(remote, own string) bool
	// MayWatch reports whether a request without a certificate may see the metrics.
	MayWatch func(*http.Request) bool
	Logger   *slog.Logger
}

// History reads this node's data, for whichever user.
type History interface {
	State() (state mvcc.State, used bool)
	Events(from mvcc.Place) (mvcc.Events, error)
	Versions(revision int64, from mvcc.Place) (list []mvcc.Placed, next mvcc.Place, err error)
	Leases() ([]mvcc.Granted, error)
	// Written returns the index of the log entry that has written a revision, or 0 if that is not
	// known. It changes if an import gives the revision other keys.
	Written(revision int64) (index uint64)
	// Hold keeps the versions of a revision for a minute, or until release is called.
	Hold(revision int64) (release func())

	// Revision returns the events of one revision in a span, unless it is compacted or large.
	Revision(revision int64, span mvcc.Span) (events []mvcc.KeyValue, known bool)
	// Quiet returns what a node has passed to NoteQuiet, from a revision up to the present history.
	Quiet(name mvcc.QuietName, from int64) (mvcc.Quiet, bool)
	// NoteQuiet must be called for each quiet watch in each QuietInterval, unless that is 0.
	NoteQuiet(name mvcc.QuietName, quiet ...mvcc.Quiet)
	QuietInterval() time.Duration
}

// Server is an open port.
type Server struct {
	requestBytes, txnOps atomic.Int64 // see SetLimits

	cfg      Config
	log      *slog.Logger
	listener net.Listener
	grpc     *grpc.Server
	http     *http.Server
	tail     *tail
	contact  *contact
	metrics  *metrics
	pool     mem.BufferPool
	turn     chan struct{} // has a token unless a call has the turn; see call.grow

	bookmarks      bookmarks
	toGRPC, toHTTP *handover

	ctx     context.Context // ends when Close cancels the calls that still run
	cancel  context.CancelFunc
	closing chan struct{}  // closed when Close begins
	workers sync.WaitGroup // all goroutines, and the calls of the gateway

	mu     sync.Mutex
	conns  map[*conn]struct{} // guarded by mu
	spare  []*conn            // those of conns beyond MaxConns, the oldest first; guarded by mu
	closed bool               // guarded by mu
}

// SetLimits limits the bytes of a request, and the operations of a transaction. Call it before
// Serve, and again after each change.
func (s *Server) SetLimits(requestBytes, txnOps int) {
	s.requestBytes.Store(int64(min(requestBytes, s.cfg.MostRequestBytes)))
	s.txnOps.Store(int64(txnOps))
}

func (s *Server) maxRequestBytes() int { return int(s.requestBytes.Load()) }

// Listen opens the port. Connections wait until Serve is called.
func Listen(cfg Config) (*Server, error) {
	cfg.ProgressInterval = cmp.Or(cfg.ProgressInterval, DefaultProgressInterval)
	cfg.TLS = withProtocols(cfg.TLS)
	listener, err := network.OrMachine(cfg.Network, net.KeepAliveConfig{}).Listen(context.Background(), cfg.Addr)
	if err != nil {
		return nil, err
	}
	listener = cfg.Dispatcher.Transition().Secure(rawtcp.Listener{Listener: listener}, port, cfg.TLS)
	s := &Server{
		cfg: cfg, log: logging.Limit(cfg.Logger), listener: listener, pool: newPool(), turn: make(chan struct{}, 1),
		toGRPC: newHandover(listener.Addr()), toHTTP: newHandover(listener.Addr()),
		closing: make(chan struct{}), conns: map[*conn]struct{}{},
	}
	s.turn <- struct{}{}
	s.metrics, s.contact = newMetrics(s), newContact(s)
	s.ctx, s.cancel = context.WithCancel(context.Background())
	s.grpc, s.http, s.tail = s.newGRPC(), s.newGateway(), newTail(cfg.History, s.log)
	return s, nil
}

// Addr returns the address on which the port listens.
func (s *Server) Addr() net.Addr { return s.listener.Addr() }

// Serve accepts connections. It returns nil after Close.
func (s *Server) Serve() error {
	started := s.start(func() { _ = s.grpc.Serve(s.toGRPC) }) && // both end when their listener is closed
		s.start(func() { _ = s.http.Serve(s.toHTTP) }) &&
		s.start(func() { s.contact.start(s.ctx) }) && s.start(func() { s.contact.run(s.ctx) }) &&
		s.start(func() { s.tail.follow(s.ctx, s.cfg.Dispatcher.Feed()) })
	for started {
		socket, err := s.listener.Accept()
		if errors.Is(err, net.ErrClosed) {
			break
		}
		if err != nil { // such as too many open files
			s.log.Warn("the port for etcd's API cannot accept a connection", "error", err)
			time.Sleep(acceptPause)
			continue
		}
		if c := s.admit(socket); c != nil && !s.start(c.open) {
			_ = c.Close() // nothing was sent
		}
	}
	return nil
}

const (
	acceptPause = 50 * time.Millisecond
	// closeTime is how long the calls that have arrived get to finish when the node stops.
	closeTime = 3 * time.Second
)

// start runs fn in a goroutine for which Close waits. It returns false if the port is closed.
func (s *Server) start(fn func()) bool {
	if !s.enter() {
		return false
	}
	go func() {
		defer s.workers.Done()
		fn()
	}()
	return true
}

// enter adds the caller to workers, unless the port is closed.
func (s *Server) enter() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !s.closed {
		s.workers.Add(1)
	}
	return !s.closed
}

// Close ends the streams, lets the other calls finish, and closes all connections.
func (s *Server) Close() error {
	s.mu.Lock()
	s.closed = true
	s.mu.Unlock()
	close(s.closing)
	err := s.listener.Close()
	_, _ = s.toGRPC.Close(), s.toHTTP.Close() // they never fail

	grace, cancel := context.WithTimeout(context.Background(), closeTime)
	defer cancel()
	stop := context.AfterFunc(grace, s.disconnectAll)
	defer stop()
	var both sync.WaitGroup
	both.Go(s.grpc.GracefulStop)
	_ = s.http.Shutdown(grace) // disconnectAll ends what is left
	both.Wait()
	s.disconnectAll()
	s.cancel()
	s.workers.Wait()
	return err
}

func (s *Server) disconnectAll() {
	s.mu.Lock()
	all := make([]*conn, 0, len(s.conns))
	for c := range s.conns {
		all = append(all, c)
	}
	s.mu.Unlock()
	for _, c := range all {
		_ = c.Close() // the client learns nothing more
	}
}
