package resp

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"math/rand/v2"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/raftcask/raftcask/internal/dispatch"
	"github.com/raftcask/raftcask/internal/sys/fdlimit"
	"github.com/raftcask/raftcask/internal/sys/flow"
	"github.com/raftcask/raftcask/internal/sys/logging"
	"github.com/raftcask/raftcask/internal/sys/network"
	"github.com/raftcask/raftcask/internal/sys/rawtcp"
	"github.com/raftcask/raftcask/internal/sys/wait"
)

// Server accepts connections and runs a session on each.
type Server struct {
	cfg        Config
	dispatcher *dispatch.Dispatcher
	ln         net.Listener
	plain      net.Listener // of PlainAddr; nil: there is none
	sentinel   net.Listener // nil: there is no Sentinel port

	intake *rawtcp.Intake // see session.keepOrder

	limitedLog *slog.Logger // for the lines that anybody who reaches the port can cause

	maxClients atomic.Int64

	// ctx is the context for the backend. It ends when Close cancels the running commands.
	ctx context.Context
	cut context.CancelFunc

	open         context.Context // ends when Close begins
	shut         context.CancelFunc
	running      sync.WaitGroup // sessions and watch
	leaveTime    time.Duration  // the constant leaveTime; tests change it
	loginTimeout time.Duration  // the constant loginTimeout; tests change it
	sparedBytes  int            // see wire.Writer.Spared

	mu       sync.Mutex // guards what follows
	sessions map[int64]*session
	reserve  map[int64]*session // those of sessions that are beyond maxClients
	lastID   int64

	unauthenticated    atomic.Int64 // clients that have not logged in
	maxUnauthenticated int64
	logins             flow.Logins

	accepted, rejected, commands, bytesIn, bytesOut atomic.Uint64
	perSecond                                       atomic.Int64 // of commands

	reset atomic.Pointer[Stats] // at the last ResetStats, or nil
}

// keepAlive detects peers that have vanished, after about two minutes.
var keepAlive = net.KeepAliveConfig{Enable: true, Idle: time.Minute, Interval: 20 * time.Second, Count: 3}

// ErrPlainAddr means that the server cannot listen on Config.PlainAddr.
var ErrPlainAddr = errors.New("listen for Redis clients without TLS")

// Listen opens the port. Nothing is accepted before Serve.
func Listen(cfg Config, d *dispatch.Dispatcher) (*Server, error) {
	ownTimeout := cfg.WriteTimeout != 0
	cfg = cfg.withDefaults()
	lc := network.OrMachine(cfg.Network, keepAlive) // TCP_NODELAY is Go's default
	ln, err := lc.Listen(context.Background(), cfg.Addr)
	if err != nil {
		return nil, fmt.Errorf("listen for Redis clients: %w", err)
	}
	s := newServer(cfg, d, d.Transition().Secure(rawtcp.Listener{Listener: ln}, "Redis", cfg.TLS))
	if port := d.SentinelPort(); port != nil {
		s.sentinel = d.Transition().Secure(rawtcp.Listener{Listener: port}, "Sentinel", cfg.TLS)
	}
	if !ownTimeout {
		s.sparedBytes = sparedBytes
	}
	if cfg.PlainAddr != "" {
		if s.plain, err = lc.Listen(context.Background(), cfg.PlainAddr); err != nil {
			return nil, errors.Join(fmt.Errorf("%w: %w", ErrPlainAddr, err), ln.Close())
		}
		s.plain = rawtcp.Listener{Listener: s.plain}
	}
	return s, nil
}

func newServer(cfg Config, d *dispatch.Dispatcher, ln net.Listener) *Server {
	s := &Server{
		cfg: cfg, dispatcher: d, ln: ln, intake: rawtcp.NewIntake(), limitedLog: logging.Limit(cfg.Logger),
		leaveTime: leaveTime, loginTimeout: loginTimeout, maxUnauthenticated: maxUnauthenticated,
		sessions: map[int64]*session{}, reserve: map[int64]*session{}, lastID: randomID(),
	}
	s.maxClients.Store(int64(cfg.MaxClients))
	s.ctx, s.cut = context.WithCancel(context.Background())
	s.open, s.shut = context.WithCancel(s.ctx)
	return s
}

// randomID returns where the ids of a server's clients begin. Behind a load balancer, a client sends
// the id of one connection through another, perhaps to another node or after a restart. It must not
// name another client there. Two servers that have had a million clients each share an id with a
// chance of one in two billion. Ids stay below 2^53, so that Lua and JavaScript keep all their
// digits.
func randomID() int64 { return rand.Int64N(1 << 52) } //nolint:gosec // an id is no secret

// Addr returns the address on which the server listens.
func (s *Server) Addr() net.Addr { return s.ln.Addr() }

// Clients returns the number of connections, apart from those that a full server keeps for
// administrators.
func (s *Server) Clients() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.sessions) - len(s.reserve)
}

