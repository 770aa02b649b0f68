package fsm

import (
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/raftcask/raftcask/bitcask/engine"
)

// LogStore is raft's log in a store. It has a cache of its own. Do not add a raft.LogCache, which
// would still return the old entries after the engine has replaced its log.
type LogStore struct {
	store   *engine.Store
	cache   logCache
	holds   *holds
	configs configurations
	cut     bool // DeleteRange has cut off the end of the log, and nothing was stored since

	// The following must not change after raft has started.

	// OnFatal is called with an error after which the node must stop.
	OnFatal func(error)
	// OnCut is called when raft is wrong about what the log contains. raft v1.7.3 reads the log
	// only when it starts, and does not notice the following:
	//
	//   - Entries at the end of the log were deleted, and no new ones were stored
	//     (hashicorp/raft#697). raft would still count the deleted entries, and could win an
	//     election because of them.
	//   - The disk had room for only the first entries of a request. If a leader then continued
	//     with the next entries, raft would miss a configuration among the first ones.
	//   - A leader could not store a configuration. raft would still use it, and base the next
	//     change on it.
	//
	// OnCut must block raft's main goroutine, which calls it, until raft has been told to shut
	// down.
	OnCut func(reason error)
	// OnDiverged is called when a leader's log conflicts with committed entries of this log.
	// LogStore does not let raft replace these entries.
	OnDiverged func(*DivergedError)
	// CanLack reports whether the node can continue without a damaged entry. If not, the node
	// stops.
	CanLack func(index uint64, damage error) bool
}

// ErrOutdated means that a snapshot already covers the entries that raft wants to store.
var ErrOutdated = errors.New("fsm: a snapshot already covers these entries")

// exitGrace is how long GetLog waits before it returns a fatal error, which makes raft panic.
// Meanwhile the node can print a helpful message and exit, without a stack trace.
const exitGrace = 3 * time.Second

// NewLogStore returns the log of a store that was opened with Options.Replicated.
func NewLogStore(store *engine.Store) *LogStore {
	return &LogStore{store: store, holds: newHolds(),
		OnFatal: func(error) {}, OnCut: func(error) {}, OnDiverged: func(*DivergedError) {}, CanLack: func(uint64, error) bool { return false },
	}
}

// IsMonotonic tells raft that the log has no gaps. raft then clears the whole log after it has
// installed a snapshot.
func (l *LogStore) IsMonotonic() bool { return true }

// FirstIndex is 0 for an empty log.
func (l *LogStore) FirstIndex() (uint64, error) { return l.store.FirstIndex(), nil }

// LastIndex is 0 for an empty log.
func (l *LogStore) LastIndex() (uint64, error) { return l.store.LastIndex(), nil }

// logSnapshotEnd is the type of the placeholder that GetLog returns for the last entry of the
// snapshot. No store accepts an entry of this type, because it is above engine.MaxKind.
const logSnapshotEnd = raft.LogType(engine.MaxKind) + 1

// GetLog reads one entry. It returns raft.ErrLogNotFound if the log does not have the entry.
//
// If the last entry of the saved snapshot is no longer in the log, GetLog returns a placeholder
// with the entry's index and term. raft v1.7.3 remembers this term only while the log is empty. But
// it needs the term later too, if a leader got no answer and sends the first entries after the
// snapshot again.
func (l *LogStore) GetLog(index uint64, out *raft.Log) error {
	if log := l.cache.get(index, l.store.LogGeneration()); log != nil {
		*out = *log
		return nil
	}
	e, err := l.store.Entry(index)
	if errors.Is(err, engine.ErrNoEntry) {
		return l.snapshotEnd(index, out)
	}
	if errors.Is(err, engine.ErrCorrupt) && l.CanLack(index, err) {
		return err
	}
	if err != nil {
		l.stopIfFatal(err)
		if isFatal(err) {
			time.Sleep(exitGrace)
		}
		return err
	}
	*out = raft.Log{Index: e.Index, Term: e.Term, Type: raft.LogType(e.Kind), Data: e.Data, Extensions: e.Ext}
	return nil
}

// snapshotEnd returns the placeholder for the last entry of the snapshot. It returns none for entry
// 1, because a leader would send that placeholder instead of the snapshot. For a later entry, the
// leader first looks up the previous one, does not find it, and sends the snapshot.
func (l *LogStore) snapshotEnd(index uint64, out *raft.Log) error {
	saved := l.saved()
	if index == 1 || saved == nil || saved.Index != index {
		return raft.ErrLogNotFound
	}
	*out = raft.Log{Index: index, Term: saved.Term, Type: logSnapshotEnd}
	return nil
}

// StoreLog stores one entry.
func (l *LogStore) StoreLog(log *raft.Log) error { return l.StoreLogs([]*raft.Log{log}) }

// StoreLogs makes entries durable: one write, one sync.
func (l *LogStore) StoreLogs(logs []*raft.Log) error { return l.storeBy(l.store.Append, logs) }

