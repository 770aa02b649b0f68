package admin

import (
	"context"
	"slices"
	"time"

	"github.com/raftcask/raftcask/internal/command"
)

// readStale answers RAFTCASK READ <max-staleness-ms | ANY> <command> [<argument> ...]: one stale
// read, whatever the READMODE of the connection. The reply has the age of the data in ms (-1:
// unknown) and the command's reply.
func (s *Commands) readStale(ctx context.Context, call command.Call) command.Reply {
	args := call.Args
	maxAge := time.Duration(-1)
	if !command.IsWord(args[2], "ANY") {
		var ok bool
		if maxAge, ok = command.ParseStaleness(args[2]); !ok {
			return command.Err("ERR the staleness must be ANY, or a number of milliseconds from 1 to 86400000")
		}
	}
	inner := slices.Clone(args[3:])
	spec, ok := command.Find(inner[0])
	switch {
	case !ok:
		return command.UnknownCommand(inner)
	case !spec.AcceptsArgs(len(inner)):
		return command.WrongArgs(spec.Name)
	case spec.Class != command.Read && spec.Class != command.ReadAll:
		return command.Err("ERR RAFTCASK READ accepts only commands that read keys; " + spec.Name + " does not")
	}
	if refused := command.Check(spec, inner, s.MaxValueBytes); refused != nil {
		return *refused
	}
	replies, age, known := s.Executor.ExecStale(ctx, []command.Call{{Spec: spec, Args: inner, DB: call.DB}}, maxAge)
	if replies[0].IsErr() {
		return replies[0]
	}
	ms := int64(-1)
	if known {
		ms = int64((age + time.Millisecond - 1) / time.Millisecond)
	}
	return command.Array(command.Int(ms), replies[0])
}
