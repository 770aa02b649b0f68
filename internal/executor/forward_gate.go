package executor

// Bytes in a socket cannot be overtaken or taken back. If a follower sent more than its link to the
// leader carries, all its writes would arrive late. So batches wait at a flow.Gate, where they can
// still be refused with certainty. Renewals do not wait there.
//
// Each pass of the gate must be given back. Arrive does that, and lets the gate learn the link's
// speed. Cancel only frees the room; forwarder.send calls it in any case.

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/sys/flow"
	"github.com/raftcask/raftcask/internal/sys/wait"
)

const (
	// backlogError is how much longer than the backlog a write may stay at the leader. The backlog
	// is up to a second old, and leaves out the entries in flight. If the gate blamed the link for
	// that time, its window would never open beside the leader's own clients. A larger value lets
	// more bytes wait on a link that really is slow.
	backlogError = 500 * time.Millisecond
	// mostFlightBytes limits the window of the gate. It is twice the leader's own, and bounds the
	// memory that this node's writes take while they wait in the leader's queue.
	mostFlightBytes = 16 << 20
)

// awaitRoom waits at the gate, and reports whether the batch may leave. Its try begins then.
func (f *forwarder) awaitRoom(p *batch, limit *try) bool {
	var backlog time.Duration
	if p.bytes > flow.SmallBytes {
		backlog = f.remote.load.Backlog()
	}
	p.pass = f.gate.Enter(p.ctx, limit.Arrival(), limit.lastDeparture(backlog), p.bytes)
	if p.pass == nil || p.pass.Waited() {
		f.crowdedAt.Store(new(time.Now()))
	}
	if p.pass == nil {
		return false
	}
	var travel time.Duration
	if p.bytes > flow.LeastBytes {
		travel = p.pass.TravelTime()
	}
	crowded := p.pass.Waited() || (p.bytes > flow.SmallBytes && f.wasCrowded())
	if crowded || travel > 0 {
		limit.restart(f.remote.load, travel)
	}
	if limit.isTooLate() {
		p.pass.Cancel()
		return false
	}
	return true
}

// wasCrowded reports whether a batch has lately had to wait at the gate. Those that have given up
// there come again together, and fill the link before any of them waits.
func (f *forwarder) wasCrowded() bool {
	at := f.crowdedAt.Load()
	return at != nil && time.Since(*at) < wait.Overtime
}

// noRoomReplies returns the replies to a batch that has waited at the gate in vain.
func noRoomReplies(ctx context.Context, calls []command.Call) []command.Reply {
	if ctx.Err() != nil {
		return nil
	}
	return fill(nil, len(calls), waitedTooLong())
}

// isBulk reports whether a batch would delay the others in a message. Under overload, a message
// waits at the leader by its size.
func (f *forwarder) isBulk(p *batch) bool {
	if p.bytes <= flow.SmallBytes {
		return false
	}
	waited := p.pass != nil && p.pass.Waited()
	return waited || f.remote.load.Backlog() > 0
}

// watchLeader returns the function that ask calls while a message takes long. Besides calling
// t.slow, it frees the message's room when no leader is known. The batches at the gate then return
// unsent, and a client that is not held can try another node.
func (f *forwarder) watchLeader(t *message) func() {
	slow := t.slow
	members := slices.Clone(t.members) // the function may outlast ask
	return func() {
		if slow != nil {
			slow()
		}
		if _, _, _, known := f.remote.group.Leader(); known {
			return
		}
		for _, p := range members {
			if p.pass != nil {
				p.pass.Cancel()
			}
		}
	}
}

// leaveGate frees the room of a message's batches, when the leader has answered or their time is
// over. Any other end tells nothing about the link.
func (f *forwarder) leaveGate(t *message, answer []byte, err error) {
	usual := f.remote.load.ForwardTime()
	// Whatever the leader does not queue would wait on the link. Its own window takes the margin
	// too.
	backlog := f.remote.load.Backlog()
	queued := backlog + min(backlog, backlogError) + flow.Margin
	for _, p := range t.members {
		switch {
		case p.pass == nil:
		case errors.Is(err, context.DeadlineExceeded), errors.Is(err, wait.ErrLate):
			p.pass.Arrive(usual, queued)
		case err != nil:
			p.pass.Cancel()
		case p.waitedAsBulk() && t.isRefusal(answer): // a quick refusal does not prove a fast link
			p.pass.Cancel()
		default:
			p.pass.Arrive(usual, queued)
		}
	}
}

// waitedAsBulk reports whether a batch with a pass is not small, and has waited at the gate.
func (p *batch) waitedAsBulk() bool { return p.bytes > flow.SmallBytes && p.pass.Waited() }

// isRefusal reports whether the leader has refused the first command of the message.
func (t *message) isRefusal(answer []byte) bool {
	if answer[0] != statusDone {
		return answer[0] == statusNotLeader
	}
	results, err := parseResults(answer[1:], t.batches)
	return err == nil && len(results[0]) > 0 && command.IsNotApplied(&results[0][0])
}
