package client

// During an election, nodes disagree about who leads, and their answers arrive in any order. The
// client never goes back to an earlier term. Within a term, only a node that says that it leads can
// replace a known leader. Only such a node's list of members makes the client forget a node.
//
// The client asks all nodes with INFO raft: every few seconds while calls are made, and sooner
// after a failure. No goroutine polls, so an idle Client sends nothing.

import (
	"context"
	"errors"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"
)

// look asks who leads, unless that has just been done. Some callers come once in each discoverSoon.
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
	elsewhere = leader != nil && leader != n && leader.reached && !leader.silent.Load()
	if elsewhere || leader == n {
		deposed = n.deposed
	}
	return elsewhere, deposed
}

// loseLocked handles the loss of a node: the client asks all nodes who leads. If the lost node was
// the leader, the client has no leader until a node names one.
func (t *topology) loseLocked(n *node) {
	now := time.Now()
	if t.leader == n.addr {
		t.leader = ""
		t.lost = n.addr
		t.lostAt = now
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
	n.standing.noteLag(v.lags, time.Now())
	for _, addr := range v.nodes {
		t.addLocked(addr)
	}
	if v.leader == "" || v.term < t.term {
		return
	}
	secondHand := !v.leads && v.term == t.term
	namesLostLeader := t.lost == v.leader && time.Since(t.lostAt) < succession
	if secondHand && (t.leader != "" || namesLostLeader) {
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
	next := t.nodes[v.leader]
	now := time.Now()
	isBack := v.term > t.term && now.Before(next.downUntil) // it was down, but has won an election
	if isBack {
		next.downUntil = time.Time{}
		t.discoverLocked(now)
	}
	if v.term > t.term {
		t.endShunsLocked()
	}
	t.leader = v.leader
	t.term = v.term
	t.lost = ""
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
		stays := n == leader || slices.Contains(members, addr) || slices.Contains(t.core.opts.Addrs, addr)
		if stays {
			continue
		}
		delete(t.nodes, addr)
		t.order = slices.DeleteFunc(t.order, func(a string) bool { return a == addr })
		n.retired = true
		t.retireLocked(n)
	}
}

// view is what one node says about the cluster.
type view struct {
	cluster   string // It is the cluster's id, or empty if the node does not tell.
	informs   bool   // The node has answered INFO.
	recovered string // "raftcask recover" has made a cluster with this id from one of the nodes.
	receipts  bool   // The cluster keeps receipts.
	leads     bool   // The node says that it leads.
	lags      bool   // The node shows writes late, or not at all.
	leader    string // It is the leader's address: the one that was dialed, if the node leads.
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
	level, _ := strconv.Atoi(fields["raft_feature_level"])
	v.receipts = level >= 1 // data of level 0 has no room for them until it has risen
	v.leads = fields["raft_role"] == "leader"
	v.lags = fields["raft_lagging"] == "1"
	if v.leads {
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
