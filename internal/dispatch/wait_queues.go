package dispatch

// This file keeps the waiting commands of one node in order. wait_block.go has what each does.
//
// The oldest waiter should get the first job, and no waiter should wait for another one's commit.
// So a waiter keeps the turn only until its attempt is queued for the log (wait.NoteQueued). The next
// one's attempt then follows it, often in the same entry. Two rules hold:
//
//   - Only the waiter that has the turn must watch the feed. So a push wakes few waiters, however
//     many there are. A waiter is notified when another one passes it the turn.
//   - It makes an attempt only if the key has more than the queued attempts will take. If it holds
//     back for these, it is notified when one of them ends.

import (
	"container/list"
	"hash/maphash"
	"slices"
	"sync"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/data/feed"
)

// waitQueues has a queue for each key from which commands wait to take something.
type waitQueues struct {
	mu      sync.Mutex // guards the fields below, and those of each queue and waiter
	byName  map[queueName]*waitQueue
	waiters map[*Client]*waiter
	joined  uint64 // counts all waiters so far
	// contested counts, by the hash of a queue's name, for how many more pops this node assumes that
	// other nodes have waiters too. It outlives a queue, which ends whenever a lone worker is busy.
	contested [256]uint8
	seed      maphash.Seed
}

type queueName struct{ key, queue string }

type waitQueue struct {
	waiters list.List     // oldest first
	turn    *list.Element // the oldest waiter without a queued attempt, or nil
	queued  int           // counts the queued attempts that were made for this key
	// outdated is the newest revision of the key from which a waiter has taken something, or 0. A
	// follower may still show it after the leader's answer.
	outdated uint64
}

// waiter is a command in its queues. A command that only reads stands in none.
type waiter struct {
	client    *Client
	failFast  bool     // the client is FailFast
	keys      [][]byte // as they are stored
	names     []queueName
	positions []position // one for each name
	number    uint64     // older waiters have lower ones

	notified  bool           // it should look at its keys again
	holdsBack bool           // it has left a supply to queued attempts
	trying    bool           // its attempt is under way
	queued    bool           // that attempt is queued for the log
	from      supply         // what its last attempt was made for
	end       *command.Reply // set by somebody else, to end the wait
}

// position is where a waiter stands in one queue.
type position struct {
	queue *waitQueue
	at    *list.Element
}

func (p position) hasTurn() bool { return p.queue.turn == p.at }

// supply is what a key has for waiters, by this node's own data.
type supply struct {
	key      int // place in waiter.names
	calls    int // how many waiters it could serve
	revision uint64
}

func (qs *waitQueues) join(w *waiter) {
	qs.mu.Lock()
	defer qs.mu.Unlock()
	if qs.waiters == nil {
		qs.byName, qs.waiters, qs.seed = map[queueName]*waitQueue{}, map[*Client]*waiter{}, maphash.MakeSeed()
	}
	qs.waiters[w.client] = w
	qs.joined++
	w.number = qs.joined
	for _, name := range w.names {
		q := qs.byName[name]
		if q == nil {
			q = &waitQueue{}
			qs.byName[name] = q
		}
		at := q.waiters.PushBack(w)
		if q.turn == nil {
			q.turn = at
		}
		w.positions = append(w.positions, position{q, at})
	}
}

func (qs *waitQueues) leave(w *waiter) {
	qs.mu.Lock()
	defer qs.mu.Unlock()
	delete(qs.waiters, w.client)
	for i, p := range w.positions {
		q := p.queue
		if w.trying && w.from.key == i {
			q.outdated = max(q.outdated, w.from.revision)
		}
		if w.queued && w.from.key == i {
			q.endAttemptLocked()
		}
		if p.hasTurn() {
			q.passTurnLocked()
		}
		q.waiters.Remove(p.at)
		if q.waiters.Len() == 0 {
			delete(qs.byName, w.names[i])
		}
	}
	w.trying = false
}

// passTurnLocked gives the turn to the next waiter without a queued attempt.
func (q *waitQueue) passTurnLocked() {
	for q.turn = q.turn.Next(); q.turn != nil; q.turn = q.turn.Next() {
		if next := waiterAt(q.turn); !next.queued {
			next.notifyLocked()
			return
		}
	}
}

// endAttemptLocked notes that a queued attempt has ended.
func (q *waitQueue) endAttemptLocked() {
	q.queued--
	if q.turn != nil && waiterAt(q.turn).holdsBack {
		waiterAt(q.turn).notifyLocked()
	}
}

func waiterAt(at *list.Element) *waiter {
	return at.Value.(*waiter) //nolint:errcheck,forcetypeassert // waitQueues hold nothing else
}

func (w *waiter) notifyLocked() {
	w.notified = true
	w.client.Wake()
}

// look notes that a waiter is about to look at its keys.
func (qs *waitQueues) look(w *waiter) {
	qs.mu.Lock()
	defer qs.mu.Unlock()
	w.notified = false
}

