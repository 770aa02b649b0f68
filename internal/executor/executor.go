// Package executor answers the data commands of clients, whichever node leads.
//
//	Try  → is this node the leader?
//	       yes → local.go:  the proposer (cluster/propose) evaluates writes,
//	                        the store answers reads after a confirmation round
//	       no  → forward.go: writes go to the leader together, with a receipt (received.go)
//	             here.go:    this node answers reads, after it has asked the leader for a read index
//	             remote.go:  all else goes to the leader as it is; serve.go takes all these there
//
// long.go and long_follower.go serve commands that take long, and those that wait for them.
// try.go says how long a try lasts, and renewals.go how the renewals of locks differ.
//
// ExecStale (stale.go) answers reads from this node's own data instead. Package command executes
// each command (Call.Run), in a transaction that the proposer or the store provides.
package executor

import (
	"cmp"
	"context"
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/raftcask/raftcask/bitcask/engine"
	"github.com/raftcask/raftcask/cluster"
	"github.com/raftcask/raftcask/cluster/datadir"
	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/command/acl"
	"github.com/raftcask/raftcask/internal/command/eval"
	"github.com/raftcask/raftcask/internal/data/delivery"
	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/data/refusal"
	"github.com/raftcask/raftcask/internal/sys/cpulimit"
	"github.com/raftcask/raftcask/internal/sys/flow"
	"github.com/raftcask/raftcask/internal/sys/headroom"
	"github.com/raftcask/raftcask/internal/sys/leaderchange"
	"github.com/raftcask/raftcask/internal/sys/wait"
)

const (
	// RequestBudget is how long one try may begin writes, without the slack.
	RequestBudget = wait.TryTime
	// LeaderWait is how long Exec waits for a leader.
	LeaderWait = wait.Election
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
	places    *places
	counters  Counters
	level     atomic.Int32 // level caches the feature level of this node's data.
	node      Node         // node may be nil.
	accounts  Accounts     // accounts may be nil.
	ownBudget func() time.Duration

	// ServeForward holds a read lock while it answers. Close takes the write lock for ever.
	forwarded sync.RWMutex
	closing   atomic.Bool // ServeForward takes no more read locks.
}

// Config has the parts of the node that the Executor uses.
type Config struct {
	Self     string // Self is the id of the node in Raft.
	Node     Node
	Group    Group
	GroupID  uint32
	Peers    Peers
	Scripts  *eval.Engine
	CPU      *cpulimit.Limiter
	Accounts Accounts
	// Gap is cluster.Group.Gap; optional.
	Gap func() time.Duration
	// ReplyBytes limits a reply, if it is more than 64 MiB.
	ReplyBytes int
	// Memory limits what commands take together; optional.
	Memory *headroom.Budget
	// OwnBudget returns leader-wait, for the wait.Budget that Exec gives the node's own commands.
	// Nil means 0.
	OwnBudget func() time.Duration
	// Load is the cluster.Group; optional.
	Load Load
	// Disks are those of the cluster.Group; optional.
	Disks *flow.Disks
	// LeaderChanges is the signal of the cluster.Group. Without it, slow requests poll Group.Leader.
	LeaderChanges *leaderchange.Signal
	// Evaluated is that of host.Host; optional.
	Evaluated func(command string)
	// Tokens is that of txenv.Env; optional.
	Tokens *delivery.Tokens
	// AllLong is for tests: every write is taken back, and runs again as a long command.
	AllLong bool
}

// Load tells how long writes take now.
type Load interface {
	Slack() time.Duration
	Backlog() time.Duration
	ForwardTime() time.Duration
}

// noLoad is the Load of a cluster in which nothing is slow.
type noLoad struct{}

func (noLoad) Slack() time.Duration       { return 0 }
func (noLoad) Backlog() time.Duration     { return 0 }
func (noLoad) ForwardTime() time.Duration { return 0 }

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
	large := &largeReplies{bytes: c.ReplyBytes, budget: c.Memory, building: make(chan struct{}, 1), parked: map[uint64]*parkedAnswer{}}
	e := &Executor{
		places: new(places),
		local:  local{c.Group, c.Scripts, c.CPU, newLongCommands(), large, newDryRuns(c.Group), c.Evaluated, c.Tokens},
		remote: remote{self: c.Self, group: c.Group, groupID: c.GroupID, peers: c.Peers, changes: c.LeaderChanges, load: cmp.Or[Load](c.Load, noLoad{})},
		node:   c.Node, accounts: c.Accounts, ownBudget: c.OwnBudget,
	}
	e.local.long.all = c.AllLong
	e.forwarder = newForwarder(e.remote, e.local, &e.counters, c.Gap)
	e.forwarder.gate.Disks = c.Disks
	return e
}

