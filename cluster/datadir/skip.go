package datadir

// This file chooses the log index at which a restored or recovered cluster begins.
//
// Clients get the index of an entry as a revision (GETREV), and locks derive their fencing tokens
// from it. So the new cluster must begin above every index of the old one, and of any cluster that
// was restored before it. The data tells nothing about those, but the clock does: if each new
// cluster begins at an index that rises with time, faster than any log grows, it is above them all.

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"strconv"
	"time"

	"github.com/raftcask/raftcask/bitcask"
	"github.com/raftcask/raftcask/internal/data/keyspace"
)

const (
	// skipped is more entries than a cluster can have lost.
	skipped = keyspace.SkippedIndexes
	// indexesPerMilli exceeds the lasting rate of any log, in which concurrent writes share entries.
	// Until 2056, indexes have at most 14 digits, which Lua's tostring and cjson print exactly.
	indexesPerMilli = 100
	// indexEpochMillis is the beginning of 2025.
	indexEpochMillis = 1_735_689_600_000
	// untimedEntries is how far a log may get ahead of its time by entries that carry none, such as
	// those of elections. The clock makes up for them within 0.1 s.
	untimedEntries = 100 * indexesPerMilli
)

// skipIndexes drops the old cluster's log, and moves to the first index of the new one. If that
// index follows the clock, it logs the time first. Otherwise, until its first write, the new cluster
// would seem to be ahead of the clock to the next recovery or restore.
func (o *offline) skipIndexes() error {
	correction, err := o.clockCorrection()
	if err != nil {
		return err
	}
	now := time.Now()
	last, term := o.store.Applied()
	first, followsClock := firstIndex(last, o.store.LoggedTime()+correction, now)
	if followsClock && !o.onlyRead {
		var batch bitcask.Batch
		batch.Reset(term, now.UnixMilli()-correction)
		if err := o.commit(&batch); err != nil {
			return fmt.Errorf("log the time: %w", err)
		}
		last++
	}
	o.store.ForgetBefore(last + 1)
	return o.store.SkipTo(first)
}

// clockCorrection returns how far the time of day is ahead of the times in the log, in ms.
func (o *offline) clockCorrection() (int64, error) {
	value, err := o.store.Get(keyspace.Clock)
	if err != nil && !errors.Is(err, bitcask.ErrNotFound) {
		return 0, fmt.Errorf("read the correction of the cluster's clock: %w", err)
	}
	millis, _ := strconv.ParseInt(string(value), 10, 64) // 0 if there is none
	return millis, nil
}

// firstIndex returns the index for a new cluster whose data ends at an index and a time.
//
// The clock is of no use if it is behind the data, or if the old cluster was ahead of the clock.
// The index then exceeds those of the old cluster, and differs from those of another restore.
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
