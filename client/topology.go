package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"slices"
	"strconv"
	"strings"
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

// node is one address of the cluster, with the connections to it. topology.mu guards the second
// group of fields.
type node struct {
	core *core
	addr string
	// own has the semaphores for the connections that serve one call at a time. Reads and writes share
	// one, so that no other call can take the places of renewals.
	own    [lanes]chan struct{}
	silent atomic.Bool // answers are due, and no byte has arrived for a while

	roundTrip atomic.Int64 // in ns; see noteRoundTrip
	renewals  atomic.Int32 // those that are under way, from lend to giveBack

	lanes     [lanes]*conn // nil or dead: must be dialed
	dialing   [lanes]bool
	dialed    time.Time // when the last dial began
	idle      []*conn   // unused connections, each for one call at a time
	asked     bool      // the node was asked who leads, and has not answered yet
	zone      string    // as the node has said last
	reached   bool      // it has answered since a dial last failed
	retired   bool      // no longer part of the cluster
	failures  int       // failed dials in a row
	downUntil time.Time // until then, other nodes are dialed first
	failedAt  time.Time // when the node last answered that it has no leader, or could not take a command
	deposed   time.Time // when the client learned that another node has taken its leadership
	failure   error     // error of the last dial; nil if it worked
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
	order   []string // all known addresses, those from Options first
	next    int      // counts the calls of turnLocked, which takes the addresses in turn
	conns   map[*conn]struct{}
	met     bool   // a node has answered
	cluster string // id of the cluster of the first node that was reached; "" unknown

	leader    string    // "" unknown
	term      uint64    // term of the leader
	led       string    // the last leader, even if the client has lost it
	ledSince  uint64    // the term in which a node first named it
	lost      string    // the leader that the client has lost; "" once it knows a leader again
	lostAt    time.Time // when the client last lost a leader
	changedAt time.Time // when it last learned that another node leads

	dials      int       // number of dials under way
	dialed     time.Time // when the last dial began
	failedAt   time.Time // when a dial last failed
	discovered time.Time // when the nodes were last asked who leads
	changed    chan struct{}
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
		calls, renewals := make(chan struct{}, t.core.opts.PoolSize), make(chan struct{}, t.core.opts.PoolSize)
		t.nodes[addr] = &node{core: t.core, addr: addr, own: [lanes]chan struct{}{readLane: calls, writeLane: calls, bulkLane: calls, confirmLane: calls, renewalLane: renewals}}
		t.order = append(t.order, addr)
	}
}

// announceLocked wakes the calls that wait for a connection.
func (t *topology) announceLocked() {
	close(t.changed)
	t.changed = make(chan struct{})
}

// pick returns a connection that works: to the leader if possible, and otherwise to the other nodes
// in turn, unless the way asks for something else.
func (t *topology) pick(o *operation, w way) (*conn, error) {
	begin := time.Now()
	for {
		t.mu.Lock()
		c, err := t.pickLocked(o, w, begin)
		changed, pause := t.changed, t.soonLocked(time.Now())
		t.mu.Unlock()
		if c != nil || err != nil {
			return c, err
		}
		if err := o.pause(pause, changed); err != nil {
			return nil, err
		}
	}
}

// soonLocked returns the interval at which the nodes are asked while no leader is known. It is
// shorter at first, because a leader that has crashed is replaced within about 15 ms.
func (t *topology) soonLocked(now time.Time) time.Duration {
	if now.Sub(t.lostAt) < discoverSoon {
		return discoverSoon / 10
	}
	return discoverSoon
}

