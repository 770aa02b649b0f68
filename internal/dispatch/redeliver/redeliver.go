// Package redeliver makes the plain pops of lists and sorted sets at-least-once.
//
//	conn := tracker.NewConn(progress)
//	replies := conn.Run(calls, backend) // each pop keeps its elements in a hidden record
//	conn.Rendered(position)
//	conn.Close(ctx, Closed)
//
// The client's node confirms a delivery, which deletes the record, and renews it until then. The
// leader pushes back what is neither confirmed nor renewed (sweep.go). So no failure needs
// detecting: a dead node, a broken connection, an unknown outcome and a restored backup all leave a
// record that grows old.
//
// A popped element is a job if package joblib recognizes it, or if --redeliver names its key. Any
// other one is plain. It may be the token of a semaphore, which must not return once a client has it.
// So a node confirms a plain element as soon as the client's kernel has acknowledged the reply, and
// never probes for it. Neither a reset after the reply nor a half-close makes it return, unless the
// client may have timed out. The leader drops a token that was given back (delivery.Tokens).
//
// A node confirms a job when the reply is acknowledged, and one of these holds:
//
//   - The client asks for its next job. Any other command is too early: RQ reads the job on the
//     same connection, and drops it if that fails.
//   - The connection has lasted for another second. By then a library has begun the job.
//   - The client closes the connection, and has read everything.
//
// The last two need more care with Celery (celery.go) and RQ (rq.go), and after a refused write
// (Conn.Answered). None holds for a client that was gone before the reply (absent.go). Scheduled
// jobs have their own rules (poll.go), and so have those of the Go SDK (once.go).
//
// A confirmation travels with the connection's next pop. Otherwise it goes into the node's next
// report, which overtakes other writes as the renewal of a lease does.
package redeliver

import (
	"context"
	"crypto/rand"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/data/delivery"
	"github.com/raftcask/raftcask/internal/sys/wait"
)

const (
	// tick is how often a node looks at its open deliveries.
	tick = 50 * time.Millisecond
	// renewEvery is longer than startTime, so that an ordinary job needs no renewal.
	renewEvery = 1500 * time.Millisecond
	// reportOverlap is the time after which a report need not wait for the answer to the last one.
	reportOverlap = 500 * time.Millisecond
	// maxIDs limits the deliveries that one call confirms, and those that it renews.
	maxIDs = 256
)

// Runner runs calls, and returns the replies to at least the first one.
type Runner func(ctx context.Context, calls []command.Call) []command.Reply

// Config has what a Tracker needs of its node.
type Config struct {
	Level func() int                       // the feature level of this node's data
	Try   Runner                           // does not wait for a leader
	Peek  func(command.Call) command.Reply // reads this node's own data
	Log   *slog.Logger
}

// namedKeys are the keys for which the operator has chosen other rules.
type namedKeys struct{ jobs, atMostOnce Patterns }

// SetPatterns names the keys whose elements are jobs, whatever they look like, and those whose
// elements never return. It holds for later pops.
func (t *Tracker) SetPatterns(jobs, atMostOnce Patterns) { t.keys.Store(&namedKeys{jobs, atMostOnce}) }

// Tracker knows the open deliveries of one node.
type Tracker struct {
	cfg      Config
	keys     atomic.Pointer[namedKeys]
	random   [6]byte
	work     wait.Signal
	draining atomic.Bool
	shares   atomic.Bool // see mayShare
	// pausedUntil is nil before the first Pause.
	pausedUntil atomic.Pointer[time.Time]

	mu         sync.Mutex // guards the fields below, and all jobs
	counter    uint64
	jobs       []*job // may have some that are over
	reports    int    // that are on their way
	reportedAt time.Time
	failedAt   time.Time // see NoteFailure
	contactAt  time.Time // the last call of NoteContact
	cutOffAt   time.Time // the last one that has shown a gap in the contact
}

// New returns a tracker. The caller must call Run.
func New(cfg Config) *Tracker {
	t := &Tracker{cfg: cfg, work: wait.NewSignal(), counter: uint64(time.Now().UnixMicro())}
	t.keys.Store(&namedKeys{})
	_, _ = rand.Read(t.random[:]) // never fails
	return t
}

