package resp

import (
	"bytes"
	"slices"
	"strings"

	"github.com/raftcask/raftcask/command"
)

// note writes a line to the audit log: who did what.
func (c *session) note(event, user string, more ...any) {
	const most = 100
	c.srv.cfg.Audit.Info("audit", append([]any{"event", event, "client", c.conn.RemoteAddr().String(), "user", user[:min(len(user), most)]}, more...)...)
}

// audit logs who deletes all keys, or changes the settings, the users or the nodes of the cluster.
func (c *session) audit(spec *command.Spec, args [][]byte) {
	if !administers(spec) || strings.HasPrefix(spec.Name, "raftcask|") && c.repeats(args) {
		return
	}
	const most = 200
	shown := slices.Clone(args)
	for i, arg := range args {
		if strings.HasPrefix(spec.Name, "acl|") && len(arg) > 0 && bytes.IndexByte([]byte("><#!"), arg[0]) >= 0 {
			shown[i] = append([]byte{arg[0]}, "..."...) // a password
		}
	}
	text := bytes.Join(shown, []byte(" "))
	c.note("administration", c.who.shown(), "command", string(text[:min(len(text), most)]))
}

// repeats reports whether args are the previous request about the cluster's nodes, with AGAIN at
// the end. Tools repeat a request in this way until the change is complete, and only the first one
// is logged.
func (c *session) repeats(args [][]byte) bool {
	again := command.IsWord(args[len(args)-1], "AGAIN")
	if again {
		args = args[:len(args)-1]
	}
	request := c.who.shown() + " " + string(bytes.ToLower(bytes.Join(args, []byte(" "))))
	last := c.srv.lastRequest.Swap(&request)
	return again && last != nil && *last == request
}

var administrative = strings.Fields("config|set acl|setuser acl|deluser " +
	"raftcask|init raftcask|remove raftcask|transfer raftcask|replace raftcask|leave raftcask|rotate-secret")

// administers reports whether a command concerns the whole cluster. Such a command runs only if
// this node's users are up to date.
func administers(spec *command.Spec) bool {
	return spec.Administers() || slices.Contains(administrative, spec.Name)
}
