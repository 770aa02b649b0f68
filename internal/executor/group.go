package executor

import (
	"context"
	"time"

	"github.com/raftcask/raftcask/cluster"
	"github.com/raftcask/raftcask/internal/command"
)

// Group is what the executor needs of a *cluster.Group; see GroupOf. Its transactions are
// interfaces, so that tests need no store.
type Group interface {
	IsLeader() bool
	Leader() (id, peerAddr, respAddr string, ok bool)
	// Offer returns nil if all operations were applied. Otherwise it returns one error for each
	// operation, nil for those that were applied.
	Offer(ctx context.Context, p Proposal) []error
	ProposeLong(ctx context.Context, op Long) error
	AwaitLong(ctx context.Context, id uint64) bool
	ConfirmLeader(ctx context.Context) error
	LeaderTerm() uint64
	Lease(ctx context.Context) (held func() bool)
	ReadTx() ReadTx
}

// Proposal is a cluster.Proposal whose operations get a Tx.
type Proposal struct {
	N              int
	Eval           func(tx Tx, i int)
	Bytes          int64
	Deadline       time.Time
	OutcomeTimeout time.Duration
	Renews         bool
}

// Long is a cluster.Long whose operation gets a Tx.
type Long struct {
	Eval           func(tx Tx, i int)
	Limit          time.Duration
	Deadline       func() time.Time
	OutcomeTimeout time.Duration
}

// Tx is what the executor needs of a *cluster.Tx.
type Tx interface {
	command.Tx
	Attempt(fn func()) cluster.AttemptResult
}

// ReadTx reads the store.
type ReadTx interface {
	command.Tx
	// GetUpTo is like Get, but returns command.ErrTooMuch if the value is longer than maxBytes.
	GetUpTo(key []byte, maxBytes int) (value []byte, m command.Meta, ok bool, err error)
	// SawExpired reports whether a key counted as missing because it has expired.
	SawExpired() bool
	// ExpiredKeys returns the keys that have made SawExpired true in Lookup and Get.
	ExpiredKeys() [][]byte
	// InOrder reports whether Walk works now.
	InOrder() bool
}

// GroupOf returns the Group of a node.
func GroupOf(g *cluster.Group) Group { return clusterGroup{g} }

type clusterGroup struct{ *cluster.Group }

func (g clusterGroup) Offer(ctx context.Context, p Proposal) []error {
	eval := p.Eval
	return g.Group.Offer(ctx, cluster.Proposal{N: p.N, Eval: func(tx *cluster.Tx, i int) { eval(tx, i) }, Bytes: p.Bytes, Deadline: p.Deadline, OutcomeTimeout: p.OutcomeTimeout, Renews: p.Renews})
}

func (g clusterGroup) ProposeLong(ctx context.Context, op Long) error {
	return g.Group.ProposeLong(ctx, cluster.Long{Eval: func(tx *cluster.Tx, i int) { op.Eval(tx, i) }, Limit: op.Limit, Deadline: op.Deadline, OutcomeTimeout: op.OutcomeTimeout})
}

func (g clusterGroup) ReadTx() ReadTx { return g.Group.ReadTx() }
