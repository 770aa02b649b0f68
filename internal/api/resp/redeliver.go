package resp

// This file tells package redeliver what has become of a connection's replies.

import (
	"crypto/tls"
	"errors"
	"io"
	"net"
	"os"
	"time"

	"github.com/raftcask/raftcask/internal/dispatch/redeliver"
	"github.com/raftcask/raftcask/internal/sys/native"
	"github.com/raftcask/raftcask/internal/sys/rawtcp"
)

// halfCloseTime: a client that closes its side later than this after its last command has timed out.
const halfCloseTime = 250 * time.Millisecond

// oneShotTime is how long a tool like netcat needs to connect, log in, and get its job.
const oneShotTime = time.Second

// lastWriteTime is how long a write that does not block may take on a busy machine.
const lastWriteTime = time.Second

// socketCloseTime is how long a client may take to close its socket after the end of TLS.
const socketCloseTime = 500 * time.Millisecond

// workerKeepAlive gives a silent machine as long as keepAlive does. But it finds the connections that
// a machine has forgotten before a job returns, so that the job need not try them one by one.
var workerKeepAlive = net.KeepAliveConfig{Enable: true, Idle: 4 * time.Second, Interval: 4 * time.Second, Count: 29}

// watchWorker is called before each command that may wait.
func (c *session) watchWorker() {
	if c.deliveries != nil && !c.hasWorkerKeepAlive {
		c.hasWorkerKeepAlive = true
		rawtcp.SetKeepAlive(c.conn.Conn, workerKeepAlive)
	}
}

// checkWorker is called before replies are rendered. If one has a job, checkWorker finds out whether
// the client is still there.
func (c *session) checkWorker() {
	if !c.deliveries.HasUnrendered() {
		return
	}
	c.inlet.Taken()
	c.noteInputEnd(c.conn.inputEnd())
	if c.deliveries.NeedsProbe() {
		c.out.AfterFirstByte = c.awaitProbe
	}
}

func (c *session) awaitProbe() {
	c.inlet.Taken()
	c.deliveries.AwaitProbe(c.srv.ctx, c.out.Rendered())
	c.noteInputEnd(c.conn.inputEnd())
}

// noteInputEnd takes the error with which the client's input has ended, or nil.
func (c *session) noteInputEnd(err error) {
	if err == nil || c.deliveries == nil {
		return
	}
	prompt := errors.Is(err, io.EOF) && c.isOneShot()
	if prompt && c.saidQuit { // the client waits for the node to close
		return
	}
	c.out.AwaitWrite(lastWriteTime)
	_, secure := c.conn.Conn.(*tls.Conn) // after the end of TLS, nobody may read a socket that is open
	c.deliveries.InputEnded(prompt && !secure)
}

// isOneShot reports whether the client has only just connected and sent its commands, so that it
// cannot have timed out. The time of reading does not show that, because this node or the network may
// have stood still. Only the kernel knows how long a new connection has waited to be accepted.
func (c *session) isOneShot() bool {
	if time.Since(c.created) >= oneShotTime {
		return false
	}
	q, _ := rawtcp.SendQueueOf(c.conn.transport())
	return max(q.InputAge, time.Since(time.UnixMilli(c.lastActive.Load()))) < halfCloseTime
}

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
	if secure, ok := c.conn.Conn.(*tls.Conn); ok && end == redeliver.Closed {
		c.deliveries.SessionEnded(func() bool {
			err := c.awaitSocketEnd(secure)
			if errors.Is(err, native.ErrReset) {
				end = redeliver.Reset
			}
			return errors.Is(err, os.ErrDeadlineExceeded)
		})
	}
	c.deliveries.Close(c.srv.ctx, end)
}

// awaitSocketEnd returns nil unless the client has ended its TLS session. Then it returns how the
// socket below ends, or os.ErrDeadlineExceeded if that stays open.
func (c *session) awaitSocketEnd(secure *tls.Conn) error {
	if err := c.conn.inputEnd(); !errors.Is(err, io.EOF) {
		return err
	}
	socket := secure.NetConn()
	await := func() error {
		_ = socket.SetReadDeadline(time.Now().Add(socketCloseTime)) // if this fails, so does the read
		_, err := socket.Read(make([]byte, 1))
		return err
	}
	if err := await(); !errors.Is(err, os.ErrDeadlineExceeded) {
		return err
	}
	// Some clients, such as Python's asyncio, wait for the node's end of the session. Those that
	// have closed would answer it with a reset, so it is sent only now.
	_ = secure.CloseWrite() // if this fails, so does the read
	return await()
}
