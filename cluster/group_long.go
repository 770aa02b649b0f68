package cluster

// This file has the ways to propose for a caller that deals with long commands (propose/long.go).

import (
	"context"

	"github.com/hashicorp/raft"

	"github.com/raftcask/raftcask/cluster/propose"
)

// Types of package propose.
type (
	// Proposal is the argument of Offer.
	Proposal = propose.Proposal
	// Long is the argument of ProposeLong.
	Long = propose.Long
	// AttemptResult is the result of Tx.Attempt.
	AttemptResult = propose.AttemptResult
)

// Outcomes that concern long commands. Both mean that nothing was applied.
var (
	ErrHeld  = propose.ErrHeld
	ErrLimit = propose.ErrLimit
)

// HeldBy returns the id for AwaitLong that an ErrHeld has.
func HeldBy(err error) (id uint64) { return propose.HeldBy(err) }

// Offer is Propose, but an operation that a long command holds up ends with ErrHeld.
func (g *Group) Offer(ctx context.Context, o Proposal) []error {
	if o.N == 0 {
		return nil
	}
	s := g.instance()
	if s == nil || s.raft.State() != raft.Leader {
		return propose.SameError(o.N, g.notLeader())
	}
	s.heedWallClock(ctx)
	if t := g.logs.Traces.Running(); t != nil {
		var done func()
		o.Eval, done = traced(t, o.Eval)
		defer done()
	}
	return s.proposer.Offer(ctx, o)
}

// ProposeLong runs one operation beside all others; see propose.Proposer.ProposeLong.
func (g *Group) ProposeLong(ctx context.Context, op Long) error {
	s := g.instance()
	if s == nil || s.raft.State() != raft.Leader {
		return g.notLeader()
	}
	if t := g.logs.Traces.Running(); t != nil {
		var done func()
		op.Eval, done = traced(t, op.Eval)
		defer done()
	}
	return s.proposer.ProposeLong(ctx, op)
}

// AwaitLong returns true when the long command with an id has ended, and false if ctx ends first.
func (g *Group) AwaitLong(ctx context.Context, id uint64) bool {
	s := g.instance()
	return s == nil || s.proposer.AwaitLong(ctx, id)
}
