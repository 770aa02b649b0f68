package engine

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"

	"github.com/raftcask/raftcask/bitcask/internal/disk"
	"github.com/raftcask/raftcask/bitcask/internal/keydir"
)

// committer owns the entries that are on disk but not yet visible, and the point up to which the
// log is committed.
type committer struct {
	mu      sync.RWMutex // held during a commit, so that entries become visible in the order of the log
	queue   sync.Mutex   // guards pending, room and idle
	pending []*pendingEntry
	room    [maxIdle]*pendingEntry // the memory of pending, until that outgrows it
	idle    []*pendingEntry        // applied entries, for later appends
	point   sharedPoint
	// unloaded is the last entry with changes that a store has left out of pending when it was
	// opened, because it will never commit it.
	unloaded uint64
}

// pendingEntry is an entry that was appended and is not committed yet. It is already parsed, so
// that Commit need not parse or read anything.
type pendingEntry struct {
	disk.Entry
	segment *segment
}

// newEntry returns an entry for the caller to parse.
func (c *committer) newEntry() *pendingEntry {
	c.queue.Lock()
	defer c.queue.Unlock()
	last := len(c.idle) - 1
	if last < 0 {
		return new(pendingEntry)
	}
	p := c.idle[last]
	c.idle = c.idle[:last]
	return p
}

// pop removes and returns the next entry if its index is at most limit. It takes back the entry
// that the caller has applied, unless that is nil.
func (c *committer) pop(limit uint64, applied *pendingEntry) *pendingEntry {
	c.queue.Lock()
	defer c.queue.Unlock()
	if applied != nil {
		c.recycleLocked(applied)
	}
	if len(c.pending) == 0 || c.pending[0].Index > limit {
		return nil
	}
	p := c.pending[0]
	c.pending[0] = nil
	c.pending = c.pending[1:]
	if len(c.pending) == 0 {
		c.pending = c.room[:0]
	}
	return p
}

// recycleLocked keeps an applied entry for newEntry. It drops the entry's keys in any case: they
// point into the writer's data, and room may still point to the entry.
func (c *committer) recycleLocked(p *pendingEntry) {
	p.segment = nil
	if cap(p.Records) > manyRecords || len(c.idle) == maxIdle {
		p.Records = nil
		return
	}
	clear(p.Records)
	c.idle = append(c.idle, p)
}

// Commit makes the entries up to index visible. It does no I/O: the records stay where they were
// appended, and the keydir now points to them. Committing an index again changes nothing.
func (s *Store) Commit(index uint64) error {
	s.committer.mu.Lock()
	defer s.committer.mu.Unlock()
	if s.health.closed.Load() {
		return ErrClosed
	}
	if s.readOnly {
		return ErrReadOnly
	}
	err := s.commitLocked(index)
	s.files.noteNow.Notify()
	return err
}

func (s *Store) commitLocked(index uint64) error {
	for p := s.committer.pop(index, nil); p != nil; p = s.committer.pop(index, p) {
		s.apply(p)
	}
	if at := s.committer.point.Load().index; at < index {
		return fmt.Errorf("bitcask: commit %d: the log ends at %d", index, at)
	}
	return nil
}

// manyRecords is the size from which an entry compacts the keydir once, at its end.
const manyRecords = 256

// apply makes one entry visible, as a whole.
func (s *Store) apply(p *pendingEntry) {
	point := s.committer.point.Load()
	point.index, point.term, point.time = p.Index, p.Term, max(point.time, p.Time)
	point.segment, point.end = p.segment.ID, p.End
	s.visible.Lock()
	batch := len(p.Records) > 1
	if batch {
		s.visible.batches.Add(1)
	}
	if keys := s.visible.keys; len(p.Records) >= manyRecords {
		keys.DelayCompaction()
		defer keys.Compact() // when readers no longer wait
	}
	s.visible.flushLocked(p)
	for i := range p.Records {
		if batch && i%keydir.PrefetchKeys == 0 {
			next := p.Records[i:]
			s.visible.keys.Prefetch(min(len(next), keydir.PrefetchKeys), func(j int) []byte { return next[j].Key })
		}
		r := &p.Records[i]
		switch {
		case r.Flags&disk.FlagClear != 0:
			s.visible.clearLocked()
			point.cleared = p.Index
		case r.Flags&disk.FlagDelete != 0:
			if old, existed := s.visible.keys.Delete(r.Key); existed {
				s.visible.keepForPinsLocked(r.Key, old, p.Index)
				s.visible.markDeadLocked(old)
				s.visible.orders.note(s.visible.keys, r.Key, &old, nil)
			}
			p.segment.tombstoneBytes.Add(int64(r.Size))
		default:
			it := keydir.Item{
				Position: keydir.Position{Segment: p.segment.ID, Offset: r.Offset, Size: r.Size},
				Version:  r.Version, ExpireAt: r.ExpireAt, Kind: r.Flags.Kind(),
			}
			if old, replaced := s.visible.keys.Put(r.Key, it); replaced {
				s.visible.keepForPinsLocked(r.Key, old, p.Index)
				s.visible.markDeadLocked(old)
				s.visible.orders.note(s.visible.keys, r.Key, &old, &it)
			} else {
				s.visible.orders.note(s.visible.keys, r.Key, nil, &it)
			}
			p.segment.records.Add(1)
			p.segment.addLive(int64(r.Size))
		}
	}
	s.committer.point.Store(point)
	if batch {
		s.visible.batches.Add(1)
	}
	s.visible.Unlock()
}