// WriteLogs is StoreLogs without the sync. Until a later Sync has returned, the entries are not
// durable, and must not be applied.
func (l *LogStore) WriteLogs(logs []*raft.Log) error { return l.storeBy(l.store.AppendUnsynced, logs) }

// Sync makes durable what was written before the call.
func (l *LogStore) Sync() error {
	if err := l.store.Sync(); err != nil {
		return l.failed(fmt.Errorf("sync the log: %w", err))
	}
	return nil
}

func (l *LogStore) storeBy(appendTo func([]engine.Entry) error, logs []*raft.Log) error {
	if len(logs) == 0 {
		return nil
	}
	_, _, received := splitExtension(logs[0].Extensions) // what this node proposes has no digest yet
	err := l.storeLogs(appendTo, logs)
	if err != nil {
		left := l.store.LastIndex() >= logs[0].Index
		membership := !received && logs[0].Type == raft.LogConfiguration
		if l.cut || left || membership {
			l.OnCut(err)
		}
	}
	l.cut = false
	return err
}

func (l *LogStore) storeLogs(appendTo func([]engine.Entry) error, logs []*raft.Log) error {
	// If a request begins with entry 1 and the log is empty, raft does not notice that a snapshot
	// already covers these entries.
	if applied, _ := l.store.Applied(); logs[0].Index <= applied && l.store.FirstIndex() == 0 {
		return fmt.Errorf("store log %d: %w", logs[0].Index, ErrOutdated)
	}
	// A failed StoreLogs may have left its first entries in the log, without raft's knowledge.
	if first := logs[0].Index; l.store.LastIndex() >= first {
		if err := l.store.TruncateAfter(first - 1); err != nil {
			return l.failed(fmt.Errorf("store log %d: drop what a failed attempt left: %w", first, err))
		}
	}
	l.addDigests(logs)
	l.configs.note(logs, l.store.FirstIndex())
	entries := make([]engine.Entry, len(logs))
	for i, log := range logs {
		entries[i] = engine.Entry{Index: log.Index, Term: log.Term, Kind: engine.Kind(log.Type), Data: log.Data, Ext: log.Extensions}
	}
	if err := appendTo(entries); err != nil {
		return l.failed(fmt.Errorf("store logs %d to %d: %w", logs[0].Index, logs[len(logs)-1].Index, err))
	}
	l.cache.put(logs, l.store.LogGeneration())
	return nil
}

// DeleteRange drops uncommitted entries from the end of the log, which a leader's entries will
// replace. For old entries, see Compact.
func (l *LogStore) DeleteRange(first, last uint64) error {
	if applied, _ := l.store.Applied(); first <= applied {
		return l.differs(first)
	}
	if err := l.store.TruncateAfter(first - 1); err != nil {
		return l.failed(fmt.Errorf("delete logs %d to %d: %w", first, last, err))
	}
	l.cut = true
	return nil
}

// minTrailing is how many entries Compact keeps even if they are huge, so that a follower that is
// only a little behind needs no snapshot.
const minTrailing = 64

// Compact drops entries that the saved snapshot covers, up to the index upTo at most. It keeps
// about the last keepBytes of the log, for followers that were away for a while.
func (l *LogStore) Compact(upTo uint64, keepBytes int64) {
	stats, saved := l.store.Stats(), l.saved()
	if saved == nil || stats.LogEntries == 0 {
		return
	}
	size := max(stats.LogBytes/int64(stats.LogEntries), 1)
	keep := max(uint64(keepBytes/size), min(minTrailing, stats.LogEntries/2))
	if last := l.store.LastIndex(); last > keep {
		l.forget(min(upTo, saved.Index, last-keep))
	}
}

// forget drops the entries up to the index last, except those that a receiver of a snapshot needs
// next.
func (l *LogStore) forget(last uint64) {
	l.store.ForgetBefore(l.holds.limit(last, l.store.Stats().LogBytes) + 1)
}

// Holds reports whether this node has a given committed entry, in the log or already applied. If
// so, a snapshot that ends with this entry contains nothing new.
func (l *LogStore) Holds(index, term uint64) bool {
	held, err := l.find(index, term)
	return held && err == nil
}

// find is Holds, but returns an error if it cannot tell, because the entry cannot be read.
func (l *LogStore) find(index, term uint64) (held bool, err error) {
	applied, _ := l.store.Applied()
	if index > max(applied, l.store.LastIndex()) {
		return false, nil
	}
	var log raft.Log
	err = l.GetLog(index, &log)
	if err != nil && index <= applied {
		start := startOf(l.terms(index), index)
		return start.Term == 0 || start.Term == term, nil
	}
	return err == nil && log.Term == term, err
}

