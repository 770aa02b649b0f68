package dispatch

// This file keeps the waiting commands of one node in order. wait_block.go has what each does.

import (
	"container/list"
	"hash/maphash"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/raftcask/raftcask/command"
	"github.com/raftcask/raftcask/internal/data/feed"
)

// waitQueues has, for each key, the commands that wait to take something from it, oldest first. Only the
// first one in a queue watches the feed, so a push wakes one waiter, however many there are. A
// waiter that leaves wakes the next one.
type waitQueues struct {
	mu      sync.Mutex // guards the fields below, and those of each waiter
	byName  map[queueName]*list.List
	waiters map[*Client]*waiter
	// contested counts, by the hash of a queue's name, for how many more pops this node assumes that
	// other nodes have waiters too. It outlives a queue, which ends whenever a lone worker is busy.
	contested [256]uint8
	seed      maphash.Seed
}

type queueName struct{ key, queue string }

// waiter is a command in its queues. A command that only reads stands in none.
type waiter struct {
	client    *Client
	quick     bool     // the client is Quick
	keys      [][]byte // as they are stored
	names     []queueName
	positions []*list.Element // one for each name

	notified bool           // it should look at its keys again
	behind   bool           // the waiter before it has just taken something
	called   bool           // there is enough for it, although it is not first
	trying   bool           // its attempt is under way
	end      *command.Reply // set by somebody else, to end the wait
}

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
		qs.byName, qs.waiters, qs.seed = map[queueName]*list.List{}, map[*Client]*waiter{}, maphash.MakeSeed()
	}
	qs.waiters[w.client] = w
	for _, name := range w.names {
		if qs.byName[name] == nil {
			qs.byName[name] = list.New()
		}
		w.positions = append(w.positions, qs.byName[name].PushBack(w))
	}
}

func (qs *waitQueues) leave(w *waiter) {
	qs.mu.Lock()
	defer qs.mu.Unlock()
	delete(qs.waiters, w.client)
	for i, name := range w.names {
		queue, first := qs.byName[name], w.positions[i].Prev() == nil
		if queue.Remove(w.positions[i]); queue.Len() == 0 {
			delete(qs.byName, name)
		} else if first {
			next := waiterAt(queue.Front())
			next.behind = next.behind || w.trying
			next.notifyLocked()
		}
	}
}

func waiterAt(position *list.Element) *waiter {
	return position.Value.(*waiter) //nolint:errcheck,forcetypeassert // waitQueues hold nothing else
}

func (w *waiter) notifyLocked() {
	w.notified = true
	w.client.Wake()
}

// status is what a waiter needs to know before it looks at its keys.
type status struct {
	watches bool // it is first in a queue, or stands in none
	behind  bool
}

// look returns a waiter's status, which holds until the waiter is notified again.
func (qs *waitQueues) look(w *waiter) status {
	qs.mu.Lock()
	defer qs.mu.Unlock()
	s := status{watches: len(w.positions) == 0, behind: w.behind}
	for _, position := range w.positions {
		s.watches = s.watches || position.Prev() == nil
	}
	w.notified, w.behind = false, false
	return s
}

// news returns whether a waiter was notified since look, and the reply if its wait was ended.
func (qs *waitQueues) news(w *waiter) (notified bool, end *command.Reply) {
	qs.mu.Lock()
	defer qs.mu.Unlock()
	return w.notified, w.end
}

// inOrder is up to how many members are handed out one after the other, so that the oldest waiter
// gets the first. That takes a log entry for each. If there are more, the waiters try together.
const inOrder = 8

// turn returns the supply from which a waiter may try to take, if that leaves enough for the
// waiters before it.
func (qs *waitQueues) turn(w *waiter, supplies []supply, newcomer bool) (supply, bool) {
	qs.mu.Lock()
	defer qs.mu.Unlock()
	called := w.called
	w.called = false
	for _, s := range supplies {
		position := w.positions[s.key]
		if position.Prev() == nil && s.calls > inOrder {
			callLocked(position.Next(), s.calls-1)
		}
		if position.Prev() == nil || called || newcomer && s.calls >= qs.byName[w.names[s.key]].Len() {
			return s, true
		}
	}
	return supply{}, false
}

// callLocked lets up to n waiters try, from a place on.
func callLocked(position *list.Element, n int) {
	for ; position != nil && n > 0; position, n = position.Next(), n-1 {
		if w := waiterAt(position); !w.called && !w.trying {
			w.called = true
			w.notifyLocked()
		}
	}
}

// setTrying marks the beginning or the end of an attempt. It returns the reply if the wait was
// ended; then no attempt may begin.
func (qs *waitQueues) setTrying(w *waiter, trying bool) *command.Reply {
	qs.mu.Lock()
	defer qs.mu.Unlock()
	w.trying = trying && w.end == nil
	return w.end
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
// which w is first.
func (qs *waitQueues) endBehind(w *waiter, outage *feed.Outage) {
	qs.mu.Lock()
	defer qs.mu.Unlock()
	for _, position := range w.positions {
		if position.Prev() != nil {
			continue
		}
		for next := position.Next(); next != nil; next = next.Next() {
			if other := waiterAt(next); outage.TooLong(other.client.d.leaderWait(other.quick)) {
				other.endLocked(CutOff)
			}
		}
	}
}

// The leader hears of a push first, and would win every race for a job. No node knows who waits at
// the others, so the nodes draw lots:
//
//   - A node that has recently lost a race delays its attempts by a random part of the window.
//     Of 240 jobs, a leader and its two followers then took 130, 55 and 55.
//   - A node that always wins cannot know that there are others. So it lets the whole window pass
//     before one attempt in eight. All nodes pick the same pushes for that, by their revision.
//   - For one push in 128, the window is wide enough for a distant node.
const (
	nearWindow   = 8 * time.Millisecond
	farWindow    = 128 * time.Millisecond
	nearOdds     = 8
	farOdds      = 128
	contestedFor = 32 // pops
)

// delay returns how long a waiter that a push has woken lets the other nodes go first.
func (qs *waitQueues) delay(name queueName, revision uint64) time.Duration {
	qs.mu.Lock()
	defer qs.mu.Unlock()
	lot := rand.NewPCG(revision, revision).Uint64()
	window := nearWindow
	if lot%farOdds == 0 {
		window = farWindow
	}
	switch {
	case *qs.contestedLocked(name) > 0:
		return rand.N(window)
	case lot%nearOdds == 0:
		return window
	}
	return 0
}

// raced notes whether a waiter that a push has woken got something.
func (qs *waitQueues) raced(name queueName, won bool) {
	qs.mu.Lock()
	defer qs.mu.Unlock()
	if left := qs.contestedLocked(name); !won {
		*left = contestedFor
	} else if *left > 0 {
		*left--
	}
}

func (qs *waitQueues) contestedLocked(name queueName) *uint8 {
	return &qs.contested[uint8(maphash.Comparable(qs.seed, name))]
}
