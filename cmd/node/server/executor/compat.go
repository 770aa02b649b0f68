// Package executor keeps the names that releases 0.2 and 0.3 offered under this path.
//
// This package is a part of the server, and is not meant for applications. They use the packages
// client, bitcask and node.
//
// Deprecated: Run "raftcask serve", and reach the node through package client.
package executor

import (
	"context"
	"errors"
	"time"

	"github.com/raftcask/raftcask/cluster"
	"github.com/raftcask/raftcask/command"
	"github.com/raftcask/raftcask/command/eval"
	"github.com/raftcask/raftcask/internal/server/executor"
	"github.com/raftcask/raftcask/internal/sys/cpulimit"
)

type (
	// Accounts is deprecated with its package.
	Accounts = executor.Accounts
	// Counters is deprecated with its package.
	Counters = executor.Counters
	// Executor is deprecated with its package.
	Executor = executor.Executor
	// Peers is deprecated with its package.
	Peers = executor.Peers
)

// Constants of internal/server/executor.
const (
	FreshenBudget   = executor.FreshenBudget
	LeaderWait      = executor.LeaderWait
	MaxMessageBytes = executor.MaxMessageBytes
	RequestBudget   = executor.RequestBudget
)

// Config has the parts of the node that the Executor uses.
type Config struct {
	Self     string // id of the node in Raft
	Node     Node
	Group    Group
	GroupID  uint32
	Peers    Peers
	Scripts  *eval.Engine
	Turns    *cpulimit.Turns
	Accounts Accounts
}

// Node is what the executor of the releases needs of a *cluster.Node.
type Node interface {
	Removed() bool
	Age() (age time.Duration, known bool)
	NoteStaleRead()
	Freshen(ctx context.Context) error
	CheckStale() error
}

// Group is what the executor of the releases needs of a *cluster.Group.
type Group interface {
	IsLeader() bool
	Leader() (id, peerAddr, respAddr string, ok bool)
	Propose(ctx context.Context, n int, size int64, eval func(tx command.Tx, i int)) []error
	ConfirmLeader(ctx context.Context) error
	LeaderTerm() uint64
	Lease(ctx context.Context) (held func() bool)
	ReadTx() ReadTx
}

// ReadTx reads the store.
type ReadTx interface {
	command.Tx
	GetUpTo(key []byte, maxBytes int) (value []byte, m command.Meta, ok bool, err error)
	SawExpired() bool
}

// New adapts the parts to the interfaces of internal/server/executor, and returns its Executor.
func New(c Config) *Executor {
	whole := executor.Config{Self: c.Self, Group: group{c.Group}, GroupID: c.GroupID, Peers: c.Peers, Scripts: c.Scripts, CPU: c.Turns, Accounts: c.Accounts}
	if c.Node != nil {
		whole.Node = node{c.Node}
	}
	return executor.New(whole)
}

// node leaves reads to the leader, unless the Node has the method ReadHere.
type node struct{ Node }

func (n node) ReadHere(ctx context.Context) (*cluster.ReadTx, error) {
	if whole, ok := n.Node.(executor.Node); ok {
		return whole.ReadHere(ctx)
	}
	return nil, errors.ErrUnsupported
}

// group has no long commands: each command runs in the proposer, however long it takes.
type group struct{ Group }

func (g group) Propose(ctx context.Context, p executor.Proposal) []error {
	if !p.Deadline.IsZero() {
		var cancel context.CancelFunc
		ctx, cancel = context.WithDeadline(ctx, p.Deadline)
		defer cancel()
	}
	return g.Group.Propose(ctx, p.N, p.Bytes, func(tx command.Tx, i int) { p.Eval(untimedTx{command.Whole(tx)}, i) })
}

func (g group) ProposeLong(ctx context.Context, op executor.Long) error {
	return errors.Join(g.Propose(ctx, executor.Proposal{N: 1, Eval: op.Eval})...)
}

func (g group) AwaitLong(context.Context, uint64) bool { return true }

type untimedTx struct{ command.WholeTx }

func (t untimedTx) Unwrap() command.Tx { return t.WholeTx }

func (untimedTx) Attempt(fn func()) cluster.AttemptResult {
	fn()
	return cluster.AttemptResult{}
}

func (g group) ReadTx() executor.ReadTx {
	tx := g.Group.ReadTx()
	if whole, ok := tx.(executor.ReadTx); ok {
		return whole
	}
	return readTx{command.Whole(tx), tx}
}

type readTx struct {
	command.WholeTx
	tx ReadTx
}

func (r readTx) Unwrap() command.Tx { return r.WholeTx }

func (r readTx) GetUpTo(key []byte, maxBytes int) (value []byte, m command.Meta, ok bool, err error) {
	return r.tx.GetUpTo(key, maxBytes)
}

func (r readTx) SawExpired() bool { return r.tx.SawExpired() }

func (r readTx) ExpiredKeys() [][]byte {
	if tx, ok := r.tx.(interface{ ExpiredKeys() [][]byte }); ok {
		return tx.ExpiredKeys()
	}
	return nil
}

func (r readTx) InOrder() bool {
	tx, ok := r.tx.(interface{ InOrder() bool })
	return !ok || tx.InOrder()
}

// Reason forwards to the function of that name in internal/server/executor.
func Reason(err error) string { return executor.Reason(err) }

// RemovedReply forwards to the function of that name in internal/server/executor.
func RemovedReply() command.Reply { return executor.RemovedReply() }
