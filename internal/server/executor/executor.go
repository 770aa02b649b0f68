// Package executor answers the data commands of clients, whichever node leads.
//
//	Exec → is this node the leader?
//	       yes → local.go:  the proposer (cluster/propose) evaluates writes,
//	                        the store answers reads after a confirmation round
//	       no  → forward.go: writes go to the leader together, with a receipt (received.go)
//	             here.go:    this node answers reads, after it has asked the leader for a read index
//	             remote.go:  all else goes to the leader as it is (ServeForward)
//
// ExecStale (stale.go) answers reads from this node's own data instead. Package command executes
// each command (Call.Run), in a transaction that the proposer or the store provides.
package executor

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/raftcask/raftcask/cluster"
	"github.com/raftcask/raftcask/cluster/datadir"
	"github.com/raftcask/raftcask/command"
	"github.com/raftcask/raftcask/command/acl"
	"github.com/raftcask/raftcask/command/eval"
	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/sys/turns"
	"github.com/raftcask/raftcask/internal/sys/wait"
)

// Group is what the executor needs of a *cluster.Group.
type Group interface {
	IsLeader() bool
	Leader() (id, peerAddr, respAddr string, ok bool)
	// Propose evaluates n operations in order. size is their approximate total size in bytes.
	// Propose returns nil if all were applied. Otherwise it returns one error for each operation,
	// nil for those that were applied.
	Propose(ctx context.Context, n int, size int64, eval func(tx command.WholeTx, i int)) []error
	ConfirmLeader(ctx context.Context) error
	LeaderTerm() uint64
	Lease(ctx context.Context) (held func() bool)
	ReadTx() ReadTx
}

// ReadTx reads the store.
type ReadTx interface {
	command.WholeTx
	// GetUpTo is like Get, but returns command.ErrTooMuch if the value is longer than maxBytes.
	GetUpTo(key []byte, maxBytes int) (value []byte, m command.Meta, ok bool, err error)
	// SawExpired reports whether a key counted as missing because it has expired.
	SawExpired() bool
	// ExpiredKeys returns the keys that have made SawExpired true in Lookup and Get.
	ExpiredKeys() [][]byte
	// InOrder reports whether Walk works now.
	InOrder() bool
}

const (
	// RequestBudget is how long a batch may take. Clients that get no answer for 2 s (Jedis) or 5 s
	// (go-redis, redis-py) repeat their commands. So they must get an answer earlier, even if it is
	// UNKNOWN.
	RequestBudget = 1800 * time.Millisecond
	// LeaderWait is how long a batch may wait for a leader. Noticing a dead leader and electing
	// another one takes 0.5 to 1 s.
	LeaderWait = 1200 * time.Millisecond
)

// Executor answers the data commands of clients.
//
// A batch has the commands that were read from a client's connection together. Their effects and
// replies are the same as if they had run one after another. If a leader stops leading, it has
// executed a prefix of the batch, and the rest goes to the next leader. So an election affects only
// the commands that the old leader was executing.
//
// If a command is refused, all that follow it in the batch are refused too. Client libraries depend
// on this: go-redis repeats a whole pipeline if the first reply allows another try.
type Executor struct {
	local     local
	remote    remote
	forwarder *forwarder
	counters  Counters
	leveled   atomic.Bool // this node's data has feature level 1
	node      Node        // nil in tests that don't need it
	accounts  Accounts    // nil in tests that don't need it

	// ServeForward holds a read lock while it answers. Close takes the write lock for ever.
	forwarded sync.RWMutex
}

// Config has the parts of the node that the Executor uses.
type Config struct {
	Self     string // id of the node in Raft
	Node     Node
	Group    Group
	GroupID  uint32
	Peers    Peers
	Scripts  *eval.Engine
	Turns    *turns.Turns
	Accounts Accounts
}

