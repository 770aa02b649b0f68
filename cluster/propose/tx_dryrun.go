package propose

// All writes wait while the proposer waits for the disk. So while the store is cold, operations are
// first given a dry run: they run on their caller's goroutine, and their effects are dropped.
//
// A dry run only fills the page cache. It proposes nothing, so it may see a state that never
// existed, and may stop at any point.
//
// A dry run takes a record that is not cached for a missing one, notes its key, and goes on. So
// one round finds all reads that don't depend on each other. The disk then reads these at the same
// time, and the operations that may need more run again.
//
// So no Lua state or result is kept during a wait. A dry run leaves no reply, event, log line,
// statistic or receipt. Renewals wait for no other client's dry run.
//
// A cold read still delays other writes in these cases:
//   - The store does not count as cold: no other read waits for the disk, and reads have lately
//     waited for less than a tenth of the time.
//   - The dry run reaches one of the limits below.
//   - A script, or a command on large collections, has lately found everything cached, and so gets
//     no dry run. If it turns cold again, the calls that are already queued start over.
//   - SPOP draws its member only when it really runs.
//   - Concurrent scripts each pop an id and read its job, and the look-ahead cannot predict the
//     job's key (internal/command/collection_ahead.go).
//   - A follower has forwarded the write in one batch with others, which wait for it.

import (
	"bytes"
	"context"
	"errors"
	"time"

	"github.com/raftcask/raftcask/bitcask/engine"
	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/data/txenv"
)

// The limits of one dry run. What it has not read, the real operations read themselves. So a disk
// that hangs still stops the proposer, and another node takes over.
const (
	dryRunTime       = 1200 * time.Millisecond // with the waits; less than wait.QueueTime
	dryRunWork       = 100 * time.Millisecond  // of evaluation, in all rounds
	dryRunRecords    = 8192                    // that it waits for
	dryRunBytes      = 32 << 20                // of these records
	dryRunValueBytes = 2 << 20                 // of all values that an operation reads, and of one that it writes
)

// dryRun wraps the engine, so that a read notes a miss instead of waiting for the disk. It hides
// the methods by which a transaction reports damage, or asks for a feature level.
type dryRun struct {
	Engine
	plan txenv.DryRun
	// work is how long the finished rounds have evaluated.
	work time.Duration

	// loaded has the keys of all missed records. The value is false for those of this round.
	loaded map[string]bool
	// missing has the keys that this round has missed.
	missing [][]byte
	// bytes is the size of all missed records.
	bytes int
	// replaced has, for a key, the first operation that deletes it or puts a string there.
	// Later operations will not read the stored value.
	replaced map[string]int
	// rounds counts the rounds that have ended.
	rounds int
	// op is the number of the present operation.
	op int
	// missed says that the operation has missed a record, and deep that this may lead to others.
	missed, deep bool
	// room is how many bytes the operation may still read.
	room int

	tx       Tx
	entry    entry
	counters Counters
}

