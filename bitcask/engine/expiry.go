package engine

import (
	"bytes"
	"context"
	"sync/atomic"
	"time"

	"github.com/raftcask/raftcask/internal/sys/wait"
)

const (
	// sweepPause is the time between two searches for expired keys. There is no hurry, because
	// reads don't return expired values.
	sweepPause = time.Second
	// sweepKeys is how many keys are checked in one step, which takes about 0.1 ms. If few of them
	// have expired, the background search pauses for sweepRest, so that it uses only a hundredth of
	// a processor.
	sweepKeys = 1000
	sweepRest = 10 * time.Millisecond
)

// sweeper deletes the expired keys of an embedded store.
type sweeper struct {
	store *Store
	swept atomic.Bool // run has looked at all keys at least once
}

// run deletes expired keys until Close. It does not run in a replicated store, where the leader
// deletes expired keys through the log.
func (sw *sweeper) run() {
	s := sw.store
	for wait.For(s.ctx, sweepPause) {
		err := sw.deleteExpired(s.ctx, sweepRest)
		if err == nil {
			sw.swept.Store(true)
		} else if s.ctx.Err() == nil {
			s.logger.Warn("expired keys stay for now: cannot delete them; reads do not return them, but they still take space", "dir", s.path, "error", err)
		}
	}
}

// deleteExpired deletes all expired keys, so that merges can free their space.
func (sw *sweeper) deleteExpired(ctx context.Context, rest time.Duration) error {
	s := sw.store
	if s.opts.Replicated || s.Stats().Expiring == 0 {
		return nil
	}
	for cursor := uint64(0); ctx.Err() == nil; {
		var found [][]byte
		now := s.Now()
		cursor = s.ScanKeys(cursor, sweepKeys, func(key []byte, it Item) {
			if it.Expired(now) {
				found = append(found, bytes.Clone(key))
			}
		})
		if err := sw.deleteIfExpired(found); err != nil || cursor == 0 {
			return err
		}
		if len(found) < sweepKeys/10 {
			time.Sleep(rest)
		}
	}
	return context.Cause(ctx)
}

// deleteIfExpired deletes those of the keys that have expired. It blocks writers meanwhile, so that
// it cannot delete a value that was put after the check.
func (sw *sweeper) deleteIfExpired(keys [][]byte) error {
	s := sw.store
	if len(keys) == 0 {
		return nil
	}
	s.lockForWrite()
	defer s.appender.mu.Unlock()
	if err := s.commitAll(); err != nil { // a newer value may be in the log but not visible yet
		return err
	}
	var b Batch
	for _, key := range keys {
		it, ok := s.visible.keys.Get(key)
		if !ok || !(Item{ExpireAt: it.ExpireAt}).Expired(s.Now()) {
			continue
		}
		if err := b.Delete(key); err != nil {
			return err
		}
	}
	if b.Len() == 0 {
		return nil
	}
	index, err := s.appendOwn(b.Bytes())
	if err != nil {
		return err
	}
	if s.merges.unpaced.Load() { // Open or Close is waiting, and a delete that gets lost is only done again
		return s.commitOwn(index)
	}
	return s.commitAll()
}