func (seg *segment) addLive(bytes int64) {
	seg.liveBytes.Add(bytes)
	if bytes < 0 {
		seg.liveRecords.Add(-1)
	} else {
		seg.liveRecords.Add(1)
	}
}

// Applied returns the index and term of the last committed entry.
func (s *Store) Applied() (index, term uint64) {
	point := s.committer.point.Load()
	return point.index, point.term
}

// TruncateAfter drops the uncommitted entries above index. Raft needs this when another leader's
// entries take their place. After TruncateAfter has returned, no crash can bring the dropped
// entries back.
func (s *Store) TruncateAfter(index uint64) error {
	s.foreground.RLock() // Close waits until the dropped files are gone
	defer s.foreground.RUnlock()
	dropped, err := s.truncateAfter(index)
	if len(dropped) > 0 {
		s.files.retire(dropped)
	}
	return err
}

// truncateAfter does the work of TruncateAfter, except that the caller must retire the segments
// that it returns.
func (s *Store) truncateAfter(index uint64) (dropped []*segment, err error) {
	s.appender.mu.Lock()
	defer s.appender.mu.Unlock()
	s.committer.mu.Lock()
	defer s.committer.mu.Unlock()
	if err := s.health.writable(); err != nil {
		return nil, err
	}
	if applied, _ := s.Applied(); index < applied {
		return nil, fmt.Errorf("bitcask: truncate after %d: entries up to %d are committed", index, applied)
	}
	seg, at, ok := s.log.frameAfter(index)
	if !ok {
		return nil, nil // nothing above index
	}
	// The manifest will say that the entries up to index are synced, so sync them first.
	if err := s.appender.sync(); err != nil {
		return nil, fmt.Errorf("truncate after %d: %w", index, err)
	}
	dropped, err = s.cutLog(seg, at, index)
	if errors.Is(err, ErrNoSpace) {
		s.reserves.spendSpares()
		spent := s.appender.spendReserve(0)
		if spent {
			dropped, err = s.cutLog(seg, at, index)
		}
	}
	if err != nil {
		return nil, fmt.Errorf("truncate after %d: %w", index, err)
	}
	return dropped, nil
}

// cutLog ends the log after the given index, and begins a new active segment. The first dropped
// frame is in seg, at the given place. The new manifest says that seg ends there, and no longer
// names the later segments. The dropped frames stay in the file: if cutLog removed them, a crash
// could leave only some of them, which Open would take for damage.
func (s *Store) cutLog(seg *segment, at disk.Place, index uint64) (dropped []*segment, err error) {
	end := int64(at.Offset) * disk.FrameAlign
	gone := map[uint32]*segment{}
	for id, other := range s.visible.liveSegments() {
		if other.Kind == disk.LogSegment && (other.last == 0 || other.last > index) {
			gone[id] = other
		}
	}
	if end > disk.SegmentHeaderBytes {
		delete(gone, seg.ID)
	}
	sealed := describe(seg)
	sealed.Size, sealed.Last = end, index
	next, err := s.goOnAfter(sealed, gone)
	if err != nil {
		return nil, err
	}
	s.appender.freeUnused() // the dropped frames stay, because somebody may still be reading them
	s.dropAbove(index, seg, end)
	s.appender.begin(next)
	return slices.Collect(maps.Values(gone)), nil
}

// dropAbove removes the entries above index from memory, and sets the new size of the shortened
// segment. It does both under log.mu. Otherwise, a merge could copy dropped entries, or a reader
// could look for an entry after the end of the segment.
func (s *Store) dropAbove(index uint64, cut *segment, end int64) {
	s.log.mu.Lock()
	defer s.log.mu.Unlock()
	cut.Size.Store(end)
	s.log.dropAboveLocked(index)
	s.committer.dropAbove(index)
}

func (c *committer) dropAbove(index uint64) {
	c.queue.Lock()
	defer c.queue.Unlock()
	for n := len(c.pending); n > 0 && c.pending[n-1].Index > index; n-- {
		c.pending = c.pending[:n-1]
	}
}
