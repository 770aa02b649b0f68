package client

// A watch must miss no change when its node fails. So its position is a cursor that the client
// keeps and that any node understands. A poll moves the cursor only when it returns the events.
//
// Each poll sends CHANGES on the watch's own connection. After a failure it tries the other nodes,
// also if the cursor is too old, because another node may have a longer log. Between two polls, a
// watch also leaves a node that lags (topology_watches.go).

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"
)

const (
	// mostEvents is the highest COUNT of CHANGES and RANGE.
	mostEvents = 10_000
	// longestBlock is how long a node may keep a watch waiting. A node that hangs is noticed after
	// Options.AttemptTimeout, which must be longer.
	longestBlock = 2 * time.Second
	// briefBlock is that time while a listing waits for a node that is a little behind.
	briefBlock = 10 * time.Millisecond
)

// watch is the state of one Watch or List. It belongs to one goroutine.
type watch struct {
	client             *Client
	keys, prefixes     []string
	existing, noValues bool
	cursor             Cursor // If it is empty, the watch begins now.
	brief              bool   // A poll blocks only for briefBlock.
	atLeader           bool   // It prefers the leader to all other nodes.

	conn      *conn            // It serves this watch alone, and may be nil.
	failed    map[string]error // It says why each node has failed since the last answer or round.
	answered  bool             // A node has answered, so the watch no longer gives up.
	lasts     bool             // It is a Watch, which outlasts outages once the Client has met a node.
	hadEvents bool             // The last poll has returned events.
}

// poll returns the next events, and moves the cursor. It asks the nodes in turn.
func (w *watch) poll(ctx context.Context, block bool) ([]Event, error) {
	if w.conn != nil && w.client.nodes.hasBetterNode(w.conn.node, w.atLeader, w.hadEvents) {
		w.leave()
	}
	r := w.request(block)
	began := time.Now()
	observer := w.client.core.begin(ctx, []request{r})
	var e effort
	last := outcome{err: errHungUp}
	for over := false; !over; e.attempts++ {
		o := w.client.operate(ctx)
		switch _, limited := ctx.Deadline(); {
		case limited:
		case w.persists():
			o.deadline = time.Now().Add(time.Hour) // the connection notices a node that hangs
			o.expired = nil
		default:
			o.deadline = began.Add(w.client.opts.Timeout)
		}
		e.ended = o.again(e.attempts)
		if e.ended == nil {
			now := w.try(&o, r, &e)
			now.follow(&last, false)
			last = now
		}
		o.end()
		final := e.ended != nil || last.fate == answered || last.fate == refused
		over = final || (!w.persists() && w.client.nodes.useless())
	}
	e.elapsed = time.Since(began)
	events, err := w.conclude(&r, &last, &e)
	w.client.core.end(observer, &e, err)
	return events, err
}

// persists reports whether the watch outlasts an outage.
func (w *watch) persists() bool { return w.outlasts() && !w.brief }

func (w *watch) outlasts() bool { return w.answered || (w.lasts && w.client.nodes.hasMet()) }

func (w *watch) request(block bool) request {
	r := newRequest("CHANGES")
	for _, prefix := range w.prefixes {
		r.args = append(r.args, "PREFIX", prefix)
	}
	for _, key := range w.keys {
		r.args = append(r.args, "KEY", key)
	}
	r.args = append(r.args, "COUNT", strconv.Itoa(mostEvents))
	if w.cursor != "" {
		r.args = append(r.args, "AFTER", string(w.cursor))
	}
	if w.noValues {
		r.args = append(r.args, "NOVALUES")
	}
	if wait := min(longestBlock, w.client.opts.AttemptTimeout*2/3); block {
		if w.brief {
			wait = briefBlock
		}
		r.args = append(r.args, "BLOCK", strconv.FormatInt(max(wait.Milliseconds(), 1), 10))
	}
	return r
}

