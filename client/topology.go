package client

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

const (
	maxNodes = 64 // addresses the client remembers; a cluster has 3 to 9 nodes

	discoverEvery   = 5 * time.Second        // interval at which the nodes are asked who leads, while calls are made
	discoverSoon    = 50 * time.Millisecond  // shortest interval, after a failure or while no leader is known
	discoverTimeout = time.Second            // for one node's answer
	stagger         = 100 * time.Millisecond // if a node takes longer to answer, the next one is tried too
	firstDown       = 100 * time.Millisecond // pause after a node could not be reached; doubles with each failure
	longestDown     = 5 * time.Second

	// succession is how long writes wait for the next leader after the client has lost the leader.
	// Until the election ends, which takes less than a second, the other nodes would forward writes
	// to the old leader, and the outcome would be unknown. Renewals do not wait: that does them no
	// harm, and perhaps only this client cannot reach the leader.
	succession = 1200 * time.Millisecond
)

// lane selects one of the shared connections to a node. Writes wait for disks. They have a lane of
// their own, so that reads need not wait behind them. Renewals have one too, because a write may
// wait for a long command. Large writes have one, so that small ones can overtake them.
type lane int

const (
	readLane lane = iota
	writeLane
	renewalLane
	bulkLane
	confirmLane // for the confirmations of jobs, which must not wait behind a held write
	lanes
)

// writes reports whether the lane is for writes other than renewals.
func (l lane) writes() bool { return l == writeLane || l == bulkLane || l == confirmLane }

// node is one address of the cluster, with the connections to it.
type node struct {
	core *core
	addr string
	// own has the semaphores for the connections that serve one call at a time. Reads and writes share
	// one, so that no other call can take the places of renewals.
	own    [lanes]chan struct{}
	silent atomic.Bool // Answers are due, and no byte has arrived for a while.

	roundTrip atomic.Int64 // It is the estimate of noteRoundTrip, in nanoseconds.
	renewals  atomic.Int32 // It counts the renewals between lend and giveBack.

	// topology.mu guards the fields below.
	lanes     [lanes]*conn // A lane must be dialed if its connection is nil or dead.
	dialing   [lanes]bool
	dialed    time.Time // The last dial began then.
	idle      []*conn   // These connections are unused. Each serves one call at a time.
	asked     bool      // The node was asked who leads, and has not answered yet.
	zone      string    // The node has named this zone last.
	reached   bool      // The node has answered since a dial last failed.
	retired   bool      // The node is no longer part of the cluster.
	failures  int       // This many dials have failed in a row.
	downUntil time.Time // Until then, other nodes are dialed first.
	failedAt  time.Time // The node last answered then that it could not serve a command.
	deposed   time.Time // The client learned then that the node had lost its leadership.
	failure   error     // It is the error of the last dial, or nil if that has worked.
	standing  standing
}

// because adds the node's address to an error.
func (n *node) because(err error) error { return fmt.Errorf("%s: %w", n.addr, err) }

// topology knows the nodes, the connections to them, and which of them leads. If the client is
// wrong about the leader, requests only take longer, because every node forwards them. New
// connections are made in the background, and calls get them once they work.
type topology struct {
	core *core

	mu sync.Mutex
	// mu guards the fields below, and most fields of node.
	nodes   map[string]*node
	order   []string // It has all known addresses, those from Options first.
	next    int      // It is the position of turnLocked, which takes the addresses in turn.
	conns   map[*conn]struct{}
	met     bool      // A node has answered.
	metAt   time.Time // The first one answered then.
	cluster string    // It is the id of the first cluster that was reached, or empty.

	leader    string    // It is the leader's address, or empty while that is unknown.
	term      uint64    // It is the highest term in which the client has known a leader.
	led       string    // It is the last leader, even if the client has lost it.
	ledSince  uint64    // A node first named that leader in this term.
	lost      string    // It is the leader that the client has lost, until it knows one again.
	lostAt    time.Time // The client last lost a leader then.
	changedAt time.Time // The client last learned then that a leader was deposed.

	dials      int           // This many dials are under way.
	dialed     time.Time     // The last dial began then.
	failedAt   time.Time     // A dial last failed then.
	discovered time.Time     // The nodes were last asked then who leads.
	changed    chan struct{} // announceLocked closes and replaces it.
}

func newTopology(c *core) *topology {
	t := &topology{core: c, nodes: make(map[string]*node), conns: make(map[*conn]struct{}), changed: make(chan struct{})}
	for _, addr := range c.opts.Addrs {
		t.addLocked(addr)
	}
	t.next = -1
	return t
}

// addLocked makes an address known, if there is room for it.
func (t *topology) addLocked(addr string) {
	if _, ok := t.nodes[addr]; !ok && len(t.nodes) < maxNodes {
		calls := make(chan struct{}, t.core.opts.PoolSize)
		renewals := make(chan struct{}, t.core.opts.PoolSize)
		own := [lanes]chan struct{}{readLane: calls, writeLane: calls, bulkLane: calls, confirmLane: calls, renewalLane: renewals}
		t.nodes[addr] = &node{core: t.core, addr: addr, own: own}
		t.order = append(t.order, addr)
	}
}

