package pubsub

// A client that caches values must hear of every change after its read. So a key is tracked before
// the read runs, and its invalidation is sent after the reply. A change between the two makes the
// client drop a value that was still right, which costs it one more read.

import (
	"bytes"
	"cmp"
	"math/rand/v2"
	"slices"

	"github.com/raftcask/raftcask/internal/data/feed"
	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/data/note"
)

const (
	// MaxPrefixes limits the prefixes of one connection.
	MaxPrefixes = 1000
	// DefaultTrackedKeys is the first value of tracking-table-max-keys, as in Redis.
	DefaultTrackedKeys = 1_000_000
	// trackedOverhead is roughly what a tracked key or prefix takes besides its name, in bytes.
	trackedOverhead = 160
)

// Tracking has the options of CLIENT TRACKING.
type Tracking struct {
	Broadcast, OptIn, OptOut, NoLoop bool

	Prefixes   []string  // with Broadcast; none begins another
	Redirect   *Listener // gets the invalidations; nil: the client itself
	RedirectID int64
}

// tracking is the state of a listener that tracks.
type tracking struct {
	Tracking
	token uint64            // stands for the client in notes of kind Writer
	keys  map[string]uint64 // the last entry before each key's read; guarded by the hub's lock
	after map[string]uint64 // the last entry before each prefix was added
}

// table has the tracked keys of all listeners. As in Redis, it has only their names: a change in
// one database invalidates that name in all.
type table struct {
	readers  map[string][]*Listener
	prefixes prefixIndex[broadcast]
	trackers int
	items    int   // pairs of a key and a reader
	bytes    int64 // of these pairs
	maxKeys  int64 // 0: only bytes are limited
}

// broadcast is one prefix of one listener.
type broadcast struct {
	to     *Listener
	prefix string
	after  uint64
}

func (t *table) init() { t.readers, t.maxKeys = map[string][]*Listener{}, DefaultTrackedKeys }

func trackedBytes(key string) int64 { return int64(len(key) + trackedOverhead) }

// SetMaxTrackedKeys changes tracking-table-max-keys.
func (h *Hub) SetMaxTrackedKeys(n int64) {
	h.mu.Lock()
	defer h.unlock()
	h.table.maxKeys = n
	h.shrinkLocked()
}

// Tracking returns the options of the listener, or nil if it does not track. The caller must not
// modify them.
func (l *Listener) Tracking() *Tracking {
	if l.tracking == nil {
		return nil
	}
	return &l.tracking.Tracking
}

// Token returns the number by which a tracking listener recognizes its own writes. It is never 0.
func (l *Listener) Token() uint64 { return l.tracking.token }

// StartTracking switches tracking on, or changes its options. The options must include the prefixes
// that the listener has already.
func (l *Listener) StartTracking(options Tracking) {
	h := l.hub
	h.mu.Lock()
	defer h.mu.Unlock()
	if l.tracking == nil {
		l.tracking = &tracking{token: rand.Uint64() | 1, keys: map[string]uint64{}, after: map[string]uint64{}} //nolint:gosec // it is no secret
		h.table.trackers++
	}
	l.tracking.Tracking = options
	h.enlistLocked(l)
	for _, prefix := range options.Prefixes {
		if _, has := l.tracking.after[prefix]; !has {
			l.tracking.after[prefix] = h.position()
			h.table.prefixes.add(prefix, broadcast{l, prefix, l.tracking.after[prefix]})
			l.owner.Hold(trackedBytes(prefix))
		}
	}
}

// StopTracking switches tracking off.
func (l *Listener) StopTracking() {
	if l.tracking == nil {
		return
	}
	h := l.hub
	h.mu.Lock()
	defer h.mu.Unlock()
	l.forgetAllLocked()
	for prefix, after := range l.tracking.after {
		h.table.prefixes.remove(prefix, broadcast{l, prefix, after})
		l.owner.Hold(-trackedBytes(prefix))
	}
	l.tracking = nil
	h.table.trackers--
	h.enlistLocked(l)
}

// Track notes that the client is about to read a key.
func (l *Listener) Track(key []byte) {
	h := l.hub
	h.mu.Lock()
	defer h.unlock()
	if _, has := l.tracking.keys[string(key)]; has {
		return
	}
	name := string(key)
	l.tracking.keys[name] = h.position()
	h.table.readers[name] = append(h.table.readers[name], l)
	h.table.items++
	h.table.bytes += trackedBytes(name)
	l.owner.Hold(trackedBytes(name))
	h.shrinkLocked()
}

