package executor

import (
	"context"
	"slices"
	"time"

	"github.com/raftcask/raftcask/cluster"
	"github.com/raftcask/raftcask/internal/command"
)

// Node is what the executor needs of a *cluster.Node.
type Node interface {
	Removed() bool // the node was removed from its cluster
	Age() (age time.Duration, known bool)
	NoteStaleRead()
	Freshen(ctx context.Context) error
	CheckStale() error
	// ReadHere reads this node's own data linearizably; cluster/read_index.go says how.
	ReadHere(ctx context.Context) (*cluster.ReadTx, error)
}

// FreshenBudget is how long a stale read waits for this node's data to be recent enough, before it
// goes to the leader.
const FreshenBudget = 500 * time.Millisecond

// ExecStale answers reads from this node's store if its data is at most maxAge old. A negative
// maxAge allows any age. If the data is older, the node tries to catch up. If that takes too long,
// ExecStale does what Exec does, and age is 0. Otherwise age is the highest possible age of the
// data, rounded up to whole milliseconds.
func (e *Executor) ExecStale(ctx context.Context, calls []command.Call, maxAge time.Duration) (replies []command.Reply, age time.Duration, known bool) {
	arrival := time.Now()
	readable := e.node != nil && e.node.CheckStale() == nil && e.local.beforeUnordered(calls) == len(calls)
	if !readable {
		return e.askLeader(ctx, calls, arrival), 0, true
	}
	fresh := e.freshen(ctx, maxAge)
	if !fresh {
		return e.askLeader(ctx, calls, arrival), 0, true
	}
	begin := time.Now()
	e.node.NoteStaleRead()
	age, known = e.node.Age() // taken before the read, so the data can only be newer
	e.local.cpu.Pace()
	tx := e.local.reader(e.local.group.ReadTx())
	room := batchBytes
	for i := 0; i < len(calls) && room > 0; i++ {
		e.local.readAhead(ctx, tx, calls, i)
		replies = append(replies, e.local.evaluate(tx, &calls[i]))
		room -= replies[i].Size()
	}
	age = (age + time.Since(begin) + time.Millisecond - 1).Truncate(time.Millisecond)
	tooOld := maxAge >= 0 && age > maxAge // the data has aged while it was read
	if tx.sawDamage() || tooOld {
		return e.askLeader(ctx, calls, arrival), 0, true
	}
	return replies, age, known
}

// askLeader passes stale reads to Exec. It first brings this node's users up to date, by which the
// dispatcher checks the reads again before it shows their replies.
func (e *Executor) askLeader(ctx context.Context, calls []command.Call, arrival time.Time) []command.Reply {
	budget := e.newBudget(calls, arrival)
	if e.accounts == nil {
		return e.exec(ctx, calls, budget)
	}
	limited, cancel := context.WithDeadline(ctx, budget.Deadline())
	defer cancel()
	known := e.accounts.UsersKnown(limited)
	if !known {
		return slices.Repeat([]command.Reply{command.NoLeader()}, len(calls))
	}
	return e.exec(ctx, calls, budget)
}

// freshen catches up if this node's data is older than maxAge. It reports whether the data is
// recent enough then.
func (e *Executor) freshen(ctx context.Context, maxAge time.Duration) bool {
	if maxAge < 0 {
		return true
	}
	enough := func() bool {
		age, known := e.node.Age()
		return known && age <= maxAge
	}
	if enough() {
		return true
	}
	ctx, cancel := context.WithTimeout(ctx, FreshenBudget)
	defer cancel()
	return e.node.Freshen(ctx) == nil && enough()
}
