package engine

import (
	"bytes"
	"slices"

	"github.com/raftcask/raftcask/bitcask/internal/disk"
)

// The function of an Update runs while earlier entries still wait for their sync. It must not
// decide by a state without them. So its Tx reads these pending entries, and reads of the store
// wait until they are visible. No entry is added to them while the function runs.

// maxPendingRecords limits what each read of an Update has to search.
const maxPendingRecords = 1024

// pendingIsFew reports whether the pending entries change at most maxPendingRecords keys. A clear
// changes all.
func (c *committer) pendingIsFew() bool {
	few, records := true, 0
	c.eachPending(func(r *disk.Change, _ *segment) bool {
		records++
		few = records <= maxPendingRecords && r.Flags&disk.FlagClear == 0
		return few
	})
	return few
}

// readLatest is Read for the function of an Update.
func (s *Store) readLatest(key []byte, maxBytes int) (value []byte, it Item, err error) {
	pending := false
	s.committer.eachPending(func(r *disk.Change, seg *segment) bool {
		pending = bytes.Equal(r.Key, key)
		if !pending {
			return true
		}
		it = Item{Version: r.Version, ExpireAt: r.ExpireAt, Kind: r.Flags.Kind(), ValueLen: disk.ValueLen(r.Size, len(key), r.ExpireAt, false)}
		switch {
		case r.Flags&disk.FlagDelete != 0:
			err = ErrNotFound
		case it.ValueLen > maxBytes:
			err = ErrTooLarge
		default:
			value, err = s.visible.cache.Value(seg.Segment, r.Offset, r.Size, r.ExpireAt, key, nil, nil)
		}
		return false
	})
	if pending {
		return value, it, err
	}
	return s.Read(key, maxBytes)
}

// awaitEarlierWrites returns when the entries before a running function are visible. It never waits
// for the function. So it need not know its caller, which may be a goroutine that the function has
// started.
func (s *Store) awaitEarlierWrites() error {
	if !s.functionIsAhead() {
		return nil
	}
	return s.settle()
}

// awaitEarlierWrite is awaitEarlierWrites for a read of one key. It waits only if that has changed.
func (s *Store) awaitEarlierWrite(key []byte) error {
	if !s.functionIsAhead() {
		return nil
	}
	pending := false
	s.committer.eachPending(func(r *disk.Change, _ *segment) bool {
		pending = bytes.Equal(r.Key, key)
		return !pending
	})
	if !pending {
		return nil
	}
	return s.settle()
}

// functionIsAhead reports whether a function runs that sees more than is visible.
func (s *Store) functionIsAhead() bool {
	earlier := s.updates.earlier.Load()
	return earlier != 0 && earlier > s.committer.point.index.Load()
}

// eachPending calls fn for the records that are appended and not visible yet, the newest first,
// until fn returns false. Commits wait meanwhile.
func (c *committer) eachPending(fn func(r *disk.Change, in *segment) (more bool)) {
	c.mu.RLock()
	defer c.mu.RUnlock()
	c.queue.Lock()
	defer c.queue.Unlock()
	for _, p := range slices.Backward(c.pending) {
		for i := len(p.Records) - 1; i >= 0; i-- {
			if !fn(&p.Records[i], p.segment) {
				return
			}
		}
	}
}
