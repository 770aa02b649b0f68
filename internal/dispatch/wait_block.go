package dispatch

// This file runs the commands on data that wait, such as BLPOP and XREAD. They wait on the client's
// node, and have nothing under way meanwhile, so a change of leader does not concern them.
//
//	arrived ── catch up with the leader ──▶ caughtUp ── nothing to take ──▶ waiting ◀─┐
//	   │                                       │                             │ │      │
//	   │ this node's data has something,       │ the same                    │ └──────┘
//	   │ and it is this waiter's turn          │                             │  sleep until the feed
//	   ▼                                       ▼                             │  shows a change
//	attempt ◀──────────────────────────────────┴───────── the same ──────────┘
//	   │ nil: back to the state before
//	   ▼
//	 reply
//
// A command that takes nothing, such as XREAD, always makes an attempt in place of the look. In any
// state a request to the leader may fail. That begins an outage, and the command asks again until
// feed.Outage says to give up. Its timeout ends that earlier only for a FailFast client.
//
// An attempt is an ordinary command, which the leader evaluates. So this node's data, which may be
// old, decides only when to try, and never what a client gets. The nil at a timeout is a read too:
// it needs data that a majority has confirmed since then (timeOut).
//
// A command with a ticket of ONCE that ends with nothing settles its number first (settleNumbers).
// That is the only log entry of a wait on an empty queue.

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/data/feed"
	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/sys/wait"
)

const (
	// maxAwaited limits the keys of a command that waits. The node's waiters share one lock.
	maxAwaited = 16_384
	// awaitedBytes is about the memory that each of these keys takes, besides three copies of it.
	awaitedBytes = 512
	// retryPause is the pause after an attempt that was refused.
	retryPause = 50 * time.Millisecond
	// A waiter that has not listened to its client for maxUncheckedTime does so before an attempt, for
	// listenTime. The client may have left.
	maxUncheckedTime = 50 * time.Millisecond
	listenTime       = time.Millisecond
	// receiptLook is the time between two looks of a waiter at this node's copy of its receipt.
	receiptLook = time.Second
)

// Blocks reports whether a request is a command on data that may wait. Such a request goes to
// Await. In a Batch it would answer at once, as it does in a transaction.
func (r *Request) Blocks() bool { return r.call.Wait() != nil }

// Await runs a request for which Blocks is true. The client's earlier commands must have run.
func (c *Client) Await(r Request, mode Mode) command.Reply {
	defer c.endHeldBack()
	c.interrupted = false
	c.ForgetAnswers()
	var batch Batch
	if refused := c.Add(&batch, r); refused != nil {
		c.interrupted = c.levels.silent && !c.FailFast
		return *refused
	}
	calls, begin, spent, slept := batch.calls, time.Now(), c.spent, c.slept
	r.call = calls[0] // with what Add has noted about the client
	replies := c.submit(calls, func() []command.Reply { return []command.Reply{c.await(r, mode)} })
	c.arrive(time.Now(), calls, mode) // the time in which it has blocked does not count
	c.settleNumbers(calls, replies, mode)
	took := time.Since(begin)
	c.spent = spent + took
	took -= c.slept - slept
	c.endWait(&replies[0])
	c.d.stats.ran(calls, replies, took)
	c.d.slow.look(c, calls, took)
	return replies[0]
}

// blocked is one command while it waits. The client's goroutine owns it.
type blocked struct {
	c        *Client
	r        Request
	mode     Mode
	wait     *command.Wait
	deadline time.Time // zero: none
	feed     *feed.Feed
	filter   *feed.Filter
	waiter   waiter
	receipt  *command.Call // command.Wait.Spent; nil if the call has no ticket

	state        state
	outage       feed.Outage
	watchedEarly bool      // freshenOrWake has run
	pushed       bool      // the feed has ended the last sleep
	listened     time.Time // when the client was last known to be there
	uncount      func()    // from its first sleep to its end, the command counts as blocked
}

// state says how far a blocked command has come. It never goes back.
type state uint8

const (
	arrived  state = iota
	caughtUp       // since the command arrived, this node has caught up with the leader
	waiting        // the command has found nothing on such data, so it may time out
)

