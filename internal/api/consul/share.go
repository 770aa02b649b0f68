package consul

// This file lets equal queries share one read and one encoded answer. Thousands of programs watch
// the same prefix, so one write wakes them all, and then they all ask again.

import (
	"sync"
	"time"

	"github.com/raftcask/raftcask/internal/api/web"
	"github.com/raftcask/raftcask/internal/command"
)

// answer is what one read has found. Many requests may use it at the same time.
type answer struct {
	*view
	leftOut int // keys that JSON cannot show

	// One of these is nil. encoded must return the same each time. stream is for an answer that is
	// too large for memory, and reads it again.
	encoded func() *web.Shared
	stream  func(*request)

	age     time.Duration // of the data
	ran     [][]byte      // the last command of the read
	indexes sync.Map      // the result of request.indexOf for each index that clients have
}

// newAnswer returns an answer that is encoded when the first request sends it. Most reads of a
// blocking query only find that it must wait.
func newAnswer(v *view, leftOut int, encode func() *web.Shared) *answer {
	return &answer{view: v, leftOut: leftOut, encoded: sync.OnceValue(encode)}
}

// readKey has all that an answer depends on, besides the data.
type readKey struct {
	path, separator                   string
	keys, recurse, raw, pretty, stale bool
	maxAge, outageWait                time.Duration
}

func (r *request) readKey() readKey {
	has := r.query.Has
	return readKey{r.R.URL.Path, r.query.Get("separator"), has("keys"), has("recurse"), has("raw"), has("pretty"), r.mode.Stale, r.maxAge, r.Client.OutageWait}
}

// sharedRead is one read for all queries that have arrived before it begins. So it is linearizable
// for each of them.
type sharedRead struct {
	begun bool          // guarded by sharedReads.mu
	done  chan struct{} // closed when the following are set
	// Both are nil if the read has failed for a reason that may concern only its own request.
	answer  *answer
	refusal *command.Reply
}

// sharedReads has the latest read for each readKey, while that lasts.
type sharedReads struct {
	mu     sync.Mutex
	latest map[readKey]*sharedRead
}

// slowRead is how long a read waits for the one before it, which may be held for a leader.
const slowRead = 100 * time.Millisecond

// join returns the next read for q. If own is true, the caller must run it, and call end.
// It should wait for the read before it, unless that is nil.
func (all *sharedReads) join(q readKey) (next, before *sharedRead, own bool) {
	all.mu.Lock()
	defer all.mu.Unlock()
	if before = all.latest[q]; before != nil && !before.begun {
		return before, nil, false
	}
	if all.latest == nil {
		all.latest = map[readKey]*sharedRead{}
	}
	all.latest[q] = &sharedRead{done: make(chan struct{})}
	return all.latest[q], before, true
}

func (all *sharedReads) begin(read *sharedRead) {
	all.mu.Lock()
	defer all.mu.Unlock()
	read.begun = true
}

func (all *sharedReads) end(q readKey, read *sharedRead) {
	all.mu.Lock()
	defer all.mu.Unlock()
	if close(read.done); all.latest[q] == read {
		delete(all.latest, q)
	}
}

// share returns the result of read, or that of an equal query. After nil, it has sent an error.
func (r *request) share(read func() *answer) *answer {
	for {
		q := r.readKey()
		shared, before, own := r.reads.join(q)
		if own {
			r.readFor(q, shared, before, read)
			return shared.answer
		}
		select {
		case <-shared.done:
		case <-r.Client.Context().Done():
			return r.readAlone(read)
		}
		switch r.Pace(); {
		case shared.refusal != nil:
			r.refuse(shared.refusal)
			return nil
		case shared.answer == nil:
		case r.CheckLogin() != nil || !r.Client.May(shared.answer.ran): // for the refusal
			return r.readAlone(read)
		default:
			r.setAge(shared.answer.age)
			return shared.answer
		}
	}
}

func (r *request) readFor(q readKey, shared, before *sharedRead, read func() *answer) {
	defer r.reads.end(q, shared)
	if before != nil {
		select {
		case <-before.done:
		case <-time.After(slowRead):
		}
	}
	r.reads.begin(shared)
	shared.answer = r.readAlone(read)
	if r.refusal != nil && command.IsNotApplied(r.refusal) && r.Client.Context().Err() == nil {
		shared.refusal = r.refusal
	}
}

func (r *request) readAlone(read func() *answer) *answer {
	a := read()
	if a != nil {
		a.age, a.ran = r.age, r.ran
	}
	return a
}
