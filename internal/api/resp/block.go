package resp

// This file has the session's part in commands that wait, such as BLPOP.

import (
	"time"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/dispatch"
)

// await runs a command that may wait. The commands after it stay in the parser meanwhile.
func (c *session) await(r dispatch.Request) {
	c.finishBatch()
	// A client that is slow to read must not hold up the waiters behind it.
	if c.quit || c.out.Flush() != nil {
		c.quit = true
		return
	}
	if c.refusal != nil { // see exec
		c.reply(*c.refusal)
		return
	}
	c.lookAgain()
	c.weigh(argBytes(r.Args()))
	mode := c.mode
	mode.Stale = mode.Stale && !c.tx.watches()
	c.watchWorker()
	reply := c.client.Await(r, mode)
	c.quit = c.quit || c.client.Broken()
	if c.client.Interrupted() {
		c.drop()
	}
	if command.IsNotApplied(&reply) && !c.independent {
		c.refusal, c.refusedAt = &reply, time.Now()
	}
	c.reply(reply)
}

// clientUnblock answers CLIENT UNBLOCK id [TIMEOUT|ERROR].
func (s *Server) clientUnblock(c *session, spec *command.Spec, args [][]byte) command.Reply {
	reply := command.NilArray()
	switch {
	case len(args) > 4:
		return command.WrongSubcommand("CLIENT", args[1])
	case len(args) == 3 || command.IsWord(args[3], "TIMEOUT"):
	case command.IsWord(args[3], "ERROR"):
		reply = command.Err("UNBLOCKED client unblocked via CLIENT UNBLOCK")
	default:
		return command.Err("ERR CLIENT UNBLOCK reason should be TIMEOUT or ERROR")
	}
	id, ok := command.ParseInt(args[2])
	if !ok {
		return command.Err("ERR value is not an integer or out of range")
	}
	switch other := s.session(id); {
	case other == nil && c != nil:
		replies, _ := c.askOthers(spec, args)
		return command.Int(sum(replies))
	case other != nil && other.client.Unblock(reply):
		return command.Int(1)
	}
	return command.Int(0)
}
