// Package client is the Go SDK of raftcask. It speaks the Redis protocol, and finds the leader by
// itself.
//
//	c, err := client.New(client.Options{Addrs: []string{"10.0.0.1:7379", "10.0.0.2:7379", "10.0.0.3:7379"}})
//	defer c.Close()
//	err = c.Set(ctx, "greeting", []byte("hello"), client.WithTTL(time.Hour))
//	value, err := c.Get(ctx, "greeting")
//
// Importing the package registers nothing globally, and links no other module.
//
// # What is tried again, and what is not
//
// A read is tried again, on any node, until a node answers or the call's time is over.
//
// A write is tried again only if it was certainly not applied: the client could not send it, or the
// answer began with TRYAGAIN, CLUSTERDOWN, MOVED, READONLY or LOADING. These tries usually outlast
// an election, which takes less than a second. The client gives up a write when less time is left
// than the slowest answer took.
//
// A write is applied at most once. It carries a ticket (ONCE), and the cluster keeps its reply. If
// the answer is lost, because a node dies or a connection breaks, the client asks for that reply.
// It gets the reply, or learns that the write was not applied and never will be, and tries again.
//
// If the call's time ends before the client knows, or after a minute of asking, the method returns
// an *UnknownError (errors.Is(err, ErrOutcomeUnknown)). The write may still be on its way, so wait
// a few seconds before you read the key, and do not read with Stale.
//
// A write without a ticket is not sent again after an unknown outcome, and returns an *UnknownError
// at once. These writes have none: FUNCTION, commands about the cluster, its settings or its users,
// all writes for 5 s after the cluster had no room for a receipt, and those beyond 16,384 that are
// in flight. For writes that can be repeated without harm, see RetryUnknown.
//
// When the client gives up a connection with unanswered writes, it resets the connection. So the
// kernel cannot deliver them after a partition, and undo a newer write. A proxy in between may
// still deliver what it has received.
//
// A mistake with TLS ends a call as soon as no node is left to try: a certificate that has expired,
// is for another name or from another authority, or TLS on one side only.
//
// Any error answer not named above is final. The method returns it as a *ServerError.
//
// A call ends with its context, or after Options.Timeout if the context has no deadline. The pause
// between two tries grows from a few milliseconds to about 100 ms, with jitter. When a call gives
// up, its error says whether anything was applied:
//
//	*UnknownError      ErrOutcomeUnknown   a write that may or may not have been applied
//	*NotAppliedError   ErrNotApplied       a write that was certainly not applied
//	*UnavailableError  ErrUnavailable      a read that nobody answered
//
// # Pops
//
// A pop of a list, set or sorted set that is in flight when its call ends first learns its outcome,
// for up to a second more than Options.AttemptTimeout. If it has taken a job, it returns the job
// and no error. A job that reaches no caller returns to its list or sorted set, even if the program
// is killed, unless the nodes' --at-most-once names the key.
//
// Pops in Do, a Batch or Transact also learn their outcome, but pops in scripts do not. The job of
// a pop in Transact does not return to its key. An idle blocking pop stops about 100 ms after its
// context has ended.
//
// The client confirms each job as it hands the job over, which costs one small write. A job that is
// not confirmed returns after 5 to 10 s. If a node or a connection fails, the job reaches the
// caller exactly once, provided that the reply has at most 1 MiB. A job comes twice only if its
// confirmation cannot reach a working leader for 5 s, or if the program ends in an outage.
//
// On full disks, BLPop, BRPop, BLMove and Consume go on waiting. A blocking command in Do that
// times out then ends with ErrNotApplied.
//
// # Nodes
//
// Every node answers every command, with the help of the leader. To save that hop, the SDK prefers
// the leader, unless SpreadReads or NearestReads say otherwise.
//
// The SDK finds the leader by sending INFO raft to the nodes that it knows:
// when a connection fails, and every few seconds while the Client is in use. The answers also name
// the other nodes, so Addrs need not have all of them. A client that can reach only one node, for
// example through a tunnel, works too.
//
// If the SDK cannot connect to a node, it tries other nodes first for up to 5 s. If a node owes
// answers and has sent nothing for 300 ms, it gets no more calls until it sends something. Other
// nodes then get the reads that it has not answered. Its writes are settled at another node as soon
// as that one is known to lead.
//
// A Client stays with the cluster of the first node that it reaches. It refuses nodes of another
// cluster (ErrOtherCluster) and nodes without a cluster, because they would say that the keys do
// not exist. "raftcask recover" makes a new cluster, for which you need a new Client.
//
// # Lagging nodes
//
// Writes need only a majority, so one follower can be slow, frozen or cut off while the cluster
// works. The SDK keeps its waits away from that node, if the user may send INFO:
//
//   - A lock's waiter, a pop and Consume wait at the leader, and follow the next leader within a
//     few seconds.
//   - A watch waits at any node that is well, if possible in Options.Zone. It leaves a lagging node
//     within about 6 s, or 12 s while it has no events. New watches avoid that node for 30 s, twice
//     as long after each further failure, and for as long as it lags.
//   - A subscription of Dial waits at the first address whose node is well; see Conn.
//
// If the SDK reaches no node that is well, it uses one that lags. A node shows raft_lagging:1 in
// INFO raft if it knows no leader, if its syncs take 100 ms longer than those of a majority, or if
// it keeps applying commits 250 ms late.
//
// # Concurrent writers
//
// Others may write a key between your Get and your Set. With IfRevision, Set changes a key only if
// nobody has written it since GetRevision read it. Transact reads and writes several keys as if
// nobody else used the cluster meanwhile, and applies all of its writes or none. Eval runs a script
// on the leader. Run only saves round trips. The package lock has locks and leader election.
//
// # Overload
//
// A Client sends only as many writes as the cluster answers in a short time. The others wait in the
// Client. One whose turn does not come while there is still time for an answer returns a
// *NotAppliedError, a little before its deadline. Reads and renewals never wait there, and small
// writes do not wait for large ones.
//
// # Connections
//
// A Client is safe for concurrent use. All goroutines share two connections to each node, one for
// reads and one for writes. A command that may take long, such as KEYS or a large Batch, has a
// connection for itself. A write that has no answer for 300 ms keeps its connection, and the writes
// behind it move to a new one. The renewals of locks and leases share a third connection, and
// writes of more than 4 KiB a fourth.
//
// Dial makes a single connection to a single node, for subscriptions and the like.
//
// Each connection of a Client has two goroutines. Close ends them all and waits for them.
package client

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/raftcask/raftcask/client/internal/handover"
	"github.com/raftcask/raftcask/internal/sys/input"
)

