package executor

// A renewal gives a lock or a lease more time (command.OnlyRenew). If it comes too late, its client
// loses the lock. Two rules for ordinary writes would make it late on slow disks:
//
//   - A deposed leader waits until its own log shows the outcome of its writes. That can take
//     longer than the lock lasts at the next leader.
//   - The end of a try is fixed when the try begins. If the disks become slow after that, the try
//     fails, and a short budget (wait.Budget.Short) leaves no time for another one.
//
// Unlike other writes, a renewal may be applied twice, or after its client was told UNKNOWN. This
// file uses that freedom, within these invariants:
//
//   - Only a batch that consists of renewals is treated in this way.
//   - Repeating ends when the client leaves. The client may have died, or may have set another time
//     to live through another node.
//   - A refusal never replaces UNKNOWN, because the first try may still be applied.
//   - No try outlasts the Deadline of its budget.
//
// renewAsLeader lifts the first rule: it stops waiting when another node leads, and repeats the
// renewals there. watchRenewal lifts the second: it makes the try long enough for slow disks, and
// decides during the try how long the client waits.

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/sys/wait"
)

const (
	// successorDelay is how long a renewal waits at its leader before it watches for a new one.
	successorDelay = 100 * time.Millisecond
	// renewalTime is added to the try of a renewal with a short budget. A renewal waits for the
	// running sync and for its own. With this addition, a try covers two syncs of 7 s, even if it
	// is forwarded and the leader gets only nine tenths of it.
	renewalTime = 15 * time.Second
	// slackInterval is the time between two looks at the slack, once such a renewal is late. The
	// slack is the extra time that slow disks and distant nodes need at present.
	slackInterval = 50 * time.Millisecond
)

var errDeposed = errors.New("another node leads")

// renewAsLeader is Try for renewals at the leader. If another node takes over while their outcome
// is unknown, it repeats them there.
func (e *Executor) renewAsLeader(ctx context.Context, calls []command.Call, budget *wait.Budget) (replies []command.Reply, taken bool) {
	leading, end := context.WithCancelCause(ctx)
	defer end(nil)
	// Only a slow renewal pays for a goroutine, which ends with leading.
	watch := time.AfterFunc(successorDelay, func() {
		replaced := e.remote.changes.Await(leading, func() bool {
			id, _, _, ok := e.remote.group.Leader()
			return ok && id != e.remote.self
		})
		if replaced {
			end(errDeposed)
		}
	})
	defer watch.Stop()
	replies, taken = e.tryOnce(leading, calls, budget)
	deposed := errors.Is(context.Cause(leading), errDeposed)
	if deposed && slices.ContainsFunc(replies, isUnknown) {
		return e.repeatRenewals(ctx, calls, budget, replies), true
	}
	return replies, taken
}

// repeatRenewals tries renewals again, until a leader answers as many as the first try did, which
// may have ended before the last call. If no leader does that in time, it returns the replies of
// the first try.
func (e *Executor) repeatRenewals(ctx context.Context, calls []command.Call, budget *wait.Budget, replies []command.Reply) []command.Reply {
	stop := budget.Client.Watch()
	defer stop()
	// The next leader is elected, but may not serve yet. It gets the time of one more election.
	holdTime := budget.Spent() + wait.Election + e.remote.load.Slack()
	budget.Retry(ctx, func() time.Duration { return holdTime }, func() bool {
		again, _ := e.tryOnce(ctx, calls, budget)
		answered := len(again) >= len(replies) && !slices.ContainsFunc(again, isNotApplied)
		if !answered {
			return false
		}
		replies = again
		return true
	})
	return replies
}

func isUnknown(r command.Reply) bool    { return r.Outcome() == command.OutcomeUnknown }
func isNotApplied(r command.Reply) bool { return command.IsNotApplied(&r) }

// watchRenewal prepares the try of a renewal with a short budget. It extends the try by
// renewalTime, in case the disks become slow. If they don't, the client would rather ask another
// node than wait that long. So the returned context ends when Budget.Short and the current slack
// have passed since the renewal arrived. Its cause is command.ErrGone, which also ends the wait for
// a write that is under way.
//
// The caller must call stop after the try.
func (t *try) watchRenewal(ctx context.Context, load Load) (_ context.Context, stop func()) {
	ctx, giveUp := context.WithCancelCause(ctx)
	watched, stopWatch := context.WithCancel(ctx)
	due := t.Arrival().Add(t.Short)
	// Only a late renewal pays for a goroutine, which ends with watched.
	late := time.AfterFunc(min(time.Until(t.end), wait.TryTime), func() {
		for watched.Err() == nil {
			left := time.Until(due) + load.Slack()
			if left <= 0 {
				giveUp(command.ErrGone)
				return
			}
			wait.For(watched, min(slackInterval, left))
		}
	})
	t.stopWatch = stopWatch
	t.end = earlier(t.end.Add(renewalTime), t.Deadline())
	t.answerBy = t.end
	return ctx, func() {
		giveUp(nil)
		late.Stop()
	}
}