// prefetch does the dry run of a plan, in as many rounds as its limits allow.
func prefetch(ctx context.Context, store Engine, plan txenv.DryRun) {
	limit := dryRunTime
	if !plan.Deadline.IsZero() {
		limit = min(limit, time.Until(plan.Deadline)*3/4)
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	r := &dryRun{Engine: store, plan: plan, loaded: map[string]bool{}}
	now := store.Now()
	r.tx = Tx{store: r, overlay: newOverlay(0), entry: &r.entry, counters: &r.counters, now: now, latest: now, maxValue: dryRunValueBytes}
	r.tx.env = txenv.Env{Claim: &r.tx.claim, Values: &r.tx, Disk: (*writeDisk)(&r.tx), InDryRun: true}
	r.tx.overlay.nodes.Brief = true
	open := make([]int, plan.N)
	for i := range open {
		open[i] = i
	}
	for len(open) > 0 && ctx.Err() == nil {
		open = r.round(ctx, open)
		r.load(ctx)
		r.rounds++
	}
}

// round evaluates operations, and returns those that must run again.
func (r *dryRun) round(ctx context.Context, open []int) (again []int) {
	select {
	case r.plan.Running <- struct{}{}:
	case <-ctx.Done():
		return nil
	}
	began := time.Now()
	defer func() {
		r.work += time.Since(began)
		<-r.plan.Running
	}()
	for _, i := range open {
		if r.work+time.Since(began) > dryRunWork {
			return nil
		}
		slow := r.evaluate(i)
		if r.rounds == 0 && r.plan.Report != nil {
			r.plan.Report(i, r.missed)
		}
		if r.mayNeedMore(i) {
			again = append(again, i)
		}
		if slow { // the proposer will stop here too
			break
		}
	}
	return again
}

// mayNeedMore reports whether operation i, which has just run, may read further records once it has
// those that it missed.
func (r *dryRun) mayNeedMore(i int) bool {
	if r.deep {
		return true
	}
	if !r.missed {
		return false
	}
	return r.plan.OneKey == nil || !r.plan.OneKey(i)
}

// evaluate runs an operation as an attempt that is never kept, so nothing of Tx.Later happens.
func (r *dryRun) evaluate(i int) (slow bool) {
	tx := &r.tx
	r.op = i
	r.missed, r.deep = false, false
	r.room = dryRunValueBytes
	tx.overlay.begin()
	tx.beginOp()
	tx.attempt = attempt{active: true, nextLook: freeSteps}
	defer func() {
		_ = recover() // the operation may have met a state that never existed
		slow = tx.attempt.stopped
		tx.claim.End()
		tx.overlay.rollback(tx.entry, 0)
	}()
	r.plan.Run(tx, i)
	if !r.missed && i+1 < r.plan.N {
		r.noteReplaced()
	}
	return false
}

func (r *dryRun) noteReplaced() {
	for i := range r.entry.effects {
		e := &r.entry.effects[i]
		replaces := e.deleted || e.kind == keyspace.String
		if !replaces || keyspace.IsNode(e.key) {
			continue
		}
		if r.replaced == nil {
			r.replaced = map[string]int{}
		}
		if first, known := r.replaced[e.key]; !known || first > r.op {
			r.replaced[e.key] = r.op
		}
	}
}

// load waits for the records that the last round has missed. Nothing can interrupt a read, so its
// goroutine may outlast the dry run. The store's Close waits for the read.
func (r *dryRun) load(ctx context.Context) {
	keys := r.missing
	if len(keys) == 0 {
		return
	}
	r.missing = nil
	for _, key := range keys {
		r.loaded[keyString(key)] = true
	}
	select {
	case r.plan.Waiting <- struct{}{}:
	case <-ctx.Done():
		return
	}
	done := make(chan struct{})
	go func() {
		r.Preload(keys)
		<-r.plan.Waiting
		close(done)
	}()
	select {
	case <-done:
	case <-ctx.Done():
	}
}

func (r *dryRun) Cold() bool { return true }

func (r *dryRun) Fetch(key []byte) (cached bool) {
	_, _, _ = r.ReadCached(key, -1) // it notes a miss
	return true
}

func (r *dryRun) Read(key []byte, maxBytes int) ([]byte, engine.Item, error) {
	value, it, err := r.ReadCached(key, min(maxBytes, r.room))
	r.room -= len(value)
	return value, it, err
}

func (r *dryRun) ReadPart(key []byte, from, to int) ([]byte, engine.Item, error) {
	_, _, err := r.Engine.ReadCached(key, -1)
	if cached := errors.Is(err, engine.ErrTooLarge); !cached {
		return r.ReadCached(key, -1) // it notes a miss
	}
	part, it, err := r.Engine.ReadPart(key, from, to)
	r.room -= len(part)
	if err != nil || r.room < 0 {
		return nil, engine.Item{}, engine.ErrNotFound
	}
	return part, it, nil
}

// ReadCached returns ErrNotFound for all that cannot be read now.
func (r *dryRun) ReadCached(key []byte, maxBytes int) ([]byte, engine.Item, error) {
	value, it, err := r.Engine.ReadCached(key, maxBytes)
	by, replaced := r.replaced[string(key)]
	replacedEarlier := replaced && by < r.op
	cachedString := err == nil && it.Kind == keyspace.String
	if replacedEarlier && !cachedString {
		return nil, engine.Item{}, engine.ErrNotFound
	}
	if err == nil {
		return value, it, nil
	}
	if errors.Is(err, engine.ErrNotCached) {
		r.noteMiss(key, it)
	}
	return nil, engine.Item{}, engine.ErrNotFound
}

func (r *dryRun) noteMiss(key []byte, it engine.Item) {
	loaded, known := r.loaded[string(key)]
	atLimit := len(r.loaded) == dryRunRecords || r.bytes > dryRunBytes
	if loaded || atLimit {
		return
	}
	if !known {
		key = bytes.Clone(key)
		r.loaded[keyString(key)] = false
		r.missing = append(r.missing, key)
		r.bytes += len(key) + it.ValueLen
	}
	_, _, ofClient := keyspace.SplitDatabase(key)
	r.missed = true
	r.deep = r.deep || !ofClient || it.Kind&keyspace.HasNodes != 0
}

// sweeps is the number of the leader's goroutines that call prefetchSweep.
const sweeps = 4

// prefetchSweep does a dry run of n operations of the leader's own, if the store is cold.
func (p *Proposer) prefetchSweep(ctx context.Context, n int, eval func(tx *Tx, i int)) {
	if !p.store.Cold() {
		return
	}
	prefetch(ctx, p.store, txenv.DryRun{N: n, Running: make(chan struct{}, 1), Waiting: p.sweepsWaiting, Run: func(tx any, i int) {
		own, _ := tx.(*Tx)
		eval(own, i)
	}})
}