func (c *Client) await(r Request, mode Mode) command.Reply {
	b := &blocked{c: c, r: r, mode: mode, wait: r.call.Wait(), waiter: waiter{client: c, failFast: c.FailFast}, listened: time.Now()}
	if b.wait.Timeout > 0 {
		b.deadline = b.listened.Add(b.wait.Timeout)
	}
	if len(b.wait.Keys) > maxAwaited {
		return command.Err(fmt.Sprintf("ERR not applied: a command may wait for at most %d keys", maxAwaited))
	}
	if mode.Redirect && c.from.PlainAddr == "" && (!mode.ReadHere || b.takes()) {
		if addr, elsewhere := c.d.backend.LeaderElsewhere(c.port); elsewhere {
			return command.Redirect(addr)
		}
	}
	if r.Once() && b.takes() {
		b.receipt = new(b.wait.Spent())
	}
	bytes := b.nameKeys(r.call.DB)
	c.Memory.Take(bytes)
	defer c.Memory.Take(-bytes)
	c.d.waiting.join(&b.waiter)
	defer b.end()
	round := b.round
	var hasFeed bool
	if b.feed, hasFeed = c.d.backend.Feed(); !hasFeed {
		round, b.state = b.poll, caughtUp
	}
	reply := b.pin()
	for reply == nil {
		reply = round()
	}
	return *reply
}

func (b *blocked) end() {
	b.c.d.waiting.leave(&b.waiter)
	if b.uncount != nil {
		b.uncount()
	}
}

func (b *blocked) takes() bool { return b.wait.Line != "" }

// nameKeys makes the filter and the names of the queues, and returns the memory that they take.
func (b *blocked) nameKeys(db int) (bytes int64) {
	keys := make([][]byte, len(b.wait.Keys))
	for i, key := range b.wait.Keys {
		keys[i] = keyspace.InDatabase(db, key)
		bytes += int64(awaitedBytes + 3*len(keys[i]))
		if b.takes() {
			b.waiter.names = append(b.waiter.names, queueName{string(keys[i]), b.wait.Line})
		}
	}
	b.filter, b.waiter.keys = feed.NewFilter(keys, nil), keys
	return bytes
}

// The methods below return nil if the command goes on, and otherwise its reply.

// pin fixes the arguments that depend on the data at the command's arrival.
func (b *blocked) pin() *command.Reply {
	read, needed := b.wait.Pin(func(args [][]byte) { b.r.call.Args = args })
	if !needed {
		return nil
	}
	if b.state == arrived {
		if refused := b.freshen(); refused != nil {
			return refused
		}
	}
	if reply := b.c.d.backend.Peek(read); reply.IsErr() {
		return &reply
	}
	return nil
}

// freshen waits until this node has all acknowledged writes.
func (b *blocked) freshen() *command.Reply {
	for {
		err := b.feed.Freshen(b.c.ctx)
		if err == nil {
			b.state = max(b.state, caughtUp)
			b.outage.End()
			return nil
		}
		if refused := b.retryAfter(b.c.feedFailed(err)); refused != nil {
			return refused
		}
	}
}

// round looks at the keys, makes an attempt if that is worth it, and otherwise sleeps.
func (b *blocked) round() *command.Reply {
	if b.state == waiting && b.late() {
		return b.timeOut()
	}
	b.c.d.waiting.look(&b.waiter)
	after := b.feed.Applied() // before the data is read, so that the sleep misses no change
	var reply *command.Reply
	if b.takes() {
		var again bool
		if reply, again = b.take(after); again {
			return reply
		}
	} else {
		reply = b.attempt()
	}
	if reply != nil {
		return reply
	}
	b.state = waiting
	return b.sleep(after, b.c.d.waiting.watches(&b.waiter))
}

// timeOut is the last round. It answers nil only if the keys have nothing on current data.
// Otherwise the waiter makes an attempt, even without the turn: after an outage, older waiters may
// still pause.
func (b *blocked) timeOut() *command.Reply {
	if b.takes() || b.mode.Stale { // any other attempt is a linearizable read
		if refused := b.freshen(); refused != nil {
			return refused
		}
	}
	if b.takes() {
		if supplies, fails := b.probe(); len(supplies) == 0 && !fails {
			return new(command.NilArray())
		}
	}
	return cmp.Or(b.attempt(), new(command.NilArray()))
}

// poll is round for a backend without a feed.
func (b *blocked) poll() *command.Reply {
	if reply := b.attempt(); reply != nil {
		return reply
	}
	if b.late() {
		return new(command.NilArray())
	}
	return b.pause(retryPause)
}

