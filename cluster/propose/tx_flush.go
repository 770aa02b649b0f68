package propose

// A database may have too many keys to delete in one entry, so its records stay for a while after a
// flush. But a flushed key must never return (I19 in ARCHITECTURE.md).
//
// A flush writes a marker for a scope, such as one database (package keyspace). The older records
// of that scope are then called stale. Once the marker is applied, the engine shows them as
// expired. Until then, Tx does. So whatever removes an expired key removes a stale one too, with
// the members of its collection and its place in a lease. The sweep deletes a marker only after all
// records that it has made stale.

import (
	"bytes"
	"context"
	"time"

	"github.com/raftcask/raftcask/bitcask/engine"
	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/data/note"
	"github.com/raftcask/raftcask/internal/sys/threshold"
	"github.com/raftcask/raftcask/internal/sys/wait"
)

// Flush deletes all records of a scope, in a time that does not depend on how many are stored. As
// with Clear, the operation must begin its entry, so it is evaluated again in the next entry if
// this one has effects of earlier operations.
func (tx *Tx) Flush(scope keyspace.Scope) error {
	tx.op.noteFlush()
	tx.overlay.flushedBy = tx.entry
	// A marker does not cover the records of its own entry, and Tx never checks a pending effect
	// against a marker. So the pending keys are deleted one by one.
	var pending [][]byte
	for key := range tx.overlay.keys {
		if s, ok := keyspace.ScopeOf([]byte(key)); ok && s == scope {
			pending = append(pending, []byte(key))
		}
	}
	for _, key := range pending {
		if err := tx.Delete(key); err != nil {
			return err
		}
	}
	return tx.Write(scope.Marker(), nil, 0, keyspace.String)
}

// Flush is refused.
func (tx *ReadTx) Flush(keyspace.Scope) error { return ErrReadOnly }

// flushing reports whether the overlay has a marker for a scope.
func (o *overlay) flushing(scope keyspace.Scope) bool {
	if o.flushedBy == nil {
		return false
	}
	e, _, _ := o.find(scope.Marker())
	return e != nil && !e.deleted
}

// flushes reports whether a pending marker covers the engine's record of a key. The key must have
// no pending effect. Then the record is older than the marker, even if the marker is applied by
// now.
func (o *overlay) flushes(key []byte) bool {
	if o.flushedBy == nil {
		return false
	}
	scope, ok := keyspace.ScopeOf(key)
	return ok && o.flushing(scope)
}

// expiryOf returns when the engine's record of a key without a pending effect expires.
func (tx *Tx) expiryOf(key []byte, it engine.Item) int64 {
	if tx.overlay.flushes(key) {
		return engine.Flushed
	}
	return it.ExpireAt
}

// skipFlushed returns the step that takes a walk past the keys of a pending flush.
func skipFlushed(key []byte) command.Step {
	scope, _ := keyspace.ScopeOf(key)
	for _, span := range scope.Spans() {
		if span.Has(key) {
			return command.Step{Seek: span.To, Stop: span.To == nil}
		}
	}
	return command.Step{}
}

const (
	// One entry of the sweep removes about staleStep keys, or staleStepBytes of keys. Other writes
	// wait for that, about 3 ms.
	staleStep      = 500
	staleStepBytes = 64 << 10
)

// sweepFlushed removes stale records, and then their markers, until ctx ends. Only the leader does
// this. The markers are in the log, so the next leader goes on.
func (p *Proposer) sweepFlushed(ctx context.Context, pause time.Duration) {
	var pass stalePass
	for wait.Tick(ctx, pause) {
		for more := true; more && p.leads() && ctx.Err() == nil; {
			more = pass.step(ctx, p)
		}
	}
}

// stalePass is one pass over all keys of the engine. A record that was stale at its beginning is
// met, unless somebody else removes it. So the markers of that time are not needed after the pass.
type stalePass struct {
	// markers has the versions of the markers at the beginning of the pass.
	markers keyspace.Flushes
	cursor  uint64
	// failed says that a step has failed. Stale records may be left, so the markers must stay.
	failed bool
}

// step removes some stale records, and reports whether the next step may follow at once. After a
// failure the pass goes on at the next tick, so that one bad record does not block the others.
func (s *stalePass) step(ctx context.Context, p *Proposer) (more bool) {
	if s.cursor == 0 {
		*s = stalePass{markers: p.markers()}
		if s.markers == (keyspace.Flushes{}) {
			return false
		}
	}
	keys, size := s.findStale(p.store)
	p.prefetchSweep(ctx, len(keys), func(tx *Tx, i int) { tx.Lookup(keys[i]) })
	if len(keys) > 0 {
		errs := p.Propose(ctx, 1, int64(size), func(tx *Tx, _ int) { tx.removeStale(keys) })
		if errs != nil {
			s.failed = true
			return false
		}
	}
	removedAll := s.cursor == 0 && !s.failed
	if removedAll {
		// If this fails, the next pass removes the markers.
		p.Propose(ctx, 1, 0, func(tx *Tx, _ int) { tx.removeMarkers(&s.markers) })
	}
	return s.cursor != 0
}

// findStale advances the cursor until it has the keys for one step, or the pass is at its end.
func (s *stalePass) findStale(store Engine) (keys [][]byte, size int) {
	for {
		s.cursor = store.ScanKeys(s.cursor, staleStep/8, func(key []byte, it engine.Item) {
			if it.ExpireAt == engine.Flushed {
				keys = append(keys, bytes.Clone(key))
				size += len(key)
			}
		})
		more := s.cursor != 0 && len(keys) < staleStep && size < threshold.Bytes(staleStepBytes)
		if !more {
			return keys, size
		}
	}
}

// markers returns the versions of the markers that are applied.
func (p *Proposer) markers() (versions keyspace.Flushes) {
	if _, leveled := p.store.Lookup(keyspace.Level); !leveled {
		return versions
	}
	for scope := range keyspace.Scopes {
		it, _ := p.store.Lookup(scope.Marker())
		versions[scope] = it.Version
	}
	return versions
}

// removeStale deletes those of the keys that are still stale. It takes an entry of its own, which
// watchers pass over: the flush has told them already.
func (tx *Tx) removeStale(keys [][]byte) {
	tx.op.beginsEntry = true
	if tx.entry.bytes() > 0 {
		return
	}
	tx.entry.closed = true
	tx.entry.sweeps = true
	tx.Note(note.Note{Kind: note.Sweep})
	for _, key := range keys {
		if _, _, pending := tx.overlay.find(key); pending {
			continue
		}
		if it, found := tx.store.Lookup(key); found && it.ExpireAt == engine.Flushed {
			tx.expire(key, it.ExpireAt, it.Kind)
		}
	}
}

// removeMarkers deletes the markers that still have these versions.
func (tx *Tx) removeMarkers(versions *keyspace.Flushes) {
	for scope := range keyspace.Scopes {
		if m, found := tx.Lookup(scope.Marker()); found && m.Version == versions[scope] {
			_ = tx.Delete(scope.Marker()) // the key is valid
		}
	}
}
