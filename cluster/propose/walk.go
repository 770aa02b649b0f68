package propose

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/raftcask/raftcask/bitcask"
	"github.com/raftcask/raftcask/command"
)

// mostSkipped limits the keys that a walk passes over because they have expired, or are about to be
// deleted. Commits wait during a walk, and this many keys take about 20 ms.
const mostSkipped = 100_000

var errCrowded = errors.New("too many keys with this prefix have just expired or been deleted; try again in a moment")

// walkEngine is Engine.Walk for the keys with a prefix. The function live returns false for a key
// that does not count.
func walkEngine(engine WholeEngine, prefix, from []byte, live func([]byte, bitcask.Item) bool, visit func([]byte, command.Meta) command.Step) (*bitcask.Moment, error) {
	skipped := 0
	m, err := engine.Walk(from, func(key []byte, it bitcask.Item) bitcask.Step {
		if !bytes.HasPrefix(key, prefix) {
			return bitcask.Step{Stop: true}
		}
		if !live(key, it) {
			skipped++
			return bitcask.Step{Stop: skipped > mostSkipped}
		}
		return bitcask.Step(visit(key, meta(it)))
	})
	switch {
	case errors.Is(err, bitcask.ErrUnordered):
		return nil, command.ErrUnordered
	case err == nil && skipped > mostSkipped:
		m.Close()
		return nil, errCrowded
	}
	return m, err
}

// InOrder reports whether Walk works now.
func (tx *ReadTx) InOrder() bool { return tx.store.InOrder() }

// Walk implements command.Walker. It treats expired keys as Scan does.
func (tx *ReadTx) Walk(prefix, from []byte, visit func(key []byte, m command.Meta) command.Step) (revision uint64, values [][]byte, err error) {
	taken, logged := 0, int64(0)
	live := func(_ []byte, it bitcask.Item) bool {
		if logged == 0 {
			logged = tx.store.LoggedTime() // that of the walk's moment, because commits wait
			tx.now = max(tx.now, tx.store.Now())
		}
		if expired(it.ExpireAt, logged) {
			return false
		}
		tx.judge(it)
		return true
	}
	m, err := walkEngine(tx.store, prefix, from, live, func(key []byte, m command.Meta) command.Step {
		step := visit(key, m)
		if step.Take {
			taken++
		}
		return step
	})
	if err != nil {
		return 0, nil, err
	}
	defer m.Close()
	values = make([][]byte, taken)
	for i := range values {
		if values[i], err = m.Read(i); err != nil {
			return 0, nil, fmt.Errorf("read the values: %w", err)
		}
	}
	return m.Index, values, nil
}

// Walk implements command.Walker. Entries may be applied meanwhile, but the overlay has all their
// effects. The revision is PendingVersion if a key with the prefix has a pending effect.
func (tx *Tx) Walk(prefix, from []byte, visit func(key []byte, m command.Meta) command.Step) (revision uint64, values [][]byte, err error) {
	tx.step(stepsPerLook)
	if tx.own != nil {
		tx.own.long.freezePrefix(prefix)
	}
	w := &merge{tx: tx, visit: visit}
	revision = tx.Index()
	for key, p := range tx.overlay.keys {
		if e := &p.entry.effects[p.i]; strings.HasPrefix(key, string(prefix)) {
			revision = max(revision, p.entry.version())
			if !e.deleted && !expired(e.expireAt, tx.now) && key >= string(from) {
				w.pending = append(w.pending, key)
			}
		}
	}
	slices.Sort(w.pending)
	if cleared := tx.overlay.cleared; cleared != nil {
		revision = max(revision, cleared.version())
	} else {
		m, err := walkEngine(tx.store, prefix, from, w.isStored, w.stored)
		if err != nil {
			return 0, nil, err
		}
		m.Close()
	}
	w.passPending(nil)
	values = make([][]byte, len(w.taken))
	for i, key := range w.taken {
		if values[i], _, _, err = tx.Get(key); err != nil {
			return 0, nil, err
		}
	}
	return revision, values, nil
}

// merge puts the keys with a pending value between those of the engine.
type merge struct {
	tx      *Tx
	visit   func(key []byte, m command.Meta) command.Step
	pending []string // sorted; not passed yet
	seek    []byte   // keys below this one are left out
	stopped bool
	taken   [][]byte
}

// isStored reports whether the engine's value for a key counts.
func (w *merge) isStored(key []byte, it bitcask.Item) bool {
	_, _, replaced := w.tx.overlay.find(key)
	return !replaced && !expired(it.ExpireAt, w.tx.now)
}

// stored passes a key of the engine, after the pending keys below it.
func (w *merge) stored(key []byte, m command.Meta) command.Step {
	if w.tx.overlay.flushes(key) {
		return skipFlushed(key)
	}
	w.passPending(key)
	w.pass(key, m)
	if bytes.Compare(w.seek, key) > 0 {
		return command.Step{Stop: w.stopped, Seek: w.seek}
	}
	return command.Step{Stop: w.stopped}
}

// passPending passes the pending keys below a key, or all of them if that key is nil.
func (w *merge) passPending(below []byte) {
	for ; !w.stopped && len(w.pending) > 0 && (below == nil || w.pending[0] < string(below)); w.pending = w.pending[1:] {
		key := []byte(w.pending[0])
		_, m, _, _ := w.tx.pending(key)
		w.pass(key, m)
	}
}

func (w *merge) pass(key []byte, m command.Meta) {
	if w.stopped || bytes.Compare(key, w.seek) < 0 {
		return
	}
	step := w.visit(key, m)
	if w.stopped, w.seek = step.Stop, step.Seek; step.Take {
		w.taken = append(w.taken, bytes.Clone(key))
	}
}
