package executor

import (
	"context"
	"time"

	"github.com/raftcask/raftcask/command"
	"github.com/raftcask/raftcask/internal/sys/wait"
)

// try is one try of a batch. Its time limits are all in the Budget.
type try struct {
	*wait.Budget
	// strict: reads must keep the TryDeadline too. The first run needs no context for that, because
	// the group limits the time of each operation.
	strict bool
	// held, if it is not nil, is called where a read would wait for the long command with an id. The
	// batch ends there.
	held func(id uint64)
	// stay, if it is not nil, keeps extend from ending the try.
	stay func()
}

// beginTry returns a try that begins now.
func beginTry(calls []command.Call, budget *wait.Budget, slack time.Duration) try {
	bytes := 0
	for i := range calls {
		bytes += callBytes(calls[i])
	}
	budget.BeginTry(int64(bytes), slack)
	return try{Budget: budget}
}

// onlyTry returns the try of a batch that gets no other one.
func onlyTry(deadline time.Time) *try { return &try{Budget: wait.OneTry(deadline)} }

// extend is Budget.ExtendTry. The returned context ends when the client gives up.
func (t *try) extend(ctx context.Context, slack func() time.Duration) (_ context.Context, stop func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	watched, stay := context.WithCancel(ctx)
	t.stay = stay
	end := t.ExtendTry(watched, slack, func() { cancel(command.ErrGone) })
	return ctx, func() {
		cancel(nil)
		end()
	}
}

// beforeHold is called before the batch waits for a long command. That time does not count.
func (t *try) beforeHold() {
	if t.stay != nil {
		t.stay()
	}
}

// forReads returns the context for a run of reads.
func (t *try) forReads(ctx context.Context) (context.Context, context.CancelFunc) {
	if !t.strict {
		return ctx, func() {}
	}
	return context.WithDeadline(ctx, t.TryDeadline())
}

// within returns a deadline, or that of ctx if it is earlier.
func within(ctx context.Context, deadline time.Time) time.Time {
	if callers, ok := ctx.Deadline(); ok && callers.Before(deadline) {
		return callers
	}
	return deadline
}
