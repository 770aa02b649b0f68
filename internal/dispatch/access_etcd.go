package dispatch

import (
	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/command/acl"
	"github.com/raftcask/raftcask/internal/data/keyspace"
)

// Etcd returns what etcd's API knows of the users that Look has seen last.
func (c *Client) Etcd() acl.Etcd { return c.who.users.Etcd() }

// SealsTokens reports whether every member can open the result of Token, as far as this node knows.
func (c *Client) SealsTokens() bool { return c.d.backend.Level() >= keyspace.LevelSealedTokens }

// Token returns what may stand for a password that Login has accepted, without revealing it.
func (c *Client) Token(name, password string) []byte {
	user := c.d.backend.StoredUsers().Find(name)
	if user == nil { // it was just deleted
		return nil
	}
	return user.Token(password)
}

// LoginToken is Login for the result of Token.
func (c *Client) LoginToken(name string, token []byte) *command.Reply {
	return c.logIn("AUTH", name, func() *acl.User {
		password, ok := c.d.backend.StoredUsers().Find(name).PasswordIn(token)
		if !ok {
			return nil
		}
		return c.d.backend.Login(c.ctx, c.from.Addr, name, password)
	})
}

// MayRenew reports whether the user has the right to the keys of the lease that a command renews.
// In a renewal of many leases, those without that right look as if they had ended.
func (c *Client) MayRenew(args [][]byte) bool {
	call := callOf(args)
	return c.d.authorizeLeases(&call, c.who.user) == nil
}

// Audit logs a call that copies all keys, and that a front end answers without a command.
func (c *Client) Audit(call string) {
	c.note(c.d.cfg.Audit, "administration", c.User(), "command", call)
}

// Limit returns how many bytes all clients may hold together.
func (a *Account) Limit() int64 { return a.budget.most() }

// Left returns how many bytes clients can still take before one of them is closed.
func (a *Account) Left() int64 { return a.Limit() - a.budget.taken.Load() }
