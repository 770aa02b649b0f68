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

// leave ends the connection when the server closes, or when the client has been idle for too long.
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
	err := c.finishPipeline()
	if c.silentInReserve() && !c.quit {
		c.turnAway()
		c.finishBatch()
	}
	return err
}

// finishPipeline reads to the end of a pipeline that has begun, unless that takes too long. Some
// libraries send a whole pipeline again if a reply is missing.
func (c *session) finishPipeline() error {
	end := time.Now().Add(drainTime)
	for !c.quit && c.failed == nil && time.Now().Before(end) {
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

// dropInsteadOf drops the connection if the client is better off without this reply. The caller
// must not send the reply if c.dropped is set afterwards.
func (c *session) dropInsteadOf(r *command.Reply) {
	if r.IsErr() && !c.dropped && c.prefersCloseTo(r) {
		c.drop()
	}
}

// prefersCloseTo reports whether a closed connection serves the client better than an error reply.
func (c *session) prefersCloseTo(r *command.Reply) bool {
	refused := command.IsNotApplied(r)
	switch {
	case c.client.Quick: // it can try another node
		return false
	case refused && (c.srv.closed() || c.client.Removed()): // only a new connection cures this
		return true
	case refused && c.client.Void(): // the login has ended, and a new connection logs in again
		return c.client.LeaderWait() > 0
	case r.Outcome() == command.OutcomeUnknown && c.srv.closed(): // no reply means the same
		return c.client.LeaderWait() > 0
	}
	return false
}

// drop ends the connection after the replies that are rendered already. No later command runs.
func (c *session) drop() {
	c.quit, c.dropped = true, true
	c.leaveBy = time.Now().Add(c.srv.leaveTime)
}
