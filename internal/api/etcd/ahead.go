package etcd

// A client takes about as long to decode a page of a list as the node takes to read it, and neither
// would work while the other does. So from the third page on, the node reads each one ahead.
//
// Only the keys come from that read. The client's request still runs a command, which checks the
// user's rights and the compaction, and finds the revision for the header. If anything goes wrong
// with a page that is read ahead, the request reads it again.

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/raftcask/raftcask/internal/data/mvcc"
	"github.com/raftcask/raftcask/internal/dispatch"
)

const (
	// aheadTime is how long a page waits for its request.
	aheadTime = time.Second
	// aheadBytes limits such a page.
	aheadBytes = 16 << 20
)

// ahead is a page that is read before a client asks for it. It counts as memory of the connection.
type ahead struct {
	query mvcc.Query
	// claimed is set once, by a request or by discard. That one owns the page.
	claimed atomic.Bool
	cancel  context.CancelFunc // ends the read, and the wait for a request
	page    chan *listing      // gets one value, which is nil if the read has failed
}

// mayReadAhead reports whether a page that nobody has asked for may grow. It must leave three
// quarters of --client-memory free. If others need more than that, the page is discarded.
func (c *call) mayReadAhead(have, more int) bool {
	memory := &c.conn.owner.Memory
	return have+more <= aheadBytes && !memory.Closed() && memory.Left()-int64(more) >= memory.Limit()/4*3
}

// readAhead begins to read a range as the caller's user. It returns nil if the port is closed.
func (c *call) readAhead(r mvcc.Request) *ahead {
	ctx, cancel := context.WithCancel(c.server.ctx)
	a := &ahead{query: r.Query, cancel: cancel, page: make(chan *listing, 1)}
	reader := &call{server: c.server, conn: c.conn, ctx: ctx, login: c.login, needsLeader: true, takesTurns: true, readsAhead: true}
	var page *listing
	reader.method = &method{name: c.method.name, serve: func(c *call) (err error) {
		page, err = c.readList(c.modeOf(true), &r) // a revision is the same on every node
		return err
	}}
	started := c.server.start(func() {
		_ = reader.run() // the request then meets the error itself
		a.page <- page
	})
	if !started {
		cancel()
		return nil
	}
	expiry := time.AfterFunc(aheadTime, a.discard)
	context.AfterFunc(ctx, func() { expiry.Stop(); a.discard() })
	return a
}

// takeAhead returns the answer to a range, if a has it. Otherwise it returns nil. a may be nil.
func (c *call) takeAhead(mode dispatch.Mode, r *mvcc.Request, a *ahead) (*listing, error) {
	if a == nil || a.query != r.Query || a.claimed.Load() {
		return nil, nil //nolint:nilnil // there is no page
	}
	noKeys := *r
	noKeys.Query = mvcc.Query{CountOnly: true, Uncounted: true}
	checked, err := c.do(mode, &noKeys)
	c.release()
	if err != nil || a.claimed.Swap(true) {
		return nil, err
	}
	defer a.cancel()
	stop := context.AfterFunc(c.ctx, a.cancel)
	defer stop()
	l := <-a.page
	if l != nil {
		l.result.Revision = checked.Revision
	}
	return l, nil
}

// discard frees the page, unless a request has claimed it. It does not wait for a read that still
// runs. a may be nil.
func (a *ahead) discard() {
	if a == nil || a.claimed.Swap(true) {
		return
	}
	a.cancel()
	free := func() {
		if l := <-a.page; l != nil {
			l.encoded.free()
		}
	}
	if len(a.page) > 0 {
		free()
	} else {
		go free()
	}
}
