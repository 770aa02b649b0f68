package propose

// A key that was created and deleted again has left a trace only in the log. So if lastWrites
// cannot rule that out for a watched key, the leader searches the log. Without the search, a change
// of leader would abort every open transaction on a missing key, and RQ would record finished jobs
// as failed.

import (
	"maps"
	"slices"

	"github.com/raftcask/raftcask/internal/data/feed"
)

const (
	// maxSearchedEntries and maxSearchedBytes limit a search, for which other long commands wait.
	maxSearchedEntries = 250_000
	maxSearchedBytes   = 256 << 20
	// stepsPerEntry is the work of reading an entry, which may come from the disk.
	stepsPerEntry = stepsPerLook
)

// FindWrite counts its work, so a long search is taken back and runs beside the proposer. There
// WrittenSince has frozen the keys, and the engine has all earlier writes to them.
func (l *leading) FindWrite(since map[string]uint64) bool {
	tx := (*Tx)(l)
	for key, index := range since {
		if tx.overlay.pendingSince([]byte(key), index) {
			return true
		}
	}
	after, end := slices.Min(slices.Collect(maps.Values(since))), tx.Index()
	if tx.logEntry == nil || end > after+maxSearchedEntries {
		return true
	}
	for bytes := 0; after < end; after++ {
		e, err := tx.logEntry(after + 1)
		if err != nil || writesAny(e, since) {
			return true
		}
		bytes += len(e.Data)
		if bytes > maxSearchedBytes {
			return true
		}
		tx.step(stepsPerEntry + len(e.Changes)/stepsPerEntry + len(e.Data)/stepBytes)
	}
	return false
}

// writesAny reports whether an entry may have written to a key after the index that it maps to.
// Tx.Clear drops the earlier effects of its transaction, so it may hide any write. Tx.Flush hides
// none.
func writesAny(e *feed.Entry, since map[string]uint64) bool {
	return e.Flush || slices.ContainsFunc(e.Changes, func(c feed.Change) bool {
		index, watched := since[string(c.Key)]
		return watched && e.Index > index
	})
}
