package world

// Clients notice a wrong replica only if they read the wrong key there before somebody writes it
// again. So the simulation compares the stores themselves, throughout a run.

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/raftcask/raftcask/bitcask/engine"
	"github.com/raftcask/raftcask/fsm"
	"github.com/raftcask/raftcask/internal/data/keyspace"
)

// comparePause is the mean time between two comparisons.
const comparePause = 4 * time.Second

// compareReplicas chooses the highest entry now and then. Each node is examined when it has applied
// that entry, and one of them also as it would be after a power cut.
func (w *world) compareReplicas() {
	for time.Sleep(upTo(2 * comparePause)); !w.ending.Load(); time.Sleep(upTo(2 * comparePause)) {
		index, crashes := w.progress.applied.Load(), w.anyMachine()
		for _, m := range w.machines {
			if p := m.process.Load(); p != nil {
				p.owner.Go(func() { p.examine(index, m == crashes) })
			}
		}
	}
}

func (p *process) examine(index uint64, crashes bool) {
	store := p.store()
	if store == nil || !p.isSound() {
		return
	}
	for end := time.Now().Add(300 * time.Millisecond); appliedBy(store) < index && time.Now().Before(end); {
		time.Sleep(time.Millisecond + upTo(time.Millisecond))
	}
	if unordered := checkOrder(store); p.w.checks(wholeOrder, !store.InOrder() || p.store() != store) && unordered != nil {
		p.w.violate(wholeOrder, "", "%s: %v", p.name, unordered)
	}
	digest, err := store.Digest()
	if err != nil || !p.isSound() || p.w.ending.Load() {
		return // the store was closed, or a snapshot has replaced it
	}
	if p.w.decide(sameReplicas, fmt.Sprintf("the data at entry %d", digest.AppliedIndex), fmt.Sprintf("%+v", digest), p.name) {
		p.w.checked(sameReplicas)
	} else if digest.AppliedIndex != index {
		p.w.excused(sameReplicas)
	}
	if crashes && rand.IntN(2) == 0 {
		p.crash().open(func(store *engine.Store) { p.examineCrashed(store, digest) })
	}
}

// examineCrashed commits the entry of the running node's digest, and compares the result.
func (p *process) examineCrashed(store *engine.Store, running engine.Digest) {
	if !p.w.checks(sameAfterCrash, appliedBy(store) > running.AppliedIndex) {
		return // the node has gone on meanwhile
	}
	if !fsm.NewLogStore(store).Holds(running.AppliedIndex, running.AppliedTerm) {
		p.w.violate(sameAfterCrash, "", "%s has applied entry %d, and would not have it after a power cut", p.name, running.AppliedIndex)
		return
	}
	var digest engine.Digest
	err := store.Commit(running.AppliedIndex)
	if err == nil {
		digest, err = store.Digest()
	}
	if err != nil || digest != running {
		p.w.violate(sameAfterCrash, "", "%s has %+v, and after a power cut would have %+v (%v)", p.name, running, digest, err)
	}
}

func appliedBy(store *engine.Store) uint64 {
	index, _ := store.Applied()
	return index
}

// checkOrder compares the keydir with the orders, which ranges and the sweep of expired keys use.
// It returns nil if the store has changed meanwhile, or has no orders.
func checkOrder(store *engine.Store) error {
	before := appliedBy(store)
	var keys, expiring, walked, swept []string
	note := func(key []byte, it engine.Item) {
		if it.Kind == keyspace.Node || it.ExpireAt == engine.Flushed {
			return
		}
		if keys = append(keys, string(key)); it.ExpireAt != 0 {
			expiring = append(expiring, string(key))
		}
	}
	for cursor := store.ScanKeys(0, 1000, note); cursor != 0; {
		cursor = store.ScanKeys(cursor, 1000, note)
	}
	snapshot, err := store.Walk(nil, func(key []byte, _ engine.Item) engine.Step {
		walked = append(walked, string(key))
		return engine.Step{}
	})
	if err != nil {
		return nil //nolint:nilerr // the store is closed, or still sorts its keys
	}
	snapshot.Close()
	for _, expired := range []func(int64, int) ([][]byte, error){store.ExpiredKeys, store.ExpiredTimers} {
		found, _ := expired(math.MaxInt64, math.MaxInt) // it fails as Walk does
		for _, key := range found {
			if it, _ := store.Lookup(key); it.ExpireAt != engine.Flushed {
				swept = append(swept, string(key))
			}
		}
	}
	if appliedBy(store) != before {
		return nil
	}
	slices.Sort(swept)
	if err := sameKeys("a walk", keys, walked); err != nil {
		return err
	}
	return sameKeys("the sweep", expiring, swept)
}

// sameKeys checks that got is want in order.
func sameKeys(what string, want, got []string) error {
	slices.Sort(want)
	want = slices.Compact(want) // a scan may pass a key twice
	for i := range max(len(want), len(got)) {
		if i >= len(want) || i >= len(got) || want[i] != got[i] {
			return fmt.Errorf("%s finds %d of %d keys, with %.60q in place of %.60q", what, len(got), len(want), got[i:min(i+1, len(got))], want[i:min(i+1, len(want))])
		}
	}
	return nil
}