// Accounts tells whether this node knows the rights of the users.
type Accounts interface {
	Users() *acl.Users
	// Known reports whether Users was up to date at least once since the node's start.
	Known() bool
	// UsersKnown waits for Users to be up to date. It returns false if that takes too long.
	UsersKnown(ctx context.Context) bool
}

// New returns an Executor.
func New(c Config) *Executor {
	e := &Executor{
		local:  local{c.Group, c.Scripts, c.Turns},
		remote: remote{self: c.Self, group: c.Group, groupID: c.GroupID, peers: c.Peers},
		node:   c.Node, accounts: c.Accounts,
	}
	e.forwarder = newForwarder(e.remote, e.local, &e.counters)
	return e
}

// Counters count what a node does while another one leads, from feature level 1 on.
type Counters struct {
	ReadsHere, ReadsForwarded atomic.Uint64 // linearizable reads that this node has answered, and passed on
	Messages, Batches         atomic.Uint64 // messages with writes, and the batches of clients in them
	Settled                   atomic.Uint64 // messages whose outcome this node has learned by their receipt
}

// Counters returns the counters. They continue to count.
func (e *Executor) Counters() *Counters { return &e.counters }

// Close refuses further batches from other nodes, and waits for those that are running. Call it
// once, before the store is closed. A closed store shows no keys, so a KEYS that is running would
// miss some.
func (e *Executor) Close() {
	e.forwarded.Lock()
	if e.forwarder != nil {
		e.forwarder.close()
	}
}

// batchBytes limits the memory for the replies that Exec returns. The rest of the batch runs after
// these replies have been written.
const batchBytes = 4 << 20

// Exec implements resp.Backend.
func (e *Executor) Exec(ctx context.Context, calls []command.Call) []command.Reply {
	begin := time.Now()
	if e.node != nil && e.node.Removed() {
		return slices.Repeat([]command.Reply{RemovedReply()}, len(calls))
	}
	replies, full := e.route(ctx, calls, begin)
	if len(replies) < len(calls) && !full {
		replies = fill(replies, len(calls), e.notTakenReply())
	}
	return replies
}

// budget returns the time for a batch. The proposer allows less for the writes in the batch.
func budget(calls []command.Call) time.Duration {
	bytes := 0
	for i := range calls {
		bytes += callBytes(calls[i])
	}
	return RequestBudget + time.Duration(bytes>>20)*cluster.TimePerMiB
}

func callBytes(call command.Call) int {
	bytes := 0
	for _, arg := range call.Args {
		bytes += len(arg)
	}
	return bytes
}

// route passes the batch to the leader. If that node stops leading, route passes the rest to the
// next leader. It makes no new attempt when LeaderWait has passed since begin, the arrival of the
// batch. The result has the replies to a prefix; the rest was not executed. full is true if the
// replies have reached their size limit.
func (e *Executor) route(ctx context.Context, calls []command.Call, begin time.Time) (replies []command.Reply, full bool) {
	deadline, giveUp := begin.Add(budget(calls)), begin.Add(LeaderWait)
	replies = e.Attempt(ctx, calls, batchBytes, deadline)
	if len(replies) == len(calls) {
		return replies, false
	}
	ctx, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()
	for pause := pauseMin; len(replies) < len(calls); pause = min(2*pause, pauseMax) {
		room := batchBytes - repliesBytes(replies)
		if room <= 0 {
			return replies, true
		}
		if time.Now().Add(pause).After(giveUp) || !wait.For(ctx, pause) {
			break
		}
		got := e.Attempt(ctx, calls[len(replies):], room, deadline)
		replies = append(replies, got...)
		if len(got) > 0 {
			pause = pauseMin
		}
	}
	return replies, false
}

const (
	pauseMin = 2 * time.Millisecond
	pauseMax = 30 * time.Millisecond
)