// Options configures a Client. Addrs is required; everything else has a default.
type Options struct {
	// Addrs are Redis addresses of one or more nodes: host:port, a host alone for port 7379, or
	// redis://user:password@host:port/database. With rediss://, TLS is switched on. Username,
	// Password, Database and TLS override what a URL says.
	Addrs []string
	// Database is the database of all calls, from 0 to 15.
	Database int
	// Username and Password are for a cluster that has passwords. An empty Username means the user
	// "default". Give a user with few rights +info: otherwise the SDK cannot find the leader, and
	// uses the nodes in turn.
	Username, Password string
	// FallbackPassword is tried if a node refuses Password. It carries a program through a change
	// of the password. FromEnvironment sets it if it has dropped a line end, a space, a byte order
	// mark or quotes from a password, because a cluster may have stored these as part of the
	// password.
	FallbackPassword string
	// TLS switches TLS on. If its ServerName is empty, the host of each address is used.
	TLS *tls.Config
	// ClientName is shown by CLIENT LIST on the nodes. It must not contain spaces.
	ClientName string
	// Zone is where this program runs, by the names of "raftcask serve --zone". Watches, and reads
	// with SpreadReads, NearestReads or Stale, then use only nodes of that zone while one answers.
	Zone string

	// Timeout limits a call whose context has no deadline, including all tries and pauses. Default
	// 10 s.
	Timeout time.Duration
	// AttemptTimeout limits one try: how long a node may take to answer. Default 3 s. Each MiB that
	// is sent adds 100 ms, and a write whose answer was late gets twice the time with its next try.
	// A write also gets twice the time that the last one of its kind, small or large, has taken.
	// A node gives up a write after about 2 s, or later if its disks are slow, and answers UNKNOWN.
	// If the client gives up first, a slow write may still be applied afterwards. A longer
	// AttemptTimeout delays the next try if a node hangs.
	//
	// A long command may take longer, up to Timeout. A write goes on at the leader, and the client
	// asks for its reply. A read that may be long gets twice the time with each further try.
	AttemptTimeout time.Duration
	// DialTimeout limits connecting to a node. Default 1 s.
	DialTimeout time.Duration
	// PoolSize limits how many transactions and long commands a node gets at a time: each needs a
	// connection for itself. Further ones wait. A call that waits for an element or an entry has a
	// connection too, but does not count. Default 32.
	PoolSize int
	// Dialer replaces net.Dialer, for tunnels and tests. A wrapper of a TCP connection should return
	// that connection from a method NetConn, so that the client can reset it when it gives up a write.
	Dialer func(ctx context.Context, network, addr string) (net.Conn, error)
	// Observe is a hook for traces, metrics and logs. It runs when a call begins. If it returns a
	// function, that function runs when the call has ended. Both run in the goroutine of the
	// caller.
	Observe func(ctx context.Context, call CallInfo) (done func(CallEnd))
}

