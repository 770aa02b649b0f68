package saferaft

import (
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/raftcask/raftcask/cluster/internal/saferaft/codec"
	"github.com/raftcask/raftcask/cluster/internal/saferaft/disklog"
	"github.com/raftcask/raftcask/cluster/internal/trace"
	"github.com/raftcask/raftcask/internal/sys/wait"
)

// A follower that is far away gets the next request before it has answered the last one. Otherwise
// an entry would wait for the rest of a round trip, and then for its own. The requests travel on
// one connection in the binary form, and any release that knows this form answers them in order.
//
// Raft's safety does not depend on how many requests are under way. Each one names the entry before
// its own, and the follower accepts it only if it has that entry. So a yes proves that the follower
// has the leader's log up to the request's last entry, whatever became of earlier requests. The
// follower cannot tell these requests from single ones, so all its guards hold (receive.go). The
// leader's guards for single requests hold like this:
//
//   - A stalled leader sends nothing (DiskWatch), a deposed one sends no more entries
//     (resume.go), and a node hears that it loses its vote only when this is committed
//     (removal.go). Each request passes these checks after raft has built it, and before it is
//     written.
//   - raft gets a yes only when the leader has synced the entries too (disklog.Log). Each request
//     has its own sequence number. One goroutine gives raft the answers, in order.
//   - The term in each answer is checked before raft sees it.
//   - A follower whose last answer was not needed rests (rest.go). Here the sender pauses after a
//     request, and raft's next one has all entries since.
//   - A refusal does not end replication (hashicorp/raft#612). After a no, raft takes no more
//     answers, and a sender that waited for room would wait for ever. So anything but a yes first
//     makes all sends fail, and then reaches raft as a no. raft returns to single requests, from
//     the last entry that it has counted. These find the cause, and wait for a heartbeat
//     (resume.go).
//
// Requests of an abandoned pipeline may arrive after the single ones that repeat them. They are of
// the same leader and term, so the follower has their entries already, and changes nothing.

// A sender waits while this much is unanswered. raft then puts more entries into the next request.
const (
	// pipelineRequests is enough for one request after each rest, at a round trip of a second.
	pipelineRequests = 256
	// pipelineBytes bounds the entries that the leader keeps in memory for one follower. The last
	// request may exceed it.
	pipelineBytes = 16 << 20
)

var errNotAccepted = errors.New("the follower has not accepted a request")

// pipeline implements raft.AppendPipeline. One goroutine of raft calls AppendEntries, and in the
// end Close. The pipeline's own goroutine reads the answers.
type pipeline struct {
	transport *Transport
	id        raft.ServerID
	target    raft.ServerAddress
	wire      *wire

	sent     chan *flight // written, and not answered yet
	answered chan raft.AppendFuture
	bytes    atomic.Int64                    // of the entries that are not answered yet
	room     wait.Signal                     // bytes has fallen
	resting  atomic.Pointer[<-chan struct{}] // the result of noteAccepted for the last entries

	failed    chan struct{} // closed when no more answers are read
	closed    chan struct{} // closed when raft takes no more answers
	closeOnce sync.Once
}

// flight is one request. It implements raft.AppendFuture, but only for a receiver of Consumer.
type flight struct {
	req   *raft.AppendEntriesRequest
	resp  *raft.AppendEntriesResponse
	start time.Time
	seq   uint64 // covers the entries in req
	took  disklog.Stopwatch
}

func (f *flight) Error() error                          { return nil }
func (f *flight) Start() time.Time                      { return f.start }
func (f *flight) Request() *raft.AppendEntriesRequest   { return f.req }
func (f *flight) Response() *raft.AppendEntriesResponse { return f.resp }

// AppendEntriesPipeline implements raft.Transport. raft calls it after each single request that has
// succeeded, so the pipeline can take over that request's connection.
func (t *Transport) AppendEntriesPipeline(id raft.ServerID, target raft.ServerAddress) (raft.AppendPipeline, error) {
	if !t.far(id) {
		return nil, raft.ErrPipelineReplicationNotSupported
	}
	w := t.wires.take(id)
	if w == nil {
		return nil, raft.ErrPipelineReplicationNotSupported
	}
	p := &pipeline{
		transport: t, id: id, target: target, wire: w, room: wait.NewSignal(),
		sent: make(chan *flight, pipelineRequests), answered: make(chan raft.AppendFuture),
		failed: make(chan struct{}), closed: make(chan struct{}),
	}
	go p.run() // ends after Close, with the last answer or with the connection
	return p, nil
}

