// Package pubsub passes what a node applies to its clients that listen: published messages,
// keyspace events, and the invalidations of CLIENT TRACKING.
//
//	hub := pubsub.New(cfg)             // one for the node
//	l := hub.NewListener(owner)        // one for each connection
//	defer l.Close()
//	l.Subscribe(pubsub.Channel, name)
//	messages, bytes := l.Take()        // after owner.Wake
//
// Messages and events are notes in log entries (package note), and invalidations follow from the
// changes in the entries. So every node has the same ones, in the same order, and a change of
// leader neither loses nor repeats any.
//
// # No silent gap
//
// A subscription begins after the last entry that the node has applied. From there on the listener
// gets everything, or it is disconnected: if it is too slow, if entries have left the log before
// the hub has read them, or if the node is cut off from its cluster.
//
// # Why listeners have queues
//
// Watchers pull from the feed, and need no queue. But then each of them reads every entry. The hub
// reads an entry once, and looks its channels and keys up, so idle listeners cost nothing.
//
// The hub has two goroutines while anybody listens, and none otherwise. Files: hub.go follows the
// feed, listener.go has the queues, channels.go the subscriptions, arriving.go those that are about
// to begin, remote.go those of other nodes, and tracking.go the tracked keys.
package pubsub

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/raftcask/raftcask/internal/data/feed"
	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/data/note"
	"github.com/raftcask/raftcask/internal/sys/wait"
)

// Feed is what the hub needs of a *feed.Feed.
type Feed interface {
	Applied() uint64
	Age() (age time.Duration, known bool)
	Freshen(ctx context.Context) error
	Next(ctx context.Context, after uint64) (*feed.Entry, error)
}

// Config has the parts of the node that a hub uses. All are needed.
type Config struct {
	// Feed returns the feed, or nil. Without one, only the channels of Sentinel work.
	Feed func() Feed
	// TableBytes returns how much memory the tracked keys of all clients may take.
	TableBytes func() int64
	// LeaderWait returns how long subscribers stay connected while the node is cut off; see
	// feed.Outage. They lose nothing by waiting, but would by a reconnection. It may return 0.
	LeaderWait func() time.Duration
	Logger     *slog.Logger
}

// Hub has the subscriptions and the tracked keys of one node. Its methods are safe for concurrent
// use.
type Hub struct {
	cfg        Config
	goroutines sync.WaitGroup
	subscribed atomic.Int64 // the number of subscriptions, of all nodes
	arriving   atomic.Int64 // the length of arrivals

	mu               sync.Mutex             // guards what follows; it comes before the lock of any listener
	followers        map[*Listener]struct{} // the listeners that need the feed
	stop             context.CancelFunc     // ends the goroutines; nil if there are no followers
	at               uint64                 // the last entry that was delivered
	advanced         chan struct{}          // closed when at grows; nil if nobody waits for that
	toWake           []*Listener
	channels         channels
	arrivals         map[*arrival]struct{}
	subscriberCounts subscriberCounts
	table            table
	stats            Stats // the counters only
}

// New returns a hub without listeners.
func New(cfg Config) *Hub {
	h := &Hub{cfg: cfg, followers: map[*Listener]struct{}{}, arrivals: map[*arrival]struct{}{}}
	h.subscriberCounts.askers = map[string]*asker{}
	h.subscriberCounts.elsewhere.init()
	h.channels.init()
	h.table.init()
	return h
}

// Wait returns when the hub has stopped reading the feed. All listeners must be closed.
func (h *Hub) Wait() { h.goroutines.Wait() }

// Live reports whether the hub has a feed.
func (h *Hub) Live() bool { return h.cfg.Feed() != nil }

// Stats are the numbers of a hub.
type Stats struct {
	Subscribers, Channels, Patterns, ShardChannels int
	Trackers, TrackedKeys, TrackedItems, Prefixes  int

	Messages, Invalidations uint64 // that were queued for a client
	Slow, Gap, CutOff       uint64 // listeners that were disconnected for these reasons
}

// Stats returns the present numbers.
func (h *Hub) Stats() Stats {
	h.mu.Lock()
	defer h.mu.Unlock()
	s := h.stats
	s.Subscribers, s.Trackers = h.channels.subscribers, h.table.trackers
	s.Channels, s.Patterns, s.ShardChannels = len(h.channels.topics[Channel]), len(h.channels.topics[Pattern]), len(h.channels.topics[Shard])
	s.TrackedKeys, s.TrackedItems, s.Prefixes = len(h.table.readers), h.table.items, len(h.table.prefixes.byPrefix)
	return s
}

