package executor

import (
	"context"
	"errors"
	"runtime"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/data/receipt"
	"github.com/raftcask/raftcask/internal/sys/flow"
	"github.com/raftcask/raftcask/internal/sys/wait"
)

// forwarder passes writes to the leader exactly once.
//
// A leader can fail between applying a write and answering. To send the write again could apply it
// twice, and to give up would turn each election into errors. The forwarder keeps these invariants:
//
//   - A command is sent again only if it certainly has had no effect, and never will.
//   - A client that still waits gets UNKNOWN only when no leader can begin its write any more.
//   - A client has one batch under way at most, so messages may overtake each other.
//
// A batch first waits for room on the link (forward_gate.go). Then the batches of all clients that
// wait travel in one message, under one ticket (forward_message.go). The leader logs a receipt for
// the ticket together with the writes (received.go). If the answer is lost, or another node begins
// to lead before it comes, the forwarder settles the ticket: it asks the present leader to close
// the receipt, and to return the replies in it. The other commands will never run under that
// ticket, so the executor passes them on like new ones.
//
// No client waits long for another one's commands. A batch travels alone if it is large, may be
// slow or only renews, and a message that takes long lets the next one leave. If the leader ends a
// shared message early, the batches that it has left out travel again, each alone.
type forwarder struct {
	remote   remote
	local    local // local settles tickets when this node has become the leader.
	counters *Counters
	gap      func() time.Duration // gap is Config.Gap.

	ctx     context.Context // ctx ends with close.
	cancel  context.CancelFunc
	running sync.WaitGroup
	slots   chan struct{} // slots has one token for each slot in use.
	gate    *flow.Gate    // gate limits the bytes on their way to the leader.

	crowdedAt atomic.Pointer[time.Time] // crowdedAt is when the last wait at the gate ended.

	mu          sync.Mutex
	closed      bool
	waiting     []*batch
	sending     bool             // A goroutine takes batches from waiting.
	idle        []receipt.Ticket // idle has the last ticket of each slot that is not in use.
	endRequests map[wait.Hold]*endRequest
}

const (
	// One shared message is on its way at a time, as the leader has one small entry in flight. More
	// would be smaller, and make more entries. slowMessage is the time after which the next one may
	// leave all the same, and after which a request begins to watch for a new leader. Between
	// nodes that are far apart, it may leave after the gap, like the next entry.
	slowMessage = 10 * time.Millisecond
	// A batch travels alone if it has more commands or bytes than these.
	sharedCalls = 256
	sharedBytes = 64 << 10
	// A batch also travels alone if it has less time left than this, because a message ends with the
	// earliest deadline of its clients.
	sharedTime = 500 * time.Millisecond
	// A shared message takes no further batch when it has this many commands or bytes.
	messageCalls = 4096
	messageBytes = 256 << 10
	// A message with more than agedBytes tells the leader how long it has waited. The gate lets
	// only two or three of them leave at once, so this node's clients would wait four times as long
	// as the leader's. Smaller ones must queue there like new writes, because the gate's pace
	// relies on that.
	agedBytes = 512 << 10
	// maxSlots limits the messages that are on their way, and so the receipts of this node.
	maxSlots = 1024
)

// batch is one run of one client.
type batch struct {
	ctx      context.Context
	calls    []command.Call
	bytes    int
	deadline time.Time // No leader begins a write of the batch after the deadline.
	answerBy time.Time // The outcome is awaited until answerBy.
	arrival  time.Time // arrival is when the commands reached this node.
	client   wait.Client
	pass     *flow.Pass // pass is nil for renewals, which do not wait at the gate.

	// done is closed when the following fields are set. Before that, it gets one value if the batch
	// turns out to be a long command.
	done    chan struct{}
	replies []command.Reply
	fate    fate
	hold    wait.Hold // hold says what a batch with fateHeld waits for.
}

// fate says what has become of a batch. Only with fateAnswered can any of its commands have run.
type fate uint8

const (
	fateAnswered fate = iota // it has the replies to a prefix, which may be empty
	fatePlain                // it must go again without a receipt
	fateLeftOut              // it must go again alone, because other clients may have ended the message
	fateHeld                 // it must go again after its hold
	fateLate                 // the leader has answered that its try was over
)

// renewable reports whether a command of the batch may go on. It does if its client has only left.
func (p *batch) renewable() bool {
	cause := context.Cause(p.ctx)
	return cause == nil || errors.Is(cause, command.ErrGone) || errors.Is(cause, wait.ErrAbandoned)
}

func newForwarder(r remote, l local, counters *Counters, gap func() time.Duration) *forwarder {
	f := &forwarder{remote: r, local: l, counters: counters, gap: gap, gate: flow.NewGate(mostFlightBytes), slots: make(chan struct{}, maxSlots), endRequests: map[wait.Hold]*endRequest{}}
	f.ctx, f.cancel = context.WithCancel(context.Background())
	return f
}

// close ends the goroutines. No client may wait for a reply any more.
func (f *forwarder) close() {
	f.mu.Lock()
	f.closed = true
	f.mu.Unlock()
	f.cancel()
	f.running.Wait()
}

