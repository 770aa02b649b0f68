package resp

// This file tells package redeliver what has become of a connection's replies.

import (
	"errors"
	"io"

	"github.com/raftcask/raftcask/internal/dispatch/redeliver"
	"github.com/raftcask/raftcask/internal/sys/native"
	"github.com/raftcask/raftcask/internal/sys/rawtcp"
)

// progress may be called by any goroutine. The kernel's count includes the overhead of TLS, and
// what was written since the first line. Both only make Acked lower.
func (c *session) progress() redeliver.Progress {
	written := c.out.Written()
	q, open := rawtcp.SendQueueOf(c.conn.transport())
	return redeliver.Progress{Written: written, Acked: written - int64(q.Bytes), Silent: q.Silent, Reset: q.Reset, Closed: !open}
}

// endDeliveries is called before the socket is closed, with the error that has ended the session.
func (c *session) endDeliveries(err error) {
	end := redeliver.Failed
	switch {
	case c.saidQuit:
		end = redeliver.Quit
	case errors.Is(err, native.ErrReset):
		end = redeliver.Reset
	case c.dropped && !c.srv.closed():
	case err == nil, errors.Is(err, io.EOF), c.failed != nil:
		end = redeliver.Closed
	}
	c.deliveries.Close(c.srv.ctx, end)
}
