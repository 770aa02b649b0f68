package propose

// Nothing is evaluated while the last entry of a long command is stored and applied. So that entry
// should be small, and the leaves of new collections go ahead of it.
//
// Each entry with such leaves also has a record of trash that reaches them, and the last entry
// deletes these records. They are frozen, so the collector leaves them alone. If the command fails,
// or its leader dies, they are ordinary trash. So I16 holds at every entry.
//
// Only new trees qualify. After a failure, an old tree would use the numbers of the leaves again.

import (
	"context"
	"fmt"
	"slices"

	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/data/tree"
	"github.com/raftcask/raftcask/internal/sys/threshold"
)

const (
	// stageBytes is the size of an entry with leaves. Other writes wait for one at most.
	stageBytes = 256 << 10
	// A tree whose leaves have fewer bytes than leastStagedBytes is not worth an entry.
	leastStagedBytes = 64 << 10
)

// stage replicates the leaves of new trees, and leaves the rest of the effects in l.entry.
func (p *Proposer) stage(ctx context.Context, l *long, oldTrees map[tree.ID]bool) error {
	trees := takeLeaves(l.entry, oldTrees)
	if l.entry.bytes() > mostEntryBytes {
		return fmt.Errorf("%w: the command changes more than %d bytes besides its new collections", ErrLimit, mostEntryBytes)
	}
	var releases []effect
	for _, leaves := range trees {
		for len(leaves) > 0 {
			n, size := 0, 0
			for ; n < len(leaves) && size < threshold.Bytes(stageBytes); n++ {
				size += leaves[n].bytes()
			}
			holder, err := p.stageLeaves(ctx, l, leaves[:n], size)
			if err != nil {
				return err
			}
			releases = append(releases, effect{key: holder, deleted: true})
			leaves = leaves[n:]
		}
	}
	// The deletions come first, because the command's own trash may have the same keys.
	l.entry.effects = slices.Insert(l.entry.effects, 0, releases...)
	return nil
}

// takeLeaves removes the effects that may go ahead from an entry, and returns them by their trees.
func takeLeaves(e *entry, oldTrees map[tree.ID]bool) map[tree.ID][]effect {
	if e.clears || e.size < threshold.Bytes(leastStagedBytes) { // a Clear would delete them
		return nil
	}
	newLeaf := func(ef *effect) (tree.ID, bool) {
		id, ok := tree.IDOfLeaf(ef.key, ef.value)
		return id, ok && ef.kind == keyspace.Node && !oldTrees[id]
	}
	sizes := map[tree.ID]int{}
	for i := range e.effects {
		if id, ok := newLeaf(&e.effects[i]); ok {
			sizes[id] += e.effects[i].bytes()
		}
	}
	trees := map[tree.ID][]effect{}
	e.effects = slices.DeleteFunc(e.effects, func(ef effect) bool {
		id, ok := newLeaf(&ef)
		goesAhead := ok && sizes[id] >= threshold.Bytes(leastStagedBytes)
		if goesAhead {
			trees[id] = append(trees[id], ef)
			e.size -= ef.bytes()
		}
		return goesAhead
	})
	return trees
}

// stageLeaves replicates leaves of one tree, and returns the key of the trash that reaches them.
func (p *Proposer) stageLeaves(ctx context.Context, l *long, leaves []effect, size int) (holder string, err error) {
	var trash tree.Holder
	for i := range leaves {
		trash.Add(leaves[i].key, leaves[i].value)
	}
	key, value := trash.Record()
	l.freeze(key)
	if l.failed() != nil {
		return "", l.failed()
	}
	errs := p.Propose(ctx, 1, int64(size), func(tx *Tx, _ int) {
		for _, leaf := range leaves {
			tx.set(leaf)
		}
		tx.set(effect{key: keyString(key), value: value, kind: keyspace.Trash})
		tx.NoteGrowth()
		tx.op.staged = true
	})
	switch {
	case errs == nil:
		return keyString(key), nil
	case Definite(errs[0]):
		return "", errs[0]
	}
	return "", errDeposed // whatever becomes of the leaves, the command is not applied
}
