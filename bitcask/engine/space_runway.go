package engine

import (
	"github.com/raftcask/raftcask/bitcask/internal/disk"
)

// Giving up a reserve does not always make room. A quota may be overdrawn, another program may take
// each free block, or the volume may have no inode for the next segment. A leader that cannot store
// an entry steps down, and so would each successor. Therefore a replica keeps a runway: allocated
// space at the end of its active segment, which only an append that has no other way may use. Such
// an append does not begin a new segment either.
//
// The log then counts as blocked. Writes resume only when the disk has allowed what it had refused.

// runway belongs to the appender.
type runway struct {
	bytes   int64 // that ordinary appends leave allocated; 0 if the disk had no room for them
	inUse   bool  // the present append may take them
	refused int64 // the size of the largest append since the log was blocked
}

const (
	// runwayBytes is twice what a leader proposes before it asks its followers about their disks.
	runwayBytes = 4 * mib
	// leastRunwayBytes is room for about 200 empty entries.
	leastRunwayBytes = 16 << 10
	// probeBytes is a block of the common file systems.
	probeBytes = 4 << 10
)

func (a *appender) wantedRunway() int64 {
	if !a.opts.Replicated {
		return 0
	}
	return min(runwayBytes, a.opts.SegmentBytes/4)
}

// unused returns how many allocated bytes follow the last frame.
func (a *appender) unused() int64 { return a.allocated - a.active.Size.Load() }

// publishRunway tells ReserveUse what is left, because that must not wait for appender.mu.
func (a *appender) publishRunway() {
	a.reserves.runwayLeft.Store(a.unused())
	a.reserves.onRunway.Store(a.runway.bytes == 0)
}

// cannotGrow reports whether a replica's disk refuses a further block. The caller must not free the
// runway then, because it might not get it back.
func (a *appender) cannotGrow() bool {
	return a.opts.Replicated && a.unused() > 0 && disk.IsNoSpace(a.growTo(a.allocated+probeBytes))
}

// sparesReserve reports whether a blocked log should use its runway without trying the reserve. Each
// vain try costs 64 KiB, so a few empty entries would take the part that a restart needs.
func (a *appender) sparesReserve(bytes int64) bool {
	r := a.reserves
	return a.opts.Replicated && r.blocked.Load() && !r.logAbove(electionBytes/2) && a.unused()-bytes > a.wantedRunway()/8
}

// appendOnRunway appends entries of so many bytes, for which the log's reserve has made no room.
// The caller holds appender.mu.
func (s *Store) appendOnRunway(entries []Entry, sync bool, bytes int64) error {
	a := &s.appender
	s.reserves.block()
	a.runway.refused = max(a.runway.refused, bytes)
	a.runway.inUse = true
	err := s.appendLocked(entries, sync)
	a.runway.inUse = false
	s.reserves.runwayShort.Store(a.unused() < a.wantedRunway()/2)
	return err
}

// unblock tries what a blocked log needs: space, a write into it, and the files of a new segment.
func (a *appender) unblock() {
	r := a.reserves
	if !r.blocked.Load() || a.runway.inUse || r.lent.Load() || a.health.writable() != nil {
		return
	}
	size := a.active.Size.Load()
	if r.runwayShort.Load() && !a.regainRunway() {
		return
	}
	end := size + a.runway.refused
	if a.growTo(end+a.wantedRunway()) != nil || !a.takesWrite() {
		return
	}
	if end > a.sealSize() && (a.cannotGrow() || !r.haveInodes()) {
		return
	}
	a.runway.refused = 0
	r.blocked.Store(false)
}

// regainRunway allocates the half of the runway that is for elections, if need be at the expense of
// the log's reserve. It reports whether deletes may go on.
func (a *appender) regainRunway() bool {
	want := a.active.Size.Load() + a.wantedRunway()/2
	err := a.growTo(want)
	if disk.IsNoSpace(err) && a.reserves.logAbove(electionBytes+want-a.allocated) {
		a.spendReserve(want - a.allocated)
	}
	regained := a.allocated >= want && a.takesWrite()
	a.reserves.runwayShort.Store(!regained)
	return regained
}

// keepLeastRunway allocates room for some empty entries, at the expense of the log's reserve. A new
// segment has no runway if another program took the space that the last one gave up.
func (a *appender) keepLeastRunway() {
	if !a.opts.Replicated || a.health.writable() != nil {
		return
	}
	if a.unused() < min(leastRunwayBytes, a.wantedRunway()/4) && a.reserves.logAbove(electionBytes/2) {
		a.spendReserve(reserveSlack)
	}
	a.publishRunway()
}

// takesWrite writes zeros over those that follow the last frame. Allocated space is no promise on a
// copy-on-write file system.
func (a *appender) takesWrite() bool {
	_, err := a.active.File.WriteAt(zeroWindow[:min(a.unused(), probeBytes)], a.active.Size.Load())
	return err == nil
}

// block keeps the store full until unblock has succeeded.
func (r *reserves) block() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.blocked.Store(true)
	r.health.full.Store(true)
}
