package executor

import (
	"errors"

	"github.com/raftcask/raftcask/cluster"
	"github.com/raftcask/raftcask/internal/command"
)

// Peek evaluates a read on this node's store, however old that is. It asks no other node. Commands
// that wait use it to see whether an attempt is worth a log entry. While the node adopts a snapshot,
// Peek fails as it does while the keys are being sorted, which comes next. Only a read that checks
// a user's rights waits, because its caller can neither allow nor refuse without the answer.
func (e *Executor) Peek(call command.Call) command.Reply {
	if e.adopting() && !call.Spec.Is(command.NeedsCaller) {
		return command.NotApplied(command.ErrUnordered.Error())
	}
	l := e.local
	l.observer = nil // no client has sent this command
	return l.evaluate(l.reader(l.group.ReadTx()), &call)
}

// peekEffectBytes is local.effectBytes for a node that does not lead. Its result only divides a
// batch into runs, so it is not worth a wait for a snapshot.
func (e *Executor) peekEffectBytes(call *command.Call) int {
	if e.adopting() {
		return call.EffectBytes(func([]byte) int { return 0 })
	}
	return e.local.effectBytes(call)
}

// adopting reports whether a read of this node's keys would have to wait for a snapshot.
func (e *Executor) adopting() bool {
	return e.node != nil && errors.Is(e.node.CheckStale(), cluster.ErrAdopting)
}