// Confirm invalidates a key again if it is no longer tracked. It follows a read whose invalidation
// may have been sent before its reply.
func (l *Listener) Confirm(key []byte) {
	l.hub.mu.Lock()
	defer l.hub.unlock()
	if _, has := l.tracking.keys[string(key)]; !has {
		l.tellLocked(Message{Kind: Invalid, Payload: bytes.Clone(key)})
	}
}

// MayCache reports whether a write can make the tracking listener's cache wrong.
func (l *Listener) MayCache() bool {
	l.hub.mu.Lock()
	defer l.hub.mu.Unlock()
	return l.tracking.Broadcast || len(l.tracking.keys) > 0
}

// InvalidateAll makes a tracking listener drop its whole cache.
func (l *Listener) InvalidateAll() {
	l.hub.mu.Lock()
	defer l.hub.unlock()
	l.forgetAllLocked()
	l.tellLocked(Message{Kind: InvalidAll})
}

// shrinkLocked invalidates random keys until the table is within its limits.
func (h *Hub) shrinkLocked() {
	t, maxBytes := &h.table, h.cfg.TableBytes()
	over := func() bool { return t.bytes > maxBytes || t.maxKeys > 0 && int64(len(t.readers)) > t.maxKeys }
	if !over() {
		return
	}
	for key := range t.readers {
		if h.expelLocked([]byte(key), func(*tracking) bool { return true }); !over() {
			return
		}
	}
}

// expelLocked invalidates a key for some of its readers, and stops tracking it for them.
func (h *Hub) expelLocked(key []byte, chosen func(*tracking) bool) {
	readers := h.table.readers[string(key)]
	if len(readers) == 0 {
		return
	}
	name, key := string(key), bytes.Clone(key)
	h.table.keep(name, slices.DeleteFunc(readers, func(l *Listener) bool {
		if !chosen(l.tracking) {
			return false
		}
		l.forgetLocked(name)
		l.tellLocked(Message{Kind: Invalid, Payload: key})
		return true
	}))
}

// keep stores the readers that a key has left.
func (t *table) keep(key string, readers []*Listener) {
	if len(readers) == 0 {
		delete(t.readers, key)
		return
	}
	t.readers[key] = readers
}

// forgetLocked undoes Track, except for the key's list of readers.
func (l *Listener) forgetLocked(key string) {
	delete(l.tracking.keys, key)
	l.hub.table.items--
	l.hub.table.bytes -= trackedBytes(key)
	l.owner.Hold(-trackedBytes(key))
}

func (l *Listener) forgetAllLocked() {
	t := &l.hub.table
	for key := range l.tracking.keys {
		l.forgetLocked(key)
		t.keep(key, without(t.readers[key], l))
	}
	l.tracking.keys = map[string]uint64{} // a map never shrinks
}

// tellLocked queues an invalidation for the client that gets them.
func (l *Listener) tellLocked(m Message) {
	to := cmp.Or(l.tracking.Redirect, l)
	if to.pushLocked(m); to.gone {
		l.pushLocked(Message{Kind: RedirectBroken})
	}
}

func (h *Hub) invalidateAllLocked() {
	for l := range h.followers {
		if l.tracking != nil {
			l.forgetAllLocked()
			l.tellLocked(Message{Kind: InvalidAll})
		}
	}
}

// invalidateLocked queues the invalidations for the changes of an entry.
func (h *Hub) invalidateLocked(e *feed.Entry, notes []note.Note) {
	if e.Flush || e.Flushed != 0 {
		h.invalidateAllLocked()
	}
	var writers map[string]uint64
	for _, n := range notes {
		if n.Kind == note.Writer {
			if writers == nil {
				writers = map[string]uint64{}
			}
			writers[string(n.Body)] = n.Number
		}
	}
	for i := range e.Changes {
		change := &e.Changes[i]
		_, key, visible := keyspace.SplitDatabase(change.Key)
		if !visible || e.Overwritten(i) {
			continue
		}
		writer := writers[string(change.Key)]
		wants := func(t *tracking) bool { return !t.NoLoop || t.token != writer }
		h.expelLocked(key, func(t *tracking) bool { return e.Index > t.keys[string(key)] && wants(t) })
		var shared []byte
		h.table.prefixes.each(key, func(b broadcast) {
			if e.Index > b.after && wants(b.to.tracking) {
				if shared == nil {
					shared = bytes.Clone(key)
				}
				b.to.tellLocked(Message{Kind: InvalidPrefix, Pattern: b.prefix, Payload: shared})
			}
		})
	}
}
