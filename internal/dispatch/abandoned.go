package dispatch

// A client whose node is frozen or cut off times out, and goes on through another node. If the
// first node ran the client's last write afterwards, it would undo later ones: a job that has
// finished would be "started" again. So one rule holds on all ports:
//
//	A write that has had to wait is refused if its client has closed its side of the connection.
//
// The close alone is no evidence, because netcat closes its side at once. Such a client still reads,
// so the connection stays open, and each command gets its reply. An attempt that a leader has taken
// runs to its end.
//
// The write may have waited in the dispatcher, or in the socket of a frozen process. And the close
// may be lost in the same partition that has cut the node off, so after a long wait the client's
// machine must answer a keep-alive.

import (
	"context"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/sys/rawtcp"
	"github.com/raftcask/raftcask/internal/sys/wait"
)

const (
	// graceTime is how long a write may wait although its client has closed its side. netcat must not
	// lose its writes to each transfer of the leadership.
	graceTime = 100 * time.Millisecond
	// shortestTimeout is the time after which a client may have given a command up.
	shortestTimeout = 2 * time.Second

	// cancelTime is how long a front end gets after a freeze to read what has arrived meanwhile. A
	// client of gRPC cancels a call with a message, and keeps its connection.
	cancelTime = 100 * time.Millisecond
	// thawSlack allows for the kernel's coarse clock.
	thawSlack = 20 * time.Millisecond

	// heardTime is how long a packet shows that a client is there. It is more than the interval of
	// probingKeepAlive.
	heardTime = 1500 * time.Millisecond
	// probeTime is the longest wait for the answer to a keep-alive. A later one counts for the next
	// try.
	probeTime = 200 * time.Millisecond
)

// probingKeepAlive makes the kernel probe an idle connection at once. It gives a silent machine two
// minutes, as the ports do.
var probingKeepAlive = net.KeepAliveConfig{Enable: true, Idle: time.Second, Interval: time.Second, Count: 119}

// presence is what the dispatcher knows about whether a client still waits for its replies.
type presence struct {
	inputEnded atomic.Bool
	abandoned  atomic.Bool
	cancel     context.CancelCauseFunc // ends Client.ctx

	mu      sync.Mutex
	overdue bool // a command waits, and the end of the input abandons it; guarded by mu
}

// InputEnded says that the client has closed its side of the connection, or has broken it. The front
// end must go on to send the replies. Any goroutine may call it, at any time.
func (c *Client) InputEnded() {
	p := &c.presence
	p.mu.Lock()
	defer p.mu.Unlock()
	p.inputEnded.Store(true)
	if p.overdue {
		c.abandon()
	}
}

// abandon ends the waits of the client's commands, and refuses all later ones.
func (c *Client) abandon() {
	c.presence.abandoned.Store(true)
	c.presence.cancel(wait.ErrAbandoned)
}

func (c *Client) isAbandoned() bool { return c.presence.abandoned.Load() }

// watchClient abandons the client's commands if its input ends before stop is called.
func (c *Client) watchClient() (stop func()) { return c.watchAfter(0) }

// watchAfterGrace is watchClient for a command that may wait for graceTime in any case.
func (c *Client) watchAfterGrace() (stop func()) {
	return c.watchAfter(graceTime - time.Since(c.began))
}

func (c *Client) watchAfter(grace time.Duration) (stop func()) {
	if c.watched { // the backend calls it too, also during a hold
		return func() {}
	}
	c.watched = true
	c.beginWait()
	stopReading := func() {}
	if c.from.Watch != nil {
		stopReading = c.from.Watch()
	}
	p, stopped := &c.presence, false
	timer := time.AfterFunc(grace, func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.overdue = !stopped
		if p.overdue && p.inputEnded.Load() {
			c.abandon()
		}
	})
	return func() {
		timer.Stop()
		p.mu.Lock()
		p.overdue, stopped = false, true
		p.mu.Unlock()
		stopReading()
		c.watched = false
	}
}

// changesState reports whether calls may change data, users, settings or nodes.
func changesState(calls []command.Call) bool {
	return slices.ContainsFunc(calls, func(call command.Call) bool {
		return call.Spec.Class == command.Write || call.Spec.Is(command.Audited)
	})
}

// keepsWrite applies the rule before each attempt of a write. It asks the socket only after a wait
// or a freeze. If it returns false, the write must be refused with errGone.
func (c *Client) keepsWrite() bool {
	if c.Socket == nil {
		return true
	}
	waited := time.Since(c.began)
	if waited >= graceTime && c.hasClosed() {
		c.abandon()
		return false
	}
	since, thawed := c.d.freezes.sinceThaw(c.began.Add(waited))
	if !thawed {
		return true
	}
	if q, _ := rawtcp.SendQueueOf(c.Socket); q.InputAge+thawSlack >= since && c.hasClosed() { // later input is spared
		c.d.limitedLog.Warn("the node has stood still, and refuses a write whose client has closed its side meanwhile", "client", c.from.Addr)
		c.abandon()
		return false
	}
	return since >= cancelTime || wait.For(c.ctx, cancelTime-since)
}

func (c *Client) hasClosed() bool {
	return c.presence.inputEnded.Load() || rawtcp.PeerHasClosed(c.Socket)
}

// mayHaveGivenUp reports whether a write must go on waiting, because its client may have left
// unnoticed, and may have sent later ones to another node.
func (c *Client) mayHaveGivenUp() bool {
	if c.Socket == nil || c.budget.Spent() < shortestTimeout {
		return false
	}
	if c.isSilent() {
		rawtcp.SetKeepAlive(c.Socket, probingKeepAlive)
	}
	for deadline := time.Now().Add(probeTime); c.isSilent(); {
		goesOn := time.Now().Before(deadline) && wait.For(c.ctx, probeTime/40)
		if !goesOn {
			return true
		}
	}
	usual := net.KeepAliveConfig{Enable: true}
	if c.from.KeepAlive != nil {
		usual = c.from.KeepAlive()
	}
	rawtcp.SetKeepAlive(c.Socket, usual)
	return false
}

// isSilent reports whether the client's machine has not been heard lately, although the kernel can
// ask it. While replies wait behind a full window, the kernel sends no keep-alive.
func (c *Client) isSilent() bool {
	q, _ := rawtcp.SendQueueOf(c.Socket)
	windowIsFull := q.Bytes > 0 && !q.Silent
	return q.Unheard >= heardTime && !windowIsFull
}
