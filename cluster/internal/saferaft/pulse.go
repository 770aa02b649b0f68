package saferaft

import (
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// raft's lease is how long a leader continues without hearing from a majority. Every answered
// heartbeat renews the lease. Its length cannot be changed while raft runs. If this node's timeout
// is longer than the lease, the transport makes up the difference. For example, with a lease of
// half a second and a timeout of two seconds, the transport tells raft that a node has answered if
// the node's last real answer is less than 1.5 seconds old.

// pulse is what a leader knows about another node's answers to heartbeats.
type pulse struct {
	mu      sync.Mutex
	pending *heartbeat // the heartbeat that is not answered yet, or nil
	heard   time.Time  // time of the last positive answer
	asked   time.Time  // when the heartbeat with that answer was sent
	late    time.Time  // the end of the last heartbeat that has failed, or was not prompt
	// answered is closed at the next answer, positive or negative; nil if nobody waits for it.
	answered chan struct{}
}

type heartbeat struct {
	sent time.Time
	done chan struct{} // closed when resp and err are set
	resp raft.AppendEntriesResponse
	err  error
}

// pulses has a pulse for each other node.
type pulses struct {
	mu sync.Mutex
	of map[raft.ServerID]*pulse
}

func (p *pulses) get(id raft.ServerID) *pulse {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.of[id] == nil {
		p.of[id] = &pulse{}
	}
	return p.of[id]
}

// IsHeartbeat reports whether a request is a heartbeat, by the same rule as raft's transport.
func IsHeartbeat(req *raft.AppendEntriesRequest) bool {
	return len(req.Entries) == 0 && req.PrevLogEntry == 0 && req.PrevLogTerm == 0 && req.LeaderCommitIndex == 0
}

// sendHeartbeat returns the answer to a heartbeat. If the node's last real answer is recent enough,
// sendHeartbeat reports success without waiting.
func (t *Transport) sendHeartbeat(id raft.ServerID, target raft.ServerAddress, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	// raft's heartbeats go on until the last entries of its term are synced. They would keep the
	// others from electing a leader.
	if !t.logs.Leads(req.Term) {
		return raft.ErrNotLeader
	}
	p := t.pulses.get(id)
	h := p.send(t.promptTime(), func(h *heartbeat) {
		h.err = t.NetworkTransport.AppendEntries(id, target, req, &h.resp)
		if h.err == nil {
			t.timeouts.noteHeartbeat(time.Since(h.sent))
		}
	})
	for p.silence() >= t.timeouts.extra() {
		select {
		case <-h.done:
			*resp = h.resp
			return h.err
		case <-time.After(t.timeouts.usual / 10): // the timeout may have grown
		}
	}
	resp.Term, resp.Success = req.Term, true
	return nil
}

// send sends a heartbeat and returns it. If an earlier heartbeat is not answered yet, send returns
// that one instead.
func (p *pulse) send(promptTime time.Duration, call func(h *heartbeat)) *heartbeat {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.pending != nil {
		return p.pending
	}
	h := &heartbeat{sent: time.Now(), done: make(chan struct{})}
	p.pending = h
	go func() { // ends with the connection at the latest
		call(h)
		p.mu.Lock()
		defer p.mu.Unlock()
		p.pending = nil
		if h.err != nil || time.Since(h.sent) > promptTime {
			p.late = time.Now()
		}
		if h.err == nil && h.resp.Success {
			p.heard, p.asked = time.Now(), h.sent
		}
		if h.err == nil && p.answered != nil {
			close(p.answered)
			p.answered = nil
		}
		close(h.done)
	}()
	return h
}

func (p *pulse) silence() time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	return time.Since(p.heard)
}

// AnswersHeartbeats reports whether a node has answered a heartbeat that was sent within the last
// election timeout. So the node lives, and no queue has built up on the link.
func (t *Transport) AnswersHeartbeats(id string) bool {
	p := t.pulses.get(raft.ServerID(id))
	p.mu.Lock()
	defer p.mu.Unlock()
	return time.Since(p.asked) < t.timeouts.usual
}

// PromptSince reports whether a node has answered every heartbeat since a time without a noticeable
// wait. So nothing else has waited on the link to it either.
func (t *Transport) PromptSince(id string, since time.Time) bool {
	promptTime, p := t.promptTime(), t.pulses.get(raft.ServerID(id))
	p.mu.Lock()
	defer p.mu.Unlock()
	overdue := p.pending != nil && time.Since(p.pending.sent) > promptTime
	return !overdue && p.late.Before(since) && p.heard.After(since)
}

// promptTime is more than a busy raft keeps a heartbeat waiting (heartbeatWait).
func (t *Transport) promptTime() time.Duration { return t.timeouts.usual/4 + t.timeouts.roundTrip() }

// Holding reports whether a request to a node has failed, and sendEntries waits for the node.
func (t *Transport) Holding(id raft.ServerID) bool {
	p := t.pulses.get(id)
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.answered != nil
}
