package executor

import (
	"context"
	"time"

	"github.com/raftcask/raftcask/cluster"
	"github.com/raftcask/raftcask/command"
	"github.com/raftcask/raftcask/internal/sys/wait"
)

// timeLimit is the time that one try of a batch has. No write of it is begun after the deadline, so
// a client that gets UNKNOWN can read whether the write was applied.
type timeLimit struct {
	deadline time.Time
	// length is the time that the batch gets again after it has waited for a long command. It is 0
	// if the deadline is the caller's.
	length time.Duration
	// budget is the time of all tries together.
	budget *wait.Budget
	// strict: reads must keep the deadline too. The first run needs no context for that, because
	// the group limits the time of each operation.
	strict bool
	// held, if it is not nil, is called where a read would wait for the long command with an id. The
	// batch ends there.
	held func(id uint64)
	// stay, if it is not nil, keeps followSlack from ending the try.
	stay func()
}

// newTimeLimit returns the time for a try that begins now. The proposer allows less for the writes
// in the batch. All tries during one election share a deadline, because a client that is not held
// must have its answer by then. The slack counts only as far as the budget goes.
func newTimeLimit(calls []command.Call, budget *wait.Budget, slack time.Duration) timeLimit {
	bytes := 0
	for i := range calls {
		bytes += callBytes(calls[i])
	}
	length := RequestBudget + time.Duration(bytes>>20)*cluster.TimePerMiB
	began := budget.Deadline.Add(-budget.Length)
	if now := time.Now(); now.Sub(began) >= wait.Election {
		began = now
	}
	if budget.Longest > 0 {
		budget.Stretch(slack)
	}
	length += max(min(slack, budget.Deadline.Sub(began)-length), 0)
	return timeLimit{deadline: began.Add(length), length: length, budget: budget}
}

const (
	// renewalTry is how much longer than other tries that of a renewal may last.
	renewalTry = 7 * time.Second
	// slackLook is the time between two looks at the slack, once a renewal is late.
	slackLook = 50 * time.Millisecond
)

// followSlack is for renewals with a short budget. If the disks become slow during the try, there
// is no time for another one. So the try gets a long deadline, and the returned context ends when
// the budget and the slack of that moment are spent. The renewal may be applied after that, which
// harms nobody.
func (t *timeLimit) followSlack(ctx context.Context, slack func() time.Duration) (_ context.Context, stop func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	budget, least := *t.budget, time.Now().Add(RequestBudget)
	if t.deadline.Before(least) {
		least = t.deadline
	}
	t.deadline = t.deadline.Add(renewalTry)
	watched, stay := context.WithCancel(ctx)
	late := time.AfterFunc(time.Until(least), func() { // its goroutine ends with watched
		for budget.Stretch(slack()); time.Now().Before(budget.Deadline); budget.Stretch(slack()) {
			if !wait.For(watched, min(slackLook, time.Until(budget.Deadline))) {
				return
			}
		}
		if watched.Err() == nil {
			cancel(command.ErrGone)
		}
	})
	t.stay = stay
	return ctx, func() {
		late.Stop()
		cancel(nil)
		t.budget.Stretch(slack())
	}
}

// beforeHold is called before the batch waits for a long command. That time does not count.
func (t *timeLimit) beforeHold() {
	if t.stay != nil {
		t.stay()
	}
}

// fixedLimit returns the time for a batch that gets one try, with the deadline of its caller.
func fixedLimit(deadline time.Time) *timeLimit {
	return &timeLimit{deadline: deadline, budget: &wait.Budget{Client: wait.Nobody{}}}
}

// renew starts the time again. No write of the batch may be under way.
func (t *timeLimit) renew() {
	if t.length > 0 {
		t.deadline = time.Now().Add(t.length)
		t.budget.Renew()
	}
}

// forReads returns the context for a run of reads.
func (t *timeLimit) forReads(ctx context.Context) (context.Context, context.CancelFunc) {
	if !t.strict {
		return ctx, func() {}
	}
	return context.WithDeadline(ctx, t.deadline)
}

// within returns a deadline, or that of ctx if it is earlier.
func within(ctx context.Context, deadline time.Time) time.Time {
	if callers, ok := ctx.Deadline(); ok && callers.Before(deadline) {
		return callers
	}
	return deadline
}

// requestDeadline returns the deadline of another node's request. It is a little earlier than the
// sender's own.
func requestDeadline(ctx context.Context) time.Time {
	if deadline, ok := ctx.Deadline(); ok {
		return deadline
	}
	return time.Now().Add(RequestBudget)
}

// patienceOf returns how long another node's request waits for its entry. The sender gets the
// answer before it gives up, even if the outcome is unknown.
func patienceOf(ctx context.Context) time.Duration {
	return time.Until(requestDeadline(ctx)) - RequestBudget/6
}
