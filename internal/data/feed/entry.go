package feed

import (
	"slices"
	"sync"
	"unsafe"

	"github.com/raftcask/raftcask/internal/data/keyspace"
)

// Op is what a change does.
type Op uint8

// The operations.
const (
	Set        Op = iota
	Delete        // by a command
	Expire        // because the key's time was over
	Flush         // all keys are deleted; only events have it
	Attributes    // the flags or the lease of a key change; only events have it
)

// Change is one record of an entry.
type Change struct {
	Op         Op
	Kind       uint8 // of the record; 0 for a string
	Key, Value []byte
	ExpireAt   int64
}

// Entry is an applied entry. All readers share it, so nobody may modify it. An entry that is void,
// or no command, has only an index and a term.
type Entry struct {
	Index, Term uint64
	Time        int64     // of the leader, in ms
	Flush       bool      // the entry begins by deleting all keys
	Flushed     Databases // the entry begins by deleting all keys of these
	Changes     []Change  // in order, including those of hidden keys
	Data        []byte    // the encoded batch, which the changes alias
	Ext         []byte    // the proposer's extension

	once        sync.Once
	overwritten []bool
}

// Databases is a set of databases, with one bit for each.
type Databases uint16

// Add puts a record of the entry into it. Callers add the records in order.
func (e *Entry) Add(c Change) {
	if scope, marker := keyspace.ScopeOfMarker(c.Key); marker && c.Op == Set && scope < keyspace.Databases {
		e.Flushed |= 1 << scope
	}
	e.Changes = append(e.Changes, c)
}

// DropStale is for an entry that only removes keys which a flush has deleted before. It drops their
// changes, because readers have heard of the flush.
func (e *Entry) DropStale() {
	e.Changes = slices.DeleteFunc(e.Changes, func(c Change) bool {
		_, _, ofClient := keyspace.SplitDatabase(c.Key)
		return ofClient
	})
}

// Overwritten reports whether a later change of the entry has the same key as Changes[i].
func (e *Entry) Overwritten(i int) bool {
	if i == len(e.Changes)-1 {
		return false
	}
	e.once.Do(func() {
		e.overwritten = make([]bool, len(e.Changes))
		last := make(map[string]int, len(e.Changes))
		for i := range e.Changes {
			key := e.Changes[i].Key
			if before, seen := last[string(key)]; seen {
				e.overwritten[before] = true
			}
			last[unsafe.String(unsafe.SliceData(key), len(key))] = i
		}
	})
	return e.overwritten[i]
}

// size returns about how much memory the entry takes.
func (e *Entry) size() int {
	return int(unsafe.Sizeof(*e)) + len(e.Data) + len(e.Ext) + len(e.Changes)*int(unsafe.Sizeof(Change{}))
}

// Entry returns an entry whose index is at most Applied.
func (f *Feed) Entry(index uint64) (*Entry, error) {
	if e := f.cache.get(index); e != nil {
		return e, nil
	}
	e, err := f.log.Entry(index)
	if err != nil {
		if oldest := f.log.Oldest(); index <= oldest {
			return nil, &TooOldError{oldest}
		}
		return nil, err
	}
	if index+cacheEntries > f.log.Applied() { // a reader of old entries must not push out the new ones
		f.cache.put(e)
	}
	return e, nil
}

const (
	cacheEntries = 1024
	cacheBytes   = 16 << 20
)

// cache has the newest entries, so that each is decoded once. An applied entry never changes, so
// the cache is never wrong.
type cache struct {
	mu    sync.RWMutex
	bytes int
	slots [cacheEntries]*Entry
}

func (c *cache) get(index uint64) *Entry {
	c.mu.RLock()
	defer c.mu.RUnlock()
	if e := c.slots[index%cacheEntries]; e != nil && e.Index == index {
		return e
	}
	return nil
}

// put adds an entry, however large, and drops the oldest ones to make room.
func (c *cache) put(e *Entry) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for i := uint64(0); i == 0 || i < cacheEntries && c.bytes+e.size() > cacheBytes; i++ {
		if slot := &c.slots[(e.Index+i)%cacheEntries]; *slot != nil {
			c.bytes -= (*slot).size()
			*slot = nil
		}
	}
	c.slots[e.Index%cacheEntries] = e
	c.bytes += e.size()
}

func (c *cache) clear() {
	c.mu.Lock()
	defer c.mu.Unlock()
	clear(c.slots[:])
	c.bytes = 0
}
