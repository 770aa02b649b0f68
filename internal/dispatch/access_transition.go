package dispatch

// This file tells the node's transition.State which clients still lack a certificate or a password.

import (
	"cmp"
	"context"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/sys/transition"
	"github.com/raftcask/raftcask/internal/sys/vitals"
)

// lacks is what was noted of a client.
type lacks struct {
	anonymous bool                   // it has run a command without a login
	leave     map[vitals.Lack]func() // ends a note; guarded by Dispatcher.mu
}

// Transition returns Config.Transition.
func (d *Dispatcher) Transition() *transition.State { return d.cfg.Transition }

// UsesTLS reports whether a client of the Redis port or the Sentinel port has come with TLS. The
// argument ctx is the context that Backend.Server gets.
func UsesTLS(ctx context.Context) bool {
	c, ok := ctx.Value(clientKey{}).(*Client)
	return ok && c.from.TLS
}

// NoteCertificate takes the result of a TLS handshake: whether the client has shown a valid
// certificate. It must come before the first command.
func (c *Client) NoteCertificate(valid bool) {
	switch {
	case !c.d.cfg.Transition.WantsCertificates():
	case !valid:
		c.noteLack(vitals.LacksCertificate)
	case !c.from.Certified:
		c.from.Certified = true
		c.who.users = nil // so that the next Look decides again whom the client acts for
	}
}

// NoteUse is for a route that serves the client without a command.
func (c *Client) NoteUse() {
	if c.who.name == "" && !c.lacks.anonymous && c.who.user != nil {
		c.lacks.anonymous = true
		c.noteLack(vitals.LacksPassword)
	}
}

// noteCommand notes a client that runs a command without having logged in.
func (c *Client) noteCommand(spec *command.Spec) {
	if c.who.name == "" && !c.lacks.anonymous && !logsIn(spec) {
		c.NoteUse()
	}
}

// noteLogin ends the note of a client that has logged in late.
func (c *Client) noteLogin() {
	if !c.lacks.anonymous {
		return
	}
	c.lacks.anonymous = false
	c.d.mu.Lock()
	defer c.d.mu.Unlock()
	c.endLackLocked(vitals.LacksPassword)
}

func (c *Client) noteLack(lack vitals.Lack) {
	c.d.mu.Lock()
	defer c.d.mu.Unlock()
	if _, open := c.d.clients[c]; !open { // another goroutine has closed the connection
		return
	}
	if c.lacks.leave == nil {
		c.lacks.leave = map[vitals.Lack]func(){}
	}
	c.lacks.leave[lack] = c.d.cfg.Transition.Note(lack, cmp.Or(c.from.Port, "Redis"), c.from.Addr)
}

func (c *Client) endLackLocked(lack vitals.Lack) {
	if leave := c.lacks.leave[lack]; leave != nil {
		leave()
		delete(c.lacks.leave, lack)
	}
}
