package propose

import (
	"errors"
	"fmt"
	"maps"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/raftcask/raftcask/bitcask/engine"
	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/rig/seedtest"
)

// TestOverlayAgainstModel compares the overlay with a map while random operations run, some of
// which fail. The entries are applied late, some while an operation scans or counts the keys, and
// are removed from the overlay even later.
func TestOverlayAgainstModel(t *testing.T) {
	seed := seedtest.New(t)
	rng := rand.New(rand.NewPCG(seed, 0))
	r := newFakeRaft(t, nil)
	o, model := newOverlay(0), map[string]string{}
	building := &entry{}
	var flying, applied []*entry
	apply := func() {
		if len(flying) > 0 && rng.IntN(2) == 0 {
			r.applyNow(flying[0])
			applied, flying = append(applied, flying[0]), flying[1:]
		}
	}
	for range 20_000 {
		switch c := rng.IntN(16); {
		case c == 0 && len(flying) < 4:
			flying, building = append(flying, building), &entry{}
		case c == 1:
			apply()
		case c == 2 && len(applied) > 0:
			o.purge(applied[0])
			applied = applied[1:]
		case c > 2:
			tx := &Tx{store: busyStore{r.store, apply}, overlay: o, entry: building, maxValue: 10}
			o.begin()
			next := maps.Clone(model)
			operate(t, rng, tx, next)
			if tx.op.failed() {
				o.rollback(building, 0)
			} else {
				model = next
			}
		}
		if t.Failed() {
			return
		}
	}
}

func TestLongCommandsAgainstModel(t *testing.T) {
	seed := seedtest.New(t)
	rng, model := rand.New(rand.NewPCG(seed, 0)), map[string]string{}
	p, _ := testProposer(t, func(o *Options) { o.MaxValueBytes = 10 })
	for i := 0; i < 1000 && !t.Failed(); i++ {
		mustAll(t, doLong(p, 1, func(tx *Tx, _ int) {
			next := maps.Clone(model)
			if operate(t, rng, tx, next); !tx.op.failed() {
				model = next
			}
		}))
	}
}

// operate does the same random steps to tx and to the model, and compares what both show.
func operate(t *testing.T, rng *rand.Rand, tx *Tx, model map[string]string) {
	t.Helper()
	for range 1 + rng.IntN(4) {
		key := fmt.Sprint("k", rng.IntN(5))
		want, exists := model[key]
		if !exists {
			want = "(none)"
		}
		_, found := tx.Lookup([]byte(key))
		if got := value(tx, key); got != want || found != exists {
			t.Errorf("%s is %q (%v), the model says %q (%v)", key, got, found, want, exists)
		}
		if rng.IntN(4) == 0 {
			if n := tx.Len(); n != len(model) {
				t.Errorf("there are %d keys, the model says %d", n, len(model))
			}
			walked, want := map[string]int{}, map[string]int{}
			for key := range model {
				want[key] = 1
			}
			for cursor, more := uint64(0), true; more; more = cursor != 0 {
				cursor = tx.Scan(cursor, 2, func(key []byte, _ command.Meta) { walked[string(key)]++ })
			}
			if !maps.Equal(walked, want) {
				t.Errorf("a walk found %v, want %v", walked, want)
				return
			}
		}
		switch c := rng.IntN(52); {
		case c >= 40: // a part of the operation, such as a script in a transaction
			part, keep := maps.Clone(model), false
			tx.Try(func() bool {
				operate(t, rng, tx, part)
				keep = !tx.op.failed() && rng.IntN(2) == 0
				return keep
			})
			if keep {
				clear(model)
				maps.Copy(model, part)
			}
		case c < 4:
			if tx.Put([]byte(key), make([]byte, 11), 0) == nil {
				t.Error("a value that is too large was taken")
			}
			return
		case c == 4:
			_ = tx.Clear()
			clear(model)
		case c < 14:
			_ = tx.Delete([]byte(key))
			delete(model, key)
		default:
			model[key] = fmt.Sprint(rng.IntN(1000))
			_ = tx.Put([]byte(key), []byte(model[key]), 0)
		}
	}
}

