package engine

import (
	"math"
	"sync/atomic"
	"time"

	"github.com/raftcask/raftcask/bitcask/internal/disk"
)

// Stats describes a store at one moment.
type Stats struct {
	Keys           int   // including expired ones that are not yet removed
	Expiring       int   // keys with a time to live
	Segments       int   // live segments
	DiskBytes      int64 // not counting hints and preallocated space
	LiveBytes      int64 // size of the records that the keydir points to
	DeadBytes      int64 // bytes that merges can reclaim
	TombstoneBytes int64 // size of the deletes that must be kept for now
	PinnedBytes    int64 // size of segments that only saved checkpoints keep
	KeydirBytes    int64 // memory of the keydir, which is outside the garbage-collected heap
	OrderBytes     int64 // memory for the order of the keys; 0 until they are sorted
	LogBytes       int64 // size of the entries that are still needed as log
	LogEntries     uint64
	LogFirst       uint64 // first entry that is still needed as log, 0 if there is none
	Pending        int    // number of entries that are appended but not committed
	Merges         uint64
	MergedBytes    int64 // bytes written by merges
	Syncs          SyncHistogram
	DiskFull       bool
	ScrubPasses    uint64   // since Open
	ScrubbedBytes  int64    // likewise
	Damage         []Damage // damage that is known now, found by merges, the scrub or a failed read; damaged segments are kept and not merged
	DiskWaits      DiskWaits
}

// SyncBuckets are the upper bounds of the buckets in a SyncHistogram, in seconds.
var SyncBuckets = [...]float64{0.0001, 0.00025, 0.0005, 0.001, 0.0025, 0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 1, 10}

// SyncHistogram counts how long syncs of the log took.
type SyncHistogram struct {
	Count   uint64
	Seconds float64
	Buckets [len(SyncBuckets)]uint64 // not cumulative; slower syncs are only in Count
}

type syncStats struct {
	count   atomic.Uint64
	nanos   atomic.Int64
	last    atomic.Int64 // ns
	buckets [len(SyncBuckets)]atomic.Uint64
}

func (h *syncStats) observe(d time.Duration) {
	h.count.Add(1)
	h.last.Store(int64(d))
	h.nanos.Add(int64(d))
	for i, bound := range SyncBuckets {
		if d.Seconds() <= bound {
			h.buckets[i].Add(1)
			return
		}
	}
}

func (h *syncStats) snapshot() SyncHistogram {
	out := SyncHistogram{Count: h.count.Load(), Seconds: math.Max(0, time.Duration(h.nanos.Load()).Seconds())}
	for i := range h.buckets {
		out.Buckets[i] = h.buckets[i].Load()
	}
	return out
}

// Stats returns figures about the store. It waits for the disk only beside an Update.
func (s *Store) Stats() Stats {
	_ = s.awaitEarlierWrites() // the Update that needs them gets the error
	st := Stats{
		Syncs: s.syncer.times.snapshot(), Merges: s.merges.count.Load(), MergedBytes: s.merges.writtenBytes.Load(),
		DiskFull: s.health.full.Load(), ScrubPasses: s.scrubber.passes.Load(), ScrubbedBytes: s.scrubber.readBytes.Load(),
	}
	st.DiskWaits.Waiting, st.DiskWaits.Count, st.DiskWaits.Time = s.visible.cache.Waits()
	s.committer.queue.Lock()
	st.Pending = len(s.committer.pending)
	s.committer.queue.Unlock()
	s.files.pins.Lock()
	pinned := s.files.pinned
	s.files.pins.Unlock()
	for id, seg := range pinned {
		if s.visible.liveSegments()[id] == nil {
			st.PinnedBytes += seg.Size.Load()
			st.Damage = append(st.Damage, seg.foundDamage()...)
		}
	}
	s.visible.RLock()
	for _, seg := range disk.ByID(s.visible.segments) {
		st.Segments++
		st.Damage = append(st.Damage, seg.foundDamage()...)
		st.DiskBytes += seg.Size.Load()
		st.LiveBytes += seg.liveBytes.Load()
		st.TombstoneBytes += seg.tombstoneBytes.Load()
		st.DeadBytes += seg.deadBytes()
	}
	if keys := s.visible.keys; s.visible.segments != nil {
		all := s.visible.countsLocked()
		st.Keys, st.Expiring, st.KeydirBytes = all.Keys, all.Expiring, keys.Bytes()
	}
	if o := s.visible.orders; o.isComplete() {
		st.OrderBytes = o.keys.Bytes() + o.queues.Bytes() + o.expiries.Bytes() + o.timers.Bytes()
	}
	s.visible.RUnlock()
	st.LogBytes, st.LogEntries, st.LogFirst = s.log.size()
	return st
}

// LogBytes returns the size of the entries with the indexes first to last. It counts only those
// that the log still has.
func (s *Store) LogBytes(first, last uint64) int64 {
	s.log.mu.RLock()
	defer s.log.mu.RUnlock()
	return s.log.bytesLocked(max(first, s.log.first), last)
}
