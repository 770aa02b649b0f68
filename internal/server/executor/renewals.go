package executor

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/raftcask/raftcask/command"
	"github.com/raftcask/raftcask/internal/sys/wait"
)

const (
	// successorInterval is the time between two checks whether another node leads.
	successorInterval = 50 * time.Millisecond
	// renewalTime is added to the try of a renewal with a short budget. It must cover two syncs, each
	// as long as the longest such budget (7 s), although the leader gets only nine tenths of a
	// forwarded try.
	renewalTime = 15 * time.Second
	// slackInterval is the time between two looks at the slack, once such a renewal is late.
	slackInterval = 50 * time.Millisecond
)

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
	holdTime := budget.Spent() + wait.Election + e.remote.load.Slack() // the leader is known, so longer refusals are final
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

// watchRenewal is for a renewal with a short budget. If the disks become slow during its try, there
// is no time for another one. So the try gets a late end, and the returned context ends when
// Budget.Short and the slack of that moment are spent. The renewal may be applied after that, which
// harms nobody.
func (t *try) watchRenewal(ctx context.Context, load Load) (_ context.Context, stop func()) {
	ctx, giveUp := context.WithCancelCause(ctx)
	watched, stay := context.WithCancel(ctx)
	due := t.Arrival().Add(t.Short)
	late := time.AfterFunc(min(time.Until(t.end), wait.TryTime), func() { // its goroutine ends with watched
		for watched.Err() == nil {
			left := time.Until(due) + load.Slack()
			if left <= 0 {
				giveUp(command.ErrGone)
				return
			}
			wait.For(watched, min(slackInterval, left))
		}
	})
	t.stay = stay
	t.end = earlier(t.end.Add(renewalTime), t.Deadline())
	t.answerBy = t.end
	return ctx, func() {
		giveUp(nil)
		late.Stop()
	}
}
