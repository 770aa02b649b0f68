package bitcask

import (
	"cmp"
	"path/filepath"

	"github.com/raftcask/raftcask/bitcask/internal/disk"
)

// A replica must store some entries even on a full disk. A new leader cannot answer reads until it
// has stored the first entry of its term. And until a leader knows that the disk of a replica is
// full, it keeps sending entries. So a replica keeps room for its log in a second preallocated
// file. As soon as the log uses this room, the store counts as full, and the leader proposes only
// deletes (Fullness). An embedded store has the file for its deletes.
const logReserveName = "RESERVE-LOG"

// electionBytes is the part of the log's reserve that is kept for elections. When no more than this
// is left, the leader refuses deletes too. The last delete that it accepts may use some of this
// part, but less than half.
const electionBytes = 3 * mib / 2

// refillLogLocked restores the log's reserve, or as much of it as there is room for. It returns an
// error if there is no room for all of it.
func (r *reserves) refillLogLocked() (err error) {
	var want int64
	if r.opts.Replicated {
		want = 2*max(int64(r.opts.MaxValueBytes), 4*mib) + 2*mib // two of the largest writes may be in flight
	} else if r.mergeBytes > 0 { // without a merge, deletes free nothing
		want = r.mergeBytes/16 + 2*r.space.slack()
	}
	if r.logBytes == want {
		return nil
	}
	for bytes := want; ; bytes /= 2 {
		failed := r.resize(logReserveName, bytes)
		err = cmp.Or(err, failed)
		if failed == nil {
			r.logBytes = bytes
		}
		if bytes/2 <= max(r.logBytes, r.space.slack()) {
			return err
		}
	}
}

// spendLog shrinks the log's reserve to make room for the given number of log bytes, a new segment,
// and the manifest that names the segment. It returns false if it cannot make that room. Otherwise
// it calls allocate with the log's share, while no reserve can take the room back.
func (r *reserves) spendLog(bytes int64, allocate func(bytes int64)) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	manifest, _ := fileSize(r.fs, filepath.Join(r.path, disk.ManifestName))
	left := r.logBytes - bytes - manifest - r.space.slack()
	if left < 0 {
		return false
	}
	if err := r.resize(logReserveName, left); err != nil {
		return false
	}
	r.logBytes = left
	r.health.full.Store(true)
	allocate(bytes + r.space.slack()/2)
	return true
}

// appendInReserve appends entries that the disk had no room for, at the expense of the log's
// reserve. If that reserve is too small, it returns the error of the first attempt, which the
// caller passes. The caller holds appender.mu.
func (s *Store) appendInReserve(entries []Entry, sync bool, full error) error {
	var bytes int64
	for i := range entries {
		bytes += disk.FrameBytes(len(entries[i].Data) + len(entries[i].Ext))
	}
	if s.appender.hasAllocated(bytes) && s.reserves.lent.Load() { // then the entries take no room from merges
		return s.appendLocked(entries, sync)
	}
	spent := s.appender.spendReserve(bytes)
	if !spent {
		return full
	}
	return s.appendLocked(entries, sync)
}

// Fullness says which entries a store still has room for.
type Fullness int32

const (
	// HasRoom means that the disk is not full.
	HasRoom Fullness = iota
	// RoomForDeletes means that only small entries may be written, such as deletes. They use the
	// log's reserve.
	RoomForDeletes
	// Full means that deletes are refused too: the rest of the log's reserve is for elections.
	Full
)

// Fullness tells a leader which writes it may propose. It also lets writes resume when there is
// room again.
func (s *Store) Fullness() Fullness {
	if s.health.full.Load() {
		if err := s.reserves.roomForWrites(); err == nil {
			s.reserves.resumeWrites()
		}
	}
	if !s.health.full.Load() {
		return HasRoom
	}
	if s.reserves.haveRoomForDeletes() {
		return RoomForDeletes
	}
	return Full
}

// haveRoomForDeletes reports whether more of the log's reserve is left than elections need.
func (r *reserves) haveRoomForDeletes() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.logBytes > electionBytes
}
