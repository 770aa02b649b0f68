package pubsub

// PUBLISH and PUBSUB count the subscribers of all nodes. So each node keeps the others' counts in
// memory. It always has one request open at each of them, which is answered when a count changes:
//
//	request:   token of the last answer, 8 bytes; 0 at the beginning
//	answer:    token, 8 bytes | 1 if it begins a new list, or 0 | notes (package note)
//	note:      Kind: that of the subscription, Name: the channel or pattern, Number: its subscribers
//
// The next request confirms an answer. After any other token, the list begins again. When a
// request fails, the node forgets the other node's counts, so those of a dead node vanish with its
// connections.

import (
	"context"
	"encoding/binary"
	"errors"
	"math"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/raftcask/raftcask/internal/data/note"
	"github.com/raftcask/raftcask/internal/sys/glob"
	"github.com/raftcask/raftcask/internal/sys/wait"
)

const (
	// openTime is how long a request stays open if nothing changes. A node that has not asked for
	// that long is forgotten.
	openTime = 10 * time.Second
	// spreadTime is how long a subscription waits until the other nodes count it.
	spreadTime = 250 * time.Millisecond
	// nodesEvery is how often the hub looks for new nodes, and asks one again that has not answered.
	nodesEvery = 100 * time.Millisecond
	// answerBytes ends an answer, so that it does not hold the lock of either hub for long.
	answerBytes = 128 << 10

	tokenBytes = 8
)

var errMalformedCounts = errors.New("pubsub: a message about subscribers is malformed")

type topicID struct {
	kind Kind
	name string
}

// subscriberCounts has what a hub tells other nodes, and what it has heard from them. Hub.mu guards
// it.
type subscriberCounts struct {
	elsewhere channels // the topics of the other nodes, with their sums

	askers    map[string]*asker // by node
	changes   uint64            // counts the changes of this node's subscriptions
	confirmed chan struct{}     // closed when an asker has confirmed an answer; nil if nobody waits
}

// asker is a node that keeps this node's counts.
type asker struct {
	token       uint64 // of the last answer
	unsent      map[topicID]struct{}
	sent, known uint64    // subscriberCounts.changes as of the last complete answer, and of the last confirmed one
	late        bool      // it has let a subscription wait in vain, and has not caught up since
	asked       time.Time // its last request
	news        wait.Signal
}

// changedLocked notes that a topic of this node has got or lost a subscriber.
func (c *subscriberCounts) changedLocked(kind Kind, name string) {
	c.changes++
	for node, a := range c.askers {
		if time.Since(a.asked) > 2*openTime {
			delete(c.askers, node)
			continue
		}
		a.unsent[topicID{kind, name}] = struct{}{}
		a.news.Notify()
	}
}

func (c *subscriberCounts) confirmLocked() {
	if c.confirmed != nil {
		close(c.confirmed)
		c.confirmed = nil
	}
}

