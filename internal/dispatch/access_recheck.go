package dispatch

// The users may change while a command waits. The command is then checked again, and fails only if
// its login has ended, or if its user may no longer run it.

import (
	"bytes"
	"slices"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/command/acl"
)

// stillChecked reports whether the login under which a request was admitted still holds. checked are
// the users of that time, or nil if they are not known. It says nothing about the user's rights.
func (c *Client) stillChecked(checked *acl.Users) bool {
	if c.who.users == checked {
		return true
	}
	now := c.who.user
	if c.who.void || now == nil {
		return false
	}
	if checked == nil {
		return c.from.KeepsLogin
	}
	was := checked.Find(now.Name)
	return was != nil && was.ID == now.ID && (c.from.KeepsLogin || was.Secrets() == now.Secrets())
}

// recheckRequest returns the reply to a command about the node that the present users forbid, or
// nil.
func (c *Client) recheckRequest(r *Request) *command.Reply {
	switch {
	case c.who.users == r.checked:
		return nil
	case !c.stillChecked(r.checked):
		return &errNewUsers
	}
	return c.refuses(r.call.Spec, r.call.Args)
}

// recheck returns the first calls that the present users allow, as these must run now. If the very
// first call must not run, it returns replies instead.
func (c *Client) recheck(calls []command.Call, checked *acl.Users) (allowed []command.Call, refusals []command.Reply) {
	if c.who.users == checked {
		return calls, nil
	}
	if !c.stillChecked(checked) {
		return nil, slices.Repeat([]command.Reply{errNewUsers}, len(calls))
	}
	for _, call := range calls {
		refused := c.recheckCall(&call, len(allowed) == 0)
		if refused != nil && len(allowed) == 0 {
			return nil, []command.Reply{*refused}
		}
		if refused != nil {
			break
		}
		allowed = append(allowed, call)
	}
	return allowed, nil
}

// recheckCall repeats what Admit and Add have done for a call on the user's behalf. If final is
// true, the client gets the refusal, so ACL LOG shows it.
func (c *Client) recheckCall(call *command.Call, final bool) *command.Reply {
	if call.Spec == once { // a settlement needs no right beyond that of its command
		return nil
	}
	spec := call.Spec
	if row, ok := command.Find([]byte(spec.Name)); ok { // the Carrier of WATCH or EXEC has no categories
		spec = row
	}
	if refused := c.who.user.Check(spec, call.Args); refused != nil {
		if final {
			return c.refuses(spec, call.Args)
		}
		return refused
	}
	if refused := c.d.authorizeLeases(call, c.who.user); refused != nil {
		return refused
	}
	if call.Spec.Is(command.NeedsCaller) {
		*call = c.withCaller(*call)
	}
	if !call.IsTransaction() {
		return nil
	}
	queued := call.Queued()
	for i := range queued {
		if refused := c.recheckCall(&queued[i], final); refused != nil {
			return refused
		}
	}
	*call = call.WithQueued(queued)
	return nil
}

// recheckReads returns the replies to reads that the client may see, if the users have changed
// during the reads. The node may have caught up, and then shows what was written after the user
// lost a right. Reads that have run for another Caller get no reply, and must run again.
func (c *Client) recheckReads(calls []command.Call, replies []command.Reply) []command.Reply {
	checked := c.who.users
	c.Look()
	allowed, refusals := c.recheck(calls[:len(replies)], checked)
	if refusals != nil {
		return refusals
	}
	for i := range allowed {
		if !slices.EqualFunc(allowed[i].Args, calls[i].Args, bytes.Equal) {
			return replies[:i]
		}
	}
	return replies[:len(allowed)]
}
