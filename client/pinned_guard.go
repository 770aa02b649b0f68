package client

// A subscriber only listens, so it cannot tell a quiet channel from a node that is frozen, cut off
// or slow. A guard therefore asks that node about itself, on a second connection. If the node stays
// unwell while another one is well, the guard closes the subscriber's connection. It cannot move the
// subscription: the program must learn that it may have missed messages.

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"time"
)

const (
	guardEvery = time.Second
	// guardStrikes is how many checks in a row a node must fail. They outlast an election.
	guardStrikes = 3
)

var errUnwell = errors.New("the node lags or does not answer, and another one is well: connect and subscribe again")

// guard checks the node of a Conn while that has subscriptions.
type guard struct {
	conn   *conn
	life   context.Context // It ends when the Conn is closed.
	end    context.CancelFunc
	closed atomic.Bool // The guard has closed the connection.

	// The fields below belong to the caller of Receive.
	channels, shardChannels int64              // They count the subscriptions.
	stop                    context.CancelFunc // It is nil while no check runs.
}

func newGuard(c *conn) *guard {
	life, end := context.WithCancel(context.Background())
	return &guard{conn: c, life: life, end: end}
}

// notePush starts the checks with the first subscription, and stops them after the last one.
func (g *guard) notePush(push any) {
	fields, _ := push.([]any)
	hasChoice := len(g.conn.node.core.opts.Addrs) > 1
	if len(fields) != 3 || !hasChoice {
		return
	}
	kind, _ := fields[0].([]byte)
	count, _ := fields[2].(int64)
	switch string(kind) {
	case "subscribe", "unsubscribe", "psubscribe", "punsubscribe":
		g.channels = count
	case "ssubscribe", "sunsubscribe":
		g.shardChannels = count
	}
	subscribed := g.channels+g.shardChannels > 0
	switch {
	case subscribed && g.stop == nil:
		var ctx context.Context
		ctx, g.stop = context.WithCancel(g.life)
		go g.check(ctx)
	case !subscribed && g.stop != nil:
		g.stop()
		g.stop = nil
	}
}

// check returns when ctx ends, or when it has closed the connection.
func (g *guard) check(ctx context.Context) {
	own := g.conn.node
	p := &probe{node: &node{core: &core{opts: own.core.opts, ctx: ctx, pinned: true}, addr: own.addr}}
	defer p.close()
	for strikes := 0; ; {
		select {
		case <-time.After(guardEvery):
		case <-ctx.Done():
			return
		}
		if !p.findsUnwell(ctx) {
			strikes = 0
			continue
		}
		strikes++
		if strikes >= guardStrikes && p.anotherIsWell() {
			g.closed.Store(true)
			g.conn.reset()
			_ = g.conn.net.Close() // Receive fails in any case
			return
		}
	}
}

// probe asks one node whether it is well.
type probe struct {
	node *node
	conn *Conn // It is nil before the first request, and after a failure.
	// pings is true if the user may not use INFO. Each refusal would add to the node's ACL log.
	pings bool
}

// findsUnwell reports whether the node lags, or does not answer. A refusal says nothing: the node
// may have too many clients, and the subscriber notices by itself if the node is down.
func (p *probe) findsUnwell(ctx context.Context) bool {
	limit := p.node.core.opts.DialTimeout
	began := time.Now()
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	v, err := p.ask(ctx)
	if err != nil {
		p.close()
		return time.Since(began) >= limit
	}
	return v.lags
}

func (p *probe) ask(ctx context.Context) (view, error) {
	if p.conn == nil {
		c, v, err := p.node.dial()
		if err == nil {
			p.conn, p.pings = newPinnedConn(c), !v.informs
		}
		return v, err
	}
	if p.pings {
		_, err := p.conn.Do(ctx, "PING")
		if _, answered := errors.AsType[*ServerError](err); answered {
			err = nil
		}
		return view{}, err
	}
	info, err := p.conn.Do(ctx, "INFO", "raft")
	return readView(p.node.addr, info), err
}

func (p *probe) anotherIsWell() bool {
	return slices.ContainsFunc(p.node.core.opts.Addrs, func(addr string) bool {
		if addr == p.node.addr {
			return false
		}
		c, v, err := (&node{core: p.node.core, addr: addr}).dial()
		if err != nil {
			return false
		}
		_ = c.net.Close() // no reply is due
		return !v.lags
	})
}

func (p *probe) close() {
	if p.conn != nil {
		_ = p.conn.Close() // no reply matters any more
		p.conn = nil
	}
}