// pickLocked returns neither a connection nor an error if the caller should wait.
func (t *topology) pickLocked(o *operation, w way, begin time.Time) (*conn, error) {
	l, anyone := w.lane, w.anyone
	if t.core.ctx.Err() != nil {
		return nil, ErrClosed
	}
	now := time.Now()
	if age := now.Sub(t.discovered); age > discoverEvery || t.leader == "" && age >= t.soonLocked(now) {
		t.discoverLocked(now)
	}
	if w.spare {
		if c := t.forSpareLocked(o); c != nil {
			return c, nil
		}
	}
	if zone := t.core.opts.Zone; anyone && zone != "" {
		if c := t.inZoneLocked(zone, w.near); c != nil {
			return c, nil
		}
	}
	if w.near {
		if c := t.nearestLocked(""); c != nil {
			return c, nil
		}
	}
	if n := t.nodes[t.leader]; n != nil && !anyone {
		if c := n.ready(l); c != nil {
			return c, nil
		}
		if n.reached && !n.silent.Load() && !n.dialing[l] && now.After(n.downUntil) {
			t.connectLocked(n, l) // the other nodes serve until the connection works
		}
		if n.dialing[l] && now.Sub(t.changedAt) < stagger { // but not the last leader, which may be cut off
			return nil, nil
		}
	}
	if l.writes() && t.leader == "" && t.lost != "" && now.Sub(t.lostAt) < succession {
		return nil, nil
	}
	var doubtful *conn
	for range t.order {
		n := t.turnLocked()
		if c := n.ready(l); c != nil {
			if anyone && now.Sub(n.failedAt) < discoverEvery { // it may be cut off, and then each read waits for its refusal
				doubtful = cmp.Or(doubtful, c)
				continue
			}
			return c, nil
		}
		if anyone && !n.dialing[l] && !n.silent.Load() && now.After(n.downUntil) {
			t.connectLocked(n, l)
		}
	}
	if doubtful != nil {
		t.next++ // the next call gets another one
		return doubtful, nil
	}
	return nil, t.dialLocked(l, begin, now)
}

// forSpareLocked returns a connection to the node at which the fewest renewals wait, or nil. A node
// that answers may still reach no leader, so each spare tries another one. Its own earlier tries
// count as waiting, because nothing ever waits at a node that refuses at once.
func (t *topology) forSpareLocked(o *operation) (best *conn) {
	load := func(n *node) int32 { return n.renewals.Load() + o.tried[n] }
	for range t.order {
		n := t.turnLocked()
		if c := n.ready(readLane); c != nil && (best == nil || load(n) < load(best.node)) {
			best = c
		}
	}
	if best != nil {
		if o.tried == nil {
			o.tried = map[*node]int32{}
		}
		o.tried[best.node]++
	}
	return best
}

func (t *topology) turnLocked() *node {
	t.next++
	return t.nodes[t.order[t.next%len(t.order)]]
}

// ready returns the connection for a lane, or nil if it cannot be used.
func (n *node) ready(l lane) *conn {
	if c := n.lanes[l]; c != nil && !c.dead.Load() && !n.silent.Load() {
		return c
	}
	if n.failure == nil {
		return nil
	}
	switch l { // the node may have too many clients for another connection
	case renewalLane:
		return cmp.Or(n.ready(writeLane), n.ready(readLane))
	case bulkLane, confirmLane:
		return n.ready(writeLane)
	}
	return nil
}

// dialLocked starts to connect to the next node, unless the previous dial has only just begun. The
// caller has been looking for a connection since the time begin. If a dial has failed since then
// and none is under way, dialLocked returns an error, and the caller pauses before its next try.
func (t *topology) dialLocked(l lane, begin, now time.Time) error {
	if t.dials > 0 && now.Sub(t.dialed) < stagger {
		return nil
	}
	var best *node
	better := func(n *node) bool {
		switch {
		case n.dialing[l]:
			return false
		case best == nil:
			return true
		case n.downUntil.After(now) || best.downUntil.After(now):
			return n.downUntil.Before(best.downUntil)
		}
		return n.addr == t.leader && n.reached
	}
	for range t.order {
		if n := t.turnLocked(); better(n) {
			best = n
		}
	}
	switch {
	case best == nil: // all are being dialed
		return nil
	case t.dials == 0 && (t.failedAt.After(begin) || best.failure != nil && now.Sub(best.dialed) < discoverSoon):
		err := t.failureLocked()
		if _, login := errors.AsType[loginError](err); !login || best.failure != nil {
			return err
		}
		// The node that rejected the login may be cut off and lack a new password, so try the next
		// node.
	}
	t.connectLocked(best, l)
	return nil
}

// failureLocked returns why there is no connection. If a node belongs to another cluster, that is
// the reason. A mistake with TLS comes before a node that is down. Otherwise the reason is the
// error of the node that was dialed last.
func (t *topology) failureLocked() error {
	var last, mistaken *node
	for _, n := range t.nodes {
		if errors.Is(n.failure, ErrOtherCluster) {
			return n.because(n.failure)
		}
		if n.failure != nil && (last == nil || n.dialed.After(last.dialed)) {
			last = n
		}
		if isTLS(n.failure) {
			mistaken = n
		}
	}
	if last == nil {
		return errHungUp
	}
	if _, login := errors.AsType[loginError](last.failure); !login && mistaken != nil {
		last = mistaken
	}
	return last.because(last.failure)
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
	return !down || mistaken && !t.met
}

