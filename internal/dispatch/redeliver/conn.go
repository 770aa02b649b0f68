package redeliver

import (
	"context"
	"net"
	"slices"
	"time"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/data/delivery"
	"github.com/raftcask/raftcask/internal/data/joblib"
	"github.com/raftcask/raftcask/internal/data/refusal"
	"github.com/raftcask/raftcask/internal/sys/wait"
)

// Conn has the deliveries of one connection. Only that connection's goroutine calls its exported
// methods. Those that the front end calls for every client do nothing on a nil Conn.
type Conn struct {
	t        *Tracker
	addr     net.Addr
	progress func() Progress

	unrendered []*job
	jobs       []*job    // the rendered ones, in order
	answered   int       // so many of these were sent before the client's last input
	servedAt   time.Time // The last job was rendered then.
	readAt     time.Time // It is the servedAt of the last job that the client has followed with a pop.
	flushedAt  time.Time // All input was last answered then.
	askedAt    time.Time // The last pop arrived then.
	resumedAt  time.Time // A pop last ended a silence of silenceTime then. A passed probe clears it.
	polls      bool      // The client has polled for scheduled jobs.
	tookJob    bool      // The last elements that it has got include a job.
	tookPlain  bool      // They were plain. Both are false before the first ones.

	// slow says that the client has gone on reading after a stall. So it was only busy, and would get
	// the same large job again and again. Tracker.mu guards it.
	slow bool
}

// NewConn returns the tracker's part for one client. Any goroutine may call progress.
func (t *Tracker) NewConn(addr net.Addr, progress func() Progress) *Conn {
	return &Conn{t: t, addr: addr, progress: progress, flushedAt: time.Now()}
}

// maxSharers limits the pops of one record. If the outcome of one is unknown, all their elements
// return.
const maxSharers = 32

// Run passes calls to run, and gives each covered pop a delivery.
func (c *Conn) Run(calls []command.Call, run func([]command.Call) []command.Reply) (replies []command.Reply) {
	sent := slices.Clone(calls)
	var jobs []*job
	var last *job
	for i := range calls {
		covered, exempt := c.t.match(&calls[i])
		switch {
		case !covered:
		case last != nil && len(last.calls) < maxSharers && c.t.mayShare(&calls[last.calls[0]], &calls[i]):
			c.share(last, i, &sent[i])
		default:
			last = c.begin(i, calls[i].DB, exempt)
			c.prepare(last, &sent[i])
			jobs = append(jobs, last)
		}
	}
	if len(jobs) == 0 {
		return run(calls)
	}
	carried, first := c.carry(&jobs[0].pop), jobs[0].calls[0]
	defer func() { // also after a panic, or the jobs would be renewed for ever
		c.endCarrying(carried, first < len(replies) && !replies[first].IsErr())
		for _, j := range jobs {
			switch i := j.calls[0]; {
			case i >= len(replies):
				c.endPop(j, calls, nil)
			case calls[i].Spec.Script:
				c.endPoll(j, &calls[i], replies[i])
			default:
				c.endPop(j, calls, replies)
			}
		}
	}()
	return run(sent)
}

// prepare turns a pop or a poll into the call that the leader gets.
func (c *Conn) prepare(j *job, call *command.Call) {
	if call.Spec.Script {
		c.polls = true
	} else {
		j.wasBusy = c.busy()
		if !j.wasBusy {
			j.resets = c.resetsOf(call)
		}
	}
	call.Pop = &j.pop
}

// begin returns the job for the call with an index.
func (c *Conn) begin(index, db int, exempt [][]byte) *job {
	t, j := c.t, c.newJob(index)
	t.mu.Lock()
	defer t.mu.Unlock()
	j.pop = delivery.Pop{ID: t.newIDLocked(db), Except: exempt}
	t.jobs = append(t.jobs, j)
	t.work.Notify()
	return j
}

func (c *Conn) newJob(index int) *job {
	now := time.Now()
	return &job{conn: c, calls: []int{index}, beganAt: now, reportedAt: now}
}

func (t *Tracker) newIDLocked(db int) delivery.ID {
	t.counter++
	return delivery.NewID(db, t.counter, t.random)
}

// share adds a further pop to a job that has not run yet.
func (c *Conn) share(j *job, index int, call *command.Call) {
	j.calls, j.pop.Shared = append(j.calls, index), &j.pop.ID
	c.t.mu.Lock()
	defer c.t.mu.Unlock()
	id := c.t.newIDLocked(call.DB)
	j.sharers = append(j.sharers, id)
	call.Pop = &delivery.Pop{ID: id, Shared: &j.pop.ID}
}