// Run confirms and renews deliveries until ctx ends. It sleeps while there are none.
func (t *Tracker) Run(ctx context.Context) {
	var reporting sync.WaitGroup
	defer reporting.Wait()
	for {
		select {
		case <-ctx.Done():
			return
		case <-t.work:
		}
		if !wait.For(ctx, tick) {
			return
		}
		t.observe()
		t.noteStarts()
		t.forgetConfirmed()
		if confirmed, renewed := t.beginReport(); len(confirmed)+len(renewed) > 0 {
			reporting.Go(func() { t.report(ctx, confirmed, renewed) })
		}
	}
}

// observe finds out how far the replies have come. It asks the kernel without the lock.
func (t *Tracker) observe() {
	t.mu.Lock()
	t.jobs = slices.DeleteFunc(t.jobs, func(j *job) bool { return j.state == over })
	if len(t.jobs) > 0 {
		t.work.Notify()
	}
	byConn := map[*Conn][]*job{}
	for _, j := range t.jobs {
		if j.state == rendered {
			byConn[j.conn] = append(byConn[j.conn], j)
		}
	}
	t.mu.Unlock()
	for c, jobs := range byConn {
		c.observe(jobs)
	}
}

// beginReport returns the jobs that are due. If there are any, the caller must call report.
func (t *Tracker) beginReport() (confirmed, renewed []*job) {
	t.mu.Lock()
	defer t.mu.Unlock()
	now := time.Now()
	if t.reports > 0 && now.Sub(t.reportedAt) < reportOverlap {
		return nil, nil
	}
	for _, j := range t.jobs {
		switch {
		case j.polled() && now.Sub(j.reportedAt) < tick: // the next poll confirms it without an entry
		case j.confirmable() && !j.confirming:
			j.confirming, j.reportedAt = true, now
			confirmed = append(confirmed, j)
		case j.alive(now) && now.Sub(j.reportedAt) >= renewEvery:
			j.reportedAt = now
			renewed = append(renewed, j)
		}
	}
	if len(confirmed)+len(renewed) > 0 {
		t.reports++
		t.reportedAt = now
	}
	return confirmed, renewed
}

func (t *Tracker) report(ctx context.Context, confirmed, renewed []*job) {
	var calls []command.Call
	var renewals []delivery.ID
	byForm := map[string][]delivery.ID{}
	t.mu.Lock()
	for _, j := range confirmed {
		form := delivery.Report
		if j.state == reset && !j.prompt {
			form = delivery.Reset
		}
		byForm[form] = j.appendIDs(byForm[form])
	}
	for _, j := range renewed {
		renewals = j.appendIDs(renewals)
	}
	t.mu.Unlock()
	for form, ids := range byForm {
		for some := range slices.Chunk(ids, maxIDs) {
			calls = append(calls, newCall(form, delivery.JoinIDs(some...), nil))
		}
	}
	for some := range slices.Chunk(renewals, maxIDs) {
		calls = append(calls, newCall(delivery.Report, nil, delivery.JoinIDs(some...)))
	}
	for len(calls) > 0 {
		replies := t.cfg.Try(ctx, calls)
		if slices.ContainsFunc(replies, command.Reply.IsErr) {
			break
		}
		calls = calls[len(replies):]
	}
	applied := len(calls) == 0

	t.mu.Lock()
	defer t.mu.Unlock()
	t.reports--
	for _, j := range confirmed {
		j.endConfirmation(applied)
	}
	if !applied {
		for _, j := range slices.Concat(confirmed, renewed) {
			j.reportedAt = time.Time{}
		}
	}
}

// peek lets read look at this node's own data, with its hidden keys.
func (t *Tracker) peek(read func(command.Tx)) {
	run := func(tx command.Tx, _ [][]byte) command.Reply {
		read(tx)
		return command.OK()
	}
	spec := &command.Spec{Name: delivery.Command, Class: command.Read, Run: run}
	t.cfg.Peek(command.Call{Spec: spec, Args: [][]byte{[]byte(spec.Name)}})
}

// callOf returns a call of a command that clients can send too.
func callOf(db int, name string, args ...[]byte) command.Call {
	args = append([][]byte{[]byte(name)}, args...)
	spec, _ := command.Find(args[0])
	return command.Call{Spec: spec, Args: args, DB: db}
}

// newCall returns a call of delivery.Command. Only the decoder of forwarded calls knows that name.
func newCall(form string, first, second []byte) command.Call {
	encoded := command.AppendCalls(nil, []command.Call{{Args: [][]byte{[]byte(delivery.Command), []byte(form), first, second}}})
	calls, err := command.ParseCalls(encoded, len(encoded))
	if err != nil {
		panic("BUG: " + err.Error())
	}
	return calls[0]
}
