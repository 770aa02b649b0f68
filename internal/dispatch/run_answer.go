package dispatch

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/command/describe"
	"github.com/raftcask/raftcask/internal/sys/wait"
)

// Answer runs a command that is not about data: the backend answers those about the node, and the
// dispatcher those about its own state. The client's earlier commands must have run.
func (c *Client) Answer(r Request) (reply command.Reply) {
	c.owns(&r)
	defer c.endHeldBack()
	c.interrupted = false
	spec := r.call.Spec
	if spec.Class.Data() {
		panic("BUG: " + spec.Name + " is a command on data")
	}
	if c.isAbandoned() { // by an earlier command of the pipeline
		return errGone
	}
	if refused := c.recheckRequest(&r); refused != nil {
		return *refused
	}
	calls, begin, slept := []command.Call{r.call}, time.Now(), c.slept
	logged := false
	attempt := func() []command.Reply {
		if refused := c.checkAudited(r); refused != nil {
			return []command.Reply{*refused}
		}
		if !logged {
			c.audit(spec, r.call.Args)
			logged = true
		}
		return c.submit(calls, func() []command.Reply { return []command.Reply{c.answer(r)} })
	}
	var replies []command.Reply
	c.arrive(begin.Add(-c.waitedEarly), calls, Mode{})
	if held(spec) {
		replies = c.holdCalls(calls, r.checked, attempt)
	} else {
		replies = attempt()
	}
	took := time.Since(begin)
	c.spent += took
	took -= c.slept - slept
	c.d.stats.ran(calls, replies, took)
	c.d.slow.look(c, calls, took)
	c.Look() // the command may have waited, or changed the users itself
	return replies[0]
}

// held reports whether a command about the node waits for a leader. Programs send ACL and CONFIG
// when they start. Those who send RAFTCASK, CLUSTER or SENTINEL want to know of the trouble.
func held(spec *command.Spec) bool {
	return spec.Is(command.Audited) && (strings.HasPrefix(spec.Name, "acl|") || strings.HasPrefix(spec.Name, "config|"))
}

// checkAudited returns the reply if a command for the audit log must not run now.
func (c *Client) checkAudited(r Request) *command.Reply {
	spec := r.call.Spec
	if !spec.Is(command.Audited) {
		return nil
	}
	if !spec.Is(command.WithoutLeader) {
		if refused := c.knowUsers(r.checked); refused != nil {
			return refused
		}
		if refused := c.recheckRequest(&r); refused != nil {
			return refused
		}
	}
	if !c.keepsWrite() {
		return &errGone
	}
	return nil
}

func (c *Client) answer(r Request) command.Reply {
	spec, args := r.call.Spec, r.call.Args
	switch spec.Name {
	case "changes":
		c.ForgetAnswers()
		return c.changes(r)
	case "acl|whoami":
		return command.BulkString(c.User())
	case "acl|log":
		return c.d.denials.answer(args, c.who.user, time.Now())
	case "slowlog|get", "slowlog|len", "slowlog|reset":
		return c.d.slowLog(spec.Name, args, c.who.user.ReadsAll())
	case "info":
		if !c.who.user.ReadsAll() {
			return withoutKeys(c.askNode(r))
		}
	case "latency|histogram":
		return c.d.stats.histogram(args[2:])
	case "latency|latest", "latency|history": // as in Redis, which by default records nothing for them
		return command.Array()
	case "module|list":
		return command.Array()
	case "latency|reset":
		return command.Int(0)
	case "client|pause":
		if len(args) > 4 {
			return command.WrongSubcommand("CLIENT", args[1])
		}
		return c.d.clientPause(args[2:])
	case "pubsub|channels", "pubsub|numpat", "pubsub|numsub", "pubsub|shardchannels", "pubsub|shardnumsub":
		return c.d.hub.Answer(r.call)
	case "client|unpause":
		c.d.replacePause(nil)
		return command.OK()
	case "command", "command|count", "command|docs", "command|getkeys", "command|getkeysandflags", "command|info", "command|list":
		return describe.Commands(spec.Name, args)
	}
	switch {
	case spec.Class == command.Server:
		return c.askNode(r)
	case spec.Run != nil:
		return spec.Run(nil, args)
	}
	return command.Err("ERR " + spec.Name + " needs a connection to the Redis port")
}

// withoutKeys redacts the fields of a reply to INFO that name keys.
func withoutKeys(info command.Reply) command.Reply {
	for _, field := range []string{"\nlong_command_keys:", "\nlong_command_held_keys:"} {
		before, rest, _ := strings.Cut(info.Text(), field)
		if keys, after, _ := strings.Cut(rest, "\r\n"); keys != "" {
			info = command.Verbatim(before + field + redacted + "\r\n" + after)
		}
	}
	return info
}

// askNode asks the backend for the reply to a command of class Server.
func (c *Client) askNode(r Request) command.Reply {
	ctx := c.port // a change of the cluster goes on if its client is cut off
	if waits(r.call.Spec) {
		ctx = c.ctx
	}
	if held(r.call.Spec) {
		var cancel context.CancelFunc
		ctx, cancel = context.WithDeadline(ctx, c.budget.Deadline())
		defer cancel()
	}
	switch {
	case !c.Pipelined || waits(r.call.Spec) || r.call.Spec.Is(command.Audited):
		c.ForgetAnswers()
	case c.answers == nil:
		c.answers = wait.Answers{}
	}
	reply := c.d.backend.Server(wait.WithAnswers(ctx, c.answers), r.call)
	if _, reads := r.call.Spec.Inner(r.call.Args); reads {
		c.Look()
		if refused := c.recheckRequest(&r); refused != nil { // as for other reads; see recheckReads
			return *refused
		}
	}
	return reply
}

// ForgetAnswers makes the next commands ask other nodes again. The client calls it itself for a
// command that waits, or that may see or make a change.
func (c *Client) ForgetAnswers() { c.answers = nil }

func waits(spec *command.Spec) bool { return slices.Contains(spec.Flags, "blocking") }

// Own runs a command that the front end answers itself, such as PING or MULTI, and counts it. The
// function answer may run the client's earlier commands; their time does not count.
func (c *Client) Own(r Request, answer func()) {
	c.owns(&r)
	if r.call.Spec.Carrier != nil { // EXEC and WATCH are counted when the leader has answered
		answer()
		return
	}
	begin, before := time.Now(), c.spent
	answer()
	took := time.Since(begin) - (c.spent - before)
	stats := c.d.stats.bySpec[r.call.Spec]
	stats.ended[0].Add(1)
	stats.add(1, uint64(took/time.Microsecond))
	c.d.slow.look(c, []command.Call{r.call}, took)
}
