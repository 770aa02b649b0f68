package bitcask

import (
	"context"
	"errors"
	"sync/atomic"

	"github.com/raftcask/raftcask/bitcask/internal/disk"
	"github.com/raftcask/raftcask/internal/sys/vfs"
)

// An embedded store that has filled its volume must be able to free itself. That takes room for the
// deletes (logreserve.go), and for the merge of one segment (reserve.go). So segments are small
// compared with the room that the store can get, and on a volume that is nearly full, puts go on
// only when both reserves are there. A node fits its sizes to its volume itself, and its leader
// decides which writes there is room for.

const (
	// segmentsOfRoom: a segment takes at most this share of the store's size and the free space
	// together. The reserves then take about a seventh.
	segmentsOfRoom = 16
	// A volume is tight if it has room for fewer than this many segments of Options.SegmentBytes.
	tightSegments = 4
	// leastFittedBytes is the size of segments on the smallest volumes: four pages.
	leastFittedBytes = 16 << 10
)

// volume is what the store has last found out about its volume.
type volume struct {
	segmentBytes atomic.Int64 // Options.SegmentBytes, or less on a small volume
	tight        atomic.Bool
}

// fitVolume looks at the free space, which other programs change too. The caller holds spare.mu, or
// has the store to itself.
func (s *Store) fitVolume() {
	if s.opts.Replicated {
		return
	}
	limit := s.opts.SegmentBytes
	free, known := vfs.Free(s.fs, s.path)
	if known {
		room := free + s.occupancy().size + s.spare.bytes
		limit = min(limit, max(room/segmentsOfRoom, leastFittedBytes))
	}
	s.volume.segmentBytes.Store(limit)
	s.volume.tight.Store(known && free < tightSegments*s.opts.SegmentBytes)
}

// stepBytes is by how much the active segment grows at a time.
func (s *Store) stepBytes() int64 { return min(preallocateBytes, s.volume.segmentBytes.Load()) }

// slack is reserveSlack, or less on a volume of under a MiB.
func (s *Store) slack() int64 {
	if fitted := s.volume.segmentBytes.Load(); fitted < s.opts.SegmentBytes {
		return min(fitted, reserveSlack)
	}
	return reserveSlack
}

// reserveAhead returns ErrNoSpace if the volume has no room for the reserves that the next step of
// the active segment needs. Background work would make them too late for a fast writer. The caller
// holds appender.mu.
func (s *Store) reserveAhead() error {
	a, r := &s.appender, &s.spare
	size := a.active.Size.Load()
	if size < a.reservedTo && !s.full.Load() {
		return nil
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	s.fitVolume()
	a.reservedTo, a.sealAt = 0, min(a.sealAt, s.volume.segmentBytes.Load())
	if s.volume.tight.Load() && !r.lent.Load() {
		// An older segment may be too large for the volume. It must not keep the puts out.
		want, err := s.reserveUpTo(2 * s.volume.segmentBytes.Load())
		if err == nil && want > r.bytes {
			if err = s.sizeReserve(reserveName, want); err == nil {
				r.bytes = want
			}
		}
		if err == nil {
			err = s.refillLogReserve()
		}
		if disk.IsNoSpace(err) { // no other trouble with a reserve is a reason to refuse a write
			return s.failWrite(err)
		}
	}
	a.reservedTo = size + s.stepBytes()
	return nil
}

// onlyDeletes reports whether entries set no key.
func onlyDeletes(entries ...Entry) bool {
	only := true
	for i := range entries {
		err := disk.EachRecord(entries[i].Data, func(_ int, r disk.Record) { only = only && r.Flags&(disk.FlagDelete|disk.FlagClear) != 0 })
		only = only && err == nil
	}
	return only
}

// mergeFor repeats a write of deletes that has used up their reserve. Before each further try it
// merges a segment, in which the earlier deletes have left garbage.
func (s *Store) mergeFor(write func() error) error {
	return s.inForeground(context.Background(), func(ctx context.Context) error {
		s.spare.making.Lock() // otherwise background merges could have the room at each try
		defer s.spare.making.Unlock()
		err := write()
		// Each segment may need one merge to drop its dead records, and one to drop its tombstones.
		for tries, more := 2*len(s.liveSegments())+2, true; errors.Is(err, ErrNoSpace) && more && tries > 0; tries-- {
			if more, err = s.makeRoomLocked(ctx, 0); err == nil || isLeftOut(err) || errors.Is(err, ErrNoSpace) {
				err = write()
			}
		}
		return err
	})
}
