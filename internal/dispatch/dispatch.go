// Package dispatch is the one way in for commands. A front end, such as transport/resp, parses
// requests and renders replies. Everything in between happens here: lookup, logins, ACLs, reserved
// keys, audit, the callers of scripts, pauses, statistics, the slow log, MONITOR, and the budget
// for the clients' memory.
//
//	d := dispatch.New(cfg, backend)                  // one for the node
//	c := d.NewClient(ctx, dispatch.Origin{Addr: a})  // one for each connection or HTTP request
//	defer c.Close()
//	refused := c.Login("AUTH", user, password)
//	reply := c.Do(dispatch.Mode{}, args)
//
// # No step can be left out
//
// Only the Dispatcher has the Backend. Only Client.Admit makes a Request, and nothing runs without
// one. A Request remembers the users by which it was judged, and is refused if they have changed.
//
// Client.Do takes all steps for one command. A front end with pipelines takes them itself:
//
//	Look → Admit → a command on data:        Add to a Batch → Run
//	               a command about the node: Answer
//	               a command about itself:   Own
//
// # Commands that wait
//
// A Request may be kept and run again. Before each further attempt, and before each message that
// the client gets without asking, call Look and Readmit: rights that were taken away then end the
// wait. Client.Sleep does that, and notices a client that leaves and a node that stops. Client.Wait
// sleeps until a key changes. Count what is kept meanwhile in Client.Memory.
//
// The package starts no goroutine, except for that of its Hub. A Client belongs to one goroutine,
// except where a method says otherwise.
package dispatch

import (
	"cmp"
	"context"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/raftcask/raftcask/command"
	"github.com/raftcask/raftcask/command/acl"
	"github.com/raftcask/raftcask/internal/data/feed"
	"github.com/raftcask/raftcask/internal/dispatch/pubsub"
	"github.com/raftcask/raftcask/internal/sys/logging"
)

// Backend answers what the dispatcher cannot answer by itself. Many clients call it at the same
// time.
type Backend interface {
	Accounts
	// Exec runs commands of class Read, ReadAll and Write in the given order, and returns one reply
	// for each. If the replies are long, Exec may run only the first commands. Exec is then
	// called again with the other commands, after the replies were sent. Exec may keep the calls
	// and their arguments, because nobody changes them. The replies, and the values in them, must
	// not change until they are written. The calls have passed command.Check.
	Exec(ctx context.Context, calls []command.Call) []command.Reply
	// ExecStale answers commands of the classes Read and ReadAll from this node's own data. If the
	// data may be older than maxAge, it does what Exec does. A negative maxAge allows any age. If
	// known is true, the data is not older than age.
	ExecStale(ctx context.Context, calls []command.Call, maxAge time.Duration) (replies []command.Reply, age time.Duration, known bool)
	// Server runs one command of class Server.
	Server(ctx context.Context, call command.Call) command.Reply
	// Role returns the node's role for HELLO: "master" or "replica".
	Role() string
	// LeaderElsewhere returns the client address of the leader, if another node leads and serves.
	LeaderElsewhere(ctx context.Context) (addr string, elsewhere bool)
}

// Accounts knows the users and checks their passwords.
type Accounts interface {
	// Users returns the users that this node knows. If it returns the same pointer as before, no
	// user has changed. Users must be fast, because each connection calls it after every read.
	Users() *acl.Users
	// UsersKnown reports whether Users is up to date. A node that was down, or whose disk is full,
	// may have missed changes. UsersKnown waits a short time for them.
	UsersKnown(ctx context.Context) bool
	// Login checks a user's password. It returns the user, or nil if the login fails. It is slow
	// after failures, and gives up when ctx ends. The result shows the user as it was when the
	// check began.
	Login(ctx context.Context, from net.Addr, user, password string) *acl.User
}

// Config says how to dispatch.
type Config struct {
	// LocalOnly rejects clients on other machines while the user "default" needs no password,
	// unless they have shown a certificate.
	LocalOnly bool
	// MaxValueBytes limits values; 0 means command.DefaultMaxValueBytes.
	MaxValueBytes int
	// ClientMemory is how many bytes all clients may hold together; default 256 MiB.
	ClientMemory int64
	// NeedLevel returns why the cluster has not reached a feature level, or nil if it has. If the
	// function is nil, commands are passed on whatever their level.
	NeedLevel func(ctx context.Context, level int) error
	// Feed returns the feed of the node's log. If the function is nil, nothing can wait for changes.
	Feed func() *feed.Feed
	// HoldTime is how long a pause can delay a command; default 1.5 s. Only tests change it.
	HoldTime time.Duration

	Logger *slog.Logger // required
	// Audit gets a line for each change of the settings, the users or the cluster, and for each
	// failed login. Default Logger, which gets only some of the failed logins.
	Audit *slog.Logger
}

// Dispatcher has what the clients of all front ends share. Its methods are safe for concurrent use.
type Dispatcher struct {
	cfg          Config
	backend      Backend
	failedLogins *slog.Logger

	memory   budget
	denials  denials
	paused   atomic.Pointer[pause]
	stats    *statistics
	slow     slowLog
	monitors monitors
	hub      *pubsub.Hub
	waiting  waitQueues
	blocked  atomic.Int64 // clients in Sleep

	lastRequest atomic.Pointer[string] // the latest command about the cluster's nodes, for Client.repeats

	mu      sync.Mutex
	clients map[*Client]struct{} // guarded by mu
}

// New returns a dispatcher. It does not call the backend before the first client arrives.
func New(cfg Config, b Backend) *Dispatcher {
	cfg.Audit, cfg.HoldTime = cmp.Or(cfg.Audit, cfg.Logger), cmp.Or(cfg.HoldTime, holdTime)
	cfg.ClientMemory = cmp.Or(cfg.ClientMemory, 256<<20)
	d := &Dispatcher{cfg: cfg, backend: b, failedLogins: cfg.Audit, stats: newStatistics(), clients: map[*Client]struct{}{}}
	if cfg.Audit == cfg.Logger {
		d.failedLogins = logging.Limit(cfg.Logger)
	}
	d.memory.exceed, d.memory.log = d.closeLargest, logging.Limit(cfg.Logger)
	d.memory.limit.Store(cfg.ClientMemory)
	d.slow.init()
	d.hub = d.newHub()
	return d
}

// Role returns the node's role for HELLO: "master" or "replica".
func (d *Dispatcher) Role() string { return d.backend.Role() }

// Counters are the statistics that Sections does not have.
type Counters struct {
	Evicted uint64 // clients closed because of ClientMemory
	Memory  int64  // bytes of ClientMemory that are taken now
	Blocked int    // clients in Sleep
	Errors  uint64 // error replies; ResetStats clears Errors, Hits and Misses
	Hits    uint64 // keys that the commands with command.ReturnsValues have found
	Misses  uint64 // keys that these commands have not found
}

// Counters returns the current counters.
func (d *Dispatcher) Counters() Counters {
	return Counters{d.memory.evicted.Load(), d.memory.taken.Load(), d.Blocked(), d.stats.errorReplies(), d.stats.hits.Load(), d.stats.misses.Load()}
}
