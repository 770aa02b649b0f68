package executor

// The proposer evaluates one write at a time, so a slow one would hold up all clients. Such a write
// is taken back, and runs again beside the proposer as the long command (cluster/propose/long.go).
// A write to one of its keys is held: it is taken back too, and comes again when the long command
// has ended.
//
// Neither kind of waiting counts against a client's budget. It is safe to move the deadline of the
// batch afterwards, because no other write of the batch is under way.
//
// This file has what the leader does for that. long_follower.go has what a follower does.

import (
	"context"
	"errors"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/raftcask/raftcask/cluster"
	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/sys/headroom"
	"github.com/raftcask/raftcask/internal/sys/wait"
)

const (
	// LongTime is how long a command may take, unless scripts may take longer.
	LongTime = 30 * time.Second
	// pollTime is how long the leader keeps a follower's request about a long command open.
	pollTime = 400 * time.Millisecond
)

// longCommands is what a leader knows of long commands, and of those who wait for them.
type longCommands struct {
	all bool // Every write runs as a long command (Config.AllLong).

	running         atomic.Pointer[longCall]
	queued, waiting atomic.Int64
	held            atomic.Uint64
	waiters         waiters // waiters names the clients that are held.
	shortage        headroom.Shortage

	mu        sync.Mutex
	forwarded map[ticketKey]*forwardedLong
	closed    bool
	workers   sync.WaitGroup
}

// longCall is a command on its way through ProposeLong.
type longCall struct {
	summary LongCommand // summary has only the fields that never change.
	client  atomic.Pointer[string]
	began   time.Time
}

func newLongCommands() *longCommands {
	return &longCommands{forwarded: map[ticketKey]*forwardedLong{}}
}

// LongCommand describes the long command that runs on this node.
type LongCommand struct {
	Name     string // Name is empty if none runs.
	Client   string // Client is the client's address, or empty if that is not known.
	Database int
	Keys     []string // Keys has the first keys that it names, cut off if they are long.
	Running  time.Duration

	Waiting int      // Waiting counts the clients of all nodes whose writes it holds.
	Waiters []Waiter // Waiters has the first of these clients.
	Queued  int      // Queued counts the long commands that wait to run.
	Held    uint64   // Held counts how often a write was held since the node's start.
}

// LongCommand returns the state of long commands. Only a leader has any.
func (e *Executor) LongCommand() (s LongCommand) {
	l := e.local.long
	if c := l.running.Load(); c != nil {
		s = c.summary
		s.Client = *c.client.Load()
		s.Running = time.Since(c.began)
	}
	s.Waiting = int(l.waiting.Load())
	s.Queued = int(l.queued.Load())
	s.Held = l.held.Load()
	s.Waiters = l.waiters.first()
	return s
}

// AwaitsRoom reports whether writes wait until garbage leaves the index.
func (e *Executor) AwaitsRoom() bool { return e.local.long.shortage.Lasts() }

func newLongCall(call command.Call, client string) *longCall {
	const maxKeys = 8
	c := &longCall{summary: LongCommand{Name: strings.ToUpper(call.Spec.Name), Database: call.DB, Keys: shownKeys(call, maxKeys)}}
	c.client.Store(&client)
	return c
}

// runLong runs one command beside the proposer. Its results are those of local.propose.
func (l local) runLong(ctx context.Context, call command.Call, maxBytes int, budget *wait.Budget) (replies []command.Reply, refused bool) {
	stop := budget.Client.ReadAhead()
	defer stop()
	r := l.newRun(ctx, []command.Call{call}, maxBytes)
	op := Long{Eval: r.evaluate, Deadline: deadlineOf(ctx), OutcomeTimeout: budget.Length()}
	replies, refused, _ = r.outcome(l.proposeLong(ctx, newLongCall(call, budget.Client.Addr()), &r, op))
	return replies, refused
}

// deadlineOf returns a Long.Deadline, which is nil if ctx has no deadline.
func deadlineOf(ctx context.Context) func() time.Time {
	if deadline, ok := ctx.Deadline(); ok {
		return func() time.Time { return deadline }
	}
	return nil
}

// proposeLong is Group.Offer for a run with one command, which op evaluates.
func (l local) proposeLong(ctx context.Context, c *longCall, r *run, op Long) []error {
	eval := op.Eval
	op.Limit = max(LongTime, l.scripts.Time())
	op.Eval = func(tx Tx, i int) {
		c.began = time.Now()
		l.long.queued.Add(-1)
		l.long.running.Store(c)
		eval(tx, i)
	}
	l.long.queued.Add(1)
	err := l.group.ProposeLong(ctx, op)
	l.long.running.CompareAndSwap(c, nil)
	if c.began.IsZero() { // it was never evaluated
		l.long.queued.Add(-1)
	}
	switch {
	case err == nil:
		return nil
	case errors.Is(err, cluster.ErrLimit): // another try would end the same way
		r.replies[0] = command.Err("ERR not applied: " + Reason(err))
		return nil
	}
	return []error{err}
}

