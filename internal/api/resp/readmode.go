package resp

import (
	"time"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/dispatch"
)

// readMode answers RAFTCASK READMODE [LINEARIZABLE | STALE [max-staleness-ms]].
func (c *session) readMode(args [][]byte) command.Reply {
	switch {
	case len(args) == 2:
		return describeMode(c.mode, c.client)
	case len(args) == 3 && command.IsWord(args[2], "LINEARIZABLE"):
		c.mode.Stale = false
		c.client.ForgetAge()
		return command.OK()
	case len(args) == 3 && command.IsWord(args[2], "STALE"):
		c.mode.Stale, c.mode.MaxAge = true, -1
		c.client.ForgetAge()
		return command.OK()
	case len(args) == 4 && command.IsWord(args[2], "STALE"):
		ms, ok := command.ParseStaleness(args[3])
		if !ok {
			return command.Err("ERR the staleness must be a number of milliseconds from 1 to 86400000")
		}
		c.mode.Stale, c.mode.MaxAge = true, ms
		c.client.ForgetAge()
		return command.OK()
	}
	return command.Err("ERR READMODE takes LINEARIZABLE, STALE or STALE with a number of milliseconds")
}

// describeMode returns the mode, its bound, and the age of the data of the last stale read in this
// mode. Both are in ms; -1 means that there is no bound, or that the age is not known.
func describeMode(mode dispatch.Mode, client *dispatch.Client) command.Reply {
	name, bound, ms := "linearizable", int64(-1), int64(-1)
	if mode.Stale {
		name = "stale"
		if mode.MaxAge >= 0 {
			bound = mode.MaxAge.Milliseconds()
		}
	}
	if age, known := client.Age(); known {
		ms = int64((age + time.Millisecond - 1) / time.Millisecond) // never less than it is
	}
	return command.Array(command.BulkString(name), command.Int(bound), command.Int(ms))
}