// fill sets defaults and validates.
func (o *Options) fill() error {
	if len(o.Addrs) == 0 {
		return errors.New("client: Addrs is empty: name at least one node, host:port")
	}
	if len(o.Addrs) > maxNodes {
		return fmt.Errorf("client: %d addresses, at most %d are allowed", len(o.Addrs), maxNodes)
	}
	if err := o.readAddrs(); err != nil {
		return err
	}
	if strings.ContainsFunc(o.ClientName, func(r rune) bool { return r <= ' ' || r > '~' }) {
		return fmt.Errorf("client: the ClientName %q contains spaces or special characters", o.ClientName)
	}
	o.Timeout = cmp.Or(max(o.Timeout, 0), 10*time.Second)
	o.AttemptTimeout = cmp.Or(max(o.AttemptTimeout, 0), 3*time.Second)
	o.DialTimeout = cmp.Or(max(o.DialTimeout, 0), time.Second)
	o.PoolSize = cmp.Or(max(o.PoolSize, 0), 32)
	if o.Dialer == nil {
		o.Dialer = (&net.Dialer{}).DialContext
	}
	return nil
}

// readAddrs turns each address into host:port, and takes login, database and TLS from URLs.
func (o *Options) readAddrs() error {
	var addrs []string
	var database int
	for _, addr := range o.Addrs {
		isHostPort := validAddr(addr) && !strings.ContainsAny(addr, "@, \n") && !strings.Contains(addr, "://")
		if isHostPort {
			addrs = append(addrs, addr) // a Dialer may understand any host
			continue
		}
		target, err := input.ParseTarget(addr)
		if err != nil {
			return fmt.Errorf("client: address %s: %w", input.Quote(addr), err)
		}
		if database != 0 && target.Database != 0 && target.Database != database {
			return fmt.Errorf("client: Addrs name the databases %d and %d", database, target.Database)
		}
		addrs = append(addrs, target.Addrs...)
		database = cmp.Or(database, target.Database)
		user, password := target.Login(o.Username, input.Password{Text: o.Password})
		o.Username, o.Password = cmp.Or(o.Username, user), cmp.Or(o.Password, password.Text)
		if target.TLS && o.TLS == nil {
			o.TLS = &tls.Config{MinVersion: tls.VersionTLS12}
		}
	}
	o.Addrs = addrs
	o.Database = cmp.Or(o.Database, database)
	if o.Database < 0 || o.Database >= input.Databases {
		return fmt.Errorf("client: there is no Database %d, only 0 to %d", o.Database, input.Databases-1)
	}
	return nil
}

// Client sends commands to a cluster. New makes a Client.
type Client struct {
	*core
	settings settings
}

// settings are what the method With can change.
type settings struct {
	retryUnknown bool
	reach        reach
	stale        *StaleOption // If it is nil, reads are linearizable.
}

