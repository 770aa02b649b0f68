package wayback

// A command shows its need of a level in one of two ways. If its name tells, the client's node asks
// the leader before the command runs (For). Otherwise only the evaluation finds out, as in a script.
// The leader then takes the command back, and holds it until the level has risen (Needs).

import (
	"context"
	"math"
)

// Need says that a command cannot run below a level.
type Need struct {
	Level int    `json:"level"`
	By    string `json:"by"` // the name of the command, for the log
}

type neededBy struct{}

// For returns a context with which cluster.Node.NeedLevel raises the level for a command. Without
// it, or with an empty name, NeedLevel only asks.
func For(ctx context.Context, name string) context.Context {
	return context.WithValue(ctx, neededBy{}, name)
}

// By returns the name that For has stored, or "".
func By(ctx context.Context) string {
	name, _ := ctx.Value(neededBy{}).(string)
	return name
}

// AwaitsLevel stands in place of the id of a long command, for a command that waits for the level.
const AwaitsLevel uint64 = math.MaxUint64 - 1

// Listener lets Needs reach a transaction that embeds it. It has no exported method, so it adds
// nothing to a released type.
type Listener struct{ ear interface{ Hear(need Need) } }

// Listen returns the Listener that passes needs to ear.
func Listen(ear interface{ Hear(need Need) }) Listener { return Listener{ear} }

func (l Listener) listener() Listener { return l }

// Needs tells a transaction, or the one that it wraps, why its command is about to be refused.
func Needs[Tx any](tx Tx, need Need) {
	for {
		if l, ok := any(tx).(interface{ listener() Listener }); ok && l.listener().ear != nil {
			l.listener().ear.Hear(need)
			return
		}
		wrapper, wraps := any(tx).(interface{ Unwrap() Tx })
		if !wraps {
			return
		}
		tx = wrapper.Unwrap()
	}
}
