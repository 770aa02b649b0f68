package executor

import (
	"context"
	"time"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/sys/wait"
)

const (
	// answerTime is left for the leader's answer to reach a follower before its try ends.
	answerTime = wait.TryTime - wait.QueueTime
	// longestRead is more than the group's own limits let a read wait, while there is no slack.
	longestRead = 10 * time.Second
)

// try has the times of one try of a batch.
//
// A client that gets UNKNOWN must be able to read whether its write was applied. So no node begins
// a write after the end of its try, and UNKNOWN comes no earlier. Only renewals are exempt
// (renewals.go).
//
// A try lasts wait.TryTime, plus the time that its size, slow disks, distant nodes and the leader's
// backlog need. Only under overload does it outlast the Deadline, by up to half of wait.Overtime.
// The other half is for its outcome.
type try struct {
	*wait.Budget
	began    time.Time // began is zero if the caller has fixed the end, which then cannot move.
	end      time.Time
	answerBy time.Time // The outcome of a write is awaited until answerBy.
	bytes    int64
	writes   bool // The batch has writes other than renewals.

	// strict makes reads end with the try. It is false for the first run, whose reads may last
	// until the Deadline.
	strict bool
	// roomy says that the group's own limits end a read before the Deadline, so that the read needs
	// no context of its own.
	roomy bool
	// held, if it is not nil, is called where a read would wait for the long command with an id.
	// The batch ends there.
	held func(id uint64)
	// stopWatch, if it is not nil, keeps watchRenewal from ending the try.
	stopWatch func()
}

// beginTry returns a try that begins now.
func beginTry(calls []command.Call, budget *wait.Budget, load Load) try {
	t := try{Budget: budget, bytes: batchSize(calls)}
	t.writes = first(calls, command.Write) < len(calls) && !command.OnlyRenew(calls)
	t.begin(load, 0, 0)
	return t
}

// onlyTry returns the try of a batch that gets no other one.
func onlyTry(deadline time.Time) *try {
	return &try{Budget: new(wait.NewBudget(time.Now(), 0, 0, wait.Nobody{})), end: deadline, roomy: true}
}

// begin sets the times of a try of which nothing is under way. travel is how long its bytes need to
// the leader, and waited how long the command has waited for that link.
func (t *try) begin(load Load, travel, waited time.Duration) {
	now := time.Now()
	slack := load.Slack()
	queued := travel
	t.began = now
	if now.Sub(t.Arrival()) < wait.Election { // a client that is not held must have its answer soon after
		t.began = t.Arrival()
	}
	if t.Short == 0 { // a renewal passes the backlog
		queued += wait.BacklogTime(load.Backlog())
	}
	overtime := min(max(queued, waited), wait.Overtime)
	t.answerBy = t.Deadline().Add(overtime)
	last := t.Deadline()
	if t.writes {
		last = t.answerBy.Add(-max(overtime/2, wait.OutcomeTime))
	}
	t.end = earlier(t.began.Add(wait.TryTime+wait.SizeTime(t.bytes)+slack+queued), last)
	if t.Short > 0 {
		t.answerBy = t.end
	}
	t.roomy = slack == 0 && t.Deadline().Sub(now) > longestRead
}

// lastDeparture returns until when a batch may wait for room on the link to the leader. Afterwards
// it may have to wait behind the leader's backlog, for which up to half of the budget is kept.
func (t *try) lastDeparture(backlog time.Duration) time.Time {
	if t.began.IsZero() {
		return t.end
	}
	kept := min(max(backlog-wait.Overtime/2, 0), t.Length()/2)
	return t.Deadline().Add(-kept)
}

// restart is begin for a try whose link is crowded or slow.
func (t *try) restart(load Load, travel time.Duration) {
	if !t.began.IsZero() {
		t.begin(load, travel, t.Spent())
	}
}

// isTooLate reports whether the budget had no room for this try and its outcome.
func (t *try) isTooLate() bool { return !t.began.Before(t.end) }

// TryDeadline returns the time after which no node begins a write of this try.
func (t *try) TryDeadline() time.Time { return t.end }

// OutcomeTimeout returns how long the leader waits, from now, for the outcome of a write that it
// has proposed in time.
func (t *try) OutcomeTimeout() time.Duration { return time.Until(t.answerBy) }

// Renew gives the command back the time of this try, which it has spent with a long command. No
// write of the command may be under way.
func (t *try) Renew() {
	if t.began.IsZero() {
		return
	}
	spent := time.Since(t.began)
	t.Extend(spent)
	t.began = t.began.Add(spent)
	t.end = t.end.Add(spent)
	t.answerBy = t.answerBy.Add(spent)
}

// afterHold is called when a hold has ended. A wait for room in the memory counts against the
// budget, so afterHold reports whether time is left for the write.
func (t *try) afterHold(hold wait.Hold) (goOn bool) {
	if hold.For != wait.Room {
		t.Renew()
		return true
	}
	if !t.began.IsZero() {
		length := t.end.Sub(t.began)
		t.began = time.Now()
		t.end = earlier(t.began.Add(length), t.Deadline().Add(-wait.OutcomeTime))
	}
	return time.Until(t.end) > answerTime
}

// beforeHold is called before the batch waits for a long command. That time does not count.
func (t *try) beforeHold() {
	if t.stopWatch != nil {
		t.stopWatch()
	}
}

// forReads returns the context for a run of reads.
func (t *try) forReads(ctx context.Context) (context.Context, context.CancelFunc) {
	switch {
	case t.strict:
		return context.WithDeadline(ctx, t.end)
	case t.roomy:
		return ctx, func() {}
	}
	return context.WithDeadline(ctx, t.Deadline())
}

// forwardedEnd returns the end of a try that another node has passed on. It is a little earlier
// than the sender's own.
func forwardedEnd(ctx context.Context) time.Time {
	if deadline, ok := ctx.Deadline(); ok {
		return deadline
	}
	return time.Now().Add(wait.TryTime)
}

// forwardedTimeout returns how long the leader waits for the outcome of such a try. The sender
// gets an answer in time, even if that is UNKNOWN.
func forwardedTimeout(ctx context.Context) time.Duration {
	return time.Until(forwardedEnd(ctx)) - answerTime
}

// within returns a deadline, or that of ctx if it is earlier.
func within(ctx context.Context, deadline time.Time) time.Time {
	if callers, ok := ctx.Deadline(); ok {
		return earlier(callers, deadline)
	}
	return deadline
}

func earlier(a, b time.Time) time.Time {
	if b.Before(a) {
		return b
	}
	return a
}
