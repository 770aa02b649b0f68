package executor

import (
	"context"
	"time"

	"github.com/raftcask/raftcask/cluster"
	"github.com/raftcask/raftcask/command"
)

// timeLimit is the time that a batch has. No write of it is begun after the deadline, so a client
// that gets UNKNOWN can read whether the write was applied.
type timeLimit struct {
	deadline time.Time
	// length is the time that the batch gets again after it has waited for a long command. It is 0
	// if the deadline is the caller's.
	length time.Duration
	// strict: reads must keep the deadline too. The first run needs no context for that, because
	// the group limits the time of each operation.
	strict bool
	// held, if it is not nil, is called where a read would wait for the long command with an id. The
	// batch ends there.
	held func(id uint64)
}

// newTimeLimit returns the time for a batch that arrives now. The proposer allows less for the
// writes in the batch.
func newTimeLimit(calls []command.Call) timeLimit {
	bytes := 0
	for i := range calls {
		bytes += callBytes(calls[i])
	}
	length := RequestBudget + time.Duration(bytes>>20)*cluster.TimePerMiB
	return timeLimit{deadline: time.Now().Add(length), length: length}
}

// renew starts the time again. No write of the batch may be under way.
func (t *timeLimit) renew() {
	if t.length > 0 {
		t.deadline = time.Now().Add(t.length)
	}
}

// spent returns the time since the batch has arrived, or since renew.
func (t *timeLimit) spent() time.Duration { return t.length - time.Until(t.deadline) }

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

// retryPause returns the pause before another try to reach a leader, given the last pause, or 0,
// and the time since the first try. A crashed leader is replaced within tens of milliseconds.
func retryPause(last, spent time.Duration) time.Duration {
	most := 5 * time.Millisecond
	if spent > time.Second {
		most = 30 * time.Millisecond
	}
	return min(max(2*last, 2*time.Millisecond), most)
}
