package bitcask

import (
	"github.com/raftcask/raftcask/bitcask/internal/disk"
	"github.com/raftcask/raftcask/internal/sys/vfs"
)

// An embedded store that has filled its volume must be able to free itself. That takes room for the
// deletes (space_logreserve.go), and for the merge of one segment (space_reserve.go). So segments
// are small compared with the room that the store can get, and on a volume that is nearly full,
// puts go on only when both reserves are there. A node fits its sizes to its volume itself, and its
// leader decides which writes there is room for.

const (
	// segmentsOfRoom: a segment takes at most this share of the store's size and the free space
	// together. The reserves then take about a seventh.
	segmentsOfRoom = 16
	// A volume is tight if it has room for fewer than this many segments of Options.SegmentBytes.
	tightSegments = 4
	// leastFittedBytes is the size of segments on the smallest volumes: four pages.
	leastFittedBytes = 16 << 10
)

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
// active segment needs.
func (r *reserves) growAhead() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.space.fitVolume(r.mergeBytes)
	if !r.space.tight.Load() || r.lent.Load() {
		return nil
	}
	// An older segment may be too large for the volume. It must not keep the puts out.
	want, err := r.wantedUpTo(2 * r.space.segmentBytes.Load())
	if err == nil && want > r.mergeBytes {
		err = r.resize(reserveName, want)
		if err == nil {
			r.mergeBytes = want
		}
	}
	if err == nil {
		err = r.refillLogLocked()
	}
	if disk.IsNoSpace(err) { // no other trouble with a reserve is a reason to refuse a write
		return r.health.failWrite(err)
	}
	return nil
}
