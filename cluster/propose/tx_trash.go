package propose

// The collector deletes the nodes of dead collections (tx_collections.go), in steps that are short
// enough for other writes to wait for. Each step leaves trash that reaches the remaining nodes
// (I16). So if a read fails, the work on that record of trash is taken back.

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"time"

	"github.com/raftcask/raftcask/bitcask/engine"
	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/data/tree"
	"github.com/raftcask/raftcask/internal/sys/threshold"
	"github.com/raftcask/raftcask/internal/sys/wait"
)

// collectStep is about how many records one entry of the collector deletes. Other writes wait for
// that, about 2 ms.
const collectStep = 1_000

// damageWait is how long the collector leaves damaged trash to an intact leader. Afterwards it does
// without the damaged records, and the nodes that only these reach stay until FLUSHALL.
const damageWait = time.Minute

// CollectTrash deletes the nodes that no collection needs any more, until ctx ends. Only the leader
// does this. Its progress is in the log, so the next leader goes on from there.
func (p *Proposer) CollectTrash(ctx context.Context, pause time.Duration) {
	var failedAt time.Time // when a read first failed
	for wait.Tick(ctx, pause) {
		awaitsRepair := failedAt.IsZero() || time.Since(failedAt) < damageWait
		for from := []byte(keyspace.TrashPrefix); p.leads() && ctx.Err() == nil; {
			keys := p.findTrash(from)
			if len(keys) == 0 {
				break
			}
			p.prefetchSweep(ctx, 1, func(tx *Tx, _ int) { tx.collect(keys, false) })
			var unread []byte
			errs := p.Propose(ctx, 1, collectStep*64, func(tx *Tx, _ int) { unread = tx.collect(keys, awaitsRepair) })
			if errs != nil {
				break
			}
			if unread != nil { // pass over it until the next round
				from = append(unread, 0)
				failedAt = cmp.Or(failedAt, time.Now())
			}
		}
	}
}

func (p *Proposer) findTrash(from []byte) (keys [][]byte) {
	m, err := walkEngine(p.store, []byte(keyspace.TrashPrefix), from,
		func(_ []byte, it engine.Item) bool { return it.Kind == keyspace.Trash },
		func(key []byte, _ command.Meta) command.Step {
			keys = append(keys, bytes.Clone(key))
			return command.Step{Stop: len(keys) == collectStep/4}
		})
	if err != nil {
		return nil
	}
	m.Close()
	return keys
}

// collect works on records of trash until it has done a step. If the disk fails to read for one of
// them, collect returns a copy of its key.
func (tx *Tx) collect(keys [][]byte, awaitsRepair bool) (unread []byte) {
	left := threshold.Count(collectStep)
	for _, key := range keys {
		if left <= 0 || unread != nil {
			break
		}
		tx.Try(func() bool {
			store := &trash{tx: tx, awaitsRepair: awaitsRepair}
			left -= tree.Collect(store, key, left)
			if store.failed {
				unread = bytes.Clone(key)
			}
			return !store.failed
		})
	}
	return unread
}

// trash is the tree.Store of the collector. The keys come from package tree, so writing cannot
// fail.
type trash struct {
	tx *Tx
	// awaitsRepair makes a damaged record a failure. Otherwise that record counts as missing.
	awaitsRepair bool
	failed       bool
}

func (t *trash) Read(key []byte) []byte {
	value, err := t.tx.readRecord(key)
	countsAsMissing := !t.awaitsRepair && errors.Is(err, engine.ErrCorrupt)
	if err != nil && !countsAsMissing {
		t.failed = true
	}
	return value
}

func (t *trash) Write(key, value []byte, kind keyspace.Kind) { _ = t.tx.Write(key, value, 0, kind) }
func (t *trash) Delete(key []byte)                           { _ = t.tx.Delete(key) }
func (t *trash) Fail(err error)                              { panic(err) } // Collect never calls it
