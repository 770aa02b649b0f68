package client

// A call needs a connection, but a dial to a dead machine takes long to fail. So pick never dials
// in the caller's goroutine. It starts dials in the background, and returns the first of these
// connections that exists:
//
//  1. For a spare renewal, one to the node at which the fewest renewals wait.
//  2. For a read that allows it, one to a node of the client's zone, or to the nearest node.
//  3. One to the leader, unless any node may answer.
//  4. One to the next node in turn. Just after the loss of a leader, writes wait instead.
//
// A new client waits a moment for another node if the first one that answers lags.
//
// It never returns a connection that is known to be dead, or whose node is silent.

import (
	"cmp"
	"errors"
	"time"
)

// pick returns a connection that works: to the leader if possible, and otherwise to the other nodes
// in turn, unless the way asks for something else.
func (t *topology) pick(o *operation, w way) (*conn, error) {
	begin := time.Now()
	for {
		t.mu.Lock()
		c, err := t.pickLocked(o, w, begin)
		changed := t.changed
		pause := t.soonLocked(time.Now())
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
	l := w.lane
	if t.core.ctx.Err() != nil {
		return nil, ErrClosed
	}
	now := time.Now()
	age := now.Sub(t.discovered)
	seeksLeader := t.leader == "" && age >= t.soonLocked(now)
	if seeksLeader || (age > discoverEvery && !t.onlyWaitsLocked(o)) {
		t.discoverLocked(now)
	}
	if w.spare {
		if c := t.forSpareLocked(o); c != nil {
			return c, nil
		}
	}
	if zone := t.core.opts.Zone; w.anyone && zone != "" {
		if c := t.inZoneLocked(zone, w.near); c != nil {
			return c, nil
		}
	}
	if w.near {
		if c := t.nearestLocked(""); c != nil {
			return c, nil
		}
	}
	if n := t.nodes[t.leader]; n != nil && !w.anyone {
		if c := n.ready(l); c != nil {
			return c, nil
		}
		if n.reached && n.mayDial(l, now) {
			t.connectLocked(n, l) // the other nodes serve until the connection works
		}
		// Without this wait, the call could go to the last leader, which may be cut off or slow.
		isNewLeader := !t.changedAt.IsZero()
		justBegun := now.Sub(t.changedAt) < stagger || now.Sub(n.dialed) < stagger
		if isNewLeader && n.dialing[l] && justBegun {
			return nil, nil
		}
	}
	awaitsElection := t.leader == "" && t.lost != "" && now.Sub(t.lostAt) < succession
	if l.writes() && awaitsElection {
		return nil, nil
	}
	c := t.inTurnLocked(l, w.anyone, now)
	meetsOthers := t.dials > 0 && now.Sub(t.metAt) < stagger
	if c != nil && c.node.standing.lags() && meetsOthers {
		return nil, nil
	}
	if c != nil {
		return c, nil
	}
	return nil, t.dialLocked(l, begin, now)
}

// inTurnLocked returns the connection of the next node that has one for the lane, or nil. If any
// node may answer, it also dials the nodes that it passes, so that later calls spread over them.
func (t *topology) inTurnLocked(l lane, anyone bool, now time.Time) *conn {
	var doubtful *conn
	for range t.order {
		n := t.turnLocked()
		if c := n.ready(l); c != nil {
			mayBeCutOff := now.Sub(n.failedAt) < discoverEvery
			if anyone && mayBeCutOff { // each read would wait for its refusal
				doubtful = cmp.Or(doubtful, c)
				continue
			}
			return c
		}
		if anyone && n.mayDial(l, now) {
			t.connectLocked(n, l)
		}
	}
	if doubtful != nil {
		t.next++ // the next call gets another one
	}
	return doubtful
}

// mayDial reports whether a dial for the lane is worth starting. The caller must hold topology.mu.
func (n *node) mayDial(l lane, now time.Time) bool {
	return !n.dialing[l] && !n.silent.Load() && now.After(n.downUntil)
}

// forSpareLocked returns a connection to the node at which the fewest renewals wait, or nil. A node
// that answers may still reach no leader, so each spare tries another one. Its own earlier tries
// count as waiting, because nothing ever waits at a node that refuses at once.
func (t *topology) forSpareLocked(o *operation) (best *conn) {
	load := func(n *node) int32 { return n.renewals.Load() + o.tried[n] }
	for range t.order {
		n := t.turnLocked()
		c := n.ready(readLane)
		if c == nil {
			continue
		}
		if best == nil || load(n) < load(best.node) {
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
	if err := t.rejectionLocked(); err != nil && t.failedAt.After(begin) {
		return err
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
		n := t.turnLocked()
		if better(n) {
			best = n
		}
	}
	if best == nil { // all are being dialed
		return nil
	}
	failedMeanwhile := t.failedAt.After(begin)
	bestJustFailed := best.failure != nil && now.Sub(best.dialed) < discoverSoon
	if t.dials == 0 && (failedMeanwhile || bestJustFailed) {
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

// rejectionLocked returns the error of a rejected login, if no node is left that might accept it.
// Dials may still be under way: nodes answer slowly after failed logins, so these overlap.
func (t *topology) rejectionLocked() error {
	for _, n := range t.nodes {
		if n.failure == nil {
			return nil
		}
	}
	err := t.failureLocked()
	if _, login := errors.AsType[loginError](err); !login {
		return nil
	}
	return err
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
		dialedLater := last == nil || n.dialed.After(last.dialed)
		if n.failure != nil && dialedLater {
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