// announceLocked wakes the calls that wait for a connection.
func (t *topology) announceLocked() {
	close(t.changed)
	t.changed = make(chan struct{})
}

// dialFailedLocked records a failed dial. For a while, other nodes are dialed first.
func (t *topology) dialFailedLocked(n *node, err error) {
	t.core.stats.failedDials.Add(1)
	down := min(firstDown<<min(n.failures, 8), longestDown)
	now := time.Now()
	n.failures++
	n.failure = err
	n.downUntil = now.Add(down/2 + rand.N(down/2))
	t.failedAt = now
	if n.reached {
		n.reached = false
		t.loseLocked(n)
	}
}

// admitLocked returns an error for a node of another cluster than the client's, and ends the
// connections to that node.
func (t *topology) admitLocked(addr string, v view) error {
	err := t.checkClusterLocked(addr, v)
	if err == nil && v.receipts {
		t.core.receipts.offered.Store(true)
	}
	if n := t.nodes[addr]; err != nil && n != nil {
		t.retireLocked(n)
	}
	return err
}

// checkClusterLocked returns an error for a node of another cluster. After a recovery, nodes of the
// old cluster may come back, and would say that the keys of the new cluster do not exist. So a new
// client refuses them from the start, unless it was given only one address.
//
// Once the client knows its cluster, it also refuses servers without a cluster. Such a server may
// be a Redis that has the address of a node in the client's network, or a new node that may still
// join another cluster. A client that does not know its cluster yet accepts such a server, so the
// method ask repeats the check.
func (t *topology) checkClusterLocked(addr string, v view) error {
	switch {
	case v.cluster != "":
	case v.informs && t.cluster != "":
		return fmt.Errorf("it belongs to no cluster, and this client has used cluster %q", t.cluster)
	default: // the client uses a Redis, or the user may not use INFO
		return nil
	}
	if t.cluster == "" && v.recovered != "" && len(t.core.opts.Addrs) > 1 {
		return fmt.Errorf("%w: it belongs to cluster %q, and \"raftcask recover\" has made cluster %q "+
			"out of one of its nodes; if the old cluster is the right one, remove the recovered node from it with "+
			"\"raftcask cluster remove NODE --addr %s\"", ErrOtherCluster, v.cluster, v.recovered, addr)
	}
	if t.cluster == "" {
		t.cluster = v.cluster
	}
	if t.cluster != v.cluster {
		return fmt.Errorf("%w: it belongs to cluster %q, and this client has used cluster %q",
			ErrOtherCluster, v.cluster, t.cluster)
	}
	return nil
}

// useless reports whether no further try can help: every known address has turned out not to be a
// Redis port, or to disagree with this client about TLS. As long as no node has answered, one such
// disagreement is enough if the other nodes are down.
func (t *topology) useless() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	mistaken, down := false, false
	for _, n := range t.nodes {
		switch {
		case n.failure == nil:
			return false
		case isTLS(n.failure):
			mistaken = true
		case !errors.Is(n.failure, errProtocol):
			down = true
		}
	}
	return !down || (mistaken && !t.met)
}

// ended handles the end of a connection. The parameter idle says that no answer was lost.
func (t *topology) ended(c *conn, err error, idle bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.conns, c)
	n := c.node
	n.idle = slices.DeleteFunc(n.idle, func(other *conn) bool { return other == c })
	intended := t.core.ctx.Err() != nil || n.retired || c.retired.Load()
	if intended {
		return
	}
	mayBeGone := !idle || errors.Is(err, errorReply(farewell))
	if mayBeGone || n.addr == t.leader {
		t.loseLocked(n)
	}
	t.announceLocked()
}

// suspect handles a node that does not answer. The node gets no more calls until it sends
// something.
func (t *topology) suspect(n *node) {
	t.mu.Lock()
	defer t.mu.Unlock()
	n.silent.Store(true)
	t.loseLocked(n)
	t.announceLocked()
}

// hasMet reports whether a node has ever answered.
func (t *topology) hasMet() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.met
}

// heard handles an answer from a node that was silent.
func (t *topology) heard(n *node) {
	t.mu.Lock()
	defer t.mu.Unlock()
	wasSilent := n.silent.Swap(false)
	if wasSilent {
		t.announceLocked()
	}
}

// retireLocked ends the connections to a node as soon as no answer is due.
func (t *topology) retireLocked(n *node) {
	for c := range t.conns {
		if c.node == n {
			c.dead.Store(true)
			t.core.start(c.retire) // in another goroutine, because retire may need mu
		}
	}
}

// close ends all connections.
func (t *topology) close() {
	t.mu.Lock()
	conns := t.conns
	t.conns = make(map[*conn]struct{})
	t.announceLocked()
	t.mu.Unlock()
	for c := range conns {
		c.end(ErrClosed, false)
	}
}
