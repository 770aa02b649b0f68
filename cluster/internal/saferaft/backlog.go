package saferaft

import (
	"bufio"
	"bytes"

	"github.com/hashicorp/raft"

	"github.com/raftcask/raftcask/cluster/internal/saferaft/codec"
)

// Many small entries leave during one round trip to a distant follower, or during one sync of a
// slow one. raft's steps are too short for so many: it sends MaxAppendEntries in one request, goes
// back by one entry after a refusal, and syncs once for each request. This file makes the three
// steps longer. Each result is a request that raft could have sent with other settings.

const (
	// extendedEntries and Replicas.SyncBytes limit what a follower stores with one sync.
	extendedEntries = codec.MaxEntries
	// aheadRequests is how many requests a follower reads ahead. The leader limits their bytes.
	aheadRequests = 64
)

// extend adds entries to a full request, whose follower is behind. Otherwise a follower with slower
// syncs than the others would never catch up. raft looks at the request after the call, and
// continues behind its last entry.
//
// Only committed entries are added. They never change, and are on this node's disk. A later entry
// may be in the log while raft is still storing it.
func (t *Transport) extend(id raft.ServerID, req *raft.AppendEntriesRequest) {
	if len(req.Entries) < MaxAppendEntries {
		return
	}
	most := t.logs.SyncBytes(string(id))
	for size := sizeOf(req.Entries); size < most && len(req.Entries) < extendedEntries; {
		next, e := req.Entries[len(req.Entries)-1].Index+1, new(raft.Log)
		if next > req.LeaderCommitIndex || t.log.GetLog(next, e) != nil { // raft will meet that error too
			return
		}
		req.Entries = append(req.Entries, e)
		size += len(e.Data) + len(e.Extensions)
	}
}

// stepBack makes raft go back by a whole request, if a follower that is far away has another entry
// than the one that the request names. That follower may have all the entries that a deposed leader
// had in flight, and each would cost a round trip. Entries that it gets twice do no harm. stepBack
// stays within the log, because raft would send a snapshot for an earlier entry.
func (t *Transport) stepBack(id raft.ServerID, req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) {
	if resp.Success || !resp.NoRetryBackoff || resp.LastLog < req.PrevLogEntry || !t.far(id) {
		return
	}
	if first, err := t.log.FirstIndex(); err == nil && first != 0 {
		resp.LastLog = max(req.PrevLogEntry-min(req.PrevLogEntry, MaxAppendEntries), first)
	}
}

// serveAhead is serveWire for a leader that is far away, from the given request on. It reads
// requests while raft stores earlier ones. Those that have arrived by then share one sync and one
// answer: a yes to all their entries is a yes to each part, and a no makes the leader send them
// again. Otherwise a follower whose syncs take longer than the time between two requests would fall
// further and further behind.
func (t *Transport) serveAhead(first *raft.AppendEntriesRequest, in *bufio.Reader, out *bufio.Writer) error {
	unanswered := &t.stream.serving // for Idle
	arrived := make(chan *raft.AppendEntriesRequest, aheadRequests)
	var readErr error
	go func() { // ends with the connection, which is closed when serveAhead has returned
		defer close(arrived)
		for req := first; readErr == nil; req, readErr = codec.ReadRequest(in, codec.MaxEntryBytes) {
			unanswered.Add(1)
			arrived <- req
		}
	}()
	answers := make(chan raft.RPCResponse, 1)
	for req := <-arrived; req != nil; {
		requests, next := join(req, arrived, t.logs.SyncBytes(t.stream.self))
		err := t.answer(req, requests, answers, out)
		unanswered.Add(-int32(requests))
		if err != nil {
			if next != nil {
				unanswered.Add(-1)
			}
			go func() { // ends with the goroutine above
				for range arrived {
					unanswered.Add(-1)
				}
			}()
			return err
		}
		req = next
		if req == nil {
			req = <-arrived
		}
	}
	return readErr
}

// join adds to req the requests that have arrived and continue it. It returns how many requests
// that makes, and the next one if it has taken one too many.
func join(req *raft.AppendEntriesRequest, arrived <-chan *raft.AppendEntriesRequest, mostBytes int) (requests int, next *raft.AppendEntriesRequest) {
	for requests = 1; len(arrived) > 0 && len(req.Entries) < extendedEntries && sizeOf(req.Entries) < mostBytes; requests++ {
		next = <-arrived
		if !continues(req, next) {
			return requests, next
		}
		req.Entries = append(req.Entries, next.Entries...)
		req.LeaderCommitIndex = max(req.LeaderCommitIndex, next.LeaderCommitIndex)
	}
	return requests, nil
}

// continues reports whether next is of the same leader as req, and begins where req ends.
func continues(req, next *raft.AppendEntriesRequest) bool {
	index, term := req.PrevLogEntry, req.PrevLogTerm
	if n := len(req.Entries); n > 0 {
		index, term = req.Entries[n-1].Index, req.Entries[n-1].Term
	}
	return next.Term == req.Term && bytes.Equal(next.ID, req.ID) && next.PrevLogEntry == index && next.PrevLogTerm == term
}
