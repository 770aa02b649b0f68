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
)

// Budget is the time that a command has, from its arrival at a node. The dispatcher makes it, and
// passes it to the executor. cluster/DESIGN.md has the time line.
type Budget struct {
	// Deadline is when the client stops waiting for a leader, and for the outcome of a write.
	Deadline time.Time
	// Length is the time from the arrival, or from the last Renew, to the deadline.
	Length time.Duration
	// Client is never nil.
	Client Client
	// Longest is not 0 if the budget is short only to let the client try another node. Slow disks
	// are the same there, so Stretch makes the budget longer, up to this length.
	Longest time.Duration

	stretch time.Duration // the part of Length that Stretch has added
}

// Client is the one who waits for a command. Only its own goroutine may call Watch and ReadAhead.
type Client interface {
	// Addr returns the client's address, or "".
	Addr() string
	// Watch comes before a long wait. Until stop is called, the command's context ends if the client
	// leaves. That costs too much for each command.
	Watch() (stop func())
	// ReadAhead is Watch for a command that goes on if its client leaves. Both let the front end
	// find the renewals that wait behind the command.
	ReadAhead() (stop func())
}

// Nobody is the Client of a node's own commands.
type Nobody struct{}

// Addr implements Client.
func (Nobody) Addr() string { return "" }

// Watch implements Client.
func (Nobody) Watch() (stop func()) { return func() {} }

// ReadAhead implements Client.
func (Nobody) ReadAhead() (stop func()) { return func() {} }

// NewBudget returns the budget of a command. It has the time of an Election at least.
func NewBudget(arrived time.Time, length time.Duration, c Client) Budget {
	length = min(max(length, Election), Forever)
	return Budget{Deadline: arrived.Add(length), Length: length, Client: c}
}

// Renew starts the time again, because the wait for a long command does not count.
func (b *Budget) Renew() { b.Deadline = time.Now().Add(b.Length) }

// Stretch makes the budget slack longer than it was at first, as far as Longest allows.
func (b *Budget) Stretch(slack time.Duration) {
	more := max(min(slack, b.Longest-b.Length+b.stretch), 0) - b.stretch
	b.Deadline, b.Length, b.stretch = b.Deadline.Add(more), b.Length+more, b.stretch+more
}

// Spent returns the time since the arrival, or since Renew.
func (b *Budget) Spent() time.Duration { return b.Length - time.Until(b.Deadline) }

// Retry is the loop that waits for a leader. It pauses and calls try, until that returns true. It
// returns false when ctx ends, or when as much of the budget is spent as patience returns.
func (b *Budget) Retry(ctx context.Context, patience func() time.Duration, try func() (done bool)) bool {
	left := func() time.Duration { return min(patience(), b.Length) - b.Spent() }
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
