package dispatch

// This file has what changes once a node has had no leader for longer than an election takes.

import (
	"time"

	"github.com/raftcask/raftcask/internal/sys/wait"
)

// outage reports whether the node is out of touch, and when a leader has last answered it.
func (d *Dispatcher) outage() (since time.Time, lasts bool) {
	if d.cfg.OutOfTouch == nil || d.cfg.LeaderSeen == nil || !d.cfg.OutOfTouch() {
		return time.Time{}, false
	}
	return d.cfg.LeaderSeen(), true
}

// outageHoldTime returns how much of their budget Client.OutageWait leaves the commands for a hold.
// It is not positive if the outage was too long already when they arrived.
func (c *Client) outageHoldTime() time.Duration {
	if c.OutageWait == 0 {
		return wait.Forever
	}
	since, lasts := c.d.outage()
	if !lasts {
		return wait.Forever
	}
	longest := max(min(c.OutageWait, c.d.Policy().LeaderWait), wait.Election)
	return longest - c.budget.Arrival().Sub(since)
}
