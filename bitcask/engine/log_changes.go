package engine

import (
	"fmt"

	"github.com/raftcask/raftcask/bitcask/internal/disk"
)

// Change is one record of a log entry. Key and Value alias the entry's data.
type Change struct {
	Key, Value []byte
	ExpireAt   int64
	Kind       uint8 // of the record; 0 for a plain value
	Cleared    bool  // the record removes every key, and has no key itself
	Deleted    bool
	Expired    bool // the record is from Batch.Expire; Deleted is true too
}

// Changes calls fn for each record of an entry, in order, and returns the leader's time in ms since
// 1970. If the entry holds no batch, or one that is not valid in its term, valid is false.
func (e *Entry) Changes(fn func(Change)) (leaderTime int64, valid bool, err error) {
	if e.Kind != KindData {
		return 0, false, nil
	}
	if term, ok := BatchTerm(e.Data); ok && term != 0 && term != e.Term {
		return 0, false, nil
	}
	err = disk.EachRecord(e.Data, func(_ int, r disk.Record) {
		deleted := r.Flags&disk.FlagDelete != 0
		fn(Change{
			Key: r.Key, Value: r.Value, ExpireAt: r.ExpireAt, Kind: uint8(r.Flags >> 4),
			Cleared: r.Flags&disk.FlagClear != 0, Deleted: deleted, Expired: deleted && r.Flags&disk.FlagExpiry != 0,
		})
	})
	if err != nil {
		return 0, false, fmt.Errorf("%w: entry %d: %w", ErrCorrupt, e.Index, err)
	}
	return disk.LeaderTime(e.Data), true, nil
}

// DeleteExpired is Delete for a key whose time is over. Only readers of the log see the difference.
func (b *Batch) DeleteExpired(key []byte) error {
	if err := checkKey(key); err != nil {
		return err
	}
	b.add(disk.FlagDelete|disk.FlagExpiry, key, nil, 0)
	return nil
}