// SkipSnapshot removes from a request the entries that the saved snapshot covers. Leaders send such
// old entries to a follower whose disk is full. If the follower's log no longer has the entry
// before them, raft v1.7.3 refuses the request, or stores old entries after the snapshot. After a
// refusal, the leader may have to send a snapshot, which contains nothing new for this node.
//
// The leader counts the removed entries as acknowledged, so they must be the same as in this node's
// log. This is certain if the leader has the last entry of the snapshot, because it has committed
// that entry or sends it in this request.
//
// Otherwise SkipSnapshot accepts only entries from terms before the leader's own. This is safe,
// because a leader commits nothing by counting acknowledgements of such entries. But after a
// restart, it needs them before it can commit anything.
func (l *LogStore) SkipSnapshot(req *raft.AppendEntriesRequest) error {
	first := l.store.FirstIndex()
	afterFirst := first != 0 && req.PrevLogEntry >= first
	if len(req.Entries) == 0 || first == 1 || afterFirst {
		return nil
	}
	end := l.saved()
	if end == nil || req.PrevLogEntry >= end.Index {
		return nil
	}
	skipped := min(end.Index-req.PrevLogEntry, uint64(len(req.Entries)))
	last := req.Entries[skipped-1]
	if own := l.Point(last.Index).Term; own != 0 && own != last.Term {
		return &DivergedError{last.Index, own}
	}
	sendsEnd := last.Index == end.Index && last.Term == end.Term
	hasEnd := sendsEnd || req.LeaderCommitIndex >= end.Index
	if !hasEnd && (last.Index == end.Index || last.Term >= req.Term) {
		return fmt.Errorf("fsm: the leader sends entries from %d on, but has not committed entry %d, the last one of this node's snapshot", req.Entries[0].Index, end.Index)
	}
	req.Entries = req.Entries[skipped:]
	req.PrevLogEntry, req.PrevLogTerm = end.Index, end.Term
	return nil
}

// makeWay prepares the log for a snapshot that ends with the given entry. If the log has that
// entry, makeWay refuses the snapshot, because later entries may have been acknowledged and must
// stay. Otherwise it drops the end of the log, which conflicts with the leader's.
func (l *LogStore) makeWay(index, term uint64) error {
	held, err := l.find(index, term)
	applied, _ := l.store.Applied()
	switch {
	case held:
		return fmt.Errorf("a snapshot up to entry %d brings nothing: the log holds that entry", index)
	case err != nil: // the log may hold the entry
		return fmt.Errorf("a snapshot up to entry %d: %w", index, err)
	case index <= applied:
		return l.differs(index)
	case l.store.LastIndex() <= max(applied, index-1):
		return nil
	}
	if err := l.store.TruncateAfter(max(applied, index-1)); err != nil {
		return l.failed(fmt.Errorf("make way for a snapshot up to entry %d: %w", index, err))
	}
	err = fmt.Errorf("the end of the log was removed to make way for a snapshot up to entry %d (hashicorp/raft#697)", index)
	l.OnCut(err)
	return err
}

func (l *LogStore) failed(err error) error {
	l.stopIfFatal(err)
	return err
}

func (l *LogStore) stopIfFatal(err error) {
	if isFatal(err) {
		l.OnFatal(err)
	}
}

// isFatal reports whether the disk can no longer be trusted after err.
func isFatal(err error) bool {
	return errors.Is(err, engine.ErrPoisoned) || errors.Is(err, engine.ErrCorrupt)
}

const (
	cacheEntries = 4096 // more than a follower is behind in normal operation
	// cacheBytes holds 32 full entries, twice as many as one request to a follower. GetLog reads
	// older ones from the segment. Under load this cache is most of the heap, and the garbage
	// collector doubles it.
	cacheBytes = 16 << 20
)

// logCache keeps the newest entries. A leader sends them to its followers, and a follower applies
// them.
type logCache struct {
	mu         sync.RWMutex
	generation uint64
	low, high  uint64 // low is the first index in the cache, high the one after the last
	bytes      int
	slots      [cacheEntries]*raft.Log
}

func (c *logCache) get(index, generation uint64) *raft.Log {
	c.mu.RLock()
	defer c.mu.RUnlock()
	if generation != c.generation || index < c.low || index >= c.high {
		return nil
	}
	return c.slots[index%cacheEntries]
}

func (c *logCache) put(logs []*raft.Log, generation uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if generation != c.generation || logs[0].Index != c.high {
		clear(c.slots[:])
		c.generation, c.low, c.high, c.bytes = generation, logs[0].Index, logs[0].Index, 0
	}
	for _, log := range logs {
		for c.high-c.low >= cacheEntries || (c.high > c.low && c.bytes+logBytes(log) > cacheBytes) {
			c.dropOldest()
		}
		c.slots[log.Index%cacheEntries] = log
		c.bytes += logBytes(log)
		c.high = log.Index + 1
	}
}

func logBytes(log *raft.Log) int { return len(log.Data) + len(log.Extensions) }

func (c *logCache) dropOldest() {
	slot := &c.slots[c.low%cacheEntries]
	c.bytes -= logBytes(*slot)
	*slot = nil
	c.low++
}