// take makes an attempt if this node's data has something for the waiter. If again is true, the
// waiter must not sleep before its next round.
func (b *blocked) take(after uint64) (reply *command.Reply, again bool) {
	queues, pushed := &b.c.d.waiting, b.pushed
	b.pushed = false
	supplies, fails := b.probe()
	next, from := queues.decide(&b.waiter, supplies, b.state != waiting)
	switch {
	case fails:
		reply = b.attempt()
	case next == stepCatchUp:
		return b.freshen(), true
	case next == stepLead && pushed && from.calls <= fewJobs:
		reply = b.race(from)
	case next != stepWait:
		reply = b.attempt()
	}
	if reply != nil || b.state != arrived {
		return reply, false
	}
	if !b.watchedEarly && queues.watches(&b.waiter) {
		return b.freshenOrWake(after), true
	}
	return b.freshen(), true
}

// freshenOrWake is freshen, but ends early if a key changes after a position. A push that was just
// acknowledged reaches a follower long before the leader's answer does. A command does this only
// once, so that busy keys cannot keep it from its timeout.
func (b *blocked) freshenOrWake(after uint64) *command.Reply {
	b.watchedEarly = true
	ctx, cancel := context.WithCancel(b.c.ctx)
	defer cancel()
	w := b.feed.Watch(b.filter, after, cancel)
	err := b.feed.Freshen(ctx)
	_, hit, watchErr := w.Stop()
	switch {
	case err == nil:
		b.state = caughtUp
		b.outage.End()
		return nil
	case hit, errors.As(watchErr, new(*feed.TooOldError)):
		return nil
	}
	return b.retryAfter(b.c.feedFailed(cmp.Or(watchErr, err)))
}

// probe returns what the keys have, and whether an attempt would get an error.
func (b *blocked) probe() (supplies []supply, fails bool) {
	reply := b.c.d.backend.Peek(b.wait.Probe(b.state != waiting, func(key, calls int, revision uint64) {
		supplies = append(supplies, supply{key, calls, revision})
	}))
	return supplies, reply.IsErr()
}

// attempt runs the command, and repeats it after a refusal that may pass.
func (b *blocked) attempt() *command.Reply {
	queues := &b.c.d.waiting
	for {
		if b.takes() && time.Since(b.listened) > maxUncheckedTime {
			if refused := b.pause(listenTime); refused != nil {
				return refused
			}
		}
		if end := queues.beginAttempt(&b.waiter); end != nil {
			return end
		}
		reply := b.try()
		if !isNil(&reply) && !b.outlasts(&reply) {
			return &reply
		}
		queues.failAttempt(&b.waiter)
		if isNil(&reply) {
			b.outage.End()
			return nil
		}
		if refused := b.retryAfter(&reply); refused != nil {
			return refused
		}
	}
}

// try runs the command. As in Redis, a key that gets another type during the wait counts as
// missing.
func (b *blocked) try() command.Reply {
	if b.state != waiting {
		return b.run(b.r.call)
	}
	if b.receipt != nil { // WRONGTYPE gets a receipt, so no second try can follow it
		call, _ := b.withoutOtherTypes()
		return b.runIfAny(call)
	}
	reply := b.run(b.r.call)
	for command.IsWrongType(&reply) {
		if err := b.feed.Freshen(b.c.ctx); err != nil {
			return *b.c.feedFailed(err)
		}
		call, narrowed := b.withoutOtherTypes()
		if !narrowed {
			break
		}
		reply = b.runIfAny(call)
	}
	return reply
}

// withoutOtherTypes returns the call without the keys that have another type on this node; see
// command.Wait.Narrow. The call has no arguments if no key is left.
func (b *blocked) withoutOtherTypes() (call command.Call, narrowed bool) {
	call = b.r.call
	b.c.d.backend.Peek(b.wait.Narrow(call.Args, func(args [][]byte) { call.Args, narrowed = args, true }))
	return call, narrowed
}

// runIfAny is run for a call of withoutOtherTypes.
func (b *blocked) runIfAny(call command.Call) command.Reply {
	if call.Args == nil {
		return command.NilArray()
	}
	return b.run(call)
}

// outlasts reports whether the command goes on after a reply. A FailFast client gets a refusal at
// once, unless its wait has begun.
func (b *blocked) outlasts(reply *command.Reply) bool {
	return mayPass(reply) && (!b.c.FailFast || b.state == waiting && !b.mode.Redirect)
}