// Counters count what a node does while another one leads.
type Counters struct {
	// These count the linearizable reads that this node has answered, and passed on.
	ReadsHere, ReadsForwarded atomic.Uint64
	// These count the messages with writes, and the batches of clients in them.
	Messages, Batches atomic.Uint64
	// Settled counts the messages whose outcome this node has learned from their receipt.
	Settled atomic.Uint64
}

// Counters returns the counters. They continue to count.
func (e *Executor) Counters() *Counters { return &e.counters }

// Close refuses further batches from other nodes, and waits for those that are running. Call it
// once, before the store is closed. A closed store shows no keys, so a KEYS that is running would
// miss some.
func (e *Executor) Close() {
	e.closing.Store(true)
	for {
		locked := e.forwarded.TryLock() // Lock would stop the clock of a test in virtual time
		if locked {
			break
		}
		time.Sleep(time.Millisecond)
	}
	if e.forwarder != nil {
		e.forwarder.close()
		e.local.long.close()
	}
}

// batchBytes limits the memory for the replies that Exec returns. The rest of the batch runs after
// these replies have been written.
const batchBytes = 4 << 20

// Try implements dispatch.Backend.
func (e *Executor) Try(ctx context.Context, calls []command.Call, budget *wait.Budget) (replies []command.Reply, taken bool) {
	if e.node != nil && e.node.Removed() {
		return fill(nil, len(calls), RemovedReply()), true
	}
	if command.OnlyRenew(calls) && e.local.group.IsLeader() {
		return e.renewAsLeader(ctx, calls, budget)
	}
	return e.tryOnce(ctx, calls, budget)
}

// tryOnce makes one try at the node that leads now. taken is false if no leader has taken any
// command.
func (e *Executor) tryOnce(ctx context.Context, calls []command.Call, budget *wait.Budget) (replies []command.Reply, taken bool) {
	limit := beginTry(calls, budget, e.remote.load)
	if limit.isTooLate() {
		return fill(nil, len(calls), waitedTooLong()), true
	}
	if budget.Short > 0 && command.OnlyRenew(calls) {
		var stop func()
		ctx, stop = limit.watchRenewal(ctx, e.remote.load)
		defer stop()
	}
	replies = e.route(ctx, calls, batchBytes, &limit)
	taken = len(replies) > 0
	if needsSteps(replies) {
		return replies, true
	}
	outOfTime := len(replies) < len(calls) && time.Now().After(within(ctx, limit.TryDeadline()))
	cutShort := outOfTime && repliesBytes(replies) < batchBytes
	if !taken || cutShort {
		replies = fill(replies, len(calls), e.notTakenReply())
	}
	return replies, taken
}

// Exec runs the node's own commands, which no dispatcher holds. It tries for LeaderWait, and then
// refuses the commands that no leader has taken.
func (e *Executor) Exec(ctx context.Context, calls []command.Call) []command.Reply {
	return e.exec(ctx, calls, e.newBudget(calls, time.Now()))
}

func (e *Executor) newBudget(calls []command.Call, arrival time.Time) *wait.Budget {
	var limit time.Duration
	if e.ownBudget != nil {
		limit = e.ownBudget()
	}
	return new(wait.NewBudget(arrival, limit, batchSize(calls), wait.Nobody{}))
}

func (e *Executor) exec(ctx context.Context, calls []command.Call, budget *wait.Budget) []command.Reply {
	if e.node != nil && e.node.Removed() {
		return fill(nil, len(calls), RemovedReply())
	}
	var replies []command.Reply
	limit := beginTry(calls, budget, e.remote.load)
	try := func() (done bool) {
		replies = append(replies, e.route(ctx, calls[len(replies):], batchBytes-repliesBytes(replies), &limit)...)
		limit.strict = true
		return len(replies) == len(calls) || repliesBytes(replies) >= batchBytes
	}
	done := try()
	if !done {
		done = budget.Retry(ctx, func() time.Duration { return LeaderWait }, try)
	}
	if done {
		return replies
	}
	return fill(replies, len(calls), e.notTakenReply())
}

func batchSize(calls []command.Call) (bytes int64) {
	for i := range calls {
		bytes += int64(callBytes(calls[i]))
	}
	return bytes
}

func callBytes(call command.Call) int {
	bytes := 0
	for _, arg := range call.Args {
		bytes += len(arg)
	}
	return bytes
}

// route passes the batch to the node that this one believes to be the leader, until there are
// maxBytes of replies.
func (e *Executor) route(ctx context.Context, calls []command.Call, maxBytes int, limit *try) []command.Reply {
	switch {
	case e.local.group.IsLeader():
		return e.lead(ctx, calls, maxBytes, limit)
	case e.hasLevel(keyspace.FloorLevel): // below it, the leader could not store a receipt
		return e.follow(ctx, calls, maxBytes, limit)
	}
	return e.sendPlain(ctx, calls, maxBytes, limit.TryDeadline())
}

