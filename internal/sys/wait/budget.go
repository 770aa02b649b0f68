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
	// OutcomeTime is left at least for the outcome of a write. One that began later would end as
	// UNKNOWN.
	OutcomeTime = 200 * time.Millisecond
	// LeastTime is the earliest Deadline. It leaves room for one try.
	LeastTime = TryTime + OutcomeTime
	// Overtime is how long after the Deadline the latest time is. In a queue that is longer than
	// the budget, every write gets its turn at the last moment, and needs this time for its
	// outcome.
	Overtime = 3 * time.Second
	// TimePerMiB is how much longer a budget, QueueTime and TryTime are for each MiB.
	TimePerMiB = 100 * time.Millisecond
)

// Budget is the time of a command. It is fixed when the command arrives, and only a long command
// moves it (Extend). Its Deadline is --leader-wait later, but LeastTime at least, and TimePerMiB
// more for each MiB. By then the client has its reply, the last refusal, or UNKNOWN. Only the last
// try of a write under overload may use the Overtime too. That is the command's latest time.
//
// Within the budget, the executor makes one try after another, each at the node that leads at that
// moment, and the dispatcher holds the command between two tries. Slow disks and overload make a
// try longer, but never the budget.
type Budget struct {
	// Client is never nil.
	Client Client
	// Short, if it is not 0, is when the client would rather try another node. Slow disks are the
	// same there, so the slack is added to it (cluster.Group.Slack).
	Short time.Duration

	arrival time.Time
	length  time.Duration
}

// NewBudget returns the budget of commands with so many bytes.
func NewBudget(arrival time.Time, leaderWait time.Duration, bytes int64, c Client) Budget {
	length := min(max(leaderWait, LeastTime), Forever) + SizeTime(bytes)
	return Budget{Client: c, arrival: arrival, length: length}
}

// Arrival returns when the budget has begun.
func (b *Budget) Arrival() time.Time { return b.arrival }

// Length returns the time from the Arrival to the Deadline.
func (b *Budget) Length() time.Duration { return b.length }

// Deadline returns when all waits end, but for the Overtime.
func (b *Budget) Deadline() time.Time { return b.arrival.Add(b.length) }

// Spent returns the time since the Arrival.
func (b *Budget) Spent() time.Duration { return time.Since(b.arrival) }

// Extend moves the whole budget, because the time with a long command does not count.
func (b *Budget) Extend(by time.Duration) { b.arrival = b.arrival.Add(by) }

// Retry is the loop that waits for a leader. It pauses and calls try, until that returns true. It
// returns false when ctx ends, or when as much of the budget is spent as holdTime returns.
func (b *Budget) Retry(ctx context.Context, holdTime func() time.Duration, try func() (done bool)) bool {
	left := func() time.Duration { return min(holdTime(), b.length) - b.Spent() }
	for pause := time.Duration(0); left() > 0; {
		pause = RetryPause(pause, b.Spent())
		if !For(ctx, min(pause, left())) || left() <= 0 {
			break
		}
		if time.Until(b.Deadline()) > OutcomeTime && try() {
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

// SizeTime returns how much longer a write of this size may take.
func SizeTime(bytes int64) time.Duration { return time.Duration(bytes>>20) * TimePerMiB }

// BacklogTime returns how much longer a write may wait behind the leader's backlog. Smaller writes
// that come later may take as long again.
func BacklogTime(backlog time.Duration) time.Duration { return 2 * backlog }