// try asks one node. If that node cannot serve the watch, the next try asks another one.
func (w *watch) try(o *operation, r request, e *effort) outcome {
	t := w.client.nodes
	if w.conn == nil {
		n, err := w.pickNode(o)
		if err == nil {
			w.conn, err = t.connectionFor(o, n)
			if err != nil {
				err = n.because(err)
				w.failed[n.addr] = err
				if o.over() == nil {
					t.shun(n)
				}
			}
		}
		if login, ok := errors.AsType[loginError](err); ok && n == nil {
			return outcome{fate: refused, err: login.errorReply}
		}
		clusterReplaced := errors.Is(err, ErrOtherCluster) && n == nil && w.outlasts()
		if errors.Is(err, ErrTooOld) || clusterReplaced {
			return outcome{fate: refused, err: err}
		}
		if err != nil {
			return outcome{fate: notApplied, err: err}
		}
	}
	n := w.conn.node
	got := make([]outcome, 1)
	e.node = n.addr
	err := o.exchange(w.conn, []request{r}, got, limits{})
	t.report(n, got)
	if got[0].fate == refused && code(got[0].err.Error()) == "TOOOLD" { // another node may have a longer log
		got[0] = outcome{fate: notApplied, err: fmt.Errorf("%w: %w", ErrTooOld, n.because(got[0].err))}
	}
	if got[0].fate == answered || got[0].fate == refused {
		clear(w.failed)
		return got[0]
	}
	w.failed[n.addr] = got[0].err
	// A broken connection or an old cursor says nothing against the node, and has cost no time.
	_, declined := errors.AsType[errorReply](got[0].err)
	if o.overdue > 0 || (declined && !errors.Is(got[0].err, ErrTooOld)) {
		t.shun(n)
	}
	t.keep(w.conn, err == nil)
	w.conn = nil
	return got[0]
}

// pickNode returns a node that has not failed this watch, and if possible one that is well. After
// all have failed, they get another turn, unless one of them has said that the cursor is too old.
func (w *watch) pickNode(o *operation) (*node, error) {
	t := w.client.nodes
	if w.failed == nil {
		w.failed = map[string]error{}
	}
	c, err := t.pick(o, way{lane: readLane, anyone: !w.atLeader})
	if err != nil {
		return nil, err
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if n := t.leaderForLocksLocked(); w.atLeader && n != nil && w.failed[n.addr] == nil {
		return n, nil
	}
	now, hasFailed := time.Now(), w.failed[c.node.addr] != nil
	if !hasFailed && c.node.isWell(now) {
		return c.node, nil
	}
	if n := t.wellNodeLocked(w.failed, now); n != nil {
		return n, nil
	}
	if !hasFailed {
		return c.node, nil
	}
	if i := slices.IndexFunc(t.order, func(addr string) bool { return w.failed[addr] == nil }); i >= 0 {
		return t.nodes[t.order[i]], nil
	}
	defer clear(w.failed)
	for _, err := range w.failed {
		if errors.Is(err, ErrTooOld) {
			return nil, err
		}
	}
	return c.node, nil
}

// connectionFor returns a connection for one caller. Watches last long, so unlike lend it does not
// count towards Options.PoolSize.
func (t *topology) connectionFor(o *operation, n *node) (*conn, error) {
	for {
		c := t.takeIdle(n)
		if c != nil {
			return c, nil
		}
		if err := t.dialFor(o, n); err != nil {
			return nil, err
		}
	}
}

// leave gives the connection back, unless enough are idle.
func (w *watch) leave() {
	if w.conn == nil {
		return
	}
	t := w.client.nodes
	t.mu.Lock()
	room := len(w.conn.node.idle) < w.client.opts.PoolSize
	t.mu.Unlock()
	t.keep(w.conn, room)
	w.conn = nil
}

// pause waits between two tries of a listing. It returns an error if the watch is over.
func (w *watch) pause(ctx context.Context) error {
	o := w.client.operate(ctx)
	defer o.end()
	return o.pause(longestPause, nil)
}

// conclude turns the last outcome of a poll into its result.
func (w *watch) conclude(r *request, last *outcome, e *effort) ([]Event, error) {
	switch {
	case last.fate == refused && (errors.Is(last.err, ErrTooOld) || errors.Is(last.err, ErrOtherCluster)):
		return nil, last.err
	case e.ended != nil && w.persists():
		return nil, e.ended
	}
	result := conclude(r, last, e)
	if result.Err != nil {
		return nil, result.Err
	}
	cursor, events, ok := parseChanges(result.Value)
	if !ok {
		return nil, fmt.Errorf("client: unexpected answer to CHANGES: %.100v", result.Value)
	}
	w.cursor = cursor
	w.answered = true
	w.hadEvents = len(events) > 0
	return events, nil
}

func parseChanges(answer any) (cursor Cursor, events []Event, ok bool) {
	parts, _ := answer.([]any)
	if len(parts) != 2 {
		return "", nil, false
	}
	text, _ := parts[0].([]byte)
	rows, ok := parts[1].([]any)
	events = slices.Grow(events, len(rows))
	for _, row := range rows {
		fields, _ := row.([]any)
		if len(fields) != 4 {
			return "", nil, false
		}
		kind, hasKind := fields[0].([]byte)
		key, hasKey := fields[1].([]byte)
		if !hasKind || !hasKey {
			return "", nil, false
		}
		value, _ := fields[2].([]byte)
		revision, _ := fields[3].(int64)
		events = append(events, Event{EventKind(kind), string(key), value, revision})
	}
	return Cursor(text), events, ok && len(text) > 0
}