// Attempt passes the batch to the node that this one believes to be the leader, until there are
// maxBytes of replies. If this node leads, Attempt saves the cost of a context with the deadline,
// because the group limits the time of each operation anyway.
func (e *Executor) Attempt(ctx context.Context, calls []command.Call, maxBytes int, deadline time.Time) []command.Reply {
	if e.local.group.IsLeader() {
		return e.local.run(ctx, calls, maxBytes, deadline)
	}
	if callers, ok := ctx.Deadline(); ok && callers.Before(deadline) {
		deadline = callers
	}
	if e.hasLevel() {
		return e.follow(ctx, calls, maxBytes, deadline)
	}
	return e.sendPlain(ctx, calls, maxBytes, deadline)
}

// hasLevel reports whether the cluster has reached feature level 1. Then every leader understands
// the requests of message.go.
func (e *Executor) hasLevel() bool {
	if e.leveled.Load() {
		return true
	}
	_, found := e.local.group.ReadTx().Lookup(keyspace.Level)
	if found {
		e.leveled.Store(true)
	}
	return found
}

func (e *Executor) sendPlain(ctx context.Context, calls []command.Call, maxBytes int, deadline time.Time) []command.Reply {
	ctx, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()
	return e.remote.run(ctx, calls, maxBytes)
}

// follow is Attempt on a node that does not lead. It cuts the batch into the same runs as a leader.
func (e *Executor) follow(ctx context.Context, calls []command.Call, maxBytes int, deadline time.Time) (replies []command.Reply) {
	for left := calls; len(left) > 0 && maxBytes > 0 && (replies == nil || time.Now().Before(deadline)); {
		n, writes, bytes := e.local.next(left)
		n = forwardable(left[:n])
		reads := first(left[:n], command.Write)
		var got []command.Reply
		if writes && reads < n {
			var plain bool
			if got, plain = e.forwarder.send(ctx, left[:n], bytes, deadline); plain {
				got = e.sendPlain(ctx, left[:n], maxBytes, deadline)
			}
		}
		if len(got) == 0 && reads > 0 { // also if the first read was too heavy for the proposer
			got = e.readHere(ctx, left[:reads], maxBytes, deadline)
		}
		if len(got) == 0 {
			break
		}
		if replies == nil {
			replies = got // most batches are one run, and need no copy
		} else {
			replies = append(replies, got...)
		}
		if last := got[len(got)-1]; command.IsNotApplied(&last) {
			return fill(replies, len(calls), last)
		}
		left = left[len(got):]
		maxBytes -= repliesBytes(got)
	}
	return replies
}

// notTakenReply says why no node has accepted the rest of a batch. None of these commands was
// executed.
func (e *Executor) notTakenReply() command.Reply {
	if e.local.group.IsLeader() {
		return command.NotApplied("the command waited too long: the disks or the network are slow")
	}
	if id, _, addr, ok := e.remote.group.Leader(); ok && id != e.remote.self {
		return command.NotApplied("the leader " + datadir.NameOf(id) + " (" + addr + ") could not be reached")
	}
	return command.NoLeader()
}

// errorReply returns the reply for an operation that ended with an error.
func errorReply(err error) command.Reply {
	switch {
	case errors.Is(err, cluster.ErrUnknown):
		return command.Unknown(Reason(err))
	case errors.Is(err, cluster.ErrNoLeader):
		return command.NoLeader()
	}
	return command.NotApplied(Reason(err))
}

// RemovedReply is how a removed node answers commands on data or on the cluster. The code
// CLUSTERDOWN makes clients look for another node.
func RemovedReply() command.Reply {
	return command.Err("CLUSTERDOWN not applied: this node was removed from its cluster; connect to another node")
}

// Reason returns the text of err for a client. It leaves out the text of the sentinel, because the
// code of the reply says the same.
func Reason(err error) string {
	text := err.Error()
	for _, sentinel := range []error{cluster.ErrUnknown, cluster.ErrNotApplied, cluster.ErrNotLeader} {
		if rest, ok := strings.CutPrefix(text, sentinel.Error()+": "); ok {
			return rest
		}
	}
	return strings.TrimPrefix(text, "cluster: ")
}