// holdClient is awaitLong for a client of this node.
func (l local) holdClient(ctx context.Context, id uint64, client wait.Client, call command.Call) bool {
	stopWatching := client.Watch()
	defer stopWatching()
	return l.awaitLong(ctx, id, 1, newWaiter(client.Addr(), call))
}

// awaitLong returns true when the long command with an id has ended, and false if ctx ends first.
// The caller waits for that many clients, and names some of them.
func (l local) awaitLong(ctx context.Context, id uint64, clients int64, who ...Waiter) bool {
	remove := l.long.waiters.add(who...)
	defer remove()
	l.long.waiting.Add(clients)
	defer l.long.waiting.Add(-clients)
	return l.group.AwaitLong(ctx, id) && ctx.Err() == nil
}

// ticketKey is a receipt.Ticket that can be compared.
type ticketKey struct {
	slot   string
	number uint64
}

// forwardedLong is a long command that outlives the message in which it came. It is aborted unless
// its sender renews its deadline. The sender moves its own deadline first. So when the sender
// answers UNKNOWN, the command can no longer be proposed.
type forwardedLong struct {
	call     *longCall
	deadline atomic.Pointer[time.Time]
	timer    *time.Timer // timer aborts the command at the deadline.
	cancel   context.CancelFunc
	done     chan struct{} // done is closed when answer is set.
	answer   []byte
}

// startLong runs the only command of a message beside the proposer, and answers for now.
func (l local) startLong(ctx context.Context, m *receivedMessage) []byte {
	key := ticketKey{string(m.ticket.Key), m.ticket.Number}
	deadline := forwardedEnd(ctx)
	f := &forwardedLong{call: newLongCall(m.runs[0].calls[0], ""), done: make(chan struct{})}
	f.deadline.Store(&deadline)
	l.long.mu.Lock()
	defer l.long.mu.Unlock()
	if l.long.closed {
		return []byte{statusNotLeader}
	}
	ctx, f.cancel = context.WithCancel(context.WithoutCancel(ctx))
	f.timer = time.AfterFunc(time.Until(deadline), func() { l.long.forget(key) })
	l.long.forwarded[key] = f
	l.long.workers.Go(func() {
		defer close(f.done)
		op := Long{Eval: m.evaluate, Deadline: func() time.Time { return *f.deadline.Load() }}
		f.answer = m.answer(l.proposeLong(ctx, f.call, &m.runs[0], op))
	})
	return []byte{statusRunning}
}

// serveRenew answers askRenew.
func (l local) serveRenew(ctx context.Context, req []byte) ([]byte, error) {
	fs := fields{rest: req}
	ticket := fs.ticket()
	if fs.err != nil {
		return nil, fs.err
	}
	key := ticketKey{string(ticket.Key), ticket.Number}
	deadline := forwardedEnd(ctx)
	client := string(fs.rest)
	l.long.mu.Lock()
	f := l.long.forwarded[key]
	if f != nil {
		f.deadline.Store(&deadline)
		f.timer.Reset(time.Until(deadline))
		f.call.client.Store(&client)
	}
	l.long.mu.Unlock()
	if f == nil {
		return []byte{statusInDoubt}, nil
	}
	ctx, cancel := context.WithTimeout(ctx, pollTime)
	defer cancel()
	select {
	case <-f.done:
		l.long.forget(key)
		return f.answer, nil
	case <-ctx.Done():
		return []byte{statusRunning}, nil
	}
}

// serveAwait answers askAwait.
func (l local) serveAwait(ctx context.Context, req []byte) ([]byte, error) {
	f := fields{rest: req}
	id := f.number()
	clients := f.number()
	who := f.waiters()
	if f.err != nil {
		return nil, f.err
	}
	ctx, cancel := context.WithTimeout(ctx, pollTime)
	defer cancel()
	ended := l.awaitLong(ctx, id, int64(uint32(clients)), who...)
	if ended {
		return []byte{statusDone}, nil
	}
	return []byte{statusRunning}, nil
}

// forget aborts a forwarded command unless it is proposed, and drops its answer.
func (l *longCommands) forget(key ticketKey) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if f := l.forwarded[key]; f != nil {
		f.timer.Stop()
		f.cancel()
		delete(l.forwarded, key)
	}
}

// close aborts the forwarded commands, and waits for their goroutines.
func (l *longCommands) close() {
	l.mu.Lock()
	l.closed = true
	for _, f := range l.forwarded {
		f.timer.Stop()
		f.cancel()
	}
	clear(l.forwarded) // nobody can ask for them, and the timers no longer drop them
	l.mu.Unlock()
	l.workers.Wait()
}
