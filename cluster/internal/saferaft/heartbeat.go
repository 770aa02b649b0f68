package saferaft

import (
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"
)

// A leader steps down if it does not hear from a majority during a heartbeat time-out. raft answers
// heartbeats on its main thread, which also stores entries and receives snapshots. So slow disks on
// the followers would depose the leader, and so would a snapshot that takes long to send.
// Therefore, while raft is busy, the transport answers the heartbeats of the leader that raft
// follows in its current term.
//
// Such an answer does no harm. The leader's raft uses it only to decide whether to step down.
// Commits need answers to requests with entries, and reads need a confirmation round (package
// confirm). If this node votes for another node at the same moment, the old leader steps down one
// time-out later, as if the answer had been delayed.
//
// If raft is busy with one request for longer than Timing.StallLimit and the syncs of an append,
// the transport stops answering for it, so that the leader notices.

// heartbeatWait is how long a heartbeat waits for raft. An idle raft takes it immediately, and
// learns that its leader is alive.
const heartbeatWait = 50 * time.Millisecond

// SetHeartbeatHandler ignores raft's handler. With that handler, raft would answer heartbeats on
// the connection's goroutine, and change its term and state there, in a race with the main thread.
// Then a leader could store entries under a wrong term, and committed entries could be lost
// (hashicorp/raft#695).
func (t *Transport) SetHeartbeatHandler(ignored func(rpc raft.RPC)) {}

// heartbeat handles a heartbeat from another node. It runs on the connection's goroutine.
func (t *Transport) heartbeat(rpc raft.RPC) {
	if err := t.logs.CheckRequest(rpc.Command); err != nil {
		refuse(&rpc, err)
		return
	}
	late := time.NewTimer(heartbeatWait)
	defer late.Stop()
	select {
	case t.incoming <- rpc:
		t.taken.SetNow()
		return
	case <-late.C:
	case <-t.closing: // raft's transport closes the connection
		return
	}
	req, ok := rpc.Command.(*raft.AppendEntriesRequest)
	if ok && time.Since(t.taken.Get()) < t.watch.LongestRequest() && t.logs.Follows(string(req.ID), req.Term) {
		t.Heard.SetNow()
		rpc.Respond(&raft.AppendEntriesResponse{Term: req.Term, Success: true}, nil)
		return
	}
	if !ok {
		t.pass(rpc)
		return
	}
	leader, to, from := string(req.ID), rpc.RespChan, make(chan raft.RPCResponse, 1)
	t.calling.Store(&leader)
	t.LeaderChanges.Announce()
	defer func() {
		t.calling.CompareAndSwap(&leader, nil)
		t.LeaderChanges.Announce()
	}()
	rpc.RespChan = from
	t.pass(rpc)
	select {
	case answer := <-from:
		to <- answer
	case <-t.closing:
	}
}

// Calling returns the sender of a heartbeat for which raft has had no time yet, or "". On a slow
// disk, raft needs seconds to store the term of a new leader. Meanwhile this node can pass commands
// on to that node, which refuses them if it does not lead.
func (t *Transport) Calling() string {
	if id := t.calling.Load(); id != nil {
		return *id
	}
	return ""
}

// atomicTime is a point in time that any goroutine may read and set.
type atomicTime struct{ at atomic.Pointer[time.Time] }

func (m *atomicTime) SetNow() {
	now := time.Now()
	m.at.Store(&now)
}

func (m *atomicTime) Get() time.Time {
	if at := m.at.Load(); at != nil {
		return *at
	}
	return time.Time{}
}