// Sync returns nil when the listeners' queues have everything that was acknowledged before the
// call, on any node.
func (h *Hub) Sync(ctx context.Context) error {
	f := h.cfg.Feed()
	if f == nil {
		return nil
	}
	if err := f.Freshen(ctx); err != nil {
		return err
	}
	for target := f.Applied(); ; {
		h.mu.Lock()
		if h.stop == nil || h.at >= target {
			h.mu.Unlock()
			return nil
		}
		if h.advanced == nil {
			h.advanced = make(chan struct{})
		}
		advanced := h.advanced
		h.mu.Unlock()
		select {
		case <-advanced:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// enlistLocked makes the hub read the feed as long as any listener needs it. The caller must call
// it after each change of a listener, before it takes the position of a new subscription.
func (h *Hub) enlistLocked(l *Listener) {
	f := h.cfg.Feed()
	if l.Follows() && f != nil {
		h.followers[l] = struct{}{}
	} else {
		delete(h.followers, l)
	}
	switch {
	case len(h.followers) > 0 && h.stop == nil:
		var ctx context.Context
		ctx, h.stop = context.WithCancel(context.Background())
		at := f.Applied()
		h.at = at
		h.goroutines.Go(func() { h.follow(ctx, f, at) })
		h.goroutines.Go(func() { h.limitStaleness(ctx, f) })
	case len(h.followers) == 0 && h.stop != nil:
		h.stop()
		h.stop = nil
		h.advanceLocked(h.at)
	}
}

// position returns the index of the last applied entry.
func (h *Hub) position() uint64 {
	if f := h.cfg.Feed(); f != nil {
		return f.Applied()
	}
	return 0
}

// follow delivers the entries after a position until ctx ends.
func (h *Hub) follow(ctx context.Context, f Feed, at uint64) {
	for ctx.Err() == nil {
		e, err := f.Next(ctx, at)
		var notes []note.Note
		if err == nil {
			notes, err = note.Parse(e.Ext)
		}
		switch {
		case err == nil:
			at = e.Index
			h.during(ctx, func() { h.deliverLocked(e, notes) })
		case errors.Is(err, feed.ErrCutOff):
			h.during(ctx, h.invalidateAllLocked)
			h.outlast(ctx, f)
		default:
			h.during(ctx, func() {
				at = f.Applied() // with the lock held, so that no subscription begins before it unnoticed
				h.dropLocked(&h.stats.Gap, err, func(*Listener) bool { return true })
				h.advanceLocked(at)
			})
			wait.For(ctx, retryPause)
		}
	}
}

// retryPause keeps the hub from spinning while the feed fails at once.
const retryPause = 50 * time.Millisecond

// askTime limits the wait for one request to the cluster during an outage. The request goes on, so
// the answer of a distant leader shows in the age of the data.
const askTime = 250 * time.Millisecond

// outlast returns when the node hears from its cluster again, or nobody waits for that any more. A
// tracking client does not wait for a leader, because nobody tells it what to drop from its cache.
func (h *Hub) outlast(ctx context.Context, f Feed) {
	var outage feed.Outage
	began := time.Now()
	for outage.Begin(); !outage.TooLong(h.cfg.LeaderWait()); {
		limited, cancel := context.WithTimeout(ctx, askTime)
		err := f.Freshen(limited)
		cancel()
		if age, known := f.Age(); err == nil || known && age < time.Since(began) || !wait.For(ctx, retryPause) {
			return
		}
		if outage.TooLong(0) {
			h.during(ctx, func() {
				h.dropLocked(&h.stats.CutOff, feed.ErrCutOff, func(l *Listener) bool { return l.tracking != nil || l.FailFast.Load() })
			})
		}
	}
	h.during(ctx, func() { h.dropLocked(&h.stats.CutOff, feed.ErrCutOff, func(*Listener) bool { return true }) })
}

const (
	// maxCacheAge is for how long a cache may go without a proof that this node is up to date.
	maxCacheAge = 3 * time.Second
	// cacheLook is the time between two looks at that age.
	cacheLook = 250 * time.Millisecond
)

// limitStaleness invalidates all caches whenever this node's data may be too old. The feed's
// cut-off timeout grows while disks are slow or hang. That delays a subscriber's messages, but a
// cache would serve wrong values meanwhile.
func (h *Hub) limitStaleness(ctx context.Context, f Feed) {
	for emptied, wasOld := time.Now(), false; wait.Tick(ctx, cacheLook); {
		age, known := f.Age()
		isOld := (!known || age >= maxCacheAge) && time.Since(emptied) >= maxCacheAge
		if isOld && wasOld { // after a pause of the process, the feed needs a moment to ask
			h.during(ctx, h.invalidateAllLocked)
			emptied = time.Now()
		}
		wasOld = isOld
	}
}

// during calls fn with the lock held, and then wakes the listeners that got something. It does
// nothing if ctx has ended, because another goroutine may be following the feed by then.
func (h *Hub) during(ctx context.Context, fn func()) {
	h.mu.Lock()
	defer h.unlock()
	if ctx.Err() == nil {
		fn()
	}
}

// unlock wakes the listeners that got something, and releases the lock.
func (h *Hub) unlock() {
	for _, l := range h.toWake {
		l.woken = false
		l.owner.Wake()
	}
	clear(h.toWake)
	h.toWake = h.toWake[:0]
	h.mu.Unlock()
}

func (h *Hub) deliverLocked(e *feed.Entry, notes []note.Note) {
	for i := range e.Changes {
		if bytes.Equal(e.Changes[i].Key, keyspace.Users) { // the owners must check their rights again
			for l := range h.followers {
				l.wakeLocked()
			}
		}
	}
	if h.table.trackers > 0 {
		h.invalidateLocked(e, notes)
	}
	if h.channels.subscribers > 0 {
		for i := range notes {
			h.passLocked(e.Index, &notes[i])
		}
	}
	h.advanceLocked(e.Index)
}

func (h *Hub) advanceLocked(at uint64) {
	h.at = at
	if h.advanced != nil {
		close(h.advanced)
		h.advanced = nil
	}
}

// dropLocked disconnects some of those who depend on the feed.
func (h *Hub) dropLocked(counter *uint64, why error, which func(*Listener) bool) {
	before := *counter
	for l := range h.followers {
		if !which(l) {
			continue
		}
		if l.tracking != nil { // the cache belongs to the client that gets the invalidations
			cmp.Or(l.tracking.Redirect, l).dropLocked(counter)
		}
		l.dropLocked(counter)
	}
	if dropped := *counter - before; dropped > 0 {
		h.cfg.Logger.Warn("subscribers and tracking clients are disconnected, because they could miss messages or invalidations", "clients", dropped, "reason", why)
	}
}
