package executor

// The leader may answer a message with "running" or "held" (long.go). This
// file has what the follower does then. Neither kind of waiting takes a slot, so that any number of
// such clients leave the others alone.
//
// Deadlines are renewed, and not raised. A follower waits out a deadline before it answers UNKNOWN,
// so a long one would make outages slow to report. A held write has done nothing, and is sent again
// with a new deadline. All that one command holds at a follower wait behind one request.
//
// If a node settles the ticket of a long command, it has given the command up, which then ends. A
// client's settling waits for the command instead, and gets its reply, because the SDK settles
// after three seconds of silence.

import (
	"context"
	"encoding/binary"
	"time"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/sys/wait"
)

// renew asks for the answer to a message whose only command is running, until there is one. Each
// request gives the command a new deadline. The command goes on if its client leaves, as in Redis.
func (f *forwarder) renew(t *message) (answer []byte, err error) {
	f.freeSlot(t)
	p := t.members[0]
	req := append(appendTicket([]byte{askRenew}, t.ticket), p.client.Addr()...)
	left := p.answerBy.Sub(t.departed) // the time with a long command does not count
	p.done <- struct{}{}
	for {
		if !p.renewable() {
			return nil, p.ctx.Err()
		}
		t.departed = time.Now()
		p.answerBy = t.departed.Add(left)
		p.deadline = within(p.ctx, t.departed.Add(RequestBudget+f.remote.load.Slack()))
		ctx, cancel := context.WithDeadline(f.ctx, p.deadline)
		answer, err = f.remote.ask(ctx, req, nil)
		cancel()
		if err == nil && answer[0] == statusNotLeader { // the node is stopping, and may have run it
			return []byte{statusInDoubt}, nil
		}
		if err != nil || answer[0] != statusRunning {
			return answer, err
		}
	}
}

// endRequest asks the leader for the end of one long command, for all clients that it holds.
type endRequest struct {
	clients  int // The forwarder's mu guards clients.
	waiters  waiters
	answered chan struct{}
}

// awaitLong returns true when a hold at the leader may have ended, and false if ctx ends first.
func (f *forwarder) awaitLong(ctx context.Context, hold wait.Hold, client wait.Client, call command.Call) bool {
	who := newWaiter(client.Addr(), call)
	f.mu.Lock()
	if hold.For == wait.Nothing || f.closed {
		defer f.mu.Unlock()
		return !f.closed && ctx.Err() == nil
	}
	q := f.endRequests[hold]
	if q == nil {
		q = &endRequest{answered: make(chan struct{})}
		f.endRequests[hold] = q
		f.running.Go(func() { f.askForEnd(hold, q) })
	}
	q.clients++
	remove := q.waiters.add(who)
	defer remove()
	f.mu.Unlock()
	stop := client.Watch()
	defer stop()
	select {
	case <-q.answered:
		return true
	case <-ctx.Done():
		f.mu.Lock()
		defer f.mu.Unlock()
		q.clients--
		return false
	}
}

// askForEnd sends an endRequest. After an error the clients find out for themselves.
func (f *forwarder) askForEnd(hold wait.Hold, q *endRequest) {
	defer close(q.answered)
	for running := true; ; {
		f.mu.Lock()
		clients := q.clients
		if !running || clients == 0 {
			delete(f.endRequests, hold)
			f.mu.Unlock()
			return
		}
		f.mu.Unlock()
		ctx, cancel := context.WithTimeout(f.ctx, RequestBudget)
		req := binary.AppendUvarint(binary.AppendUvarint([]byte{askAwait}, hold.Encode()), uint64(clients))
		answer, err := f.remote.ask(ctx, appendWaiters(req, q.waiters.first()), nil)
		cancel()
		running = err == nil && answer[0] == statusRunning
	}
}
