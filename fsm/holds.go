package fsm

import (
	"sync"
	"time"
)

const (
	// Once a snapshot has been sent, the log entries that follow it are kept for holdGrace, or for
	// as long as sending took, if that is longer. In this time, the receiver fetches them.
	holdGrace = 15 * time.Second
	// For a receiver, the log may grow to minHoldBytes, or to the size of the snapshot if that is
	// larger.
	minHoldBytes = 1 << 30
)

// holds keeps the log entries that followers will need after the snapshots that they are receiving.
// If these entries were dropped while a snapshot was being sent, its receiver would need another
// snapshot, and so on for ever (consul#9609).
type holds struct {
	now func() time.Time

	mu   sync.Mutex
	held map[*hold]struct{}
}

// hold keeps the entries that the receiver of one snapshot needs.
type hold struct {
	owner *holds
	index uint64 // the receiver needs the entries after this index
	bytes int64  // the hold ends when the log is larger than this
	since time.Time
	until time.Time // zero while the snapshot is being sent
}

func newHolds() *holds { return &holds{now: time.Now, held: map[*hold]struct{}{}} }

// take keeps the log entries after the given index for the receiver of a snapshot. size is the size
// of the snapshot in bytes.
func (h *holds) take(index uint64, size int64) *hold {
	h.mu.Lock()
	defer h.mu.Unlock()
	k := &hold{owner: h, index: index, bytes: max(size, minHoldBytes), since: h.now()}
	h.held[k] = struct{}{}
	return k
}

// moveTo is take for a receiver that gets a later snapshot instead.
func (k *hold) moveTo(index uint64, size int64) {
	k.owner.mu.Lock()
	defer k.owner.mu.Unlock()
	k.index, k.bytes = index, max(size, minHoldBytes)
	k.owner.held[k] = struct{}{}
}

// release is called when the snapshot was sent. It sets the time when the hold ends.
func (k *hold) release() {
	k.owner.mu.Lock()
	defer k.owner.mu.Unlock()
	now := k.owner.now()
	k.until = now.Add(max(holdGrace, now.Sub(k.since)))
}

// limit returns the index up to which the caller may drop log entries: last, or a lower index if a
// receiver needs some of these entries. logBytes is the size of the log. If the log is too large,
// limit ignores the receiver, because a slow receiver must not fill the leader's disk.
func (h *holds) limit(last uint64, logBytes int64) uint64 {
	h.mu.Lock()
	defer h.mu.Unlock()
	now := h.now()
	for k := range h.held {
		expired := !k.until.IsZero() && now.After(k.until)
		if expired || logBytes > k.bytes {
			delete(h.held, k)
			continue
		}
		last = min(last, k.index)
	}
	return last
}
