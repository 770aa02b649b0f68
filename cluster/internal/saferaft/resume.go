package saferaft

import (
	"time"

	"github.com/hashicorp/raft"
)

// After each failed request to a node, raft pauses longer before it sends entries again, up to ten
// seconds, and nothing ends a pause early. So a node that was away for some minutes could wait ten
// seconds for its first entries. To avoid this, sendEntries reports a failure to raft only when the
// node answers heartbeats again. raft then counts one failure, pauses for milliseconds, and
// continues.
//
// If the node refuses the heartbeat, that counts as an answer too. The node may be in a newer term.
// raft ignores this in the answer to a heartbeat, and steps down only when the node refuses
// entries.

// sendEntries returns an error only when the node answers again, when this node no longer leads, or
// when the transport is closed.
func (t *Transport) sendEntries(id raft.ServerID, target raft.ServerAddress, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	if err := t.prepare(id, req); err != nil {
		return err
	}
	err := t.call(id, req, resp)
	if err == nil {
		t.stepBack(id, req, resp)
		return nil
	}
	answered := t.pulses.get(id).next()
	changed := t.LeaderChanges.Next() // a deposed leader sends no heartbeats, so no answer would come
	for t.logs.Leads(req.Term) {
		select {
		case <-answered:
			return err
		case <-t.closing:
			return err
		case <-changed:
			changed = t.LeaderChanges.Next()
		}
	}
	return err
}

// prepare completes a request that raft has built, and returns nil when it may be sent.
func (t *Transport) prepare(id raft.ServerID, req *raft.AppendEntriesRequest) error {
	t.extend(id, req)
	// A deposed leader may build one more request in its old term, from the next leader's log and
	// commit index. The receiver would commit entries that a late request of that term can replace.
	if !t.logs.Leads(req.Term) {
		return raft.ErrNotLeader
	}
	return t.awaitRemoval(id, req)
}

// next returns a channel that is closed when the node answers its next heartbeat.
func (p *pulse) next() <-chan struct{} {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.answered == nil {
		p.answered = make(chan struct{})
	}
	return p.answered
}

// retry sends a request, and again at once if it fails within a time. raft may have used an old
// connection (connPool) that broke when the other node or a firewall restarted.
func retry(within func() time.Duration, send func() error) error {
	began := time.Now()
	err := send()
	for tries := 0; err != nil && tries < connPool && time.Since(began) < within(); tries++ {
		err = send()
	}
	return err
}

// TimeoutNow implements raft.Transport. A request that arrives twice costs one more election, so
// only one that fails quickly is repeated.
func (t *Transport) TimeoutNow(id raft.ServerID, target raft.ServerAddress, req *raft.TimeoutNowRequest, resp *raft.TimeoutNowResponse) error {
	within := func() time.Duration { return t.timeouts.usual }
	return retry(within, func() error { return t.NetworkTransport.TimeoutNow(id, target, req, resp) })
}

// askVote calls the function ask, which requests a vote, and sets *term to the term in the answer.
// It also asks again if a slow disk needs longer for the vote than a request may take.
//
// A stalled node asks for no votes, because it could not commit anything.
func (t *Transport) askVote(term *uint64, ask func() error) error {
	if err := t.watch.Stalled(); err != nil {
		return err
	}
	within := func() time.Duration { return t.timeouts.usual + t.timeouts.election() }
	if err := retry(within, ask); err != nil {
		return err
	}
	return t.logs.CheckTerm(*term)
}

// RequestVote implements raft.Transport.
func (t *Transport) RequestVote(id raft.ServerID, target raft.ServerAddress, req *raft.RequestVoteRequest, resp *raft.RequestVoteResponse) error {
	t.dialAhead(id)
	err := t.askVote(&resp.Term, func() error { return t.NetworkTransport.RequestVote(id, target, req, resp) })
	resp.Granted = resp.Granted && (t.CountVote == nil || t.CountVote(string(id), req.Term))
	resp.Granted = resp.Granted && t.logs.MayElect("", req.LastLogIndex, req.LastLogTerm)
	return err
}
