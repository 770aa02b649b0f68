package propose

// All code that evaluates commands assumes keyspace.FloorLevel. Below that level it would store
// records that the data does not allow yet. At level 0, a new hidden key would even count as a
// client's, and keep the level from ever rising.
//
// So one gate refuses all writes until the level has risen, those of the sweeps too. It admits the
// level itself, and deletes: they have the same form at every level, and remove the keys that stand
// in the way.

import (
	"fmt"
	"slices"

	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/data/refusal"
)

// ErrBelowFloor wraps ErrNotApplied. The operation may be proposed again when the level has risen.
var ErrBelowFloor = fmt.Errorf("%w", ErrNotApplied)

// gate returns the refusal for writes, or nil if the data has reached the floor.
func (p *Proposer) gate() error {
	if p.opts.BelowFloor == nil {
		return nil
	}
	reason := p.opts.BelowFloor()
	if reason == "" {
		return nil
	}
	return fmt.Errorf("%w: %s", ErrBelowFloor, refusal.BelowFloor.Text(reason))
}

// onlyDeletes reports whether the operation whose effects begin at firstEffect stores nothing but
// the level, and the first policy of a new cluster.
func (tx *Tx) onlyDeletes(firstEffect int) bool {
	return !tx.op.flushes && !slices.ContainsFunc(tx.entry.effects[firstEffect:], func(e effect) bool {
		return !e.deleted && e.key != string(keyspace.Level) && e.key != string(keyspace.Policy)
	})
}
