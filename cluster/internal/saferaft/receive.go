package saferaft

import (
	"errors"
	"io"
	"time"

	"github.com/hashicorp/raft"

	"github.com/raftcask/raftcask/cluster/internal/saferaft/codec"
)

// snapshotIdle is how long a leader may send nothing in the middle of a snapshot. raft reads the
// snapshot on its main thread, and cannot vote meanwhile. If the leader fails during the snapshot,
// the next leader may need the receiver's vote.
//
// Where little of a slow disk is alive, a merged snapshot comes slowly. So the sender passes on a
// block that has not filled after a second uncompressed, as it comes.
const snapshotIdle = 5 * time.Second

var errSnapshotIdle = errors.New("the leader has stopped sending its snapshot")

// errNotWanted ends a connection in the middle of a snapshot that raft does not need.
var errNotWanted = errors.New("the rest of the snapshot is not wanted")

// Consumer implements raft.Transport. It returns the requests that receive has checked.
func (t *Transport) Consumer() <-chan raft.RPC { return t.incoming }

// receive admits the requests of raft's transport until the transport is closed. No request is
// admitted before receive has begun, or after it has returned.
func (t *Transport) receive() {
	t.turn <- struct{}{}
	for {
		select {
		case <-t.closing:
			<-t.turn
			return
		case rpc := <-t.NetworkTransport.Consumer():
			t.admit(rpc)
		}
	}
}

// admit checks a request, and passes it on to raft. Requests take turns, so that raft gets them in
// the order in which they were checked.
func (t *Transport) admit(rpc raft.RPC) {
	select {
	case <-t.turn:
		defer func() { t.turn <- struct{}{} }()
	case <-t.closing: // the connection is closed
		return
	}
	if rpc.Reader != nil {
		t.wrapSnapshot(&rpc)
	}
	if req, ok := rpc.Command.(*raft.AppendEntriesRequest); ok {
		t.Committed.Store(max(t.Committed.Load(), req.LeaderCommitIndex))
	}
	if err := t.logs.CheckRequest(rpc.Command); err != nil {
		refuse(&rpc, err)
		return
	}
	switch req := rpc.Command.(type) {
	case *raft.AppendEntriesRequest:
		boundCommit(req)
	case *raft.RequestPreVoteRequest:
		t.Asked.SetNow()
		t.holdVote(&rpc, string(req.ID), req.LastLogIndex, req.LastLogTerm)
		req.ID = t.logs.KnownVoter(req.ID)
	case *raft.RequestVoteRequest:
		t.holdVote(&rpc, string(req.ID), req.LastLogIndex, req.LastLogTerm)
		req.ID = t.logs.KnownVoter(req.ID)
	}
	t.pass(rpc)
	if _, ok := rpc.Command.(*raft.AppendEntriesRequest); ok { // heartbeats don't come this way
		t.Replicated.SetNow()
	}
}

// holdVote looks at raft's answer before the candidate gets it. If this node may not give its vote
// now, holdVote turns a yes into a no. raft has recorded the vote, so this node votes for nobody
// else in that term.
//
// Pre-votes follow the same rule. Otherwise candidates that may not win would raise the term again
// and again, and a voter that they do not know yet could never catch up with it.
func (t *Transport) holdVote(rpc *raft.RPC, candidate string, lastIndex, lastTerm uint64) {
	allowed := func() bool { return t.GiveVote == nil || t.GiveVote(candidate, lastIndex, lastTerm) }
	to, from := rpc.RespChan, make(chan raft.RPCResponse, 1)
	rpc.RespChan = from
	go func() { // ends with raft's answer, or with the transport
		select {
		case answer := <-from:
			switch vote := answer.Response.(type) {
			case *raft.RequestVoteResponse:
				vote.Granted = vote.Granted && allowed() && t.logs.MayElect(candidate, lastIndex, lastTerm)
			case *raft.RequestPreVoteResponse:
				vote.Granted = vote.Granted && allowed() && t.logs.MayElect(candidate, lastIndex, lastTerm)
			}
			to <- answer
		case <-t.closing: // raft's transport answers the request
		}
	}()
}

// pass waits until raft takes the request.
func (t *Transport) pass(rpc raft.RPC) {
	select {
	case t.incoming <- rpc:
		t.taken.SetNow()
	case <-t.closing: // raft's transport answers the request
	}
}

// boundCommit lowers the commit index of a request to the last entry that the request names: the
// last one that it contains, or PrevLogEntry if it contains none (Raft, figure 2). Beyond that
// entry, the follower's log may still have entries of a deposed leader. With a higher commit index,
// raft v1.7.3 would apply them.
func boundCommit(req *raft.AppendEntriesRequest) {
	proven := req.PrevLogEntry
	if n := len(req.Entries); n > 0 {
		proven = req.Entries[n-1].Index
	}
	req.LeaderCommitIndex = min(req.LeaderCommitIndex, proven)
}

func (t *Transport) wrapSnapshot(rpc *raft.RPC) {
	rpc.Reader = &idleReader{src: rpc.Reader, idle: t.snapshotIdle, drop: t.stream.dropAccepted}
	codec.Decompress(rpc)
	rpc.Reader = &incomingSnapshot{src: rpc.Reader, drop: t.stream.dropAccepted, alive: t.taken.SetNow}
}

// Close ends all connections and stops passing on requests. It never fails.
func (t *Transport) Close() error {
	t.closeOnce.Do(func() { close(t.closing) })
	err := t.NetworkTransport.Close()
	t.receiving.Wait()
	return err
}

// idleReader reads from a connection, and closes it if nothing arrives for too long.
type idleReader struct {
	src  io.Reader
	idle time.Duration
	drop func() // closes this connection and others
}

func (r *idleReader) Read(p []byte) (int, error) {
	late := time.AfterFunc(r.idle, r.drop)
	n, err := r.src.Read(p)
	if !late.Stop() && err != nil {
		err = errSnapshotIdle
	}
	return n, err
}

// incomingSnapshot is the stream of a snapshot that raft reads. Only one goroutine uses it.
type incomingSnapshot struct {
	src   io.Reader
	drop  func() // closes this connection and others
	alive func() // called at each read, which shows that raft is working
	err   error
}

// Read implements io.Reader. After an error it closes the connection: nobody knows where the next
// request starts.
func (in *incomingSnapshot) Read(p []byte) (int, error) {
	if in.err != nil {
		return 0, in.err
	}
	in.alive()
	n, err := in.src.Read(p)
	if err != nil && !errors.Is(err, io.EOF) {
		in.drop()
	}
	in.err = err
	return n, err
}

// WriteTo implements io.WriterTo. raft calls it, through io.Copy, to skip the rest of a snapshot.
// The rest may have gigabytes, and raft would read them on its main thread. So WriteTo closes the
// connection instead.
func (in *incomingSnapshot) WriteTo(io.Writer) (int64, error) {
	if in.err == nil {
		in.err = errNotWanted
		in.drop()
	}
	if errors.Is(in.err, io.EOF) {
		return 0, nil
	}
	return 0, in.err
}

// refuse answers a request that raft must not see.
func refuse(rpc *raft.RPC, err error) {
	if rpc.Reader != nil {
		_, _ = io.Copy(io.Discard, rpc.Reader) // calls incomingSnapshot.WriteTo, which closes the connection
	}
	rpc.Respond(nil, err)
}