// TellCounts answers the request of another node; see CountOthers.
func (h *Hub) TellCounts(ctx context.Context, node string, request []byte) ([]byte, error) {
	if len(request) != tokenBytes {
		return nil, errMalformedCounts
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	c := &h.subscriberCounts
	a, begins := c.askers[node], byte(0)
	if a == nil || a.token != binary.BigEndian.Uint64(request) {
		a, begins = &asker{unsent: map[topicID]struct{}{}, news: wait.NewSignal()}, 1
		for kind, topics := range h.channels.topics {
			for name := range topics {
				a.unsent[topicID{Kind(kind), name}] = struct{}{}
			}
		}
		c.askers[node] = a
	}
	a.late = a.late && a.known == a.sent
	a.known, a.asked, a.token = a.sent, time.Now(), rand.Uint64()|1 //nolint:gosec // it is no secret
	c.confirmLocked()
	open, cancel := context.WithTimeout(ctx, openTime)
	defer cancel()
	for begins == 0 && len(a.unsent) == 0 && open.Err() == nil {
		h.mu.Unlock()
		select {
		case <-a.news:
		case <-open.Done():
		}
		h.mu.Lock()
	}
	if ctx.Err() != nil { // the other node is gone
		a.late = true
		c.confirmLocked()
		return nil, ctx.Err()
	}
	return append(append(binary.BigEndian.AppendUint64(nil, a.token), begins), h.takeUnsentLocked(a)...), nil
}

func (h *Hub) takeUnsentLocked(a *asker) (notes []byte) {
	for id := range a.unsent {
		if len(notes) >= answerBytes {
			return notes
		}
		notes = note.Append(notes, note.Note{Kind: note.Kind(id.kind), Name: []byte(id.name), Number: uint64(h.channels.count(id.kind, id.name))})
		delete(a.unsent, id)
	}
	a.unsent, a.sent = map[topicID]struct{}{}, h.subscriberCounts.changes // a map never shrinks
	return notes
}

// Spread returns when the other nodes count this node's present subscriptions. It waits a short
// time at most, and not again for a node that has let that time pass.
func (h *Hub) Spread(ctx context.Context) {
	limited, cancel := context.WithTimeout(ctx, spreadTime)
	defer cancel()
	h.mu.Lock()
	defer h.mu.Unlock()
	c := &h.subscriberCounts
	for target := c.changes; ctx.Err() == nil; {
		awaited := false
		for _, a := range c.askers {
			if a.known < target && !a.late {
				a.late = limited.Err() != nil
				awaited = awaited || !a.late
			}
		}
		if !awaited {
			return
		}
		if c.confirmed == nil {
			c.confirmed = make(chan struct{})
		}
		confirmed := c.confirmed
		h.mu.Unlock()
		select {
		case <-confirmed:
		case <-limited.Done():
		}
		h.mu.Lock()
	}
}

// Ask passes a request to TellCounts of the node with an address.
type Ask func(ctx context.Context, addr string, request []byte) (answer []byte, err error)

// CountOthers keeps the counts of other nodes until ctx ends. The function nodes returns their
// present addresses.
func (h *Hub) CountOthers(ctx context.Context, nodes func() []string, ask Ask) {
	var counters sync.WaitGroup
	defer counters.Wait()
	stops := map[string]context.CancelFunc{}
	for ok := true; ok; ok = wait.Tick(ctx, nodesEvery) {
		addrs := nodes()
		for addr, stop := range stops {
			if !slices.Contains(addrs, addr) {
				stop()
				delete(stops, addr)
			}
		}
		for _, addr := range addrs {
			if stops[addr] == nil {
				var counting context.Context
				counting, stops[addr] = context.WithCancel(ctx)
				counters.Go(func() { h.count(counting, addr, ask) })
			}
		}
	}
}

// count keeps the counts of one node until ctx ends.
func (h *Hub) count(ctx context.Context, addr string, ask Ask) {
	counts, token := map[topicID]int64{}, make([]byte, tokenBytes)
	defer h.forget(counts)
	for ctx.Err() == nil {
		limited, cancel := context.WithTimeout(ctx, 2*openTime)
		answer, err := ask(limited, addr, token)
		cancel()
		if err == nil {
			err = h.hear(counts, answer)
		}
		if err == nil {
			copy(token, answer)
			continue
		}
		h.forget(counts)
		clear(token)
		wait.For(ctx, nodesEvery)
	}
}

// hear applies an answer to the counts of its node.
func (h *Hub) hear(counts map[topicID]int64, answer []byte) error {
	if len(answer) <= tokenBytes {
		return errMalformedCounts
	}
	notes, err := note.Parse(answer[tokenBytes+1:])
	if err != nil {
		return err
	}
	if answer[tokenBytes] != 0 {
		h.forget(counts)
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, n := range notes {
		id := topicID{Kind(n.Kind), string(n.Name)}
		if id.kind > Shard || n.Number > math.MaxInt32 || id.kind == Pattern && len(id.name) > glob.MaxBytes {
			return errMalformedCounts
		}
		h.setLocked(counts, id, int64(n.Number))
	}
	return nil
}

func (h *Hub) forget(counts map[topicID]int64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for id := range counts {
		h.setLocked(counts, id, 0)
	}
}

func (h *Hub) setLocked(counts map[topicID]int64, id topicID, n int64) {
	more := n - counts[id]
	if counts[id] = n; n == 0 {
		delete(counts, id)
	}
	h.subscriberCounts.elsewhere.change(id.kind, id.name, more)
	h.subscribed.Add(more)
}
