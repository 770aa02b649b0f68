package cluster

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/raftcask/raftcask/cluster/internal/confirm"
)

// A stale read is answered from this node's store. Marks tell how old its data can be. To make a
// mark, this node asks the leader for the last entry that the leader has applied. Before the leader
// answers, a majority confirms that it still leads. When this node has applied that entry too, it
// shows every write that was acknowledged before it asked. So its data is no older than the
// question.
//
// The age is measured by this node's monotonic clock, and includes the time during which the
// machine was suspended (clock.Steady). If a virtual machine was paused without noticing it, its
// data may be older than that. The last contact with a leader would prove less: heartbeats carry no
// entries, and a deposed leader sends them too.
//
// A mark costs a round trip, so marks are made only while somebody reads.

// freshEvery is how old the last mark may be before a stale read asks for a new one.
const freshEvery = 100 * time.Millisecond

// freshTimeout is the time for making one mark.
const freshTimeout = time.Second

// Age returns the highest possible age of this node's data. It is not known before the first mark.
func (n *Node) Age() (age time.Duration, known bool) {
	n.group.steady.Look() // the machine may have been suspended since the mark
	return n.lastAge()
}

// lastAge is Age without the check for a suspended machine.
func (n *Node) lastAge() (age time.Duration, known bool) {
	mark := time.Duration(n.mark.Load())
	if mark == 0 {
		return 0, false
	}
	return n.group.steady.Now() - mark, true
}

// NoteStaleRead asks for a new mark if the last one is old, and does not wait for it.
func (n *Node) NoteStaleRead() {
	if age, known := n.lastAge(); !known || age > freshEvery {
		n.marks.Ask()
	}
}

// Freshen returns nil when this node shows every write that was acknowledged before the call.
func (n *Node) Freshen(ctx context.Context) error { return n.marks.Wait(ctx) }

// makeMark makes one mark for everybody who waits for one.
func (n *Node) makeMark() error {
	began := n.group.steady.Now()
	ctx, cancel := context.WithTimeout(n.ctx, freshTimeout)
	defer cancel()
	err := n.catchUp(ctx)
	if err == nil {
		n.mark.Store(int64(began))
	}
	return err
}

// catchUp returns nil when this node shows everything that the leader had acknowledged before the
// call.
func (n *Node) catchUp(ctx context.Context) error {
	index, err := n.ReadIndex(ctx)
	if err != nil {
		return err
	}
	if n.group.awaitApplied(ctx, index) != nil {
		return fmt.Errorf("%w: this node has applied entry %d of %d", ErrNotConfirmed, n.group.AppliedIndex(), index)
	}
	return nil
}

// ReadIndex asks the leader for the index of the last acknowledged write, or of a later entry. The
// leader answers after a majority has confirmed that it still leads.
func (n *Node) ReadIndex(ctx context.Context) (uint64, error) {
	leader, _, _, _ := n.group.Leader()
	a, err := n.askReadIndex(ctx, leader, controlRequest{Op: opReadIndex, Waiting: n.group.feed.InUse()})
	return a.LastIndex, err
}

// askReadIndex asks the node with this id, which is empty if no leader is known.
func (n *Node) askReadIndex(ctx context.Context, id string, req controlRequest) (controlAnswer, error) {
	if id == "" {
		return controlAnswer{}, ErrNoLeader
	}
	a, err := n.ask(ctx, id, req)
	switch {
	case err != nil:
		return controlAnswer{}, fmt.Errorf("%w: %w", ErrNotConfirmed, err)
	case a.ClusterID != n.ClusterID():
		return controlAnswer{}, fmt.Errorf("%w: %s is of cluster %q", ErrNotConfirmed, id, a.ClusterID)
	case !a.OK:
		return controlAnswer{}, fmt.Errorf("%w: %s: %s", ErrNotConfirmed, id, a.Reason)
	}
	return a, nil
}

// answerReadIndex tells a follower which entry it must apply to be up to date.
func (n *Node) answerReadIndex(ctx context.Context, claim *confirm.Claim) (controlAnswer, error) {
	a := controlAnswer{ClusterID: n.ClusterID(), OK: true}
	if held := n.group.Lease(ctx); held == nil || !held() {
		var err error
		if a.Unconfirmed, err = n.group.confirmUnless(ctx, claim); err != nil {
			a.refuse("%v", err)
			return a, nil
		}
	}
	n.serving.RLock()
	defer n.serving.RUnlock()
	if n.closed {
		return a, ErrClosed
	}
	a.LastIndex, a.Now = n.group.AppliedIndex(), n.group.store.Now()
	return a, nil
}

// errNothingToRead: the node has no data of a cluster yet.
var errNothingToRead = errors.New("cluster: this node has no data yet")

// CheckStale returns nil if this node has data for stale reads, however old.
func (n *Node) CheckStale() error {
	if n.Removed() || n.ClusterID() == "" || n.group.AppliedIndex() == 0 {
		return errNothingToRead
	}
	return nil
}
