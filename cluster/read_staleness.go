package cluster

import (
	"context"
	"errors"
	"time"
)

// A stale read is answered from this node's store. When the node has caught up with the leader
// (reads.catchUp), it shows every write that was acknowledged before it asked. So its data is no
// older than that request.
//
// The age is measured by this node's monotonic clock, and includes the time during which the
// machine was suspended (clock.Steady). If a virtual machine was paused without noticing it, its
// data may be older than that. The last contact with a leader would prove less: heartbeats carry no
// entries, and a deposed leader sends them too.
//
// Catching up costs a round trip, so a node does it only while somebody reads.

// freshEvery is how old the data may be before a stale read makes the node catch up again.
const freshEvery = 100 * time.Millisecond

// freshTimeout is the time for catching up once.
const freshTimeout = time.Second

// Age returns the highest possible age of this node's data. It is not known before the node has
// caught up once.
func (n *Node) Age() (age time.Duration, known bool) { return n.group.reads.Age() }

// Freshen returns nil when this node shows every write that was acknowledged before the call. All
// who wait share one request to the leader, and it gets a second and the slack at most.
func (n *Node) Freshen(ctx context.Context) error { return n.group.reads.Freshen(ctx) }

// NoteStaleRead makes this node catch up if its data may be old, and does not wait for that.
func (n *Node) NoteStaleRead() {
	r := n.group.reads
	if age, known := r.lastAge(); !known || age > freshEvery {
		r.forAge.Ask()
	}
}

// errNothingToRead: the node has no data of a cluster yet.
var errNothingToRead = errors.New("cluster: this node has no data yet")

// ErrAdopting says that reads of this node's data would wait, because it adopts a snapshot.
var ErrAdopting = errors.New("cluster: this node is adopting a snapshot")

// CheckStale returns nil if this node has data for stale reads, however old.
func (n *Node) CheckStale() error {
	if n.group.store.Adopting() {
		return ErrAdopting
	}
	if n.Removed() || n.ClusterID() == "" || n.group.AppliedIndex() == 0 {
		return errNothingToRead
	}
	return n.group.quarantine.takesPart()
}

// Age implements feed.Staleness.
func (r *reads) Age() (age time.Duration, known bool) {
	r.group.steady.Look() // the machine may have been suspended since it caught up
	return r.lastAge()
}

// lastAge is Age without the check for a suspended machine.
func (r *reads) lastAge() (age time.Duration, known bool) {
	at := time.Duration(r.freshAt.Load())
	if at == 0 {
		return 0, false
	}
	return r.group.steady.Now() - at, true
}

// Freshen implements feed.Staleness.
func (r *reads) Freshen(ctx context.Context) error {
	_, err := r.forAge.Wait(ctx)
	return err
}

// refresh catches up for everybody who waits in Freshen.
func (r *reads) refresh() error {
	began := r.group.steady.Now()
	ctx, cancel := context.WithTimeout(r.group.ctx, freshTimeout+r.group.Slack())
	defer cancel()
	err := r.catchUp(ctx)
	r.noteCatchUp(r.group.steady.Now()-began, err)
	if err != nil {
		return err
	}
	for { // requests overlap, so a later one may have had its answer
		last := r.freshAt.Load()
		stored := r.freshAt.CompareAndSwap(last, max(last, int64(began)))
		if stored {
			return nil
		}
	}
}
