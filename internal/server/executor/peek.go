package executor

import "github.com/raftcask/raftcask/command"

// Peek evaluates a read on this node's store, however old that is. It asks no other node. Commands
// that wait use it to see whether an attempt is worth a log entry.
func (e *Executor) Peek(call command.Call) command.Reply {
	return e.local.evaluate(e.local.reader(e.local.group.ReadTx()), &call)
}
