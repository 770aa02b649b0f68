package resp

import (
	"errors"
	"os"
	"time"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/sys/rawtcp"
)

const (
	// leaveTime is how long a server that closes waits for a client that it has just served.
	leaveTime = 250 * time.Millisecond
	// drainTime is how long a server that closes reads the rest of a pipeline or a transaction.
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
// connect again when a connection is closed, but many programs exit after an error reply. A close
// that crosses a command fails that command. So a busy client gets the close together with a reply,
// and its pool notices it before the next command.
//
// The Go SDK may have sent its next command already, and without an answer it could not know whether
// that was executed. So it always gets the farewell.
func (c *session) leave() error {
	defer c.setLeaveBy()
	if c.wantsFarewell {
		c.out.Reply(&farewell, c.proto)
		return nil
	}
	connected, err := c.finishExchange()
	if c.silentInReserve() && !c.quit {
		c.turnAway()
		c.finishBatch()
	}
	if connected && err == nil {
		return c.closeWithReplies()
	}
	return err
}

// finishExchange answers commands until the client can go on with a new connection, unless that
// takes too long. It leaves the last replies unflushed, and reports whether the client is still
// connected.
func (c *session) finishExchange() (connected bool, err error) {
	end := time.Now().Add(max(drainTime, c.srv.leaveTime))
	for first := true; !c.quit && c.failed == nil && time.Now().Before(end); first = false {
		wait := c.nextCommandTime(first)
		if wait > 0 { // the client may need the replies so far
			if err := c.out.Flush(); err != nil {
				return false, err
			}
		}
		wait = min(max(wait, restTime), time.Until(end))
		if c.parser.Midway() { // some libraries send a whole pipeline again if a reply is missing
			wait = time.Until(end)
		}
		if err := c.conn.SetReadDeadline(time.Now().Add(wait)); err != nil {
			return false, err
		}
		n, err := c.conn.Read(c.parser.Space())
		if n == 0 {
			return errors.Is(err, os.ErrDeadlineExceeded), nil
		}
		c.take(n)
		c.lastActive.Store(time.Now().UnixMilli())
	}
	return !c.saidQuit, nil
}

// nextCommandTime returns how long a session that leaves waits for the client to send a further
// command. first says that the session has no reply yet with which to send the close.
func (c *session) nextCommandTime(first bool) time.Duration {
	last := c.lastSpec.Load()
	switch {
	case !c.srv.closed(): // the client has been idle for too long
		return 0
	case c.listener.Subscribed(), c.listener.Follows(), c.monitor != nil: // it gets no more messages here
		return 0
	case c.tx.open, c.tx.watches(): // a new connection could not finish the transaction
		return max(drainTime, c.srv.leaveTime) - c.idleFor()
	case first:
		return c.srv.leaveTime - c.idleFor()
	case last != nil && last.Class == command.Connection && last.Name != "exec":
		// After AUTH, SELECT or PING, a pool hands the connection out without another check.
		return c.srv.leaveTime - c.idleFor()
	}
	return 0
}

// closeWithReplies sends the last replies and the end of the stream in one packet, or else at once.
// The client could send its next command between the two.
func (c *session) closeWithReplies() error {
	if uncork, ok := rawtcp.Cork(c.conn.Conn); ok {
		defer uncork() // the end of TLS does not close the socket
	}
	if err := c.out.Finish(); err != nil {
		return err
	}
	if half, ok := c.conn.Conn.(interface{ CloseWrite() error }); ok {
		_ = half.CloseWrite() // the connection is closed in any case
	}
	return nil
}

// idleFor returns the time since the client's last command was answered.
func (c *session) idleFor() time.Duration {
	return max(time.Since(time.UnixMilli(c.lastActive.Load())), 0) // the clock may have been set back
}

// setLeaveBy sets until when the session waits for a client that it has just served. A connection
// that is closed with unread input is reset, and the client may lose its last replies.
func (c *session) setLeaveBy() {
	c.leaveBy = time.Now().Add(max(c.srv.leaveTime-c.idleFor(), c.srv.leaveTime/10))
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
	case c.client.FailFast: // it can try another node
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