// maxCarried keeps a pop short enough for the proposer. The sharers of the last job come on top.
const maxCarried = 16

// carry gives a pop the confirmations of the connection's earlier jobs, and returns these jobs.
func (c *Conn) carry(pop *delivery.Pop) (carried []*job) {
	c.t.mu.Lock()
	defer c.t.mu.Unlock()
	for _, j := range c.jobs[:min(len(c.jobs), maxCarried)] {
		if j.state == delivered && !j.confirming && len(pop.Confirmed) < maxCarried {
			j.confirming = true
			carried = append(carried, j)
			pop.Confirmed = j.appendIDs(pop.Confirmed)
		}
	}
	return carried
}

func (c *Conn) endCarrying(carried []*job, applied bool) {
	c.t.mu.Lock()
	defer c.t.mu.Unlock()
	for _, j := range carried {
		j.endConfirmation(applied)
	}
	done := 0
	for done < len(c.jobs) && c.jobs[done].state >= delivered {
		done++
	}
	c.jobs = slices.Delete(c.jobs, 0, done)
	c.answered = max(c.answered-done, 0)
}

// poppedBy returns what the client gets from the calls of a job. If that may not be all that the
// record has, it returns nothing, so that the record returns.
func (c *Conn) poppedBy(j *job, calls []command.Call, replies []command.Reply) (list []byte, popped [][]byte) {
	for _, i := range j.calls {
		if i >= len(replies) {
			break
		}
		if mayHideElements(&replies[i]) {
			return nil, nil
		}
		list, popped = appendPopped(popped, &calls[i], replies[i])
	}
	if len(j.pop.Except) > 0 && !c.t.protects(list) {
		return nil, nil
	}
	return list, popped
}

// endPop notes the replies. A pop that has failed may have left a record, which then returns.
func (c *Conn) endPop(j *job, calls []command.Call, replies []command.Reply) {
	call := &calls[j.calls[0]]
	list, popped := c.poppedBy(j, calls, replies)
	plain := !slices.ContainsFunc(popped, func(element []byte) bool { return c.t.IsJob(list, element) })
	mayHaveDied := j.wasBusy && time.Since(c.readAt) >= rebootTime
	resets := j.resets.Highest(popped)
	mayBeClosing := !j.once && c.hasJustResumed()
	j.needsProbe = !plain && (mayHaveDied || mayBeClosing || resets > 0)
	j.lastChance = resets >= delivery.MaxResets-1
	j.resets = nil
	overdue := len(popped) > 0 && !j.once && c.isOverdue(call) && c.t.wasCutOff(c.askedAt)
	c.t.mu.Lock()
	defer c.t.mu.Unlock()
	if len(popped) == 0 {
		j.state = over
		return
	}
	c.unrendered = append(c.unrendered, j)
	c.tookJob, c.tookPlain, j.overdue = !plain, plain, overdue
	if plain {
		j.plain, j.prompt = true, !overdue && time.Since(j.beganAt) < startTime
		return
	}
	j.list = string(list)
	j.celery = joblib.IsKombuPop(call.Spec.Name, popped[0])
	j.rqStatus = rqStatusOf(call.DB, list, popped[0])
	j.rqPlace = rqPlaceOf(call, popped[0])
	j.byWorker = call.Spec.Name == "blpop" || isRQMove(call)
}

// Answered looks at the replies to any commands. Pops still work when the memory or the disks are
// full, but RQ then fails to record its job as started, drops it, and exits in good order.
func (c *Conn) Answered(calls []command.Call, replies []command.Reply) {
	if c == nil || len(c.jobs) == 0 {
		return
	}
	c.notePushes(calls, replies)
	if !slices.ContainsFunc(replies, lacksRoom) {
		return
	}
	c.t.mu.Lock()
	defer c.t.mu.Unlock()
	for _, j := range c.jobs {
		j.refused = !j.plain
	}
}

func lacksRoom(r command.Reply) bool {
	return r.IsErr() && (r.Cause() == refusal.NoMemory || r.Cause() == refusal.NoSpace)
}

// Rendered notes that the replies to all pops so far end before a position.
func (c *Conn) Rendered(position int64) {
	if c == nil || len(c.unrendered) == 0 {
		return
	}
	now := time.Now()
	c.t.mu.Lock()
	defer c.t.mu.Unlock()
	for _, j := range c.unrendered {
		j.state, j.end, j.observedAt, j.movedAt = rendered, position, now, now
	}
	c.servedAt = now
	c.jobs = append(c.jobs, c.unrendered...)
	c.unrendered = slices.Delete(c.unrendered, 0, len(c.unrendered))
}

