package pubsub

// A subscription begins only when its node has caught up with the leader, so that it gets no message
// from before. Meanwhile a message that reaches the same node later could pass it. Programs rely on
// the order that they see in Redis, so such a message waits.

import (
	"bytes"
	"context"
	"slices"

	"github.com/raftcask/raftcask/internal/sys/glob"
)

// arrival is a subscription that has not begun yet.
type arrival struct {
	begun  chan struct{}
	events bool // it may get keyspace events, which any write can cause
}

// Arrive says that subscriptions are about to begin. The caller must call begun soon, and must not
// call AwaitArrivals before.
func (h *Hub) Arrive(kind Kind, names [][]byte) (begun func()) {
	events := []byte("__key")
	a := &arrival{begun: make(chan struct{}), events: slices.ContainsFunc(names, func(name []byte) bool {
		return bytes.HasPrefix(name, events) || kind == Pattern && bytes.HasPrefix(events, glob.Prefix(name))
	})}
	h.mu.Lock()
	defer h.mu.Unlock()
	h.arrivals[a] = struct{}{}
	h.arriving.Add(1)
	return func() {
		h.mu.Lock()
		defer h.mu.Unlock()
		delete(h.arrivals, a)
		h.arriving.Add(-1)
		close(a.begun)
	}
}

// Arriving reports whether any subscription is about to begin. It is fast.
func (h *Hub) Arriving() bool { return h.arriving.Load() > 0 }

// AwaitArrivals comes before a write. It returns when the subscriptions that could hear of the
// write have begun. The parameter publishes says that the write may send more than keyspace events.
func (h *Hub) AwaitArrivals(ctx context.Context, publishes bool) {
	var awaited []*arrival
	h.mu.Lock()
	for a := range h.arrivals {
		if publishes || a.events {
			awaited = append(awaited, a)
		}
	}
	h.mu.Unlock()
	for _, a := range awaited {
		select {
		case <-a.begun:
		case <-ctx.Done():
		}
	}
}
