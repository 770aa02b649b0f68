package simnet

// This file answers the questions that package rawtcp asks Linux about a socket.

import (
	"errors"
	"slices"
	"time"

	"github.com/raftcask/raftcask/internal/sys/rawtcp"
)

// receiveBytes is how much a computer acknowledges that its program has not read. The rest of
// windowBytes waits at the sender, behind a full window.
const receiveBytes = windowBytes / 2

// A sender probes a full window after a pause, which doubles each time. It sends no keep-alives.
const firstProbePause, longestProbePause = 200 * time.Millisecond, 2 * time.Minute

// received is what has reached the computer of one end, and is not read.
type received struct {
	bytes int
	last  time.Time // the last data arrived then, even if it has been read
	ended bool      // the end of the input has arrived
	full  bool      // more data waits for room
}

func (c *conn) receivedLocked() received {
	r := received{last: c.lastInput}
	for _, s := range c.arriving {
		arrival := c.arrivalOfLocked(s)
		if !reached(arrival) {
			break
		}
		if s.end != nil {
			r.ended = true
			break
		}
		r.bytes, r.last = r.bytes+len(s.data), arrival
		if r.bytes > receiveBytes {
			r.bytes, r.full = receiveBytes, true
			break
		}
	}
	return r
}

// PeerHasClosed serves rawtcp.PeerHasClosed.
func (c *conn) PeerHasClosed() bool {
	c.mu().Lock()
	defer c.mu().Unlock()
	return !c.closed && (c.failed != nil || c.receivedLocked().ended)
}

// SendQueue serves rawtcp.SendQueueOf. Acknowledgements, resets and the answers to keep-alives take
// no time.
func (c *conn) SendQueue() (q rawtcp.SendQueue, open bool) {
	c.mu().Lock()
	defer c.mu().Unlock()
	peer, here, there := c.peer, c.receivedLocked(), received{}
	if peer.failed == nil {
		there = peer.receivedLocked()
	}
	cut := c.link.cuts > 0 || peer.link.cuts > 0
	resets := func(s segment) bool { return errors.Is(s.end, errReset) }
	q.Bytes = peer.unread - there.bytes
	q.Silent = q.Bytes > 0 && (cut || !there.full)
	q.Reset = c.failed != nil || reached(c.brokenLocked()) || slices.ContainsFunc(c.arriving, resets)
	q.InputAge = time.Since(here.last)
	// A socket that was closed in good order still answers keep-alives, like a half-closed one.
	lingers := here.ended && !q.Reset && peer.process.computer.offSince.IsZero()
	switch {
	case cut, peer.closed && !lingers:
		q.Unheard = time.Hour
	case there.full:
		q.Unheard = min(q.InputAge, sinceProbe(time.Since(later(there.last, peer.lastRead))))
	}
	return q, !c.closed
}

// sinceProbe returns the time since the last probe of a window that has been full for a time.
func sinceProbe(full time.Duration) time.Duration {
	for pause := firstProbePause; full >= pause; pause = min(2*pause, longestProbePause) {
		full -= pause
	}
	return full
}
