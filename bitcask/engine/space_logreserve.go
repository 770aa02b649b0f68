package engine

import (
	"cmp"
	"errors"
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
		want = r.replicaLogBytes()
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

// replicaLogBytes returns the whole size of a replica's reserve for its log. Two of the largest
// writes may be in flight.
func (r *reserves) replicaLogBytes() int64 { return 2*max(int64(r.opts.MaxValueBytes), 4*mib) + 2*mib }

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

// spendOnMetadata gives up a part of the log's reserve, and leaves that room free. At the limit of a
// quota, Btrfs refuses even to write into allocated space, or to cut a file within a block, because
// both need new metadata.
func (r *reserves) spendOnMetadata() {
	r.mu.Lock()
	defer r.mu.Unlock()
	left := max(r.logBytes-mib, 0)
	if r.opts.Replicated {
		left = max(left, r.logBytes/2) // the rest is for elections
	}
	left -= left % probeBytes
	if err := r.resize(logReserveName, left); err == nil {
		r.logBytes = left
	}
	r.health.full.Store(true)
}

// spendToOpen runs a step without which a replica cannot open. If the disk is full, it gives up half
// of the log's reserve, and runs the step again.
func (r *reserves) spendToOpen(step func() error) error {
	err := step()
	if !r.opts.Replicated || !errors.Is(err, ErrNoSpace) {
		return err
	}
	_, bytes, _ := r.measure(logReserveName) // 0 if it is missing
	_ = r.resize(logReserveName, bytes/2)    // the step finds out
	return step()
}

// appendInReserve appends entries that the disk had no room for, at the expense of the log's
// reserve, or else of the runway. If these are too small, it returns the error of the first
// attempt, which the caller passes. The caller holds appender.mu.
func (s *Store) appendInReserve(entries []Entry, sync bool, full error) error {
	var bytes int64
	for i := range entries {
		bytes += disk.FrameBytes(len(entries[i].Data) + len(entries[i].Ext))
	}
	if s.appender.hasAllocated(bytes) && s.reserves.lent.Load() { // then the entries take no room from merges
		return s.appendLocked(entries, sync)
	}
	if s.appender.sparesReserve(bytes) {
		return s.appendOnRunway(entries, sync, bytes)
	}
	spent := s.appender.spendReserve(bytes)
	if !spent && (!s.opts.Replicated || bytes > s.appender.unused()) {
		return full
	}
	before := s.log.lastLocked()
	if spent {
		if err := s.appendLocked(entries, sync); !errors.Is(err, ErrNoSpace) {
			return err
		}
	}
	return s.appendOnRunway(entries[s.log.lastLocked()-before:], sync, bytes)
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
			if s.reserves.blocked.Load() && s.appender.mu.TryLock() { // the caller must not wait for a sync
				s.appender.unblock()
				s.appender.mu.Unlock()
			}
			s.reserves.resumeWrites()
		}
		if s.reserves.runwayShort.Load() && s.appender.mu.TryLock() {
			s.appender.keepLeastRunway()
			s.appender.mu.Unlock()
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

// ReserveUse says how much a replica on a full disk has used of the room that it keeps for its log.
// It divides each of RoomForDeletes and Full in two.
type ReserveUse int32

const (
	// ReserveAmple means that there is room for small entries that free nothing, such as renewals.
	ReserveAmple ReserveUse = iota
	// ReserveLow means that the rest is for deletes. Once the store is Full, it is for empty entries.
	ReserveLow
	// ReserveExhausted means that even an empty entry would take room that elections need.
	ReserveExhausted
)

// ReserveUse refines the last result of Fullness. It is at least ReserveLow if that was Full.
func (s *Store) ReserveUse() ReserveUse {
	r := &s.reserves
	if !s.health.full.Load() {
		return ReserveAmple
	}
	left, whole := r.runwayLeft.Load(), s.appender.wantedRunway()
	ample, usable := r.logAbove(r.replicaLogBytes()/2-1), r.logAbove(electionBytes/2)
	blocked, onRunway := r.blocked.Load(), r.onRunway.Load()
	if blocked { // the reserve may make no room, so only allocated space is certain
		ample = ample && (onRunway || left > whole*3/4)
		usable = usable && left > leastRunwayBytes/2
	}
	if blocked || onRunway {
		usable = usable || left > whole/4
	}
	switch forDeletes := r.haveRoomForDeletes(); {
	case forDeletes && ample:
		return ReserveAmple
	case forDeletes || usable:
		return ReserveLow
	}
	return ReserveExhausted
}

// haveRoomForDeletes reports whether the log has more room than elections need.
func (r *reserves) haveRoomForDeletes() bool {
	return r.logAbove(electionBytes) && !r.runwayShort.Load()
}

// logAbove reports whether more than so many bytes of the log's reserve are left.
func (r *reserves) logAbove(bytes int64) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.logBytes > bytes
}