// Stats returns the current counters.
func (s *Server) Stats() Stats {
	shared := s.dispatcher.Counters()
	return Stats{
		Clients:    s.Clients(),
		MaxClients: int(s.maxClients.Load()),
		Accepted:   s.accepted.Load(),
		Rejected:   s.rejected.Load(),
		Evicted:    shared.Evicted,
		Memory:     shared.Memory,
		Blocked:    shared.Blocked,
		Commands:   s.commands.Load(),
		PerSecond:  s.perSecond.Load(),
		Errors:     shared.Errors,
		Hits:       shared.Hits,
		Misses:     shared.Misses,
		BytesIn:    s.bytesIn.Load(),
		BytesOut:   s.bytesOut.Load(),
	}
}

const (
	minBackOff = 5 * time.Millisecond
	maxBackOff = time.Second
)

// Serve accepts connections until Close, and then returns nil. If accepting fails for a temporary
// reason, such as a lack of file descriptors, Serve waits and continues.
func (s *Server) Serve() error {
	s.mu.Lock()
	if s.closed() { // Close was called, so nothing may start any more
		s.mu.Unlock()
		return nil
	}
	s.running.Go(s.watch)
	s.mu.Unlock()
	ports := s.ports()
	ended := make(chan error, len(ports))
	for _, p := range ports {
		go func() { ended <- s.acceptFrom(p) }() // until Close, or until the port is broken
	}
	for range ports {
		if err := <-ended; err != nil {
			return err
		}
	}
	return nil
}

// clientPort is an address on which the server listens.
type clientPort struct {
	net.Listener
	kind portKind
}

type portKind int

const (
	redisPort portKind = iota
	plainPort          // Config.PlainAddr
	sentinelPort
)

func (s *Server) ports() []clientPort {
	all := []clientPort{{s.ln, redisPort}, {s.plain, plainPort}, {s.sentinel, sentinelPort}}
	return slices.DeleteFunc(all, func(p clientPort) bool { return p.Listener == nil })
}

func (s *Server) acceptFrom(ln clientPort) error {
	backOff := minBackOff
	for {
		conn, err := ln.Accept()
		if err == nil {
			backOff = minBackOff
			s.logins.AwaitRoom(s.open, s.pendingLogins)
			s.accept(conn, ln.kind)
			continue
		}
		if s.closed() {
			return nil
		}
		if !passing(err) {
			return fmt.Errorf("accept Redis clients: %w", err)
		}
		s.limitedLog.Warn("cannot accept a Redis client, trying again", "error", err, "after", backOff)
		if !wait.For(s.open, backOff) {
			return nil
		}
		backOff = min(2*backOff, maxBackOff)
	}
}

// pendingLogins returns how many clients have not logged in, and how many may be connected.
func (s *Server) pendingLogins() (n, limit int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return int(s.unauthenticated.Load()), int(s.maxUnauthenticated)
}

// passing reports whether accepting may succeed later.
func passing(err error) bool {
	for _, errno := range []syscall.Errno{
		syscall.EMFILE, syscall.ENFILE, syscall.ENOBUFS, syscall.ENOMEM, // the system lacks something that may be free later
		syscall.ECONNABORTED, syscall.ECONNRESET, syscall.EINTR, syscall.EAGAIN, syscall.EPROTO, // a problem of this connection only
	} {
		if errors.Is(err, errno) {
			return true
		}
	}
	return false
}

// accept starts a session on conn, or refuses it.
func (s *Server) accept(conn net.Conn, port portKind) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed() {
		_ = conn.Close() // the connection was never used
		return
	}
	left := fdlimit.Left(conn)
	if left < fdlimit.Reserve()/2 {
		s.rejected.Add(1)
		_ = conn.Close() // immediately, because telling the client would keep its descriptor for a while
		return
	}
	scarce := left < fdlimit.Reserve()
	if !scarce && (s.fullLocked() || s.unauthenticated.Load() >= s.maxUnauthenticated) {
		s.makeRoom()
	}
	s.lastID++
	c := newSession(s, conn, s.lastID, port)
	if scarce || s.fullLocked() {
		s.reserveLocked(c)
	} else {
		s.accepted.Add(1)
	}
	s.sessions[c.id] = c
	s.running.Go(func() {
		defer func() { s.forget(c) }()
		c.checkSentinel()
		if secure := c.run(); secure != nil {
			c = s.succeed(c, secure)
			c.run()
		}
	})
}

// succeed gives the place of a session to a new one, for a client that has turned out to use TLS.
func (s *Server) succeed(old *session, conn net.Conn) *session {
	s.mu.Lock()
	defer s.mu.Unlock()
	old.setUnauthenticated(false)
	port := redisPort
	if old.sentinel {
		port = sentinelPort
	}
	c := newSession(s, conn, old.id, port)
	if s.closed() { // Close has woken only the old one
		c.conn.wake()
	}
	if s.reserve[c.id] != nil {
		c.reserved.Store(true)
		s.reserve[c.id] = c
	}
	if s.sessions[c.id] != nil { // otherwise the old one was evicted, and the socket is closed
		s.sessions[c.id] = c
	}
	return c
}

