// Package skip moves a log that goes on with older data to indexes that nobody has seen.
//
// Clients get the index of an entry as a revision (GETREV), as an index of Consul and as the cursor
// of a watch. Locks derive their fencing tokens from it. So after a restore, the log must go on
// above every index of the lost history, and of any history that was restored before. The data
// tells nothing about those, but the clock does: if each history begins at an index that rises with
// time, faster than any log grows, it is above them all.
//
// A Plan chooses that index. "raftcask restore" and "raftcask recover" skip to it while no node
// runs. A cluster that comes back from snapshots of its volumes agrees on it with an entry
// (entry.go).
package skip

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"time"

	"github.com/raftcask/raftcask/bitcask/engine"
	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/data/mvcc"
)

const (
	// skipped is more entries than a cluster can have lost.
	skipped = keyspace.SkippedIndexes
	// indexesPerMilli exceeds the lasting rate of any log, in which concurrent writes share
	// entries, and that of etcd's revisions. Until 2056, indexes have at most 14 digits, which
	// Lua's tostring and cjson print exactly.
	indexesPerMilli = 100
	// indexEpochMillis is the beginning of 2025.
	indexEpochMillis = 1_735_689_600_000
	// untimedEntries is how far a log may get ahead of its time by entries that carry none, such as
	// those of elections. The clock makes up for them within 0.1 s.
	untimedEntries = 100 * indexesPerMilli
)

// Plan says where a log goes on.
type Plan struct {
	// Index is the last one that is skipped.
	Index uint64
	// FollowsClock is false if the clock was of no use. Millis is its reading, as a time of the
	// log.
	FollowsClock bool
	Millis       int64
	// EtcdState is the record with which etcd's revision skips too. It is nil if the data has none.
	EtcdState []byte
}

// NewPlan plans the skip of a store whose log will end at the index last.
func NewPlan(store *engine.Store, last uint64, now time.Time) (p Plan, err error) {
	value, err := getIfPresent(store, keyspace.Clock)
	if err != nil {
		return p, fmt.Errorf("read the correction of the cluster's clock: %w", err)
	}
	correction, _ := strconv.ParseInt(string(value), 10, 64) // 0 if there is none
	p.Millis = now.UnixMilli() - correction
	p.Index, p.FollowsClock = firstIndex(last, store.LoggedTime()+correction, now)
	if p.EtcdState, err = raisedEtcdState(store, p.Index); err != nil {
		return p, fmt.Errorf("raise the revision of etcd's keys: %w", err)
	}
	return p, nil
}

// Batch returns the last write before the skip. After it, every watcher of etcd's keys must list
// them again.
func (p Plan) Batch(term uint64, millis int64) (*engine.Batch, error) {
	batch := new(engine.Batch)
	batch.Reset(term, millis)
	if p.EtcdState == nil {
		return batch, nil
	}
	return batch, batch.Put(keyspace.EtcdState, p.EtcdState, 0)
}

// firstIndex returns the index for a history that goes on after an index and a time.
//
// The clock is of no use if it is behind the data, or if the old history was ahead of the clock.
// The index then exceeds those of the old history, and differs from those of another restore.
func firstIndex(last uint64, lastMillis int64, now time.Time) (first uint64, followsClock bool) {
	clockIsBehind := now.UnixMilli() < max(lastMillis, indexEpochMillis)
	clusterWasAhead := last > indexAt(lastMillis)+untimedEntries
	if clockIsBehind || clusterWasAhead {
		return last + skipped + rand.Uint64N(skipped), false
	}
	return max(indexAt(now.UnixMilli()), last+1), true
}

func indexAt(millis int64) uint64 {
	return skipped + indexesPerMilli*uint64(max(millis-indexEpochMillis, 0))
}

func raisedEtcdState(store *engine.Store, index uint64) ([]byte, error) {
	level, err := getIfPresent(store, keyspace.Level)
	if err != nil || level == nil { // at level 0, the key may be a client's
		return nil, err
	}
	state, err := getIfPresent(store, keyspace.EtcdState)
	if err != nil || state == nil {
		return nil, err
	}
	return mvcc.Restored(state, index)
}

func getIfPresent(store *engine.Store, key []byte) ([]byte, error) {
	value, err := store.Get(key)
	if errors.Is(err, engine.ErrNotFound) {
		return nil, nil
	}
	return value, err
}
