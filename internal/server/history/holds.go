package history

import (
	"context"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/raftcask/raftcask/internal/data/mvcc"
	"github.com/raftcask/raftcask/internal/sys/wait"
)

// holds are the revisions at which this node runs long reads. The leader sweeps, so the lowest of
// them goes into the log. Reads that end within holdDelay cost no write.
type holds struct {
	begun wait.Signal

	mu  sync.Mutex
	all map[*hold]struct{} // guarded by mu
}

type hold struct {
	revision int64
	since    time.Time
}

const (
	// holdDelay is well below tick, so a hold arrives before the sweep of a later compaction begins.
	holdDelay = tick / 5
	// longestHold ends the hold of a read whose client has stopped reading.
	longestHold = time.Minute
)

// Hold keeps the sweep from what a read at a revision needs, until release is called, and for a
// minute at most. It does not wait, and so may come too late.
func (k *Keeper) Hold(revision int64) (release func()) {
	h, hs := &hold{revision, time.Now()}, &k.holds
	hs.mu.Lock()
	defer hs.mu.Unlock()
	hs.all[h] = struct{}{}
	hs.begun.Notify()
	return func() {
		hs.mu.Lock()
		defer hs.mu.Unlock()
		delete(hs.all, h)
	}
}

// lowest returns 0 if nothing is held.
func (hs *holds) lowest() (revision int64) {
	hs.mu.Lock()
	defer hs.mu.Unlock()
	for h := range hs.all {
		if time.Since(h.since) < longestHold && (revision == 0 || h.revision < revision) {
			revision = h.revision
		}
	}
	return revision
}

// publishHolds tells the leader what this node holds, until ctx ends.
func (k *Keeper) publishHolds(ctx context.Context) {
	holder := rand.Int64()
	for {
		select {
		case <-k.holds.begun:
		case <-ctx.Done():
			return
		}
		for pause, published := holdDelay, int64(0); wait.For(ctx, pause); pause = mvcc.HoldTime / 5 {
			revision := k.holds.lowest()
			if revision != 0 || published != 0 {
				k.write(ctx, &mvcc.Request{Verb: mvcc.Hold, Lease: holder, Revision: revision}, 1)
			}
			if published = revision; revision == 0 {
				break
			}
		}
	}
}
