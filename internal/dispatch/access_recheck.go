package dispatch

import (
	"slices"

	"github.com/raftcask/raftcask/command"
	"github.com/raftcask/raftcask/command/acl"
)

// stillChecked reports whether the client acts for the same user, with the same rights, as among the
// users against which a request was checked. A change of other users is no reason to refuse the
// request.
func (c *Client) stillChecked(checked *acl.Users) bool {
	if c.who.users == checked {
		return true
	}
	now := c.who.user
	if checked == nil || c.who.void || now == nil {
		return false
	}
	was := checked.Find(now.Name)
	return was != nil && was.ID == now.ID && was.HasSameGrants(now) && was.String() == now.String()
}

// mayStill reports whether the present users allow calls. A follower catches up before it reads,
// and may then show what was written after the client's user lost a right.
func (c *Client) mayStill(calls []command.Call) bool {
	c.Look()
	return !c.who.void && c.who.user != nil && !slices.ContainsFunc(calls, func(call command.Call) bool {
		spec := call.Spec
		if row, ok := command.Find([]byte(spec.Name)); ok { // WATCH travels as its Carrier, which has no categories
			spec = row
		}
		return c.who.user.Check(spec, call.Args) != nil
	})
}
