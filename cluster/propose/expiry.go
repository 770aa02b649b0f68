package propose

// An expired key takes memory and disk space until an entry deletes it. Commands delete the expired
// keys that they meet, and the leader's sweep deletes the others.
//
// The sweep must never delete a key that was written again after the sweep found it. So it finds
// candidates outside of the proposer, and proposes only to look them up. A lookup deletes a key
// that is still expired (Tx.expire).
//
// Two kinds of hidden keys expire only to wake the sweep: the timer of a lease (expiry_leases.go),
// and the field timer of a hash (expiry_fields.go).

import (
	"bytes"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/raftcask/raftcask/bitcask/engine"
	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/sys/wait"
)

// sweepStep is how many keys the sweep takes from the engine at a time.
const sweepStep = 1_000

// SweepExpired deletes expired and flushed keys, and ends leases, until ctx ends. Only the leader
// does this. Each key is checked again when its deletion is evaluated.
func (p *Proposer) SweepExpired(ctx context.Context, pause time.Duration) {
	var others sync.WaitGroup
	defer others.Wait()
	others.Go(func() { p.sweepLeases(ctx, pause) })
	others.Go(func() { p.sweepFlushed(ctx, pause) })
	var cursor uint64
	for wait.Tick(ctx, pause) {
		for more := true; more && p.leads(); {
			var found [][]byte
			found, cursor = p.findExpired(cursor)
			found = p.withoutHeld(found)                       // a long command has locked these
			found = slices.DeleteFunc(found, keyspace.IsTimer) // sweepLeases has the timers
			if len(found) == 0 {
				break
			}
			// One timer may stand for many fields.
			busy := len(found) >= sweepStep/10 || slices.ContainsFunc(found, keyspace.IsFieldTimer)
			succeeded := p.deleteExpired(ctx, found, tickDelays{due: time.Now()})
			more = succeeded && busy
		}
	}
}

// findExpired returns some expired keys. An engine that has its keys in order knows which they are.
// While it sorts them, findExpired looks at the keys that follow a cursor, and returns the next
// cursor.
func (p *Proposer) findExpired(cursor uint64) (found [][]byte, next uint64) {
	now := p.store.Now()
	if found, err := p.store.ExpiredKeys(now, sweepStep+p.countHeld()); err == nil {
		return found, cursor
	}
	next = p.store.ScanKeys(cursor, sweepStep, func(key []byte, it engine.Item) {
		if it.Expired(now) {
			found = append(found, bytes.Clone(key))
		}
	})
	return found, next
}

func (p *Proposer) leads() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.term != 0
}

// deleteExpired deletes expired keys, and reports whether the sweep may continue. ticks decides how
// much grace a lease gets.
func (p *Proposer) deleteExpired(ctx context.Context, keys [][]byte, ticks tickDelays) bool {
	size := int64(0)
	for _, key := range keys {
		size += int64(len(key))
	}
	p.prefetchSweep(ctx, len(keys), func(tx *Tx, i int) {
		switch {
		case keyspace.IsFieldTimer(keys[i]):
			tx.sweepFields(keys[i], new(fieldsStep/min(i+1, fieldsStep))) // it guesses the share of hash i
		case keyspace.IsTimer(keys[i]):
			tx.expireLease(keys[i], 0)
		default:
			tx.Lookup(keys[i])
		}
	})
	deleted := len(keys) // for the metric; it includes keys that were written again meanwhile
	room := fieldsStep   // the fields that all hashes together may still lose
	var stopAt time.Time
	errs := p.Offer(ctx, Proposal{N: len(keys), Bytes: size, Eval: func(tx *Tx, i int) {
		if i == 0 {
			stopAt = time.Now().Add(entryTime)
		}
		switch {
		case keyspace.IsFieldTimer(keys[i]):
			tx.sweepFields(keys[i], &room)
			deleted--
		case !keyspace.IsTimer(keys[i]):
			tx.Lookup(keys[i]) // looking up an expired key deletes it
		case time.Now().Before(stopAt):
			tx.expireLease(keys[i], p.graceOf(keys[i], ticks))
		default: // leases with many keys take turns with other writes
			deleted--
		}
	}})
	for i, err := range errs {
		if id := HeldBy(err); id != 0 {
			p.noteHeld(id, keys[i])
			deleted--
		} else if err != nil {
			return false
		}
	}
	p.opts.Counters.ExpiredKeys.Add(uint64(max(deleted, 0)))
	return true
}
