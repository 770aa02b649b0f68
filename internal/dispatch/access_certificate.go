package dispatch

import "github.com/raftcask/raftcask/command/acl"

// LoginCertified makes the client act for the user that its verified certificate names. If there is
// no such user, the client has not logged in. A certificate never stands for "default": those that
// were issued only to let clients connect must not give that user's rights.
func (c *Client) LoginCertified(name string) {
	c.Look()
	c.who.void, c.who.id = false, ""
	user := c.who.users.Find(name)
	if user == nil || name == acl.Default || !c.from.Certified {
		c.become("")
		return
	}
	c.who.id = user.ID
	c.become(name)
}
