package resp

// A client whose node is frozen or cut off times out, and goes on through another node. If the
// first node ran the client's last write afterwards, it would undo later ones: a job that has
// finished would be "started" again. So two checks drop such writes:
//
//   - A node that has just thawed looks whether the client has closed its side. At other times it
//     must not, because netcat closes its side at once.
//   - Before a node repeats a write that it has held for long, the client's machine must answer a
//     keep-alive. A close may have been lost in the same partition that has cut the node off.

import (
	"net"
	"sync/atomic"
	"time"

	"github.com/raftcask/raftcask/internal/sys/rawtcp"
	"github.com/raftcask/raftcask/internal/sys/wait"
)

const (
	// frozenTime is the gap between two ticks, a second apart, that counts as a freeze.
	frozenTime = 2 * time.Second
	// thawTime is how long a node may need to find the leader, and to read its sockets.
	thawTime = 3 * time.Second
	// thawSlack allows for the kernel's coarse clock.
	thawSlack = 20 * time.Millisecond

	// heardTime is how long a packet shows that a client is there. It is more than the interval of
	// probingKeepAlive.
	heardTime = 1500 * time.Millisecond
	// probeTime is the longest wait for the answer to a keep-alive. A later one counts for the next
	// try.
	probeTime = 200 * time.Millisecond
)

// probingKeepAlive makes the kernel probe an idle connection at once. It gives a silent machine as
// long as keepAlive does.
var probingKeepAlive = net.KeepAliveConfig{Enable: true, Idle: time.Second, Interval: time.Second, Count: 119}

// freezeWatch finds out that the process has stood still.
type freezeWatch struct {
	started time.Time
	// Both count from started. thawed is 0 before the first freeze.
	ticked, thawed atomic.Int64
}

// begin comes before the first tick. A slow start is no freeze.
func (w *freezeWatch) begin() { w.ticked.Store(int64(time.Since(w.started))) }

// tick must be called once a second.
func (w *freezeWatch) tick() {
	now := time.Since(w.started)
	if now-time.Duration(w.ticked.Load()) >= frozenTime {
		w.thawed.Store(int64(now))
	}
	w.ticked.Store(int64(now))
}

// sinceThaw returns false unless a freeze has just ended. It does not need the next tick for that.
func (w *freezeWatch) sinceThaw() (since time.Duration, recent bool) {
	now := time.Since(w.started)
	if now-time.Duration(w.ticked.Load()) >= frozenTime {
		return 0, true
	}
	thawed := time.Duration(w.thawed.Load())
	return now - thawed, thawed != 0 && now-thawed < thawTime
}

// leftInFreeze implements dispatch.Origin.LeftInFreeze. It spares input that came after the thaw.
func (c *session) leftInFreeze() bool {
	since, recent := c.srv.freezes.sinceThaw()
	if !recent || c.srv.closed() || !rawtcp.PeerHasClosed(c.conn.transport()) { // a closed server does not tick
		return false
	}
	if q, _ := rawtcp.SendQueueOf(c.conn.transport()); q.InputAge+thawSlack < since {
		return false
	}
	c.srv.limitedLog.Warn("the node has stood still, and drops a write whose client has left meanwhile", "client", c.conn.RemoteAddr())
	c.quit = true
	return true
}

// isReachable implements dispatch.Origin.Reachable.
func (c *session) isReachable() bool {
	heard := func() bool {
		q, _ := rawtcp.SendQueueOf(c.conn.transport())
		return q.Unheard < heardTime
	}
	if !heard() {
		rawtcp.SetKeepAlive(c.conn.Conn, probingKeepAlive)
	}
	for deadline := time.Now().Add(probeTime); !heard(); {
		goesOn := time.Now().Before(deadline) && wait.For(c.client.Context(), probeTime/40)
		if !goesOn {
			return false
		}
	}
	usual := keepAlive
	if c.hasWorkerKeepAlive {
		usual = workerKeepAlive
	}
	rawtcp.SetKeepAlive(c.conn.Conn, usual)
	return true
}
