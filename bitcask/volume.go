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

// space measures the store and its volume, and derives the size of segments from them.
type space struct {
	*config
	log     *logIndex
	visible *liveData

	// What fitVolume has last found out.
	segmentBytes atomic.Int64 // Options.SegmentBytes, or less on a small volume
	tight        atomic.Bool  // see tightSegments
}

// fitVolume looks at the free space, which other programs change too. The caller holds reserves.mu,
// or has the store to itself.
func (sp *space) fitVolume(reservedBytes int64) {
	if sp.opts.Replicated {
		return
	}
	limit := sp.opts.SegmentBytes
	free, known := vfs.Free(sp.fs, sp.path)
	if known {
		room := free + sp.occupancy().size + reservedBytes
		limit = min(limit, max(room/segmentsOfRoom, leastFittedBytes))
	}
	sp.segmentBytes.Store(limit)
	sp.tight.Store(known && free < tightSegments*sp.opts.SegmentBytes)
}

// stepBytes is by how much the active segment grows at a time.
func (sp *space) stepBytes() int64 { return min(preallocateBytes, sp.segmentBytes.Load()) }

// slack is reserveSlack, or less on a volume of under a MiB.
func (sp *space) slack() int64 {
	if fitted := sp.segmentBytes.Load(); fitted < sp.opts.SegmentBytes {
		return min(fitted, reserveSlack)
	}
	return reserveSlack
}

// growAhead returns ErrNoSpace if the volume has no room for the reserves that the next step of the
// active segment needs. Background work would make them too late for a fast writer. The caller
// holds appender.mu.
func (r *reserves) growAhead(a *appender) error {
	size := a.active.Size.Load()
	if size < a.reservedTo && !r.health.full.Load() {
		return nil
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.space.fitVolume(r.mergeBytes)
	a.reservedTo, a.sealAt = 0, min(a.sealAt, r.space.segmentBytes.Load())
	if r.space.tight.Load() && !r.lent.Load() {
		// An older segment may be too large for the volume. It must not keep the puts out.
		want, err := r.wantedUpTo(2 * r.space.segmentBytes.Load())
		if err == nil && want > r.mergeBytes {
			if err = r.resize(reserveName, want); err == nil {
				r.mergeBytes = want
			}
		}
		if err == nil {
			err = r.refillLogLocked()
		}
		if disk.IsNoSpace(err) { // no other trouble with a reserve is a reason to refuse a write
			return r.health.failWrite(err)
		}
	}
	a.reservedTo = size + r.space.stepBytes()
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
func (m *merges) mergeFor(write func() error) error {
	return m.store.inForeground(context.Background(), func(ctx context.Context) error {
		m.makingRoom.Lock() // otherwise background merges could have the room at each try
		defer m.makingRoom.Unlock()
		err := write()
		// Each segment may need one merge to drop its dead records, and one to drop its tombstones.
		for tries, more := 2*len(m.store.visible.liveSegments())+2, true; errors.Is(err, ErrNoSpace) && more && tries > 0; tries-- {
			if more, err = m.makeRoomLocked(ctx, 0); err == nil || isLeftOut(err) || errors.Is(err, ErrNoSpace) {
				err = write()
			}
		}
		return err
	})
}
