package wait

import (
	"context"
	"time"
)

const (
	// Forever stands for a wait without end. It is short enough to be added to a time or a duration.
	Forever = 100 * 365 * 24 * time.Hour

	// Election is how long every command waits for a leader. Noticing a dead leader and electing
	// another one takes 0.5 to 1 s.
	Election = 1200 * time.Millisecond
	// QueueTime is how long a write may wait in the leader's queue, by default. It is shorter than
	// TryTime, so that the leader's refusal reaches a follower during the try.
	QueueTime = 1500 * time.Millisecond
	// TryTime is how long one try may begin writes.
	TryTime = 1800 * time.Millisecond
	// TimePerMiB is how much longer QueueTime and TryTime are for each MiB.
	TimePerMiB = 100 * time.Millisecond

	// answerTime is left for the leader's answer to reach a follower before its try ends.
	answerTime = TryTime - QueueTime
	// renewalTime is how much longer than other tries that of a short budget's renewal may last.
	renewalTime = 7 * time.Second
	// mostOvertime is how far overload may move the end of a try beyond the Deadline, and the wait
	// for its outcome beyond that.
	mostOvertime = 3 * time.Second
	// slackInterval is the time between two looks at the slack, once a renewal is late.
	slackInterval = 50 * time.Millisecond
)

// Budget has all time limits of a command. The dispatcher makes it when the command arrives. The
// executor then makes one try after another, each at the node that leads at that moment, and the
// dispatcher holds the command between two tries.
//
//	arrival
//	├─ 1.2 s          Election: a client that is not held is refused, if no leader has taken its
//	│                 command (HoldTime). The SDK is such a client, and tries another node
//	├─ 1.5 s + slack  QueueTime: the leader refuses a write that is still in its queue. The
//	│                 dispatcher tries again, if it holds the client
//	├─ 1.8 s + slack  TryDeadline: no node begins a write of this try. UNKNOWN comes no earlier
//	├─ ttl/4 + slack  the Deadline of a renewal by etcd's or Consul's API (NewShortBudget)
//	└─ 15 s           Deadline, which is --leader-wait: the client gets the last refusal, or
//	                  UNKNOWN if its write may be in the log and has no outcome yet
//
// A try that begins after 1.2 s has 1.5 and 1.8 s of its own, so the last one may outlast the
// Deadline. Each MiB adds 0.1 s to both. The slack is the time that slow disks and distant nodes
// need beyond that (cluster.Group.Slack), and is usually 0. Under overload, twice the leader's
// backlog is added to it (BacklogTime), and a follower begins the try only when its link has room.
// A large write also gets the time that this link needs for it. Such a try may end 3 s after the
// Deadline. A write that gets its turn at the last moment has up to 3 s more for its outcome
// (Overtime). All times begin again after a wait for a long command (Renew).
//
// No write is begun after TryDeadline. So a client that gets UNKNOWN can read whether its write was
// applied.
type Budget struct {
	// Client is never nil.
	Client Client

	start   time.Time     // the arrival, or the last Renew
	length  time.Duration // from start to the Deadline
	longest time.Duration // how far a short budget can be stretched; 0 in any other
	stretch time.Duration // the part of length that the slack has added

	tryEnd    time.Time
	tryLength time.Duration // 0 if tryEnd is another node's, and cannot be renewed
	outlasts  bool          // the outcome is awaited until tryEnd, also beyond the Deadline
	overtime  time.Duration // see Overtime
}

// NewBudget returns the budget of a command. It has the time of an Election at least.
func NewBudget(arrived time.Time, length time.Duration, c Client) Budget {
	return Budget{Client: c, start: arrived, length: min(max(length, Election), Forever)}
}

// NewShortBudget returns a budget that is short only to let the client try another node. Slow disks
// are the same there, so the slack stretches it, up to longest.
func NewShortBudget(arrived time.Time, length, longest time.Duration, c Client) Budget {
	b := NewBudget(arrived, min(length, longest), c)
	b.longest = longest
	return b
}

// OneTry returns the budget of a command that gets one try, which ends at a given time.
func OneTry(deadline time.Time) *Budget { return &Budget{Client: Nobody{}, tryEnd: deadline} }

// Forwarded returns the budget of a command that another node has passed on. Its try ends with ctx,
// a little earlier than the sender's own.
func Forwarded(ctx context.Context) *Budget {
	deadline, ok := ctx.Deadline()
	if !ok {
		deadline = time.Now().Add(TryTime)
	}
	b := OneTry(deadline)
	b.start = deadline.Add(-answerTime) // the sender gets an answer in time, even if that is UNKNOWN
	return b
}

// Deadline returns when the client stops waiting for a leader, and usually for the outcome of a
// write.
func (b *Budget) Deadline() time.Time { return b.start.Add(b.length) }

// Length returns the time from the arrival, or from the last Renew, to the Deadline.
func (b *Budget) Length() time.Duration { return b.length }

// Arrival returns when the command has arrived, or the time of the last Renew.
func (b *Budget) Arrival() time.Time { return b.start }

// Spent returns the time since the arrival, or since Renew.
func (b *Budget) Spent() time.Duration { return time.Since(b.start) }

// IsShort reports whether the slack stretches this budget.
func (b *Budget) IsShort() bool { return b.longest > 0 }

// HoldTime returns how much of the budget a refused command may spend on further tries. A client
// that is not held waits only for an election, and only if no leader has taken its last try.
func (b *Budget) HoldTime(held, taken bool) time.Duration {
	switch {
	case held:
		return b.length
	case taken:
		return 0
	}
	return Election
}

