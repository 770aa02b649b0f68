package dispatch

import (
	"bytes"
	"log/slog"
	"strings"

	"github.com/raftcask/raftcask/internal/command"
)

// note writes a line to the audit log: who did what.
func (c *Client) note(log *slog.Logger, event, user string, more ...any) {
	const most = 100
	if c.from.Port != "" {
		more = append(more, "port", c.from.Port)
	}
	log.Info("audit", append([]any{"event", event, "client", c.from.Addr.String(), "user", user[:min(len(user), most)]}, more...)...)
}

// audit logs who deletes all keys, or changes the settings, the users or the nodes of the cluster.
func (c *Client) audit(spec *command.Spec, args [][]byte) {
	if !spec.Is(command.Audited) || spec.Is(command.Repeated) && c.repeats(spec, args) {
		return
	}
	c.note(c.d.cfg.Audit, "administration", c.User(), "command", summary(spec, args, 200))
}

// summary returns at most the first n bytes of a command, without passwords.
func summary(spec *command.Spec, args [][]byte, n int) string {
	var text []byte
	for i := 0; i < len(args) && len(text) <= n; i++ {
		arg := args[i]
		switch {
		case spec.Is(command.Passwords) && len(arg) > 0 && bytes.IndexByte([]byte("><#!"), arg[0]) >= 0:
			arg = append([]byte{arg[0]}, "..."...)
		case spec.Secret(args, i):
			arg = []byte("...")
		}
		if i > 0 {
			text = append(text, ' ')
		}
		text = append(text, arg[:min(len(arg), n)]...)
	}
	return string(text[:min(len(text), n)])
}

// repeats reports whether args are the previous request about the cluster's nodes, with AGAIN at
// the end. Tools repeat a request in this way until the change is complete, and only the first one
// is logged.
func (c *Client) repeats(spec *command.Spec, args [][]byte) bool {
	again := command.IsWord(args[len(args)-1], "AGAIN")
	if again {
		args = args[:len(args)-1]
	}
	request := c.User() + " " + strings.ToLower(summary(spec, args, 1<<10))
	last := c.d.lastRequest.Swap(&request)
	return again && last != nil && *last == request
}
