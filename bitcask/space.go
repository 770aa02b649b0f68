package bitcask

import (
	"context"
	"runtime"
	"time"

	"github.com/raftcask/raftcask/bitcask/internal/disk"
	"github.com/raftcask/raftcask/internal/sys/wait"
)

// Two mechanisms keep a store's size near that of its live records. First, while much is dead,
// segments are small compared with the live data. So the active segment, which cannot be merged,
// holds few dead bytes. Second, when much of the store is dead (spaceTrigger), the emptiest
// segments are merged even if they pass no trigger of their own, and merges run faster. Writers
// never wait for merges: if they are faster than merges, the store grows.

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

const (
	// At a debt of 1, merges begin to speed up. At fullHasteDebt they are as fast as allowed.
	fullHasteDebt = 1.1
	// maxMergeHaste is how many times faster than Merge.BytesPerSecond merges can become.
	maxMergeHaste = 64
	// unpacedHaste makes even a limit of one byte per second faster than any disk.
	unpacedHaste = 1 << 40
	// Hints are made at least hintHaste times as fast as Merge.BytesPerSecond.
	hintHaste = 32
	// looksPerSegment is how often the store checks the occupancy while a segment fills up.
	looksPerSegment = 256
)

// haste returns how many times faster than Merge.BytesPerSecond merges run. It is 1 below
// spaceTrigger and grows to maxMergeHaste above it, so that the speed limit does not let the disk
// fill up. It is also maxMergeHaste on a full disk, where writes are refused until merges have
// freed room.
func (m *merges) haste() float64 {
	s := m.store
	if m.unpaced.Load() {
		return unpacedHaste
	}
	if s.health.full.Load() {
		return maxMergeHaste
	}
	over := (s.space.debt(s.space.occupancy()) - 1) / (fullHasteDebt - 1)
	return 1 + (maxMergeHaste-1)*min(max(0, over), 1)
}

// rate returns how many bytes merges may read per second.
func (m *merges) rate() float64 { return m.haste() * float64(m.store.opts.Merge.BytesPerSecond) }

// hintRate returns how many bytes may be read per second to make hints. Hints get a higher rate
// than merges: each segment is read only once for its hint, and without the hint, the next Open
// must read the whole segment.
func (m *merges) hintRate() float64 {
	return max(hintHaste, m.haste()) * float64(m.store.opts.Merge.BytesPerSecond)
}

// watchSpace calls chooseSealSize from time to time. The caller holds appender.mu.
func (s *Store) watchSpace() {
	a := &s.appender
	size := a.active.Size.Load()
	written := size - a.watched
	if written < s.space.segmentBytes.Load()/looksPerSegment {
		return
	}
	a.watched = size
	s.chooseSealSize()
}

// chooseSealSize decides by the occupancy at which size the active segment is sealed. The caller
// holds appender.mu, or has the store to itself.
func (s *Store) chooseSealSize() {
	a, o := &s.appender, s.space.occupancy()
	a.sealAt = s.space.segmentBytes.Load()
	if 4*o.dead >= o.live {
		a.sealAt = s.space.segmentTarget(o)
	}
}

// Background work on whole files runs in small steps, so that nothing else waits for long. It reads
// and computes for some hundred microseconds, then sleeps until its budget allows the next step. It
// also hands written data to the disk bit by bit: otherwise the file system would make a sync of
// the log wait for all that data.
const (
	// paceStep is how long one step takes at the speed of the budget: 32 KiB at 64 MiB/s.
	paceStep = 500 * time.Microsecond
	// paceStepBytes is the largest step at any speed.
	paceStepBytes = 64 << 10
	// minSleep is the shortest sleep. Shorter ones would cost too many thread switches.
	minSleep = 2 * time.Millisecond
	// paceCredit limits how much unused budget can be used later. Otherwise, a burst would follow
	// each sync.
	paceCredit = 5 * time.Millisecond
)

// pace spreads work over time.
type pace struct {
	rate   func() float64 // bytes per second; called at each step
	step   int64          // bytes
	unpaid int64          // bytes that are not charged to the budget yet, less than a step
	paid   time.Time      // when the budget will cover all work so far
}

func newPace(rate func() float64) pace { return pace{rate: rate, paid: time.Now()} }

// spend charges n bytes to the budget, and waits if the work is ahead of the budget.
func (p *pace) spend(ctx context.Context, n int64) error {
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	if p.unpaid += n; p.unpaid < p.step {
		return nil
	}
	rate := p.rate()
	p.step = int64(min(paceStepBytes, paceStep.Seconds()*rate))
	p.paid = p.paid.Add(time.Duration(float64(p.unpaid) / rate * float64(time.Second)))
	p.unpaid = 0
	ahead := time.Until(p.paid)
	if ahead < -paceCredit {
		p.paid = p.paid.Add(-ahead - paceCredit)
	}
	if ahead < minSleep {
		runtime.Gosched()
		return nil
	}
	if !wait.For(ctx, ahead) {
		return context.Cause(ctx)
	}
	return nil
}
