package resp

// This file keeps leaked connections from locking the administrator out. A full server puts a new
// connection into its reserve, where it may log in and administer the node. Any other command gets
// the refusal of a full Redis. Programs often log in as an administrator too, so a new connection
// always gets a place, and the most idle one loses its own.

import (
	"slices"
	"strings"
	"time"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/sys/fdlimit"
)

var errFull = command.Err("ERR max number of clients reached")

// commandLine is the name that the raftcask program gives its connections. Libraries begin with
// HELLO, and go to another node if it fails. So only this name passes HELLO in the reserve.
const commandLine = "raftcask-cli"

// administration has the commands that an administrator may send in the reserve.
var administration = strings.Fields("acl client command config info latency memory raftcask role select slowlog")

// reserveSize is 32, unless the process has fewer than 1,024 file descriptors.
func reserveSize() int { return max(fdlimit.Reserve()/8, 1) }

func (s *Server) fullLocked() bool {
	return int64(len(s.sessions)-len(s.reserve)) >= s.maxClients.Load()
}

// reserveLocked gives a new session a place in the reserve.
func (s *Server) reserveLocked(c *session) {
	if len(s.reserve) >= reserveSize() {
		var idlest *session
		for _, other := range s.reserve {
			if idlest == nil || other.claim() < idlest.claim() {
				idlest = other
			}
		}
		s.evictLocked(idlest)
	}
	c.reserved.Store(true)
	s.reserve[c.id] = c
}

// claim orders the sessions in the reserve. One that has used its place counts as active for ten
// more seconds, so that a flood of connections does not end its command.
func (c *session) claim() int64 {
	if c.administered.Load() {
		return c.lastActive.Load() + 10_000
	}
	return c.lastActive.Load()
}

// leaveReserve makes the session an ordinary one, if there is room now.
func (c *session) leaveReserve() bool {
	s := c.srv
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.fullLocked() || s.reserve[c.id] == nil || fdlimit.Left(c.conn.Conn) < fdlimit.Reserve() {
		return false
	}
	delete(s.reserve, c.id)
	c.reserved.Store(false)
	s.accepted.Add(1)
	return true
}

// hasPlaceFor reports whether the session may run a command although the server may be full.
func (c *session) hasPlaceFor(spec *command.Spec) bool {
	if !c.reserved.Load() || c.leaveReserve() {
		return true
	}
	container, _, _ := strings.Cut(spec.Name, "|")
	switch {
	case container == "auth" || container == "hello" || container == "quit":
		return true
	case !c.client.Administers():
		return false
	case c.profile.name == commandLine || spec.InCategory("admin"):
		c.administered.Store(true)
		return true
	case container == "ping": // without a password, it is rather the check of a load balancer
		_, open := c.client.HasUser(c.client.User())
		return !open
	}
	return slices.Contains(administration, container)
}

// turnAway tells the client that the server is full, and ends the session.
func (c *session) turnAway() {
	c.srv.rejected.Add(1)
	c.reply(errFull)
	c.quit = true
}

// nudgeIdle makes the sessions that have been idle for too long look at themselves. Only a session
// knows that it runs no command.
func (s *Server) nudgeIdle() {
	s.mu.Lock()
	candidates := s.reserve
	if s.dispatcher.Policy().IdleTimeout > 0 {
		candidates = s.sessions
	}
	var idle []*session
	for _, c := range candidates {
		if c.overdue() {
			idle = append(idle, c)
		}
	}
	s.mu.Unlock()
	for _, c := range idle {
		if !c.client.Waits() && !c.listener.State().Subscribed() {
			c.conn.nudge()
		}
	}
}

// overdue reports whether the client has been silent for too long. Any goroutine may call it.
func (c *session) overdue() bool {
	limit := c.srv.dispatcher.Policy().IdleTimeout
	if c.silentInReserve() {
		limit = c.srv.loginTimeout / 2
	}
	return limit > 0 && time.Since(time.UnixMilli(c.lastActive.Load())) >= limit
}

func (c *session) silentInReserve() bool { return c.reserved.Load() && c.lastSpec.Load() == nil }

// mustLeave reports whether a session that waits for input has waited for too long.
func (c *session) mustLeave() bool {
	if c.silentInReserve() {
		c.leaveReserve()
	}
	return c.overdue() && c.monitor == nil && !c.listener.Subscribed()
}