// makeRoom cuts off a random client that has not logged in, so that such clients cannot keep users
// out. The oldest one would be a bad choice, because it may be about to log in. The caller holds
// mu.
func (s *Server) makeRoom() {
	for _, c := range s.sessions { // in random order
		if c.unauthenticated.Load() && !c.reserved.Load() {
			s.evictLocked(c)
			return
		}
	}
}

// evictLocked frees the place of a session at once.
func (s *Server) evictLocked(c *session) {
	s.rejected.Add(1)
	delete(s.sessions, c.id)
	delete(s.reserve, c.id)
	c.setUnauthenticated(false)
	c.client.CutOff()
}

// filesEvery is how often the free descriptors are checked. On a fast disk, the store may need a
// new segment every few milliseconds.
const filesEvery = 100 * time.Millisecond

// watch keeps descriptors free, ends idle sessions, and counts the commands of each second.
func (s *Server) watch() {
	files, seconds := time.NewTicker(filesEvery), time.NewTicker(time.Second)
	defer files.Stop()
	defer seconds.Stop()
	for before := uint64(0); ; {
		select {
		case <-s.open.Done():
			return
		case <-files.C:
			files.Reset(wait.UntilTick(filesEvery))
			s.keepFilesFree()
		case <-seconds.C:
			now := s.commands.Load()
			s.perSecond.Store(int64(now - before))
			before = now
			s.nudgeIdle()
		}
	}
}

// keepFilesFree closes clients when the process has few file descriptors left. A node that cannot
// open a file for its store has to stop. The clients that have been silent for the longest time are
// closed first.
func (s *Server) keepFilesFree() {
	need := fdlimit.Open() - (fdlimit.Max() - fdlimit.Reserve()*3/4)
	if need <= 0 {
		return
	}
	idle := s.list()
	slices.SortStableFunc(idle, func(a, b *session) int { return cmp.Compare(a.lastActive.Load(), b.lastActive.Load()) })
	idle = idle[:min(need, len(idle))]
	s.limitedLog.Warn("Redis clients are closed because the process has few file descriptors left: raise its limit (ulimit -n)",
		"clients", len(idle), "limit", fdlimit.Max())
	for _, c := range idle {
		c.client.CutOff()
	}
}

func (s *Server) forget(c *session) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.sessions, c.id)
	delete(s.reserve, c.id)
	c.setUnauthenticated(false)
}

// list returns the sessions in the order in which they connected.
func (s *Server) list() []*session {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.SortedFunc(maps.Values(s.sessions), func(a, b *session) int { return int(a.id - b.id) })
}

// Close stops accepting, answers the commands that are running, closes the connections and waits
// for their goroutines. After DrainTimeout it cuts the connections that are left.
func (s *Server) Close() error {
	s.mu.Lock()
	first := !s.closed()
	s.shut()
	s.mu.Unlock()
	var err error
	if first {
		for _, p := range s.ports() {
			err = errors.Join(err, p.Close())
		}
		for _, c := range s.list() {
			c.conn.wake()
		}
	}
	s.drain()
	s.intake.Close()
	if err != nil {
		return fmt.Errorf("close the port for Redis clients: %w", err)
	}
	return nil
}

func (s *Server) closed() bool { return s.open.Err() != nil }

// leaderPause is how often a server that closes asks whether its commands can still finish.
const leaderPause = 500 * time.Millisecond

// drain waits for the sessions. After DrainTimeout, or if there is no leader to finish them, it
// cancels the running commands, and gives the sessions a moment to send the replies. Without a
// reply, some client libraries would send the command again. Then drain closes the connections that
// are left.
func (s *Server) drain() {
	defer s.cut()
	done := make(chan struct{})
	ctx, cancel := context.WithTimeout(s.ctx, s.cfg.DrainTimeout)
	defer cancel()
	go func() { // ends when the sessions have ended, and drain waits for them
		s.running.Wait()
		close(done)
		cancel()
	}()
	for led := true; led && wait.For(ctx, leaderPause); {
		led = s.dispatcher.HasLeader(ctx)
	}
	select {
	case <-done:
		return
	default:
	}
	s.cfg.Logger.Warn("commands of Redis clients take too long while the server closes: canceling them", "clients", s.Clients())
	s.cut()
	select {
	case <-done:
		return
	case <-time.After(2 * lingerTime): // an UNKNOWN to a forwarded command comes only at the deadline of the command
	}
	for _, c := range s.list() {
		_ = c.conn.Close() // the session logs how it ended
	}
	<-done
}

const (
	lingerTime  = time.Second
	lingerBytes = 4 << 20
)

// linger lets the peer read the last reply. Closing a connection with unread input resets it, and
// the reset can overtake the reply. So linger closes the sending side, and reads until the peer has
// closed, the deadline has passed, or ctx has ended.
func linger(ctx context.Context, conn net.Conn, deadline time.Time) {
	half, ok := conn.(interface{ CloseWrite() error })
	if !ok || half.CloseWrite() != nil || conn.SetReadDeadline(deadline) != nil {
		return
	}
	stop := context.AfterFunc(ctx, func() { _ = conn.SetReadDeadline(past) }) // fails only on a closed connection
	defer stop()
	_, _ = io.CopyN(io.Discard, conn, lingerBytes) // any error ends the wait
}