// watches reports whether a waiter must watch the feed.
func (qs *waitQueues) watches(w *waiter) bool {
	qs.mu.Lock()
	defer qs.mu.Unlock()
	return len(w.positions) == 0 || slices.ContainsFunc(w.positions, position.hasTurn)
}

// news returns whether a waiter was notified since look, and the reply if its wait was ended.
func (qs *waitQueues) news(w *waiter) (notified bool, end *command.Reply) {
	qs.mu.Lock()
	defer qs.mu.Unlock()
	return w.notified, w.end
}

// step is what a waiter does after a look at its keys.
type step uint8

const (
	stepWait    step = iota // there is nothing for this waiter
	stepCatchUp             // this node's data is too old to tell
	stepLead                // make an attempt; no other one is queued
	stepFollow              // make an attempt, beside those of other waiters
)

// decide returns a waiter's next step, and the supply that an attempt is for. A newcomer needs no
// turn if there is enough for all.
func (qs *waitQueues) decide(w *waiter, supplies []supply, newcomer bool) (step, supply) {
	qs.mu.Lock()
	defer qs.mu.Unlock()
	w.holdsBack = false
	holdsBack := false
	for _, s := range supplies {
		p := w.positions[s.key]
		q := p.queue
		switch {
		case newcomer && s.calls >= q.waiters.Len():
		case !p.hasTurn():
			continue
		case s.calls <= q.queued:
			holdsBack = true
			continue
		case q.outdated != 0 && s.revision <= q.outdated:
			q.outdated = 0
			return stepCatchUp, s
		}
		w.from = s
		if q.queued > 0 {
			return stepFollow, s
		}
		return stepLead, s
	}
	w.holdsBack = holdsBack
	return stepWait, supply{}
}

// beginAttempt returns the reply if the wait was ended. Then no attempt may begin.
func (qs *waitQueues) beginAttempt(w *waiter) *command.Reply {
	qs.mu.Lock()
	defer qs.mu.Unlock()
	w.trying = w.end == nil
	return w.end
}

// noteQueued passes a waiter's turns on, because later attempts now follow its own.
func (qs *waitQueues) noteQueued(w *waiter) {
	qs.mu.Lock()
	defer qs.mu.Unlock()
	if !w.trying || w.queued {
		return
	}
	w.queued = true
	for i, p := range w.positions {
		if w.from.key == i {
			p.queue.queued++
		}
		if p.hasTurn() {
			p.queue.passTurnLocked()
		}
	}
}

// failAttempt notes that an attempt has taken nothing. The waiter takes its turns back from younger
// ones.
func (qs *waitQueues) failAttempt(w *waiter) {
	qs.mu.Lock()
	defer qs.mu.Unlock()
	w.trying = false
	if !w.queued {
		return
	}
	w.queued = false
	for i, p := range w.positions {
		q := p.queue
		if q.turn == nil || waiterAt(q.turn).number > w.number {
			q.turn = p.at
		}
		if w.from.key == i {
			q.endAttemptLocked()
		}
	}
}

// Unblock ends the wait of a command such as BLPOP with the given reply. It returns false if the
// client has no such command, or if the command may be taking something right now. Any goroutine
// may call it.
func (c *Client) Unblock(reply command.Reply) bool {
	c.d.waiting.mu.Lock()
	defer c.d.waiting.mu.Unlock()
	w := c.d.waiting.waiters[c]
	return w != nil && w.endLocked(&reply)
}

// Waits reports whether the client has a command such as BLPOP. Any goroutine may call it.
func (c *Client) Waits() bool {
	c.d.waiting.mu.Lock()
	defer c.d.waiting.mu.Unlock()
	return c.d.waiting.waiters[c] != nil
}

// AwaitedKeys counts the different keys for which commands such as BLPOP wait.
func (d *Dispatcher) AwaitedKeys() int {
	d.waiting.mu.Lock()
	lists := make([][][]byte, 0, len(d.waiting.waiters))
	for _, w := range d.waiting.waiters {
		lists = append(lists, w.keys)
	}
	d.waiting.mu.Unlock()
	seen, seed := map[uint64]bool{}, maphash.MakeSeed()
	for _, keys := range lists {
		for _, key := range keys {
			seen[maphash.Bytes(seed, key)] = true
		}
	}
	return len(seen)
}

func (w *waiter) endLocked(reply *command.Reply) bool {
	if w.trying || w.end != nil {
		return false
	}
	w.end = reply
	w.notifyLocked()
	return true
}

// endBehind ends with CutOff the waits for which an outage has lasted too long, in the queues in
// which w has the turn.
func (qs *waitQueues) endBehind(w *waiter, outage *feed.Outage) {
	qs.mu.Lock()
	defer qs.mu.Unlock()
	for _, p := range w.positions {
		if !p.hasTurn() {
			continue
		}
		for next := p.at.Next(); next != nil; next = next.Next() {
			if other := waiterAt(next); outage.TooLong(other.client.d.leaderWait(other.failFast)) {
				other.endLocked(CutOff)
			}
		}
	}
}
