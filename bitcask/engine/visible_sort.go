package engine

import (
	"context"

	"github.com/raftcask/raftcask/bitcask/internal/keydir"
	"github.com/raftcask/raftcask/bitcask/internal/order"
	"github.com/raftcask/raftcask/internal/data/keyspace"
)

const (
	// sortStep is how many keys the sorter collects or inserts while commits wait, which takes about
	// 0.1 ms.
	sortStep = 256
	// sortRounds is into how many parts the sorter divides the keys. Each round passes over all that
	// is sorted so far, and needs 16 bytes for each of its keys, beside a copy of the key.
	sortRounds = 32
)

// sorter completes the orders from the keydir, in rounds. A round collects a part of the keys, sorts
// them, and inserts them. Only the goroutine that holds liveData.sorting uses a sorter.
type sorter struct {
	visible *liveData
	orders  *orders
	cursor  uint64 // where it goes on in the keydir

	keys, queues, expiries, timers *order.Batch // of this round
	wanted                         int          // how many more keys this round collects
}

// sortKeys completes the orders after Open and after each Adopt. It runs in the background, so that
// gets and writes need not wait for it.
func (v *liveData) sortKeys(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-v.sortNow:
		}
		v.completeOrders(ctx)
	}
}

// completeOrders sorts the keys, or waits for the goroutine that does so. A store without
// Options.Ordered keeps its keys in order from then on. The orders stay incomplete if the store is
// closed meanwhile, or gets another keydir.
func (v *liveData) completeOrders(ctx context.Context) {
	v.sorting.Lock()
	defer v.sorting.Unlock()
	t := v.takeSorter()
	for more := t != nil; more; {
		more = t.round(ctx)
	}
}

func (v *liveData) takeSorter() *sorter {
	v.Lock()
	defer v.Unlock()
	if v.segments == nil || v.interim != nil {
		return nil
	}
	if v.orders == nil {
		v.orders = new(orders)
		v.beginOrdersLocked()
	}
	return v.orders.sorter
}

// round sorts a part of the keys, and reports whether another round must follow.
func (t *sorter) round(ctx context.Context) (more bool) {
	for _, step := range []func(*keydir.Keydir) bool{t.begin, t.collect} {
		done := t.inSteps(ctx, step)
		if !done {
			return false
		}
	}
	for _, b := range t.batches() {
		b.Sort()
		done := t.inSteps(ctx, func(*keydir.Keydir) bool { return b.Insert(sortStep) })
		if !done {
			return false
		}
	}
	if t.cursor == 0 {
		t.inSteps(ctx, t.finish)
	}
	return t.cursor != 0
}

// inSteps calls step until it returns false. Commits wait during each call. inSteps returns false if
// the store is closed meanwhile, or has got another keydir, which has a sorter of its own.
func (t *sorter) inSteps(ctx context.Context, step func(*keydir.Keydir) (more bool)) (done bool) {
	for valid := true; valid && !done; {
		t.visible.RLock()
		valid = t.visible.orders.sorter == t && ctx.Err() == nil
		if valid {
			done = !step(t.visible.keys)
		}
		t.visible.RUnlock()
	}
	return done
}

func (t *sorter) batches() []*order.Batch {
	return []*order.Batch{t.keys, t.queues, t.expiries, t.timers}
}

func (t *sorter) begin(keys *keydir.Keydir) (more bool) {
	o := t.orders
	t.keys, t.queues, t.expiries, t.timers = o.keys.NewBatch(), o.queues.NewBatch(), o.expiries.NewBatch(), o.timers.NewBatch()
	t.wanted = keys.Len() / sortRounds
	return false
}

// collect puts the next keys into the batches of those sets to which orders.note would add them.
func (t *sorter) collect(keys *keydir.Keydir) (more bool) {
	t.cursor = keys.Scan(t.cursor, sortStep, func(key []byte, it keydir.Item) {
		t.wanted--
		if it.Kind == keyspace.Node {
			return
		}
		if !it.Stale {
			t.keys.Add(key)
		}
		if isQueue(&it) {
			t.queues.Add(key)
		}
		if it.ExpireAt == 0 {
			return
		}
		if item := newExpiryItem(it.ExpireAt, keys.Hash(key)); keyspace.IsTimer(key) {
			t.timers.Add(item[:])
		} else {
			t.expiries.Add(item[:])
		}
	})
	return t.cursor != 0 && t.wanted > 0 && !t.keys.Full()
}

func (t *sorter) finish(*keydir.Keydir) (more bool) {
	for _, b := range t.batches() {
		b.Close()
	}
	t.orders.sorter = nil
	t.orders.complete.Store(true)
	return false
}
