package engine

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"math"
	"slices"

	"github.com/raftcask/raftcask/bitcask/internal/disk"
	"github.com/raftcask/raftcask/bitcask/internal/offheap"
)

// liveList says where the live records of a store are at one index.
type liveList struct {
	store *Store
	point commitPoint
	// records is sorted by source and offset, so that the disk is read in its own order. It lies
	// outside the heap, where the garbage collector would double it.
	records []liveRecord
	free    func()
	// The list holds a reference to each source. One that has been read to its end is nil.
	sources  []*segment
	sourceOf map[uint32]int // by the id of the segment
	streamed bool
}

// liveRecord has what is needed to plan a stream without reading the record.
type liveRecord struct {
	version        uint64
	offset, size   uint32
	keySum         uint32 // CRC32C
	keyLen, source uint16
}

const liveRecordBytes = 24

func (r *liveRecord) end() int64 { return int64(r.offset) + int64(r.size) }

// listLive lists the records that are live now. The caller must release the list.
func (s *Store) listLive(ctx context.Context) (*liveList, error) {
	if need := int64(s.Len()) * liveRecordBytes; need > leastRoomBytes && need > s.freeMemory()/2 {
		return nil, fmt.Errorf("memory is short: the list of the live records needs %d bytes, more than half of what is free", need)
	}
	if err := s.proveHints(ctx); err != nil {
		return nil, err
	}
	s.visible.rlockKeys()
	if s.visible.segments == nil {
		s.visible.RUnlock()
		return nil, ErrClosed
	}
	l := &liveList{store: s, point: s.committer.point.Load(), sourceOf: map[uint32]int{}}
	pin, keys := s.pinLocked(), s.visible.keys.Len()
	s.visible.RUnlock()

	err := l.collect(ctx, pin, keys)
	pin.Close()
	if err == nil {
		err = l.sort(ctx)
	}
	if err != nil {
		l.release()
		return nil, err
	}
	return l, nil
}

// collect finds the record of each key of a pin exactly once, wherever a merge has moved it.
func (l *liveList) collect(ctx context.Context, pin *Pin, keys int) (err error) {
	if l.records, l.free, err = offheap.NewArray[liveRecord](keys); err != nil {
		return err
	}
	found := 0
	add := func(key []byte, place snapshotPlace) {
		if it := place.item; found < keys {
			l.records[found] = liveRecord{it.Version, it.Offset, it.Size, crc32.Checksum(key, disk.Castagnoli), uint16(len(key)), l.hold(place.segment)}
		}
		found++
	}
	for w := (&shardWalk{pin: pin}); !w.done; {
		if err := ctx.Err(); err != nil {
			return err
		}
		if err := l.step(w, add); err != nil {
			return err
		}
	}
	switch {
	case found != keys:
		return fmt.Errorf("the index has %d keys, but %d records were found", keys, found)
	case len(l.sources) > math.MaxUint16:
		return fmt.Errorf("the live records are in more than %d segments", math.MaxUint16)
	}
	return nil
}

func (l *liveList) step(w *shardWalk, add func(key []byte, place snapshotPlace)) error {
	v := &l.store.visible
	v.RLock()
	defer v.RUnlock()
	switch {
	case v.segments == nil:
		return ErrClosed
	case w.pin.history.rest != nil:
		return errors.New("all keys were deleted or replaced meanwhile")
	}
	w.stepLocked(add)
	return nil
}

// hold returns the number of a segment among the sources.
func (l *liveList) hold(seg *segment) uint16 {
	source, known := l.sourceOf[seg.ID]
	if !known {
		seg.acquire()
		source = len(l.sources)
		l.sources, l.sourceOf[seg.ID] = append(l.sources, seg), source
	}
	return uint16(source)
}

// sort first moves the records of each source together, in place, and then sorts these parts. One
// sort of all would take longer, and could not be interrupted.
func (l *liveList) sort(ctx context.Context) error {
	next, ends := make([]int, len(l.sources)), make([]int, len(l.sources))
	for i := range l.records {
		ends[l.records[i].source]++
	}
	for source := 1; source < len(ends); source++ {
		next[source] = ends[source-1]
		ends[source] += ends[source-1]
	}
	start := 0
	for source, end := range ends {
		for next[source] < end {
			r := &l.records[next[source]]
			home := &next[r.source]
			*r, l.records[*home] = l.records[*home], *r
			*home++
		}
		slices.SortFunc(l.records[start:end], func(a, b liveRecord) int { return cmp.Compare(a.offset, b.offset) })
		if start = end; ctx.Err() != nil {
			return ctx.Err()
		}
	}
	return nil
}

func (l *liveList) releaseSource(source int) {
	if seg := l.sources[source]; seg != nil {
		l.sources[source] = nil
		seg.release(l.store.fs, l.store.path)
	}
}

func (l *liveList) release() {
	for source := range l.sources {
		l.releaseSource(source)
	}
	if l.free != nil {
		l.free()
	}
	l.records, l.free = nil, nil
}
