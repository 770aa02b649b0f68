package dispatch

import (
	"time"

	"github.com/raftcask/raftcask/internal/command"
)

// The commands of a script do not pass a Client, because the script runs on the leader. The
// interpreter calls these methods instead, on that node.

// ScriptRefuses returns why the user of a script may not run a command, or "" if the user may.
func (d *Dispatcher) ScriptRefuses(who command.Caller, spec *command.Spec, args [][]byte) string {
	return d.backend.Users().Caller(who).Refusal(spec, args)
}

// ScriptAdministers logs that a script deletes all keys.
func (d *Dispatcher) ScriptAdministers(who command.Caller, args [][]byte) {
	d.cfg.Audit.Info("audit", "event", "administration", "client", who.Addr, "user", who.User, "command", string(args[0]), "by", "script")
}

// ScriptRan shows a command of a script to MONITOR, and counts it for INFO commandstats.
func (d *Dispatcher) ScriptRan(call command.Call, failed bool, took time.Duration) {
	if d.monitors.any.Load() {
		d.monitors.show("lua", call.DB, call.Spec, call.Args)
	}
	stats := d.stats.bySpec[call.Spec]
	stats.inScripts.Add(1)
	if failed {
		stats.failedInScripts.Add(1)
	}
	stats.add(1, uint64(took/time.Microsecond))
}