// ended handles the end of a connection. The parameter idle says that no answer was lost.
func (t *topology) ended(c *conn, err error, idle bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.conns, c)
	n := c.node
	n.idle = slices.DeleteFunc(n.idle, func(other *conn) bool { return other == c })
	if t.core.ctx.Err() != nil || n.retired || c.retired.Load() {
		return
	}
	if !idle || errors.Is(err, errorReply(farewell)) || n.addr == t.leader {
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

// look asks who leads, unless that has just been done. The callers come once in each discoverSoon.
func (t *topology) look() {
	t.mu.Lock()
	defer t.mu.Unlock()
	if now := time.Now(); now.Sub(t.discovered) > discoverSoon*4/5 {
		t.discoverLocked(now)
	}
}

// leadsElsewhere reports whether another node leads and answers this client. If so, or if n leads
// again, it also returns when n was last known to have lost its leadership. A machine that has
// rebooted may win the election, and leave its old connections without an answer.
func (t *topology) leadsElsewhere(n *node) (elsewhere bool, deposed time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	leader := t.nodes[t.leader]
	if elsewhere = leader != nil && leader != n && leader.reached && !leader.silent.Load(); elsewhere || leader == n {
		deposed = n.deposed
	}
	return elsewhere, deposed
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
	if n.silent.Swap(false) {
		t.announceLocked()
	}
}

// loseLocked handles the loss of a node: the client asks all nodes who leads. If the lost node was
// the leader, the client has no leader until a node names one.
func (t *topology) loseLocked(n *node) {
	now := time.Now()
	if t.leader == n.addr {
		t.leader, t.lost, t.lostAt = "", n.addr, now
		t.discoverLocked(now)
	} else if now.Sub(t.discovered) > discoverSoon {
		t.discoverLocked(now)
	}
}

// report looks at the answers of a try. If they show that the node does not lead, the client looks
// for the leader.
func (t *topology) report(n *node, outcomes []outcome) {
	for i := range outcomes {
		if outcomes[i].fate == answered || outcomes[i].fate == refused {
			continue
		}
		var answer errorReply
		if !errors.As(outcomes[i].err, &answer) {
			continue
		}
		switch code(string(answer)) {
		case "TRYAGAIN":
			t.mu.Lock()
			n.failedAt = time.Now()
			t.mu.Unlock()
		case "MOVED", "READONLY", "CLUSTERDOWN", "LOADING", "UNKNOWN":
			t.mu.Lock()
			n.failedAt = time.Now()
			if t.leader == n.addr {
				t.leader = ""
			}
			if now := time.Now(); now.Sub(t.discovered) > discoverSoon {
				t.discoverLocked(now)
			}
			t.mu.Unlock()
		}
	}
}

// discoverLocked asks all nodes in parallel who leads and who else there is.
func (t *topology) discoverLocked(now time.Time) {
	if t.core.ctx.Err() != nil {
		return
	}
	t.discovered = now
	for _, n := range t.nodes {
		c := n.lanes[readLane]
		switch {
		case n.asked: // the previous answer is still due
		case c != nil && !c.dead.Load():
			n.asked = t.core.start(func() { t.ask(n, c) })
		case !n.dialing[readLane] && now.After(n.downUntil) && t.met:
			// Each new connection asks who leads (see greet). Until a node has answered (t.met), do
			// not connect to several nodes at the same time: the first answer decides which cluster
			// the client uses.
			t.connectLocked(n, readLane)
		}
	}
}

// ask asks one node who leads and who else there is.
func (t *topology) ask(n *node, c *conn) {
	ctx, cancel := context.WithTimeout(t.core.ctx, discoverTimeout)
	defer cancel()
	o := t.core.operate(ctx)
	defer o.end()
	var answer [1]outcome
	begin := time.Now()
	err := o.exchange(c, []request{newRequest("INFO", "raft")}, answer[:], limits{silence: c.suspicionTime()})
	n.noteRoundTrip(time.Since(begin))
	t.mu.Lock()
	defer t.mu.Unlock()
	n.asked = false
	defer t.announceLocked()
	if err != nil || n.retired {
		return
	}
	v := readView(n.addr, answer[0].reply)
	if err := t.admitLocked(n.addr, v); err != nil {
		t.dialFailedLocked(n, err)
		return
	}
	n.reached = true // a dial from before a reboot may have failed after this connection was made
	t.learnLocked(n, v)
}

// learnLocked learns the addresses and the leader that a node names. It ignores a leader of an
// earlier term. After this client has lost a leader, it ignores other nodes that still name that
// leader, because they may not have noticed the loss yet.
func (t *topology) learnLocked(n *node, v view) {
	n.zone = v.zone
	for _, addr := range v.nodes {
		t.addLocked(addr)
	}
	if v.leader == "" || v.term < t.term {
		return
	}
	if !v.leads && v.term == t.term && (t.leader != "" || t.lost == v.leader && time.Since(t.lostAt) < succession) {
		return
	}
	t.addLocked(v.leader)
	if _, ok := t.nodes[v.leader]; !ok {
		return
	}
	if t.led != v.leader {
		if old := t.nodes[t.led]; old != nil && v.term > t.ledSince { // otherwise it has two addresses
			t.deposeLocked(old)
		}
		t.led, t.ledSince = v.leader, v.term
	} else if v.term > t.term { // it has lost its leadership, and won it again
		t.deposeLocked(t.nodes[v.leader])
	}
	if next, now := t.nodes[v.leader], time.Now(); v.term > t.term && now.Before(next.downUntil) { // it has won an election, so it is back
		next.downUntil = time.Time{}
		t.discoverLocked(now)
	}
	t.leader, t.term, t.lost = v.leader, v.term, ""
	if v.leads && len(v.nodes) > 0 {
		t.forgetLocked(n, v.nodes)
	}
}

// deposeLocked lets the writes that wait at a former leader move on; see conn.watch.
func (t *topology) deposeLocked(n *node) {
	n.deposed = time.Now()
	t.changedAt = n.deposed
	for c := range t.conns {
		if c.node == n {
			t.core.start(c.watch) // in another goroutine, because watch needs mu
		}
	}
}

// forgetLocked drops the nodes that the leader does not name.
func (t *topology) forgetLocked(leader *node, members []string) {
	for addr, n := range t.nodes {
		if n == leader || slices.Contains(members, addr) || slices.Contains(t.core.opts.Addrs, addr) {
			continue
		}
		delete(t.nodes, addr)
		t.order = slices.DeleteFunc(t.order, func(a string) bool { return a == addr })
		n.retired = true
		t.retireLocked(n)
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

// view is what one node says about the cluster.
type view struct {
	cluster   string // id of the cluster; "" if the node does not tell
	informs   bool   // the node has answered INFO
	recovered string // id of the cluster that "raftcask recover" has made from a node of this cluster, if any
	receipts  bool   // the cluster has the feature level of ONCE
	leads     bool   // the node says that it leads
	leader    string // address of the leader that the node names; if the node itself leads, the address that this client uses for it
	zone      string
	term      uint64
	nodes     []string
}

// readView reads the answer to INFO raft. The view names no cluster if the user may not use INFO,
// or if the server is a Redis.
func readView(self string, info any) view {
	text, informs := info.([]byte)
	fields := make(map[string]string)
	for line := range strings.Lines(string(text)) {
		name, value, _ := strings.Cut(strings.TrimSpace(line), ":")
		fields[name] = value
	}
	v := view{informs: informs, cluster: fields["raft_cluster_id"], recovered: fields["raft_recovered_cluster_id"], zone: fields["raft_zone"]}
	v.term, _ = strconv.ParseUint(fields["raft_term"], 10, 64) // 0 if it is not a number
	level, _ := strconv.Atoi(fields["raft_feature_level"])     // 0 for a release without levels
	v.receipts = level >= 1
	if v.leads = fields["raft_role"] == "leader"; v.leads {
		v.leader = self
	} else if addr := fields["raft_leader_addr"]; validAddr(addr) {
		v.leader = addr
	}
	for addr := range strings.SplitSeq(fields["raft_nodes"], ",") {
		if validAddr(addr) && len(v.nodes) < maxNodes {
			v.nodes = append(v.nodes, addr)
		}
	}
	return v
}

// validAddr reports whether addr has a host and a port.
func validAddr(addr string) bool {
	host, port, err := net.SplitHostPort(addr)
	if err != nil || host == "" || len(addr) > 300 {
		return false
	}
	number, err := strconv.ParseUint(port, 10, 16)
	return err == nil && number > 0
}
