package fsm

import (
	"errors"
	"fmt"
	"slices"
	"sync"

	"github.com/hashicorp/raft"
)

// configurations remembers where StoreLogs has put configurations. So a search, as for each
// snapshot, reads no other entry that this process has stored. The zero value knows nothing.
type configurations struct {
	mu   sync.Mutex
	from uint64 // all entries from this index on have been noted; 0 if there is none
	// indexes is ascending. It may name entries that were replaced, or whose write has failed.
	indexes []uint64
}

// note must be called before logs are appended, when the log has no entry at their indexes. first is
// the first index of the log.
func (c *configurations) note(logs []*raft.Log, first uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	next := logs[0].Index
	if c.from == 0 || next < c.from {
		c.from = next
	}
	c.indexes = slices.DeleteFunc(c.indexes, func(index uint64) bool { return index < first || index >= next })
	for _, log := range logs {
		if log.Type == raft.LogConfiguration {
			c.indexes = append(c.indexes, log.Index)
		}
	}
}

// candidate returns the highest index up to upTo whose entry may be a configuration, or 0.
func (c *configurations) candidate(upTo uint64) uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.from == 0 || upTo < c.from {
		return upTo
	}
	for _, index := range slices.Backward(c.indexes) {
		if index <= upTo {
			return index
		}
	}
	return c.from - 1
}

// LastConfiguration returns the newest configuration in the log up to the index upTo, even if it is
// not committed. It also returns the index of the configuration, or 0 if there is none.
func (l *LogStore) LastConfiguration(upTo uint64) (conf raft.Configuration, index uint64, err error) {
	var entry raft.Log
	from := max(l.store.FirstIndex(), 1)
	if saved := l.saved(); saved != nil && saved.Index <= upTo {
		from = max(from, saved.Index+1) // for earlier entries, the snapshot has the configuration
	}
	for i := l.configs.candidate(min(upTo, l.store.LastIndex())); i >= from; i = l.configs.candidate(i - 1) {
		if err := l.GetLog(i, &entry); errors.Is(err, raft.ErrLogNotFound) {
			break // the log was compacted meanwhile
		} else if err != nil {
			return conf, 0, fmt.Errorf("read entry %d: %w", i, err)
		}
		if entry.Type == raft.LogConfiguration {
			conf, err = DecodeConfiguration(entry.Data)
			return conf, i, err
		}
	}
	if saved := l.saved(); saved != nil && saved.ConfigurationIndex <= upTo {
		return saved.Configuration, saved.ConfigurationIndex, nil
	}
	return conf, 0, nil
}