// far reports whether requests to a node overlap.
func (t *Transport) far(id raft.ServerID) bool {
	return t.logs.Far(string(id))
}

// AppendEntries sends a request, and does not wait for the answer. After an error, raft closes the
// pipeline.
func (p *pipeline) AppendEntries(req *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) (raft.AppendFuture, error) {
	t := p.transport
	if err := p.awaitRoom(); err != nil {
		return nil, err
	}
	if err := t.watch.Stalled(); err != nil {
		return nil, err
	}
	if err := t.prepare(p.id, req); err != nil {
		return nil, err
	}
	f := &flight{req: req, resp: resp, start: time.Now(), seq: t.log.WriteSeq(), took: t.log.Stopwatch()}
	if err := codec.WriteRequest(p.wire.out, req); err != nil {
		return nil, err
	}
	p.bytes.Add(int64(sizeOf(req.Entries)))
	select {
	case p.sent <- f:
	case <-p.failed:
		return nil, raft.ErrPipelineShutdown
	}
	if ended := p.resting.Load(); ended != nil && *ended != nil && len(req.Entries) > 0 && !isLarge(req.Entries) {
		t.rest(*ended)
	}
	return f, nil
}

func (p *pipeline) awaitRoom() error {
	for p.bytes.Load() >= pipelineBytes {
		select {
		case <-p.room:
		case <-p.failed:
			return raft.ErrPipelineShutdown
		}
	}
	return nil
}

// Consumer implements raft.AppendPipeline.
func (p *pipeline) Consumer() <-chan raft.AppendFuture { return p.answered }

// Close implements raft.AppendPipeline. The connection stays until its requests are answered: the
// last one may tell a node that it was removed, and a reset could overtake it.
func (p *pipeline) Close() error {
	p.closeOnce.Do(func() {
		close(p.closed)
		close(p.sent)
	})
	return nil
}

// run gives raft the answers. It ends the pipeline with a no if a request is not accepted, or if
// the follower is no longer far away.
func (p *pipeline) run() {
	defer func() { _ = p.wire.Close() }() // all is answered, or has failed
	for f := range p.sent {
		if p.receive(f) != nil {
			p.refuse(f)
			return
		}
		p.deliver(f)
		if len(p.sent) == 0 && !p.transport.far(p.id) { // raft would repeat the others only after a pause
			p.refuse(&flight{req: f.req, resp: new(raft.AppendEntriesResponse), start: f.start})
			return
		}
	}
}

// receive reads the answer to a request. It returns nil if raft may count the follower for it.
func (p *pipeline) receive(f *flight) error {
	t := p.transport
	if err := p.wire.SetReadDeadline(time.Now().Add(rpcTimeout)); err != nil {
		return err
	}
	var resp raft.AppendEntriesResponse
	refusal, err := codec.ReadAnswer(p.wire.in, &resp)
	if err := errors.Join(err, refusal, t.logs.CheckTerm(resp.Term)); err != nil {
		return err
	}
	*f.resp = resp
	if !resp.Success || resp.Term > f.req.Term {
		return errNotAccepted
	}
	p.bytes.Add(-int64(sizeOf(f.req.Entries)))
	p.room.Notify()
	resting := t.noteAccepted(p.id, p.target, f.req)
	if len(f.req.Entries) == 0 {
		return nil
	}
	p.resting.Store(&resting)
	f.took.Note(trace.Replicate, p.id, f.req.Entries)
	return t.log.Await(f.seq)
}

// refuse makes all sends fail, and then tells raft that a request was not accepted. A newer term in
// the answer stays, so that raft steps down.
func (p *pipeline) refuse(f *flight) {
	close(p.failed)
	_ = p.wire.Close() // ends a write that is under way
	f.resp.Success = false
	p.deliver(f)
}

func (p *pipeline) deliver(f *flight) {
	select {
	case p.answered <- f:
	case <-p.closed:
	}
}