// lead is route on the leader.
func (e *Executor) lead(ctx context.Context, calls []command.Call, maxBytes int, limit *try) []command.Reply {
	ctx = e.places.resume(ctx, calls[0])
	replies := e.local.run(ctx, calls, maxBytes, limit)
	if len(replies) > 0 && replies[0].IsErr() {
		e.places.keep(calls[0], &replies[0], wait.Arrival(ctx, limit.Arrival()))
	}
	return replies
}

// hasLevel reports whether the cluster has reached a feature level. Then every leader understands
// the requests of that level in message.go.
func (e *Executor) hasLevel(level int32) bool {
	if e.level.Load() >= level {
		return true
	}
	value, _, found, _ := e.local.group.ReadTx().Get(keyspace.Level) // a lower level is always safe
	if !found {
		return false
	}
	reached := int32(keyspace.ParseLevel(value))
	e.level.Store(reached)
	return reached >= level
}

func (e *Executor) sendPlain(ctx context.Context, calls []command.Call, maxBytes int, deadline time.Time) []command.Reply {
	ctx, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()
	return e.remote.run(ctx, calls, maxBytes)
}

// follow is route on a node that does not lead. It cuts the batch into the same runs as a leader.
func (e *Executor) follow(ctx context.Context, calls []command.Call, maxBytes int, limit *try) []command.Reply {
	return inRuns(calls, len(calls), maxBytes, limit, func(left []command.Call, maxBytes int) (got []command.Reply, refused, goOn bool) {
		n, writes, bytes := nextRun(left, e.peekEffectBytes)
		n = forwardable(left[:n])
		reads := first(left[:n], command.Write)
		if writes && reads < n {
			var plain bool
			got, plain = e.forwarder.send(ctx, left[:n], bytes, limit)
			if plain {
				got = e.sendPlain(ctx, left[:n], maxBytes, limit.TryDeadline())
			}
		}
		if len(got) == 0 && reads > 0 { // also if the first read was too heavy for the proposer
			got = e.readHere(ctx, left[:reads], maxBytes, limit)
		}
		if len(got) == 0 {
			return got, false, false
		}
		return got, command.IsNotApplied(&got[len(got)-1]), true
	})
}

// inRuns returns the replies to a prefix of calls. It calls run for the commands that are left,
// until that does not go on, the replies reach maxBytes, or the time is over. If run has refused
// its last command, inRuns refuses the following ones too, so that there are all replies.
func inRuns(calls []command.Call, all, maxBytes int, limit *try, run func(left []command.Call, maxBytes int) (got []command.Reply, refused, goOn bool)) (replies []command.Reply) {
	for len(replies) < len(calls) && maxBytes > 0 {
		outOfTime := len(replies) > 0 && !time.Now().Before(limit.TryDeadline())
		if outOfTime {
			break
		}
		got, refused, goOn := run(calls[len(replies):], maxBytes)
		if replies == nil {
			replies = got // most batches are one run, and need no copy
		} else {
			replies = append(replies, got...)
		}
		if refused {
			return fill(replies, all, replies[len(replies)-1])
		}
		finished := !goOn || len(replies) == len(calls) || needsSteps(got)
		if finished {
			break
		}
		maxBytes -= repliesBytes(got)
		limit.strict = true
	}
	return replies
}

// needsSteps reports whether the last reply is that of a DELPREFIX which the client's node must now
// run in steps. Later commands must wait for these.
func needsSteps(replies []command.Reply) bool {
	return len(replies) > 0 && command.NeedsSteps(&replies[len(replies)-1])
}

// notTakenReply says why no node has accepted the rest of a batch. None of these commands was
// executed.
func (e *Executor) notTakenReply() command.Reply {
	if e.local.group.IsLeader() {
		return waitedTooLong()
	}
	if id, _, addr, ok := e.remote.group.Leader(); ok && id != e.remote.self {
		return command.NotApplied(refusal.Unreached.Text(datadir.NameOf(id), addr))
	}
	return command.NoLeader()
}

func waitedTooLong() command.Reply {
	return command.NotApplied(refusal.Slow.Text("the disks or the network are slow"))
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
// code of the reply says the same. It adds the words by which other nodes know a refusal's cause.
func Reason(err error) string {
	if errors.Is(err, engine.ErrNoSpace) {
		err = refusal.NoSpace.Wrap(err)
	}
	return refusal.Explain(err, withoutSentinel(err))
}

func withoutSentinel(err error) string {
	text := err.Error()
	for _, sentinel := range []error{cluster.ErrUnknown, cluster.ErrNotApplied, cluster.ErrNotLeader, cluster.ErrLimit} {
		if rest, ok := strings.CutPrefix(text, sentinel.Error()+": "); ok {
			return rest
		}
	}
	return strings.TrimPrefix(text, "cluster: ")
}
