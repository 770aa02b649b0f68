package engine

import (
	"fmt"
	"sort"
	"sync"
	"sync/atomic"

	"github.com/raftcask/raftcask/bitcask/internal/disk"
)

// logIndex finds log entries on disk. Only a replicated store records their places, because nobody
// asks other stores for entries.
type logIndex struct {
	*config
	point *sharedPoint

	mu        sync.RWMutex
	places    []segmentPlaces // ascending
	first     uint64          // index of the first entry; 0 when the log is empty
	last      uint64          // index of the last entry; keeps its value when ForgetBefore empties the log
	forgotten atomic.Uint64   // entries up to this index are no longer needed as log
	// generation grows when entries are dropped or replaced. Entries that a caller has cached are
	// then stale.
	generation atomic.Uint64
}

type segmentPlaces struct {
	segment *segment
	first   uint64 // index of places[0]
	places  []disk.Place
}

// lastLocked returns the index of the newest entry, even if the log no longer has that entry. The
// caller holds log.mu or appender.mu.
func (l *logIndex) lastLocked() uint64 { return max(l.last, l.point.Load().index) }

// checkSequence refuses entries that would leave a gap in the log, or that it already has (I4).
func (l *logIndex) checkSequence(entries []Entry) error {
	l.mu.RLock()
	defer l.mu.RUnlock()
	last := l.lastLocked()
	for i := range entries {
		if entries[i].Index != last+1 {
			return fmt.Errorf("bitcask: append: entry %d does not follow %d", entries[i].Index, last)
		}
		last++
	}
	return nil
}

// enter makes written entries part of the log, and queues them for the committer.
func (l *logIndex) enter(run []*pendingEntry, c *committer) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for _, p := range run {
		seg := p.segment
		if seg.first == 0 {
			seg.first = p.Index
		}
		seg.last = p.Index
		if l.first == 0 {
			l.first = p.Index
		}
		l.last = p.Index
		if l.opts.Replicated {
			l.addPlaceLocked(seg, p.Index, disk.Place{Offset: uint32(p.Start / disk.FrameAlign), Prev: p.Prev})
		}
	}
	c.queue.Lock()
	defer c.queue.Unlock()
	c.pending = append(c.pending, run...)
}

func (l *logIndex) addPlaceLocked(seg *segment, index uint64, at disk.Place) {
	n := len(l.places)
	if n == 0 || l.places[n-1].segment != seg {
		l.places = append(l.places, segmentPlaces{segment: seg, first: index})
		n++
	}
	sp := &l.places[n-1]
	sp.places = append(sp.places, at)
}

// locate finds an entry, and takes a reference on its segment. The result end is the offset where
// the entry's frame ends.
func (l *logIndex) locate(index uint64) (seg *segment, at disk.Place, end int64, err error) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	if l.first == 0 || index < l.first || index > l.last {
		return nil, disk.Place{}, 0, fmt.Errorf("%w: %d", ErrNoEntry, index)
	}
	n := sort.Search(len(l.places), func(i int) bool { return l.places[i].first > index }) - 1
	if n < 0 || index-l.places[n].first >= uint64(len(l.places[n].places)) {
		return nil, disk.Place{}, 0, fmt.Errorf("%w: %d", ErrNoEntry, index)
	}
	sp := &l.places[n]
	i := index - sp.first
	end = sp.segment.Size.Load()
	if i+1 < uint64(len(sp.places)) {
		end = int64(sp.places[i+1].Offset) * disk.FrameAlign
	}
	sp.segment.acquire()
	return sp.segment, sp.places[i], end, nil
}

// frameAfter finds the first entry above index.
func (l *logIndex) frameAfter(index uint64) (*segment, disk.Place, bool) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	if l.first == 0 || index >= l.last {
		return nil, disk.Place{}, false
	}
	next := max(index+1, l.first)
	n := sort.Search(len(l.places), func(i int) bool { return l.places[i].first > next }) - 1
	sp := &l.places[n]
	return sp.segment, sp.places[next-sp.first], true
}

// dropAboveLocked removes the entries above index from the log and from the ranges of its segments.
func (l *logIndex) dropAboveLocked(index uint64) {
	l.generation.Add(1)
	for n := len(l.places) - 1; n >= 0 && l.places[n].first+uint64(len(l.places[n].places)) > index+1; n-- {
		sp := &l.places[n]
		seg := sp.segment
		if sp.first > index {
			l.places = l.places[:n]
		} else {
			sp.places = sp.places[:index+1-sp.first]
		}
		if seg.first > index {
			seg.first, seg.last = 0, 0
		} else { // the segment still has earlier entries, even if ForgetBefore has removed their places
			seg.last = index
		}
	}
	l.last = index
	if index < l.first {
		l.first, l.places = 0, nil
	}
}

func (l *logIndex) forgetLocked(last uint64) {
	l.forgotten.Store(max(l.forgotten.Load(), last))
	for len(l.places) > 0 && l.places[0].first+uint64(len(l.places[0].places)) <= last+1 {
		l.places = l.places[1:]
	}
	switch {
	case l.first == 0 || last < l.first:
	case last >= l.last:
		l.first, l.places = 0, nil
	default:
		l.first = last + 1
	}
}

// restartAfter drops all entries. The next entry follows the given index.
func (l *logIndex) restartAfter(index uint64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.first, l.last, l.places = 0, index, nil
	l.forgotten.Store(index)
	l.generation.Add(1)
}

// committed reports whether seg is sealed and all its entries are committed.
func (l *logIndex) committed(seg *segment) bool {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return !seg.active.Load() && l.committedLocked(seg)
}

// committedLocked is like committed, for a segment that is known to be sealed. The caller holds
// log.mu.
func (l *logIndex) committedLocked(seg *segment) bool {
	return seg.Kind == disk.MergedSegment || seg.last <= l.point.Load().index
}

// mergeableLocked reports whether a segment may be rewritten once it is sealed. The caller holds
// log.mu.
func (l *logIndex) mergeableLocked(seg *segment) bool {
	if seg.leftOut() || !l.committedLocked(seg) {
		return false
	}
	return seg.Kind == disk.MergedSegment || !l.opts.Replicated || seg.last <= l.forgotten.Load()
}

func (l *logIndex) size() (bytes int64, entries, first uint64) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	first = l.first
	if first == 0 {
		return 0, 0, 0
	}
	last := l.lastLocked()
	return l.bytesLocked(first, last), last - first + 1, first
}

func (l *logIndex) bytesLocked(first, last uint64) (bytes int64) {
	for i := range l.places {
		sp := &l.places[i]
		next := sp.first + uint64(len(sp.places)) // the first entry of the next segment
		if first >= next || last < max(first, sp.first) {
			continue
		}
		end := sp.segment.Size.Load()
		if last+1 < next {
			end = int64(sp.places[last+1-sp.first].Offset) * disk.FrameAlign
		}
		bytes += end - int64(sp.places[max(first, sp.first)-sp.first].Offset)*disk.FrameAlign
	}
	return bytes
}
