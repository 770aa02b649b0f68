package eval

import (
	"strings"

	"github.com/raftcask/raftcask/internal/command"
)

// dryRun answers a call whose effects and reply will be dropped (txenv.DryRun). It runs only
// code that is compiled already, and changes neither which scripts are known nor which one counts as
// running. The transaction drops what is left to Later, such as log lines and statistics.
func (e *Engine) dryRun(tx command.Tx, call *command.Call) command.Reply {
	var s *compiled
	name := call.Spec.Name
	switch name {
	case "eval", "eval_ro":
		s = e.lookup(sha1hex(string(call.Args[1])))
	case "evalsha", "evalsha_ro":
		s = e.lookup(strings.ToLower(string(call.Args[1])))
	case "fcall", "fcall_ro":
		return e.answerFunctions(tx, call, func(command.Tx, code) (*compiled, error) { return nil, errCompilerBusy })
	}
	if s == nil {
		return command.Nil()
	}
	return e.eval(tx, s, call, strings.HasSuffix(name, "_ro"))
}

// spareRunner returns a runner for a dry run. The caller puts it back into e.spare.
func (e *Engine) spareRunner() *runner {
	if in, ok := e.spare.Get().(*runner); ok {
		return in
	}
	return new(runner)
}
