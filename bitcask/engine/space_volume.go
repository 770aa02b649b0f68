package engine

import (
	"github.com/raftcask/raftcask/bitcask/internal/disk"
	"github.com/raftcask/raftcask/internal/sys/vfs"
)

// An embedded store that has filled its volume must be able to free itself. That takes room for the
// deletes (space_logreserve.go), and for the merge of one segment (space_reserve.go). So segments
// are small compared with the room that the store can get, and puts go on only when both reserves
// are there. A node fits its sizes to its volume itself, and its leader decides which writes there
// is room for.

const (
	// segmentsOfRoom: a segment takes at most this share of the store's size and the free space
	// together. The reserves then take about a seventh.
	segmentsOfRoom = 16
	// leastStepBytes is the first step of a segment.
	leastStepBytes = 64 << 10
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
}

// stepBytes is by how much an active segment of a size grows next. The merge reserve must match it,
// so an embedded store, which may stay tiny, begins with small steps.
func (sp *space) stepBytes(size int64) int64 {
	step := min(preallocateBytes, sp.segmentBytes.Load())
	if sp.opts.Replicated {
		return step
	}
	return min(step, max(size, leastStepBytes))
}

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
	if r.lent.Load() {
		return nil
	}
	// An older segment may be too large for the volume. It must not keep the puts out.
	want, err := r.wantedUpTo(2 * r.space.segmentBytes.Load())
	if err == nil && want > r.mergeBytes {
		err = r.resize(reserveName, want)
		if err == nil {
			r.mergeBytes = want
			r.keepSparesLocked()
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