// apply applies the settings to requests that are sent together.
func (s *settings) apply(requests []request) {
	stale := s.stale != nil && !slices.ContainsFunc(requests, request.writes) // a read after a write must see that write
	for i := range requests {
		r := &requests[i]
		r.repeatable = r.repeatable || (s.retryUnknown && r.onlySets())
		if s.reach != toLeader && r.aboutData() {
			r.reach = s.reach
		}
		if stale && readsKeys[r.name] {
			r.stale = s.stale.bound()
		}
	}
}

// core is what a Client shares with its variants (see With).
type core struct {
	opts  Options
	nodes *topology
	stats counters

	pinned bool // The core serves one Conn, and has no topology.

	receipts receipts
	pops     popGroup
	waiters  *handover.Waiters

	smallWrites, largeWrites *outflow

	fallback atomic.Bool // Options.FallbackPassword has worked last, and is tried first

	timers    sync.Pool // It holds the stopped timers of operations.
	suspicion time.Duration

	mu      sync.Mutex      // It must be held to call running.Go or cancel.
	ctx     context.Context // It ends with Close.
	cancel  context.CancelFunc
	running sync.WaitGroup
}

// New returns a Client. It does not connect; the first call does.
func New(opts Options) (*Client, error) {
	opts.Addrs = slices.Clone(opts.Addrs)
	if opts.TLS != nil {
		opts.TLS = opts.TLS.Clone()
	}
	if err := opts.fill(); err != nil {
		return nil, err
	}
	c := &core{opts: opts, suspicion: suspicion, smallWrites: newOutflow(), largeWrites: newOutflow(), waiters: handover.NewWaiters()}
	c.ctx, c.cancel = context.WithCancel(context.Background())
	c.pops.closing, c.pops.stop = context.WithCancel(context.Background())
	c.nodes = newTopology(c)
	return &Client{core: c}, nil
}

// Close ends the Client and all its variants. It closes all connections and waits for the
// goroutines. The outcome of a write in flight is unknown. Close may be called more than once and
// never fails.
//
// Close first waits up to 3 s for the pops in flight, which return their jobs to their callers. So
// wait for your workers before the program exits. Meanwhile, the waiters of package lock get up to
// 1 s to leave their lines.
func (c *Client) Close() error {
	awaitWaiters := c.waiters.Close()
	c.pops.close(c.disconnect)
	awaitWaiters()
	c.disconnect()
	c.running.Wait()
	return nil
}

// LockWaiters is only for package lock.
func (c *Client) LockWaiters() *handover.Waiters { return c.waiters }

// disconnect ends all calls and connections.
func (c *core) disconnect() {
	c.mu.Lock()
	c.cancel()
	c.mu.Unlock()
	c.nodes.close()
}

// start runs fn in a goroutine that Close waits for. After Close, it runs nothing and returns
// false.
func (c *core) start(fn func()) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.ctx.Err() != nil {
		return false
	}
	c.running.Go(fn)
	return true
}

// CallOption is an option for Client.With.
type CallOption interface{ applyCall(*settings) }

// With returns a variant of the Client with other options. Both share the connections.
func (c *Client) With(opts ...CallOption) *Client {
	variant := &Client{core: c.core, settings: c.settings}
	for _, o := range opts {
		o.applyCall(&variant.settings)
	}
	return variant
}

// RetryUnknown allows idempotent writes to be sent again after an unknown outcome: Set without a
// condition, MSet, Delete, Expire and Persist. It does nothing for other writes. These writes
// then need no receipt, which makes large batches faster.
//
// RetryUnknown can do harm in two ways. If somebody else has written the key since the first try,
// the repetition overwrites the newer value. And a try whose answer was lost may reach the cluster
// after the call has returned, and overwrite a later write of this program. So use RetryUnknown
// only for values that never change, or that change so often that an old value does no harm for a
// moment. The count that Delete returns may be too low.
//
// Pass this option to Set, or to Client.With for the other writes.
func RetryUnknown() RetryUnknownOption { return RetryUnknownOption{} }

// RetryUnknownOption is what RetryUnknown returns.
type RetryUnknownOption struct{}

func (RetryUnknownOption) applyCall(s *settings) { s.retryUnknown = true }

func (RetryUnknownOption) applySet(s *setCommand) { s.retryUnknown = true }