// send passes a run with writes to the leader, and returns the replies to a prefix. bytes is about
// what the run adds to the log. If plain is true, the leader can keep no receipt, and nothing has
// run.
func (f *forwarder) send(ctx context.Context, calls []command.Call, bytes int64, limit *try) (replies []command.Reply, plain bool) {
	size := int(batchSize(calls))
	renews := command.OnlyRenew(calls)
	large := len(calls) > sharedCalls || max(bytes, int64(size)) > sharedBytes
	alone := renews || large || slices.ContainsFunc(calls, mayBeSlow)
	for {
		p := &batch{ctx: ctx, calls: calls, bytes: size, client: limit.Client, done: make(chan struct{}, 1)}
		if !renews {
			mayLeave := f.awaitRoom(p, limit)
			if !mayLeave {
				return noRoomReplies(ctx, calls), false
			}
		}
		p.deadline = within(ctx, limit.TryDeadline())
		p.arrival = limit.Arrival()
		p.answerBy = within(ctx, limit.answerBy)
		f.submit(p, alone || time.Until(p.deadline) < sharedTime || f.isBulk(p))
		wait.NoteQueued(ctx)
		answered, long := p.await()
		if p.pass != nil {
			p.pass.Cancel()
		}
		if !answered {
			return brokenReplies(calls, ctx.Err()), false
		}
		if long {
			limit.Renew()
		}
		switch p.fate {
		case fateAnswered:
			return p.replies, false
		case fatePlain:
			return nil, true
		case fateLate:
			return p.lateReplies(), false
		case fateLeftOut:
			alone = true
		case fateHeld:
			limit.beforeHold()
			ended := f.awaitLong(ctx, p.hold, limit.Client, calls[0])
			if !ended {
				return nil, false
			}
			hasTime := limit.afterHold(p.hold)
			if !hasTime {
				return []command.Reply{command.OutOfMemory()}, false
			}
		}
	}
}

// lateReplies returns the replies to a batch with fateLate. The bytes of a large one have needed
// longer than the try had, and the next try knows the link better. A small one counts as not taken.
func (p *batch) lateReplies() []command.Reply {
	if p.bytes <= flow.LeastBytes {
		return nil
	}
	return fill(nil, len(p.calls), waitedTooLong())
}

// await returns when the batch is answered, or its client has left. If the context ends for another
// reason, await goes on: the client must not get UNKNOWN while the write can still be applied. long
// says that the first command has run as a long command, whose time does not count.
func (p *batch) await() (answered, long bool) {
	stop := func() {}
	defer func() { stop() }()
	for ended := p.ctx.Done(); ; {
		select {
		case _, running := <-p.done:
			if !running {
				return true, long
			}
			long = true
			stop = p.client.ReadAhead()
		case <-ended:
			if errors.Is(context.Cause(p.ctx), command.ErrGone) {
				return false, long
			}
			ended = nil
		}
	}
}

// submit puts a batch on its way.
func (f *forwarder) submit(p *batch, alone bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	switch {
	case f.closed:
		close(p.done)
	case alone:
		f.running.Go(func() { f.carry([]*batch{p}, nil) })
	default:
		f.waiting = append(f.waiting, p)
		if !f.sending {
			f.sending = true
			f.running.Go(f.drain)
		}
	}
}

// mayBeSlow reports whether the leader may need long to prepare or to evaluate a call.
func mayBeSlow(call command.Call) bool {
	return call.Spec.Script || call.Spec.Is(command.Walks|command.Computes) || call.Spec.Administers() ||
		len(call.Args) > heavyKeys || slices.ContainsFunc(call.Queued(), mayBeSlow)
}

// drain sends shared messages, one after another, until no batch waits. If a message is slow, or
// has far to go, another goroutine takes its place. Messages may overtake each other: each has a
// ticket of its own, and no client is in two of them.
func (f *forwarder) drain() {
	for {
		runtime.Gosched() // clients that have just got their replies can add their next writes
		members := f.take()
		if members == nil {
			return
		}
		// The first to set claimed sends the next message: this goroutine, or its replacement.
		var claimed atomic.Bool
		replace := func() {
			f.mu.Lock()
			defer f.mu.Unlock()
			if f.closed {
				return
			}
			tooLate := claimed.Swap(true)
			if !tooLate {
				f.running.Go(f.drain)
			}
		}
		stop := f.afterGap(replace)
		f.carry(members, replace)
		stop()
		replaced := claimed.Swap(true)
		if replaced {
			return
		}
	}
}

// afterGap calls fn when the next message may leave, if the nodes are far apart.
func (f *forwarder) afterGap(fn func()) (stop func() bool) {
	if f.gap != nil {
		if gap := f.gap(); gap > 0 {
			return time.AfterFunc(gap, fn).Stop
		}
	}
	return func() bool { return false }
}

// take returns the batches of the next message. After nil, the caller must take no more.
func (f *forwarder) take() []*batch {
	f.mu.Lock()
	defer f.mu.Unlock()
	room := f.messageRoom()
	var n, calls, bytes int
	for _, p := range f.waiting {
		full := calls >= messageCalls || bytes >= room
		if full {
			break
		}
		n++
		calls += len(p.calls)
		bytes += p.bytes
	}
	if n == 0 {
		f.sending = false
		return nil
	}
	members := slices.Clone(f.waiting[:n])
	f.waiting = slices.Delete(f.waiting, 0, n)
	return members
}

// messageRoom returns the size at which a shared message takes no further batch. On a crowded link,
// one message must not fill the gate's window: the link would then idle until its answer.
func (f *forwarder) messageRoom() int {
	const perWindow, leastBytes = 16, 32 << 10
	if !f.wasCrowded() {
		return messageBytes
	}
	return min(max(f.gate.WindowBytes()/perWindow, leastBytes), messageBytes)
}
