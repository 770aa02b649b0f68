package dispatch

import (
	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/command/acl"
)

// LoginCertified makes the client act for the user that its verified certificate names. If there is
// no such user, the client has not logged in. A certificate never stands for "default": those that
// were issued only to let clients connect must not give that user's rights.
//
// LoginCertified returns a reply only if this node cannot tell whether there is such a user.
func (c *Client) LoginCertified(name string) *command.Reply {
	if name == acl.Default || !c.from.Certified {
		name = ""
	}
	c.Look()
	sure := true
	if exists, _ := c.HasUser(name); exists || name != "" && c.Etcd().Required() {
		var refused *command.Reply
		_, sure, refused = c.verify(func() *acl.User {
			if user := c.d.backend.Users().Find(name); user.On() {
				return user
			}
			return nil
		})
		if refused != nil && !sure {
			return refused
		}
		c.Look()
	}
	c.who.unsure, c.who.void, c.who.id = !sure, false, ""
	user := c.who.users.Find(name)
	if user == nil {
		c.become("")
		return nil
	}
	c.who.id = user.ID
	c.become(name)
	return nil
}
