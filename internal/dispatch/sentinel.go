package dispatch

// This file has what the Sentinel port needs beside the Redis port, whose front end serves both.

import (
	"context"
	"net"

	"github.com/raftcask/raftcask/internal/dispatch/pubsub"
)

// SentinelPort returns Config.SentinelPort.
func (d *Dispatcher) SentinelPort() net.Listener { return d.cfg.SentinelPort }

// SentinelHub returns the subscriptions of the Sentinel port. This hub reads no log. So it passes on
// only the node's announcements, and PUBLISH does not count its subscribers.
func (d *Dispatcher) SentinelHub() *pubsub.Hub { return d.sentinelHub }

// InTouch reports whether a leader with a majority answers this node, which has that leader's
// users. It waits for the end of an election.
func (d *Dispatcher) InTouch(ctx context.Context) bool {
	return !d.backend.Removed() && d.backend.CompareUsers(ctx)
}

// AtSentinel reports whether the client has come through the Sentinel port. The argument ctx is the
// context that Backend.Server gets.
func AtSentinel(ctx context.Context) bool {
	c, ok := ctx.Value(clientKey{}).(*Client)
	return ok && c.from.Sentinel
}
