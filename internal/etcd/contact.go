package etcd

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"github.com/raftcask/raftcask/internal/sys/wait"
)

// contact knows how far this node is in touch with its cluster, and ends the calls that it would
// otherwise leave waiting for ever:
//
//	                       no leader        a leader, but its changes do not arrive
//	WithRequireLeader      "no leader"      "no leader", if the call follows events
//	Go's watches           stream.leave     stream.leave
//	Lock, Campaign         after waitTicks  after waitTicks
//	other watches          stay             after waitTicks
//
// Other libraries than Go's give a watch up after any error. They stay while no node may be better.
type contact struct {
	server  *Server
	started chan struct{} // closed when the node has caught up once, and so has all that it told before a restart
	told    atomic.Int64  // the highest revision in any header
	have    atomic.Int64  // this node's data has at least this revision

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

// tell notes a revision that a client is about to get.
func (t *contact) tell(revision int64) {
	for told := t.told.Load(); revision > told && !t.told.CompareAndSwap(told, revision); {
		told = t.told.Load()
	}
}

// hasTold reports whether this node's data has every revision that the node has told anybody. A
// follower passes the leader's answers on before it has applied them.
func (t *contact) hasTold() bool {
	select {
	case <-t.started:
	default:
		return false
	}
	told := t.told.Load()
	if told <= t.have.Load() {
		return true
	}
	state, _ := t.server.cfg.History.State()
	t.have.Store(state.Revision)
	return told <= state.Revision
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
	case behind >= waitTicks, withoutLeader >= waitTicks && !m.is(sendsMany):
		c.end(errMoveOn)
	case c.resumes:
		c.troubled.Notify()
	}
}