// run is Client.Run for one attempt, which does not count in the statistics.
func (b *blocked) run(call command.Call) command.Reply {
	c, calls := b.c, []command.Call{call}
	if b.outage.Begun() { // the attempt may wait for a leader, and must take nothing for a client that has left
		stopWatching := c.watchClient()
		defer stopWatching()
	}
	if c.d.paused.Load() != nil {
		if !c.waitWhilePaused(calls) {
			return errPaused
		}
		c.Look()
	}
	ctx := wait.WithQueued(c.ctx, func() { c.d.waiting.noteQueued(&b.waiter) })
	attempt := func() []command.Reply {
		return c.submit(calls, func() []command.Reply { return c.runCalls(ctx, calls, b.r.checked, b.mode) })
	}
	c.arrive(time.Now(), calls, b.mode)
	replies := attempt()
	if c.untaken { // a longer outage is for retryAfter, which knows the command's timeout
		replies = c.repeat(calls, b.r.checked, replies, c.electionTime, attempt)
	}
	return replies[0]
}

func isNil(r *command.Reply) bool {
	return r.Kind() == command.KindNil || r.Kind() == command.KindNilArray
}

// sleep returns nil when the waiter should look at its keys again. With watch, a change of one of
// them after that position is such a reason.
func (b *blocked) sleep(after uint64, watch bool) *command.Reply {
	if !watch {
		return b.sleepUntil(func() bool { return false })
	}
	w := b.feed.Watch(b.filter, after, b.c.Wake)
	reply := b.sleepUntil(w.Done)
	_, hit, err := w.Stop()
	b.pushed = hit
	switch {
	case reply != nil || err == nil || errors.As(err, new(*feed.TooOldError)):
		return reply
	case !errors.Is(err, feed.ErrCutOff):
		return b.c.feedFailed(err)
	}
	if refused := b.retryAfter(CutOff); refused != nil {
		return refused
	}
	return b.freshen()
}

func (b *blocked) sleepUntil(done func() bool) *command.Reply {
	for {
		switch notified, end := b.c.d.waiting.news(&b.waiter); {
		case end != nil:
			return end
		case notified || done() || b.late():
			return nil
		case b.spent():
			return new(command.NilArray()) // settleNumbers finds the reply
		}
		if refused := b.listen(b.wakeAt()); refused != nil {
			return refused
		}
	}
}

// spent reports whether another copy of the request has ended. This one must end too: its client
// may be waiting for the job that the other one has taken. Or its client has gone on, and this copy
// would take a job once the cluster has forgotten the slot.
func (b *blocked) spent() bool {
	return b.receipt != nil && b.c.d.backend.Peek(*b.receipt).Int() == 1
}

// wakeAt returns when a sleep must end at the latest, or the zero time.
func (b *blocked) wakeAt() time.Time {
	if b.receipt != nil && (b.deadline.IsZero() || time.Until(b.deadline) > receiptLook) {
		return time.Now().Add(receiptLook)
	}
	return b.deadline
}

func (b *blocked) late() bool { return !b.deadline.IsZero() && !time.Now().Before(b.deadline) }

// listen sleeps once, and notices if the client has left or has lost its rights.
func (b *blocked) listen(until time.Time) *command.Reply {
	if b.uncount == nil {
		b.uncount = b.c.countBlocked()
	}
	refused := b.c.Sleep(&b.r, until)
	b.listened = time.Now()
	return refused
}

// pause lets time pass, whatever happens to the keys.
func (b *blocked) pause(d time.Duration) *command.Reply {
	for until := time.Now().Add(d); time.Now().Before(until); {
		if refused := b.listen(until); refused != nil {
			return refused
		}
	}
	_, end := b.c.d.waiting.news(&b.waiter)
	return end
}

// retryAfter pauses after a refusal that may pass, or returns the refusal if it has lasted too long.
func (b *blocked) retryAfter(refusal *command.Reply) *command.Reply {
	b.outage.Begin()
	if refusal == CutOff { // the waiters behind this one do not watch the feed
		b.c.d.waiting.endBehind(&b.waiter, &b.outage)
	}
	if b.late() && b.c.FailFast || b.outage.TooLong(b.c.LeaderWait()) {
		return refusal
	}
	return b.pause(retryPause)
}
