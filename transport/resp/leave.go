package resp

import (
	"time"

	"github.com/raftcask/raftcask/command"
)

const (
	// leaveTime is how long a server that closes waits for a client that it has just served.
	leaveTime = 250 * time.Millisecond
	// drainTime is how long a server that closes reads the rest of a pipeline.
	drainTime = 2 * time.Second
)

// past is a deadline that has passed. It ends a read that waits.
var past = time.Unix(1, 0)

// farewell is the last answer of a server that closes. The server does not execute the command that
// gets this answer, or any later command on the connection.
var farewell = command.Farewell()

// leave ends the connection when the server closes.
//
// A plain client gets the replies to all that has arrived, as from a Redis that stops. Libraries
// connect again when a connection is closed, but many programs exit after an error reply.
//
// The Go SDK may have sent its next command already, and without an answer it could not know whether
// that was executed. So it always gets the farewell.
func (c *session) leave() error {
	defer c.setLeaveBy()
	if c.wantsFarewell {
		c.out.Reply(&farewell, c.proto)
		return nil
	}
	// Some libraries send a whole pipeline again if a reply is missing. So the session reads to the
	// end of a pipeline that has begun, unless that takes too long.
	for end := time.Now().Add(drainTime); !c.quit && c.failed == nil && time.Now().Before(end); {
		deadline := time.Now().Add(restTime)
		if c.parser.Midway() {
			deadline = end
		}
		if err := c.conn.SetReadDeadline(deadline); err != nil {
			return err
		}
		n, _ := c.conn.Read(c.parser.Space())
		if n == 0 {
			break // the client is idle, or it has gone
		}
		c.take(n)
	}
	return nil
}

// setLeaveBy sets until when the session waits for a client that it has just served. A connection
// that is closed with unread input is reset, and the client may lose its last replies.
func (c *session) setLeaveBy() {
	idle := max(time.Since(time.UnixMilli(c.lastActive.Load())), 0) // the clock may have been set back
	c.leaveBy = time.Now().Add(max(c.srv.leaveTime-idle, c.srv.leaveTime/10))
}

// drops reports whether a reply must not be sent. A plain client gets a closed connection in place
// of a refusal that only a new connection can cure: the server closes, or the login has ended. It
// also gets one in place of UNKNOWN from a server that closes, because no reply means the same.
func (c *session) drops(r *command.Reply) bool {
	switch {
	case !r.IsErr() || c.dropped || c.client.Quick:
	case command.IsNotApplied(r) && (c.srv.closed() || c.client.Void() && c.client.LeaderWait() > 0),
		r.Outcome() == command.OutcomeUnknown && c.srv.closed() && c.client.LeaderWait() > 0:
		c.drop()
	}
	return c.dropped
}

// drop ends the connection after the replies that are rendered already. No later command runs.
func (c *session) drop() {
	c.quit, c.dropped = true, true
	c.leaveBy = time.Now().Add(c.srv.leaveTime)
}