// BeginTry sets the TryDeadline for commands of this size. All tries during one election share it,
// because a client that is not held must have its answer by then. The slack counts only as far as
// the budget goes.
func (b *Budget) BeginTry(bytes int64, slack time.Duration) { b.beginTry(bytes, slack, 0) }

// beginTry is BeginTry for a slack that counts until some time beyond the Deadline.
func (b *Budget) beginTry(bytes int64, slack, beyond time.Duration) {
	began := b.start
	if now := time.Now(); now.Sub(began) >= Election {
		began = now
	}
	if b.IsShort() {
		b.follow(slack)
	}
	length := TryTime + SizeTime(bytes)
	length += max(min(slack, b.Deadline().Sub(began)+beyond-length), 0)
	b.tryEnd, b.tryLength, b.outlasts = began.Add(length), length, false
}

// LastStart returns until when a try may wait for room on the link to the leader. There it
// may have to wait for the given time again, for which up to half of the budget is kept.
func (b *Budget) LastStart(queued time.Duration) time.Time {
	if b.tryLength == 0 {
		return b.tryEnd
	}
	return b.Deadline().Add(-min(max(queued-mostOvertime, 0), b.length/2))
}

// RestartTry is BeginTry for a try that has waited for room, or whose link is slow. Nothing of it
// may be under way.
func (b *Budget) RestartTry(bytes int64, slack time.Duration) {
	switch {
	case b.tryLength == 0:
	case b.IsShort():
		b.BeginTry(bytes, slack)
	default:
		b.beginTry(bytes, slack, mostOvertime)
		b.Overtime(max(b.Spent(), slack))
	}
}

// TryDeadline returns the time after which no node begins a write of this try.
func (b *Budget) TryDeadline() time.Time { return b.tryEnd }

// Overtime lets the outcome of this try come later than the Deadline, because writes wait so long
// for their turn. In a queue that is longer than the budget, every write gets its turn at the last
// moment, and would end as UNKNOWN.
func (b *Budget) Overtime(queued time.Duration) { b.overtime = min(queued, mostOvertime) }

// OutcomeDeadline returns when the client stops waiting for the outcome of a write that was begun.
func (b *Budget) OutcomeDeadline() time.Time {
	deadline := b.Deadline()
	outlasts := b.outlasts || b.overtime > 0
	if outlasts && b.tryEnd.After(deadline) {
		deadline = b.tryEnd
	}
	return deadline.Add(b.overtime)
}

// OutcomeTimeout returns how long the leader waits, from now, for the outcome of a write that it
// has proposed in time.
func (b *Budget) OutcomeTimeout() time.Duration { return time.Until(b.OutcomeDeadline()) }

// Renew starts all times again, because the wait for a long command does not count. No write of the
// command may be under way.
func (b *Budget) Renew() {
	if b.tryLength > 0 {
		b.start = time.Now()
		b.tryEnd = b.start.Add(b.tryLength)
	}
}

// ExtendTry is for a renewal with a short budget. If the disks become slow during its try, there is
// no time for another one. So the try gets a late TryDeadline, and giveUp is called when the budget
// and the slack of that moment are spent, unless ctx has ended. The renewal may be applied after
// that, which harms nobody. The caller must call end after the try.
func (b *Budget) ExtendTry(ctx context.Context, slack func() time.Duration, giveUp func()) (end func()) {
	watched := *b // for the timer's goroutine, which ends with ctx
	late := time.AfterFunc(min(time.Until(b.tryEnd), TryTime), func() {
		if watched.awaitDeadline(ctx, slack) {
			giveUp()
		}
	})
	b.tryEnd, b.outlasts = b.tryEnd.Add(renewalTime), true
	return func() {
		late.Stop()
		b.follow(slack())
	}
}

// awaitDeadline returns true when the Deadline has passed, or false as soon as ctx ends.
func (b *Budget) awaitDeadline(ctx context.Context, slack func() time.Duration) bool {
	for {
		b.follow(slack())
		left := time.Until(b.Deadline())
		if left <= 0 {
			return ctx.Err() == nil
		}
		if !For(ctx, min(slackInterval, left)) {
			return false
		}
	}
}

// follow makes a short budget slack longer than it was at first, as far as longest allows.
func (b *Budget) follow(slack time.Duration) {
	first := b.length - b.stretch
	b.stretch = max(min(slack, b.longest-first), 0)
	b.length = first + b.stretch
}

// SizeTime returns how much longer a write of this size may take.
func SizeTime(bytes int64) time.Duration { return time.Duration(bytes>>20) * TimePerMiB }

// BacklogTime returns how much longer a write may wait behind the leader's backlog. It would only
// come again, and lose its place. The backlog is an estimate, and smaller writes go first.
func BacklogTime(backlog time.Duration) time.Duration { return 2 * backlog }

// Retry is the loop that waits for a leader. It pauses and calls try, until that returns true. It
// returns false when ctx ends, or when as much of the budget is spent as holdTime returns.
func (b *Budget) Retry(ctx context.Context, holdTime func() time.Duration, try func() (done bool)) bool {
	left := func() time.Duration { return min(holdTime(), b.length) - b.Spent() }
	for pause := time.Duration(0); left() > 0; {
		pause = RetryPause(pause, b.Spent())
		if !For(ctx, min(pause, left())) || left() <= 0 {
			break
		}
		if try() {
			return true
		}
	}
	return false
}

// RetryPause returns the pause before another try to reach a leader, given the last pause, or 0,
// and the time since the first try. A crashed leader is replaced within tens of milliseconds.
func RetryPause(last, spent time.Duration) time.Duration {
	most := 5 * time.Millisecond
	if spent > time.Second {
		most = 30 * time.Millisecond
	}
	return min(max(2*last, 2*time.Millisecond), most)
}
