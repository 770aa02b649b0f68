package resp

// A client whose node is frozen or cut off times out, and goes on through another node. If the first
// node ran the client's last write afterwards, it would undo later ones: a job that has finished would
// be "started" again. So two checks drop such writes:
//
//   - A node that has just thawed looks whether the client has closed its side. At other times it must
//     not, because netcat closes its side at once.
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

	// heardTime is how long a packet shows that a client is there. It is more than the interval of
	// probingKeepAlive.
	heardTime = 1500 * time.Millisecond
	// probeTime is the longest wait for the answer to a keep-alive. A later one counts for the next try.
	probeTime = 200 * time.Millisecond
)

// probingKeepAlive makes the kernel probe an idle connection at once. It gives a silent machine as long
// as keepAlive does.
var probingKeepAlive = net.KeepAliveConfig{Enable: true, Idle: time.Second, Interval: time.Second, Count: 119}

// freezeWatch finds out that the process has stood still.
type freezeWatch struct {
	started time.Time
	// Both count from started.
	ticked, thawEnds atomic.Int64
}

// begin comes before the first tick. A slow start is no freeze.
func (w *freezeWatch) begin() { w.ticked.Store(int64(time.Since(w.started))) }

// tick must be called once a second.
func (w *freezeWatch) tick() {
	now := time.Since(w.started)
	if now-time.Duration(w.ticked.Load()) >= frozenTime {
		w.thawEnds.Store(int64(now + thawTime))
	}
	w.ticked.Store(int64(now))
}

// thawing is true from the end of a freeze on, also before the next tick.
func (w *freezeWatch) thawing() bool {
	now := time.Since(w.started)
	return now-time.Duration(w.ticked.Load()) >= frozenTime || now < time.Duration(w.thawEnds.Load())
}

// leftInFreeze implements dispatch.Origin.LeftInFreeze.
func (c *session) leftInFreeze() bool {
	if !c.srv.freezes.thawing() {
		return false
	}
	left := rawtcp.PeerHasClosed(c.conn.transport())
	c.quit = c.quit || left
	return left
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
