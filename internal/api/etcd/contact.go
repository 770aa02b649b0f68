package etcd

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/data/mvcc"
	"github.com/raftcask/raftcask/internal/dispatch"
	"github.com/raftcask/raftcask/internal/sys/wait"
)

// contact knows how far this node is in touch with its cluster, and ends the calls that it would
// otherwise leave waiting for ever:
//
//	                       no leader        a leader, but its changes do not arrive
//	WithRequireLeader      "no leader"      "no leader", if the call follows events
//	Go's watches           stream.leave     stream.leave, before waitTicks
//	Lock, Campaign         after waitTicks  after waitTicks; call.awaitGone until then
//	other watches          stay             after waitTicks
//
// Other libraries than Go's give a watch up after any error. They stay while no node may be better.
type contact struct {
	server  *Server
	started chan struct{} // closed when the node has caught up once, and so has all that it told before a restart
	told    atomic.Int64  // the highest revision in any header
	have    atomic.Int64  // this node's data has at least this revision
	late    atomic.Int64  // the last revision for which call.awaitOwn has waited in vain

	// For how many ticks the node has known no leader, and has lacked the leader's changes. Ticks do
	// not pass while the process is frozen.
	withoutLeader, behind atomic.Int64
	leaders               atomic.Uint64 // how often the node has learned of a new leader

	mu    sync.Mutex
	calls map[*call]struct{} // those that last; guarded by mu
}

const (
	contactTick = 500 * time.Millisecond
	// An ordinary election is over long before leaderTicks, which is also about what etcd waits.
	leaderTicks = 6
	// behindTicks follow the two seconds after which the feed says that the node is cut off.
	behindTicks = 3
	waitTicks   = 30
	// leaveTicks give a new stream the time for stream.leave, however long the node has lagged.
	leaveTicks = int(leastStay/contactTick) + 2
)

// errMoveOn is an error after which libraries try again, at another node if they know one.
var errMoveOn = status.Error(codes.Unavailable, "raftcask: this node is out of touch with its cluster; try another one")

func newContact(s *Server) *contact {
	return &contact{server: s, started: make(chan struct{}), calls: map[*call]struct{}{}}
}

// leaderless reports whether the node has known no leader for longer than an election takes.
func (t *contact) leaderless() bool {
	return t.withoutLeader.Load() >= leaderTicks && t.server.cfg.Cluster.Leader() == ""
}

// endsCallsSoon reports whether the node has lagged for so long that the next tick ends its watches.
func (t *contact) endsCallsSoon() bool { return t.behind.Load() >= waitTicks-1 }

// tell notes a revision that a client is about to get.
func (t *contact) tell(revision int64) {
	for told := t.told.Load(); revision > told && !t.told.CompareAndSwap(told, revision); {
		told = t.told.Load()
	}
}

// hasTold reports whether this node's data has every revision that the node has told anybody. Only
// a follower that lags tells revisions before it has applied them; see awaitOwn.
func (t *contact) hasTold() bool {
	select {
	case <-t.started:
		return t.has(t.told.Load())
	default:
		return false
	}
}

// has reports whether this node's data has a revision.
func (t *contact) has(revision int64) bool {
	if revision <= t.have.Load() {
		return true
	}
	state, _ := t.server.cfg.History.State()
	t.have.Store(state.Revision)
	return revision <= state.Revision
}

// ownTime is how long an answer of the leader waits for this node to apply its revision.
const ownTime = 250 * time.Millisecond

// awaitOwn holds an answer of the leader until this node's data has its revision, as etcd does.
// Otherwise a node that then loses its leader could answer no serializable read without going back
// in time. If the node only lags, and the leader still answers, its clients need not wait for it.
func (c *call) awaitOwn(mode dispatch.Mode, revision int64) error {
	t := c.server.contact
	if t.has(revision) || !t.has(t.late.Load()) {
		return nil
	}
	ctx, cancel := context.WithTimeout(c.session.client.Context(), ownTime)
	defer cancel()
	log := c.server.cfg.Dispatcher.Feed()
	// The leader tells a follower of each commit at once only while its feed has a waiter.
	for applied, err := log.Applied(), error(nil); err == nil; applied = log.Applied() {
		if t.has(revision) {
			return nil
		}
		_, err = log.Next(ctx, applied)
	}
	reply, err := c.command(mode, command.EtcdArgs(&mvcc.Request{Verb: mvcc.Status}))
	switch {
	case t.has(revision):
	case err != nil || reply.IsErr():
		return rpctypes.ErrGRPCTimeout
	default:
		t.late.Store(revision)
	}
	return nil
}

// survives reports whether the node knows no leader, and may answer from its own data what etcd
// answers then too.
func (c *call) survives() bool {
	return !c.needsLeader && c.server.cfg.Cluster.Leader() == "" && c.server.contact.hasTold()
}

// freshen reports whether this node shows every write that was acknowledged before the call. It
// waits two seconds at most.
func (c *call) freshen() bool {
	t := c.server.contact
	return !t.leaderless() && t.behind.Load() < behindTicks && c.server.cfg.Cluster.Serves(c.ctx)
}

// start closes started.
func (t *contact) start(ctx context.Context) {
	for !t.server.cfg.Cluster.Serves(ctx) {
		if !wait.For(ctx, retryPause) {
			return
		}
	}
	close(t.started)
}

// add looks after a call until remove is called.
func (t *contact) add(c *call) {
	c.troubled = wait.NewSignal()
	t.mu.Lock()
	defer t.mu.Unlock()
	t.calls[c] = struct{}{}
}

func (t *contact) remove(c *call) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.calls, c)
}

// run looks at the node until ctx ends.
func (t *contact) run(ctx context.Context) {
	count := func(ticks *atomic.Int64, troubled bool) int64 {
		if troubled {
			return ticks.Add(1)
		}
		ticks.Store(0)
		return 0
	}
	for last := ""; wait.Tick(ctx, contactTick); {
		leader, removed := t.server.cfg.Cluster.Leader(), t.server.cfg.Cluster.Removed()
		if leader != last && leader != "" {
			t.leaders.Add(1)
		}
		last = leader
		withoutLeader, behind := count(&t.withoutLeader, leader == ""), count(&t.behind, leader != "" && t.server.tail.cutOff.Load())
		if !removed && withoutLeader < leaderTicks && behind < behindTicks {
			continue
		}
		t.mu.Lock()
		for c := range t.calls {
			c.inTrouble(removed, withoutLeader, behind)
		}
		t.mu.Unlock()
	}
}

// inTrouble runs on the goroutine of contact.run.
func (c *call) inTrouble(removed bool, withoutLeader, behind int64) {
	switch m := c.method; {
	case removed:
		c.end(errMoveOn)
	case withoutLeader == 0 && !m.is(follows): // the leader serves it
	case c.needsLeader:
		c.end(rpctypes.ErrGRPCNoLeader)
	case c.resumes && m.is(receivesMany) && c.warnings < leaveTicks:
		c.warnings++
		c.troubled.Notify()
	case behind >= waitTicks, withoutLeader >= waitTicks && !m.is(sendsMany):
		c.end(errMoveOn)
	case c.resumes, m.is(cleansUp):
		c.troubled.Notify()
	}
}
