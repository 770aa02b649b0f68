package client

// Transactions and long commands cannot share a connection, and a new one for each would be slow.
// So each node has a pool of idle connections. A connection returns to the pool only if it is like
// a new one: no answer is due, and no transaction is open.
//
// A call holds one of the node's PoolSize places from lend to giveBack. Renewals of locks and
// leases have places of their own, and all other lanes share theirs. A blocking call, such as
// BLPOP, needs no place: idle workers could otherwise take them all.

import (
	"errors"
	"time"
)

// lend returns a connection for requests: either a shared one, or one for these requests alone. The
// caller must return the connection with giveBack.
func (t *topology) lend(o *operation, w way) (*conn, error) {
	c, err := t.pick(o, w)
	if err != nil {
		return nil, err
	}
	n := c.node
	n.countRenewal(w, 1)
	if w.quick {
		return c, nil
	}
	c, err = t.lendOwn(o, n, w)
	if err != nil {
		n.countRenewal(w, -1)
	}
	return c, err
}

// countRenewal counts the renewals that wait at a node. A spare renewal goes to the node with the
// fewest.
func (n *node) countRenewal(w way, delta int32) {
	if w.lane == renewalLane {
		n.renewals.Add(delta)
	}
}

// lendOwn returns a connection for one call. The caller has picked a working connection to the
// node, so another one is likely to work too.
func (t *topology) lendOwn(o *operation, n *node, w way) (*conn, error) {
	if !w.waits {
		if err := o.awaitPlace(n, w.lane); err != nil {
			return nil, err
		}
	}
	for {
		c := t.takeIdle(n)
		if c != nil {
			return c, nil
		}
		if err := t.dialFor(o, n); err != nil {
			if !w.waits {
				<-n.own[w.lane]
			}
			return nil, n.because(err)
		}
	}
}

// awaitPlace takes one of a lane's places at a node. A write gives up while it would still have
// time for its answer. It then fails as not applied, instead of with an unknown outcome.
func (o *operation) awaitPlace(n *node, l lane) error {
	select {
	case n.own[l] <- struct{}{}:
		return nil
	default:
	}
	var late <-chan time.Time
	if l.writes() {
		late = time.After(time.Until(o.lastStart()))
	}
	select {
	case n.own[l] <- struct{}{}:
		return nil
	case <-late:
		return n.because(o.giveUp())
	case <-o.expired:
	case <-o.ctx.Done():
	case <-o.core.ctx.Done():
		return ErrClosed
	}
	return n.because(o.over())
}

// giveBack takes a connection back from a caller of lend. The parameter clean says that the next
// call can use the connection like a new one.
func (t *topology) giveBack(c *conn, w way, clean bool) {
	c.node.countRenewal(w, -1)
	if w.quick {
		return
	}
	t.keep(c, clean)
	if !w.waits {
		<-c.node.own[w.lane]
	}
}

// keep stores an unused connection for a later call. The parameter clean says that such a call can
// use the connection like a new one. If not, keep ends the connection and returns false.
func (t *topology) keep(c *conn, clean bool) bool {
	t.mu.Lock()
	clean = clean && !c.dead.Load() && !c.node.retired && t.core.ctx.Err() == nil
	if clean {
		c.node.idle = append(c.node.idle, c)
	}
	t.mu.Unlock()
	if !clean {
		c.discard()
	}
	return clean
}

func (t *topology) takeIdle(n *node) *conn {
	t.mu.Lock()
	defer t.mu.Unlock()
	for len(n.idle) > 0 {
		c := n.idle[len(n.idle)-1]
		n.idle = n.idle[:len(n.idle)-1]
		if !c.dead.Load() {
			return c
		}
	}
	return nil
}

var errReplaced = errors.New("it does not answer, and there was an election")

// dialFor makes another idle connection. If the operation ends first, or the node hangs and another
// one leads, a later operation can use the connection.
func (t *topology) dialFor(o *operation, n *node) error {
	made := make(chan error, 1)
	started := t.core.start(func() {
		c, _, err := t.join(n)
		if err == nil {
			kept := t.keep(c, true)
			if !kept {
				err = errHungUp
			}
		}
		made <- err
	})
	if !started {
		return ErrClosed
	}
	began := time.Now()
	for look := time.After(t.core.suspicion); ; look = time.After(discoverSoon) {
		select {
		case err := <-made:
			return err
		case <-look:
			elsewhere, deposedAt := t.leadsElsewhere(n)
			silentAndReplaced := elsewhere && n.silent.Load()
			if silentAndReplaced || deposedAt.After(began) {
				return errReplaced
			}
			t.look()
			continue
		case <-o.expired:
		case <-o.ctx.Done():
		case <-t.core.ctx.Done():
		}
		return o.over()
	}
}