// TestPendingKeyThatExpiresIsDeleted: a client that has seen the key expire must not see it again
// on a leader whose clock is behind.
func TestPendingKeyThatExpiresIsDeleted(t *testing.T) {
	r, e := newFakeRaft(t, nil), &entry{}
	tx := &Tx{store: r.store, overlay: newOverlay(0), entry: e, now: 1000, maxValue: 10}
	_ = tx.Put([]byte("k"), []byte("v"), 1100)
	tx.now = 1100 // the time of a call that came while the entry was being built
	if got := value(tx, "k"); got != "(none)" {
		t.Errorf("the expired key has value %q", got)
	}
	data, err := encode(new(engine.Batch), e, r.term, tx.now)
	must(t, err)
	r.Apply(data, 0)
	if _, ok := r.store.Lookup([]byte("k")); ok {
		t.Error("the key can come back")
	}
}

// TestWalkHidesNothingFromTheNextOperation: a walk remembers the pending keys that it has shown, so
// that it does not show them a second time when they are applied. Another client's SCAN has not
// seen them, and must show them.
func TestWalkHidesNothingFromTheNextOperation(t *testing.T) {
	r := newFakeRaft(t, nil)
	inFlight, found := &entry{}, 0
	tx := &Tx{store: r.store, overlay: newOverlay(0), entry: inFlight, maxValue: 10}
	must(t, tx.Put([]byte("k"), []byte("v"), 0))
	tx.entry = &entry{}
	newRequest(2, 0, time.Now(), func(tx *Tx, i int) {
		if i == 1 {
			tx.Scan(1, 10, func([]byte, command.Meta) { found++ })
			return
		}
		tx.Scan(0, 10, func([]byte, command.Meta) {})
		r.applyNow(inFlight)
	}).evaluate(tx, 1<<20)
	if found != 1 {
		t.Errorf("the second walk found %d keys, want 1", found)
	}
}

// TestWalkFindsAKeyWhoseChangeWasTakenBack: a transaction calls KEYS. Then one of its scripts
// replaces a key, calls KEYS and fails, which takes the change back. The next KEYS must find the
// old key.
func TestWalkFindsAKeyWhoseChangeWasTakenBack(t *testing.T) {
	r := newFakeRaft(t, nil)
	r.applyNow(&entry{effects: []effect{{key: "k", value: []byte("old")}}})
	tx := &Tx{store: r.store, overlay: newOverlay(0), entry: &entry{}, maxValue: 10}
	found := 0
	walk := func() { tx.Scan(0, 10, func([]byte, command.Meta) { found++ }) }
	walk()
	tx.Try(func() (keep bool) {
		must(t, errors.Join(tx.Delete([]byte("k")), tx.Put([]byte("k"), []byte("new"), 0)))
		walk()
		return false
	})
	walk()
	if found != 3 {
		t.Errorf("three walks found %d keys, want one each", found)
	}
}

// busyStore changes just before each scan, and just after each count of the keys.
type busyStore struct {
	*engine.Store
	change func()
}

func (s busyStore) Len() int {
	defer s.change()
	return s.Store.Len()
}

func (s busyStore) ScanKeys(cursor uint64, count int, fn func(key []byte, it engine.Item)) (next uint64) {
	s.change()
	return s.Store.ScanKeys(cursor, count, fn)
}

// TestLargeDelKeepsNoStepForEachKey also takes back a part that follows the keys at once.
func TestLargeDelKeepsNoStepForEachKey(t *testing.T) {
	o, e := newOverlay(0), new(entry)
	add := func(from, to int) {
		for i := from; i < to; i++ {
			o.set(e, effect{key: fmt.Sprint(i), deleted: true})
		}
	}
	add(0, 1000)
	savepoint, size := o.savepoint(), e.size
	add(1000, 2000)
	written := 0
	o.eachWritten(e, func(string) { written++ })
	if len(o.undo) != 2 || written != 2000 {
		t.Errorf("%d steps stand for %d keys", len(o.undo), written)
	}
	if o.rollback(e, savepoint); len(e.effects) != 1000 || len(o.keys) != 1000 || e.size != size {
		t.Errorf("%d effects on %d keys are left, with %d bytes instead of %d", len(e.effects), len(o.keys), e.size, size)
	}
}

func TestLargeEntryIsEncodedIntoOneBuffer(t *testing.T) {
	e := &entry{largeSince: time.Now()}
	for i := range 5000 {
		e.effects = append(e.effects, effect{key: fmt.Sprint(i), deleted: true})
		e.size += e.effects[i].bytes()
	}
	if n := testing.AllocsPerRun(5, func() { mustEncode(new(engine.Batch), e, 1, 0) }); n > 3 {
		t.Errorf("%v allocations", n)
	}
}
