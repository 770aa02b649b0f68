package cluster

import (
	"context"
	"fmt"
	"sync/atomic"

	"github.com/raftcask/raftcask/cluster/internal/confirm"
	"github.com/raftcask/raftcask/internal/sys/wait"
)

// reads brings this node's data up to date with the leader's. There is one way to do that: ask the
// leader for a read index, and wait until this node has applied that entry. Linearizable reads on a
// follower (read_index.go), the age of stale reads (read_staleness.go) and backups all rest on it.
//
// Callers who wait at the same time share a request. They wait in two queues, because a
// linearizable read goes to the leader after a few milliseconds, and must not stand behind callers
// who wait a second for this node to apply entries.
type reads struct {
	group *Group

	forReads  confirm.Coalescer[readIndex]
	answers   atomic.Bool // the leader has answered the request of forReads that has ended last
	quorum    *confirm.Quorum
	lagged    atomic.Int64 // when a read last lacked an entry, by the group's monotonic clock
	restUntil atomic.Int64 // until then, by that clock, this node leaves the majority to the leader

	forAge  confirm.Coalescer[struct{}]
	freshAt atomic.Int64 // the data is no older than this, by the group's monotonic clock; 0 if that is unknown

	catchUps catchUps // of forAge
}

func newReads(g *Group) *reads {
	return &reads{
		group: g, forReads: confirm.NewCoalescer[readIndex](), forAge: confirm.NewCoalescer[struct{}](),
		quorum: confirm.NewQuorum(g.id, g.callConfirm),
	}
}

// start starts the goroutines that ask. They end with the group.
func (r *reads) start() {
	g := r.group
	g.workers.Go(func() { r.forReads.Run(g.ctx, g.pace.readGap, r.askForReads) })
	g.workers.Go(func() {
		r.forAge.Run(g.ctx, g.pace.readGap, func() (struct{}, error) { return struct{}{}, r.refresh() })
	})
}

// ReadIndex asks the leader for the index of the last acknowledged write, or of a later entry. It
// returns after a majority has confirmed the leader.
func (n *Node) ReadIndex(ctx context.Context) (uint64, error) { return n.group.reads.index(ctx) }

// CatchUp is like Freshen, but waits for as long as ctx allows. If the leader has answered and this
// node has not applied its entries by then, the error is a *BehindError.
func (n *Node) CatchUp(ctx context.Context) error { return n.group.reads.catchUp(ctx) }

// BehindError says that this node has not applied the leader's entries in time. It matches
// ErrNotConfirmed.
type BehindError struct{ Applied, ReadIndex uint64 }

func (e *BehindError) Error() string {
	return fmt.Sprintf("%v: this node has applied entry %d of %d", ErrNotConfirmed, e.Applied, e.ReadIndex)
}

// Unwrap returns ErrNotConfirmed.
func (e *BehindError) Unwrap() error { return ErrNotConfirmed }

// catchUp returns nil when this node shows everything that the leader had acknowledged before the
// call.
func (r *reads) catchUp(ctx context.Context) error {
	index, err := r.index(ctx)
	if err != nil {
		return err
	}
	if r.group.awaitApplied(ctx, index) != nil {
		return &BehindError{Applied: min(r.group.AppliedIndex(), index), ReadIndex: index}
	}
	return nil
}

func (r *reads) index(ctx context.Context) (uint64, error) {
	a, err := r.askAndCheckQuorum(ctx, readIndexRequest{Waiting: r.group.feed.InUse(), Everyone: wait.AllNodes(ctx)})
	return a.LastIndex, err
}

// ask asks the node with this id, which is empty if no leader is known.
func (r *reads) ask(ctx context.Context, id string, req readIndexRequest) (readIndexAnswer, error) {
	if id == "" {
		return readIndexAnswer{}, ErrNoLeader
	}
	a, err := ask(ctx, r.group.send, id, req)
	switch {
	case err != nil:
		return readIndexAnswer{}, fmt.Errorf("%w: %w", ErrNotConfirmed, err)
	case a.ClusterID != r.group.clusterID():
		return readIndexAnswer{}, fmt.Errorf("%w: %s is of cluster %q", ErrNotConfirmed, id, a.ClusterID)
	case !a.OK:
		return readIndexAnswer{}, fmt.Errorf("%w: %s: %s", ErrNotConfirmed, id, a.Reason)
	}
	return a, nil
}

// answerReadIndex tells a follower which entry it must apply to be up to date.
func (n *Node) answerReadIndex(ctx context.Context, claim *confirm.Claim, a *readIndexAnswer) error {
	if held := n.group.Lease(ctx); held == nil || !held() {
		var err error
		if a.Unconfirmed, err = n.group.confirmUnless(ctx, claim); err != nil {
			a.refuse("%v", err)
			return nil
		}
	}
	n.serving.RLock()
	defer n.serving.RUnlock()
	if n.closed.Load() {
		return ErrClosed
	}
	a.LastIndex, a.Now = n.group.AppliedIndex(), n.group.store.Now()
	return nil
}
