package saferaft

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/raftcask/raftcask/internal/wait"
)

// raft tells a follower of a commit with the next entries, or after 25 to 50 ms. Clients that wait
// on the follower would hear of a write that much later. So the transport sends such a follower a
// request without entries as soon as an entry is committed and the follower has it.
//
// raft could have sent the same request. It has the term in which the follower accepted the entry,
// and this node still leads in that term. Its answer is ignored, so it counts towards nothing.
//
// These requests cost a lone writer a third more CPU, so a follower gets them only if it asks.

// tellTime is how long one call of TellCommits lasts.
const tellTime = 2 * time.Second

// commits knows which followers want to hear of commits at once.
type commits struct {
	index  atomic.Uint64 // the last entry that this node knows to be committed
	wanted atomic.Bool   // listeners is not empty

	mu        sync.Mutex
	listeners map[raft.ServerID]*listener
}

// listener is such a follower. commits.mu guards its fields.
type listener struct {
	wake   wait.Signal
	until  time.Time
	target raft.ServerAddress
	has    raft.AppendEntriesRequest // no entries; names the last one that the follower has accepted
	told   uint64                    // the highest commit index that was sent to the follower
}

// TellCommits makes the transport tell a follower of each commit at once, for the next two seconds.
func (t *Transport) TellCommits(id raft.ServerID) {
	c := &t.commits
	c.mu.Lock()
	defer c.mu.Unlock()
	l := c.listeners[id]
	if l == nil {
		if c.listeners == nil {
			c.listeners = map[raft.ServerID]*listener{}
		}
		l = &listener{wake: wait.NewSignal()}
		c.listeners[id] = l
		c.wanted.Store(true)
		go t.tell(id, l) // ends when the follower stops asking, or with the transport
	}
	l.until = time.Now().Add(tellTime)
}

// NoteCommitted is called when the entries up to index are committed.
func (t *Transport) NoteCommitted(index uint64) {
	c := &t.commits
	if c.index.Store(index); !c.wanted.Load() {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, l := range c.listeners {
		l.wake.Notify()
	}
}

// noteAccepted is called when a follower has accepted a request of raft that is no heartbeat.
func (c *commits) noteAccepted(id raft.ServerID, target raft.ServerAddress, req *raft.AppendEntriesRequest) {
	if !c.wanted.Load() {
		return
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	l := c.listeners[id]
	if l == nil {
		return
	}
	l.target, l.has = target, *req
	if n := len(req.Entries); n > 0 {
		l.has.PrevLogEntry, l.has.PrevLogTerm, l.has.Entries = req.Entries[n-1].Index, req.Entries[n-1].Term, nil
	}
	l.told = max(l.told, min(req.LeaderCommitIndex, l.has.PrevLogEntry))
	l.wake.Notify()
}

func (t *Transport) tell(id raft.ServerID, l *listener) {
	look := time.NewTicker(tellTime)
	defer look.Stop()
	for {
		select {
		case <-t.closing:
			return
		case <-look.C:
			if t.commits.dropIfOver(id, l) {
				return
			}
		case <-l.wake:
			// The commit index is read first. If this node leads afterwards, it is of that term.
			if req, target, news := t.commits.next(l); news && t.logs.Leads(req.Term) && t.watch.Stalled() == nil {
				_ = t.NetworkTransport.AppendEntries(id, target, &req, new(raft.AppendEntriesResponse)) // raft tells it later
			}
		}
	}
}

// next returns the request for a listener, if there is a commit that it does not know of.
func (c *commits) next(l *listener) (req raft.AppendEntriesRequest, target raft.ServerAddress, news bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	req = l.has
	req.LeaderCommitIndex = min(c.index.Load(), req.PrevLogEntry)
	news = req.LeaderCommitIndex > l.told
	l.told = max(l.told, req.LeaderCommitIndex)
	return req, l.target, news
}

func (c *commits) dropIfOver(id raft.ServerID, l *listener) (over bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if over = time.Now().After(l.until); over {
		delete(c.listeners, id)
		c.wanted.Store(len(c.listeners) > 0)
	}
	return over
}
