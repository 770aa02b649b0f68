package datadir

// This file chooses the log index at which a restored or recovered cluster begins.
//
// Clients get the index of an entry as a revision (GETREV), and locks derive their fencing tokens
// from it. So the new cluster must begin above every index of the old one, and of any cluster that
// was restored before it. The data tells nothing about those, but the clock does: if each new
// cluster begins at an index that rises with time, faster than any log grows, it is above them all.

import (
	"math/rand/v2"
	"time"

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
)

// firstIndex returns the index for a new cluster whose data ends at an index and a time.
//
// The clock is of no use if it is behind the data, or if the old cluster was ahead of the clock.
// The index then exceeds those of the old cluster, and differs from those of another restore.
func firstIndex(last uint64, lastMillis int64, now time.Time) uint64 {
	clockIsBehind := now.UnixMilli() <= max(lastMillis, indexEpochMillis)
	clusterWasAhead := last > indexAt(lastMillis)
	if clockIsBehind || clusterWasAhead {
		return last + skipped + rand.Uint64N(skipped)
	}
	return indexAt(now.UnixMilli())
}

func indexAt(millis int64) uint64 {
	return skipped + indexesPerMilli*uint64(max(millis-indexEpochMillis, 0))
}
