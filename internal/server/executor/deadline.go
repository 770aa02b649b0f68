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
}

// newTimeLimit returns the time for a try that begins now. The proposer allows less for the writes
// in the batch. All tries during one election share a deadline, because a client that is not held
// must have its answer by then.
func newTimeLimit(calls []command.Call, budget *wait.Budget) timeLimit {
	bytes := 0
	for i := range calls {
		bytes += callBytes(calls[i])
	}
	length := RequestBudget + time.Duration(bytes>>20)*cluster.TimePerMiB
	began := budget.Deadline.Add(-budget.Length)
	if now := time.Now(); now.Sub(began) >= wait.Election {
		began = now
	}
	return timeLimit{deadline: began.Add(length), length: length, budget: budget}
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
