package dispatch

// This file keeps the waiting commands of one node in order; block.go has what each of them does.

import (
	"container/list"
	"hash/maphash"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/raftcask/raftcask/command"
)

// lines has, for each key, the commands that wait to take something from it, oldest first. Only the
// first one in a line watches the feed, so a push wakes one waiter, however many there are. A
// waiter that leaves wakes the next one.
type lines struct {
	mu      sync.Mutex // guards the fields below, and those of each waiter
	byName  map[lineName]*list.List
	waiters map[*Client]*waiter
	// contested counts, by the hash of a line's name, for how many more pops this node assumes that
	// other nodes have waiters too. It outlives a line, which ends whenever a lone worker is busy.
	contested [256]uint8
	seed      maphash.Seed
}

type lineName struct{ key, line string }

// waiter is a command in its lines. A command that only reads stands in none.
type waiter struct {
	client *Client
	names  []lineName
	places []*list.Element // one for each name

	roused bool           // it should look at its keys again
	behind bool           // the waiter before it has just taken something
	called bool           // there is enough for it, although it is not first
	trying bool           // its attempt is under way
	end    *command.Reply // set by somebody else, to end the wait
}

// supply is what a key has for waiters, by this node's own data.
type supply struct {
	key      int // place in waiter.names
	calls    int // how many waiters it could serve
	revision uint64
}

func (ls *lines) join(w *waiter) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	if ls.waiters == nil {
		ls.byName, ls.waiters, ls.seed = map[lineName]*list.List{}, map[*Client]*waiter{}, maphash.MakeSeed()
	}
	ls.waiters[w.client] = w
	for _, name := range w.names {
		if ls.byName[name] == nil {
			ls.byName[name] = list.New()
		}
		w.places = append(w.places, ls.byName[name].PushBack(w))
	}
}

func (ls *lines) leave(w *waiter) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	delete(ls.waiters, w.client)
	for i, name := range w.names {
		line, first := ls.byName[name], w.places[i].Prev() == nil
		if line.Remove(w.places[i]); line.Len() == 0 {
			delete(ls.byName, name)
		} else if first {
			next := waiterAt(line.Front())
			next.behind = next.behind || w.trying
			next.rouseLocked()
		}
	}
}

func waiterAt(place *list.Element) *waiter {
	return place.Value.(*waiter) //nolint:errcheck,forcetypeassert // lines hold nothing else
}

func (w *waiter) rouseLocked() {
	w.roused = true
	w.client.Wake()
}

// status is what a waiter needs to know before it looks at its keys.
type status struct {
	watches bool // it is first in a line, or stands in none
	behind  bool
}

// look returns a waiter's status, which holds until the waiter is roused again.
func (ls *lines) look(w *waiter) status {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	s := status{watches: len(w.places) == 0, behind: w.behind}
	for _, place := range w.places {
		s.watches = s.watches || place.Prev() == nil
	}
	w.roused, w.behind = false, false
	return s
}

// news returns whether a waiter was roused since look, and the reply if its wait was ended.
func (ls *lines) news(w *waiter) (roused bool, end *command.Reply) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	return w.roused, w.end
}

// inOrder is up to how many members are handed out one after the other, so that the oldest waiter
// gets the first. That takes a log entry for each. If there are more, the waiters try together.
const inOrder = 8

// turn returns the supply from which a waiter may try to take, if that leaves enough for the
// waiters before it.
func (ls *lines) turn(w *waiter, supplies []supply, newcomer bool) (supply, bool) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	called := w.called
	w.called = false
	for _, s := range supplies {
		place := w.places[s.key]
		if place.Prev() == nil && s.calls > inOrder {
			callLocked(place.Next(), s.calls-1)
		}
		if place.Prev() == nil || called || newcomer && s.calls >= ls.byName[w.names[s.key]].Len() {
			return s, true
		}
	}
	return supply{}, false
}

// callLocked lets up to n waiters try, from a place on.
func callLocked(place *list.Element, n int) {
	for ; place != nil && n > 0; place, n = place.Next(), n-1 {
		if w := waiterAt(place); !w.called && !w.trying {
			w.called = true
			w.rouseLocked()
		}
	}
}

// setTrying marks the beginning or the end of an attempt. It returns the reply if the wait was
// ended; then no attempt may begin.
func (ls *lines) setTrying(w *waiter, trying bool) *command.Reply {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	w.trying = trying && w.end == nil
	return w.end
}

// Unblock ends the wait of a command such as BLPOP with the given reply. It returns false if the
// client has no such command, or if the command may be taking something right now. Any goroutine
// may call it.
func (c *Client) Unblock(reply command.Reply) bool {
	c.d.lines.mu.Lock()
	defer c.d.lines.mu.Unlock()
	w := c.d.lines.waiters[c]
	return w != nil && w.endLocked(&reply)
}

// Waits reports whether the client has a command such as BLPOP. Any goroutine may call it.
func (c *Client) Waits() bool {
	c.d.lines.mu.Lock()
	defer c.d.lines.mu.Unlock()
	return c.d.lines.waiters[c] != nil
}

func (w *waiter) endLocked(reply *command.Reply) bool {
	if w.trying || w.end != nil {
		return false
	}
	w.end = reply
	w.rouseLocked()
	return true
}

// endAll ends all waits with one reply.
func (ls *lines) endAll(reply *command.Reply) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	for _, w := range ls.waiters {
		w.endLocked(reply)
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
func (ls *lines) delay(name lineName, revision uint64) time.Duration {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	lot := rand.NewPCG(revision, revision).Uint64()
	window := nearWindow
	if lot%farOdds == 0 {
		window = farWindow
	}
	switch {
	case *ls.contestedLocked(name) > 0:
		return rand.N(window)
	case lot%nearOdds == 0:
		return window
	}
	return 0
}

// raced notes whether a waiter that a push has woken got something.
func (ls *lines) raced(name lineName, won bool) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	if left := ls.contestedLocked(name); !won {
		*left = contestedFor
	} else if *left > 0 {
		*left--
	}
}

func (ls *lines) contestedLocked(name lineName) *uint8 {
	return &ls.contested[uint8(maphash.Comparable(ls.seed, name))]
}