// Flushed notes that all input is answered, so the next command comes after the replies so far. A
// pop that was in a pipeline with an earlier one does not show that the client has read anything.
func (c *Conn) Flushed() {
	if c != nil {
		c.answered, c.flushedAt = len(c.jobs), time.Now()
	}
}

// Next notes that the client asks for its next job.
func (c *Conn) Next() {
	c.askedAt = time.Now()
	if c.askedAt.Sub(c.flushedAt) >= silenceTime {
		c.resumedAt = c.askedAt
	}
	jobs := c.jobs[:c.answered]
	if len(jobs) == 0 {
		return
	}
	c.answered = 0
	c.readAt = c.servedAt
	c.t.mu.Lock()
	for _, j := range jobs {
		j.followed = true
	}
	open := slices.ContainsFunc(jobs, func(j *job) bool { return j.state == rendered })
	c.t.mu.Unlock()
	if open { // asking the kernel takes two system calls
		c.observe(jobs)
	}
}

func (c *Conn) observe(jobs []*job) {
	p := c.progress()
	c.t.mu.Lock()
	defer c.t.mu.Unlock()
	now := time.Now()
	for _, j := range jobs {
		if j.state == rendered {
			j.observe(p, now)
		}
	}
}

// End says how a connection has ended.
type End uint8

// The ends of a connection.
const (
	Failed End = iota // the node has given it up, and the client may drop its job
	Closed            // the client has closed its side, or the node has sent its last reply
	Quit              // the client has sent QUIT
	Reset             // a read has met a reset
)

// closeTime returns how long a connection that has ended may stay open for its last replies.
func (c *Conn) closeTime() time.Duration {
	if c.t.Draining() {
		return 500 * time.Millisecond // enough for a delayed acknowledgement
	}
	return 30 * time.Second
}

// Close must be called before the socket is closed. After an orderly end it waits for a moment,
// because a client that has left a reply unread follows up with a reset.
func (c *Conn) Close(ctx context.Context, end End) {
	if c == nil || len(c.jobs)+len(c.unrendered) == 0 {
		return
	}
	defer c.abandon(end)
	began := time.Now()
	c.observe(c.jobs)
	c.move(c.jobs, over, (*job).needsCommand)
	switch end {
	case Failed, Reset:
		return
	case Quit: // the client has read these replies, even if it resets the connection now
		c.move(c.jobs[:c.answered], delivered, (*job).arrived)
	case Closed:
		c.move(c.jobs, over, func(j *job) bool { return !j.celery && j.arrived() && began.Sub(j.arrivedAt) >= doubtTime })
		c.move(c.jobs, over, func(j *job) bool { return j.refused || j.overdue })
		c.returnUnstarted()
		c.returnDropped(ctx)
		began = time.Now()
	}
	for c.underway() && time.Since(began) < c.closeTime() && ctx.Err() == nil {
		wait.For(ctx, tick)
		c.observe(c.jobs)
		c.move(c.jobs, delivered, (*job).received)
		c.move(c.jobs, reset, func(j *job) bool { return j.halfClosed && j.arrived() && !j.broken() })
	}
	if c.t.Draining() && c.addr.Network() == "unix" { // what is written stays readable after the close
		c.move(c.jobs, delivered, func(j *job) bool { return j.last.Written >= j.end && !j.broken() })
	}
}

// move gives a state to those of the rendered jobs for which a condition holds.
func (c *Conn) move(jobs []*job, to state, holds func(*job) bool) {
	c.t.mu.Lock()
	defer c.t.mu.Unlock()
	for _, j := range jobs {
		if j.state == rendered && holds(j) {
			j.state = to
		}
	}
}

func (c *Conn) underway() bool {
	c.t.mu.Lock()
	defer c.t.mu.Unlock()
	now := time.Now()
	return slices.ContainsFunc(c.jobs, func(j *job) bool { return j.state == rendered && j.alive(now) })
}

// abandon leaves the jobs that are not delivered to return.
func (c *Conn) abandon(end End) {
	var lastReset *job
	c.t.mu.Lock()
	for _, j := range slices.Concat(c.jobs, c.unrendered) {
		switch {
		case j.resetAfterReply(end):
			j.state, lastReset = reset, j
		case j.state < delivered:
			j.state = over
		}
	}
	c.t.mu.Unlock()
	c.jobs, c.unrendered, c.answered = nil, nil, 0
	if lastReset != nil && !lastReset.plain {
		c.t.cfg.Log.Info("a client has reset its connection just after a pop, and may not have read the job", "queue", lastReset.list, "client", c.addr)
	}
}
