package executor

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/raftcask/raftcask/command"
	"github.com/raftcask/raftcask/internal/sys/wait"
)

// successorInterval is the time between two checks whether another node leads.
const successorInterval = 50 * time.Millisecond

var errDeposed = errors.New("another node leads")

// renewAsLeader is Try for renewals at the leader. A deposed leader learns the outcome of its writes
// from its own log, which on a slow disk takes longer than a lock lasts. So the renewals go to the
// next leader as soon as there is one, and may count twice. That ends when their client leaves: it
// may have died, or have set another time to live through another node.
func (e *Executor) renewAsLeader(ctx context.Context, calls []command.Call, budget *wait.Budget) (replies []command.Reply, taken bool) {
	leading, end := context.WithCancelCause(ctx)
	defer end(nil)
	defer time.AfterFunc(successorInterval, func() { // its goroutine ends with leading
		for wait.For(leading, successorInterval) {
			if id, _, _, ok := e.remote.group.Leader(); ok && id != e.remote.self {
				end(errDeposed)
			}
		}
	}).Stop()
	replies, taken = e.try(leading, calls, budget)
	unknown := func(r command.Reply) bool { return r.Outcome() == command.OutcomeUnknown }
	if !errors.Is(context.Cause(leading), errDeposed) || !slices.ContainsFunc(replies, unknown) {
		return replies, taken
	}
	stop := budget.Client.Watch()
	defer stop()
	holdTime := budget.Spent() + wait.Election + e.remote.slack() // the leader is known, so longer refusals are final
	refused := func(r command.Reply) bool { return command.IsNotApplied(&r) }
	budget.Retry(ctx, func() time.Duration { return holdTime }, func() bool {
		again, _ := e.try(ctx, calls, budget)
		if len(again) < len(replies) || slices.ContainsFunc(again, refused) { // the first try may still be applied
			return false
		}
		replies = again
		return true
	})
	return replies, true
}
