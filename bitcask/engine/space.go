package engine

import (
	"sync/atomic"

	"github.com/raftcask/raftcask/bitcask/internal/disk"
)

// Two mechanisms keep a store's size near that of its live records. First, while much is dead,
// segments are small compared with the live data. So the active segment, which cannot be merged,
// holds few dead bytes. Second, when much of the store is dead (spaceTrigger), the emptiest
// segments are merged even if they pass no trigger of their own, and merges run faster. Writers
// never wait for merges: if they are faster than merges, the store grows.

// space measures the store and its volume, and derives the size of segments from them.
type space struct {
	*config
	log     *logIndex
	visible *liveData

	// What fitVolume has last found out.
	segmentBytes atomic.Int64 // Options.SegmentBytes, or less on a small volume
}

// occupancy says how many bytes the segments hold.
type occupancy struct {
	live, dead int64 // size of the records, approximately
	// mergeable is the total size of the segments that can be merged now: not the active one, and
	// no log that is still needed. due is how much merges would remove from these segments: dead
	// records, and the frames of log entries. A frame can be larger than the value in it.
	mergeable, due int64
	// size is that of all segments, and tombstones that of the deletes in them.
	size, tombstones int64
}

// entryOverhead is about how much a log entry adds to the size of its records.
const entryOverhead = disk.FrameHeaderBytes + disk.BatchHeaderBytes + disk.FrameAlign/2

// occupancy adds up the live segments. It takes a few nanoseconds per segment.
func (sp *space) occupancy() (o occupancy) {
	sp.log.mu.RLock()
	defer sp.log.mu.RUnlock()
	for _, seg := range sp.visible.liveSegments() {
		o.live += seg.liveBytes.Load()
		if seg.installing.Load() {
			continue // a merge is about to remove it or to fill it with live records
		}
		dead := seg.deadBytes()
		records := dead
		if seg.Kind == disk.LogSegment && seg.first > 0 {
			records = max(0, dead-int64(seg.last-seg.first+1)*entryOverhead)
		}
		o.dead += records
		o.size += seg.Size.Load()
		o.tombstones += seg.tombstoneBytes.Load()
		if !seg.active.Load() && sp.log.mergeableLocked(seg) {
			o.mergeable += seg.Size.Load()
			o.due += dead
		}
	}
	return o
}

const (
	// While much is dead, segments are sealed when they reach 1/segmentsOfLive of the live bytes.
	// Smaller segments save space: a merge needs extra space for one segment, and the dead bytes in
	// the active segment stay until it is sealed.
	segmentsOfLive = 8
	// The smallest segment size is 1/smallestShare of SegmentBytes. Smaller segments would cost
	// more in files and syncs than they save in space.
	smallestShare = 16
	smallestBytes = 4 << 10 // not counting the header
)

// segmentTarget returns the best size for new segments while much is dead.
func (sp *space) segmentTarget(o occupancy) int64 {
	limit := sp.segmentBytes.Load()
	if sp.opts.Merge.Disabled {
		return limit
	}
	return min(limit, max(o.live/segmentsOfLive, limit/smallestShare, smallestBytes))
}

// spaceTrigger is a percentage of the live bytes, or of SegmentBytes if that is more. When merges
// could remove that much, they start even if no segment passes a trigger of its own, and speed up.
const spaceTrigger = 50

// debt returns how much merges could remove, as a multiple of spaceTrigger.
func (sp *space) debt(o occupancy) float64 {
	whole := max(o.live, sp.segmentBytes.Load()) // one segment of garbage is not much, however little is alive
	return 100 * float64(o.due) / float64(whole) / spaceTrigger
}
