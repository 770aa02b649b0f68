package downgrade

// A command shows its need of a level in one of two ways. If its name tells, the client's node asks
// the leader before the command runs (For). Otherwise only the evaluation finds out, as in a script.
// The leader then takes the command back, and holds it until the level has risen (txenv).

import "context"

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
