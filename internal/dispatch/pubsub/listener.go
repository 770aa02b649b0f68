package pubsub

import (
	"slices"
	"sync"
	"sync/atomic"
	"unsafe"
)

// Owner is the connection of a listener. The hub calls its methods from any goroutine. They must
// not block, nor call the hub.
type Owner interface {
	// Wake says that there are messages to take, or that the users have changed.
	Wake()
	// Hold counts memory for the client, or gives it back. It returns false if the client was
	// closed for lack of memory.
	Hold(bytes int64) bool
	// CutOff disconnects the client.
	CutOff()
}

// Kind is the kind of a subscription or a message.
type Kind uint8

// The kinds. Only the first three are kinds of subscriptions.
const (
	Channel Kind = iota
	Pattern
	Shard
	Invalid        // the key in Payload has changed
	InvalidPrefix  // the same for a prefix; those that follow each other with one Pattern may be sent as one
	InvalidAll     // any key may have changed
	RedirectBroken // the client that should get this client's invalidations has left
)

// Message is something that a client gets without asking. Nobody may modify its bytes.
type Message struct {
	Kind             Kind
	Pattern          string // or the prefix
	Channel, Payload []byte
}

func (m *Message) bytes() int64 {
	return int64(unsafe.Sizeof(*m)) + int64(len(m.Channel)+len(m.Payload))
}

// MaxBacklogBytes is how far a listener may be behind when the next entry has something for it.
// What one entry has for it is never too much, unless the clients' memory is full.
const MaxBacklogBytes = 32 << 20

// Listener has the subscriptions, the tracked keys and the waiting messages of one connection. Only
// the connection's goroutine may call its methods, except where a method says otherwise.
type Listener struct {
	hub   *Hub
	owner Owner
	// Audience decides which announcements the listener gets. The owner sets it at the beginning.
	Audience Audience
	// FailFast keeps the listener from waiting for a leader; see Config.LeaderWait.
	FailFast atomic.Bool

	// The owner changes these with the hub's lock held, and may read them without it.
	subscriptions [Shard + 1]map[string]bool // true: it gets messages from the log
	fromFeed      int                        // how many are true
	tracking      *tracking

	// The hub's lock guards these.
	woken bool // the listener is in Hub.toWake
	gone  bool // closed or disconnected

	mu      sync.Mutex // guards what follows
	queue   []Message
	backlog int64 // bytes of queue
}

// NewListener returns a listener that listens to nothing. The caller must close it.
func (h *Hub) NewListener(owner Owner) *Listener { return &Listener{hub: h, owner: owner} }

// Take removes the waiting messages. The caller must give their bytes back to the owner.
func (l *Listener) Take() (messages []Message, bytes int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	messages, bytes = l.queue, l.backlog
	l.queue, l.backlog = nil, 0
	return messages, bytes
}

// Discard drops the waiting messages of some subscriptions that have ended.
func (l *Listener) Discard(kind Kind, names map[string]bool) {
	var bytes int64
	l.mu.Lock()
	l.queue = slices.DeleteFunc(l.queue, func(m Message) bool {
		if m.Kind != kind || kind == Pattern && !names[m.Pattern] || kind != Pattern && !names[string(m.Channel)] {
			return false
		}
		bytes += m.bytes()
		return true
	})
	l.backlog -= bytes
	l.mu.Unlock()
	l.owner.Hold(-bytes)
}

// Reset ends all subscriptions and the tracking, and drops the waiting messages.
func (l *Listener) Reset() {
	for kind := range l.subscriptions {
		for name := range l.subscriptions[kind] {
			l.Unsubscribe(Kind(kind), name)
		}
	}
	l.StopTracking()
	_, bytes := l.Take()
	l.owner.Hold(-bytes)
}

// Close releases all that the listener holds.
func (l *Listener) Close() {
	l.hub.mu.Lock()
	l.gone = true
	l.hub.mu.Unlock()
	l.Reset()
}

// State is what CLIENT LIST shows of a listener.
type State struct {
	Subscriptions [Shard + 1]int // by kind
	Tracking      *Tracking      // nil if tracking is off
	Broken        bool           // the client that should get the invalidations has left
}

// Subscribed reports whether there is any subscription.
func (s State) Subscribed() bool { return s.Subscriptions != [Shard + 1]int{} }

// State may be called by any goroutine.
func (l *Listener) State() (s State) {
	l.hub.mu.Lock()
	defer l.hub.mu.Unlock()
	for kind := range l.subscriptions {
		s.Subscriptions[kind] = len(l.subscriptions[kind])
	}
	if t := l.tracking; t != nil {
		s.Tracking, s.Broken = new(t.Tracking), t.Redirect != nil && t.Redirect.gone
	}
	return s
}

// Follows reports whether the listener gets anything from the log.
func (l *Listener) Follows() bool { return l.fromFeed > 0 || l.tracking != nil }

// pushLocked queues a message, or disconnects the listener.
func (l *Listener) pushLocked(m Message) {
	if l.gone {
		return
	}
	bytes := m.bytes()
	held := l.owner.Hold(bytes)
	l.mu.Lock()
	slow := !l.woken && l.backlog > MaxBacklogBytes
	l.queue, l.backlog = append(l.queue, m), l.backlog+bytes
	l.mu.Unlock()
	switch {
	case slow || !held:
		l.dropLocked(&l.hub.stats.Slow)
		l.hub.cfg.Logger.Warn("a subscriber or tracking client is disconnected, because it reads its messages too slowly")
		return
	case m.Kind <= Shard:
		l.hub.stats.Messages++
	default:
		l.hub.stats.Invalidations++
	}
	l.wakeLocked()
}

// wakeLocked makes Hub.unlock wake the owner.
func (l *Listener) wakeLocked() {
	if !l.woken {
		l.woken, l.hub.toWake = true, append(l.hub.toWake, l)
	}
}

// dropLocked disconnects the listener. It gets no later message, so what it got has no gap.
func (l *Listener) dropLocked(counter *uint64) {
	if !l.gone {
		l.gone = true
		*counter++
		l.owner.CutOff()
	}
}
