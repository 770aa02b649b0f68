package saferaft

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/raftcask/raftcask/cluster/internal/saferaft/codec"
	"github.com/raftcask/raftcask/internal/sys/wait"
)

// raft tells a follower of a commit with the next entries, or when a timer ends. That timer runs in
// an idle cluster too, so it is a long one. The transport sends the follower a request without
// entries instead, when an entry is committed and the follower has it.
//
// raft could have sent the same request. It has the term in which the follower accepted the entry,
// and this node still leads in that term. Its answer is ignored, so it counts towards nothing.
//
// One such request for each commit costs a lone writer a third more CPU. So the transport first
// waits a while for raft to tell, unless the follower has asked to hear of commits at once.

const (
	tellAfter = 25 * time.Millisecond // how long the transport waits for raft to tell
	tellTime  = 2 * time.Second       // how long one call of TellCommits lasts
)

// commits knows which followers have accepted entries lately, or want to hear of commits at once.
type commits struct {
	index atomic.Uint64 // the last entry that this node knows to be committed

	mu        sync.Mutex
	listeners map[raft.ServerID]*listener
}

// listener is such a follower. commits.mu guards its fields.
type listener struct {
	wake   wait.Signal
	until  time.Time // until then it hears of commits at once
	busy   bool      // it has accepted entries since the last call of dropIfOver
	target raft.ServerAddress
	has    raft.AppendEntriesRequest // no entries; names the last one that the follower has accepted
	told   uint64                    // the highest commit index that was sent to the follower
	rested chan struct{}             // closed to end its last rest early (rest.go); may be nil
}

// TellCommits makes the transport tell a follower of each commit at once, for the next two seconds.
// Meanwhile the follower does not rest.
func (t *Transport) TellCommits(id raft.ServerID) {
	t.commits.mu.Lock()
	defer t.commits.mu.Unlock()
	l := t.listenerLocked(id)
	l.until = time.Now().Add(tellTime)
	if l.rested != nil {
		close(l.rested)
		l.rested = nil
	}
}

func (t *Transport) listenerLocked(id raft.ServerID) *listener {
	c := &t.commits
	l := c.listeners[id]
	if l == nil {
		if c.listeners == nil {
			c.listeners = map[raft.ServerID]*listener{}
		}
		l = &listener{wake: wait.NewSignal()}
		c.listeners[id] = l
		go t.tell(id, l) // ends when there is nothing to tell for a while, or with the transport
	}
	return l
}

// NoteCommitted is called when the entries up to index are committed.
func (t *Transport) NoteCommitted(index uint64) {
	c := &t.commits
	c.index.Store(index)
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, l := range c.listeners {
		l.wake.Notify()
	}
}

// noteAccepted is called when a follower has accepted a request of raft that is no heartbeat. If
// the follower may rest, the result is the argument for Transport.rest. Otherwise it is nil.
func (t *Transport) noteAccepted(id raft.ServerID, target raft.ServerAddress, req *raft.AppendEntriesRequest) <-chan struct{} {
	c, voters := &t.commits, t.logs.OtherVoters()
	c.mu.Lock()
	defer c.mu.Unlock()
	if len(req.Entries) == 0 && c.listeners[id] == nil {
		return nil
	}
	l := t.listenerLocked(id)
	l.target, l.has = target, *req
	if n := len(req.Entries); n > 0 {
		l.busy = true
		l.has.PrevLogEntry, l.has.PrevLogTerm, l.has.Entries = req.Entries[n-1].Index, req.Entries[n-1].Term, nil
	}
	l.told = max(l.told, min(req.LeaderCommitIndex, l.has.PrevLogEntry))
	l.wake.Notify()
	if !c.restsLocked(id, req.Entries, voters) {
		return nil
	}
	l.rested = make(chan struct{})
	return l.rested
}

func (t *Transport) tell(id raft.ServerID, l *listener) {
	look := time.NewTicker(tellTime)
	defer look.Stop()
	to := commitNotifier{transport: t, id: id}
	defer to.hangUp()
	for {
		select {
		case <-t.closing:
			return
		case <-look.C:
			if t.commits.dropIfOver(id, l) {
				return
			}
			// raft's requests to a far follower do not keep this connection in use, and a new one
			// would delay the news of a commit by several round trips.
			if req, target, _ := t.commits.next(l, 0); t.far(id) {
				to.send(target, &req)
			}
		case <-l.wake:
			index, mayWait := t.commits.untold(l)
			if index == 0 {
				continue
			}
			if mayWait {
				select {
				case <-t.closing:
					return
				case <-time.After(tellAfter):
				}
			}
			if req, target, news := t.commits.next(l, index); news {
				to.send(target, &req)
			}
		}
	}
}

// commitNotifier sends one follower the news of commits. If that fails, raft tells them later.
type commitNotifier struct {
	transport *Transport
	id        raft.ServerID
	// wire is nil unless the follower is far away. Then the next news leaves before the last is
	// answered.
	wire *wire
}

func (to *commitNotifier) send(target raft.ServerAddress, req *raft.AppendEntriesRequest) {
	t := to.transport
	// The commit index was read before. If this node leads now, it is of that term.
	if !t.logs.Leads(req.Term) || t.watch.Stalled() != nil {
		return
	}
	if to.wire != nil && t.far(to.id) && codec.WriteRequest(to.wire.out, req) == nil {
		return
	}
	to.hangUp()
	if t.call(to.id, req, new(raft.AppendEntriesResponse)) != nil || !t.far(to.id) {
		return
	}
	to.wire = t.wires.take(to.id)
	if to.wire != nil {
		go to.wire.ignoreAnswers() // ends with the connection
	}
}

func (to *commitNotifier) hangUp() {
	if to.wire != nil {
		_ = to.wire.Close() // no answer is needed
		to.wire = nil
	}
}

// untold returns the last committed entry that a listener has, or 0 if it knows of that commit.
func (c *commits) untold(l *listener) (index uint64, mayWait bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	index = min(c.index.Load(), l.has.PrevLogEntry)
	if index <= l.told {
		return 0, false
	}
	return index, time.Now().After(l.until)
}

// next returns the request for a listener, unless it has heard of the commit of this entry by now.
func (c *commits) next(l *listener, index uint64) (req raft.AppendEntriesRequest, target raft.ServerAddress, news bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	req = l.has
	req.LeaderCommitIndex = min(c.index.Load(), req.PrevLogEntry)
	news = min(index, req.LeaderCommitIndex) > l.told
	if news {
		l.told = req.LeaderCommitIndex
	}
	return req, l.target, news
}

func (c *commits) dropIfOver(id raft.ServerID, l *listener) (over bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	over = !l.busy && time.Now().After(l.until)
	if over {
		delete(c.listeners, id)
	}
	l.busy = false
	return over
}
