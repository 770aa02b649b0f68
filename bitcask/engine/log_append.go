package engine

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/raftcask/raftcask/bitcask/internal/disk"
	"github.com/raftcask/raftcask/internal/sys/buffer"
	"github.com/raftcask/raftcask/internal/sys/wait"
)

// appender owns the end of the log: the active segment, and the frames on their way into it. It
// knows neither the manifest nor the index of the log. Store tells those what the appender has
// done.
//
// The caller of each method holds mu, or has the store to itself. So there is one writer at a time.
// Sync and the leader of a group (write_group.go) unlock mu before they sync. Append need not,
// because Raft appends from one goroutine only.
type appender struct {
	*config
	point    *sharedPoint
	health   *health
	syncer   *syncer
	space    *space
	reserves *reserves
	syncNow  wait.Signal // wakes writeBehind

	mu        sync.Mutex
	active    *segment
	crc       uint32 // CRC of the last frame in the file; the CRC of the next frame depends on it
	allocated int64  // the active file's length
	sealAt    int64  // size at which the active segment is sealed; see watchSpace
	window    window
	// The size of the active segment when syncSoon last asked for a sync, and when watchSpace last
	// checked the occupancy.
	asked, watched int64
	reservedTo     int64 // the size of the active segment at which growReserves looks again
	runway         runway

	// The run: the entries that were added since beginRun.
	run     []*pendingEntry
	written int                    // so many of them are in the file
	buf     []byte                 // the frames of the others
	runCRC  uint32                 // CRC of the last frame, in buf or in the file
	room    [maxIdle]*pendingEntry // saves the allocation of run
}

// preallocateBytes is the most space that is allocated in one step. A write inside the allocated
// part does not change the file's size, which makes fdatasync cheaper (measured: 0.20 ms instead of
// 0.24 ms).
const preallocateBytes = 16 * mib

// maxWriteBytes limits how many bytes of frames are collected for one write. A larger frame is
// written alone.
const maxWriteBytes = 4 * mib

// begin makes a segment the active one.
func (a *appender) begin(seg *segment) {
	if old := a.active; old != nil {
		old.active.Store(false)
	}
	a.window.close()
	a.window.failed = false
	seg.active.Store(true)
	a.active, a.crc, a.allocated = seg, seg.Seed, disk.SegmentHeaderBytes
	a.asked, a.watched, a.reservedTo = 0, 0, 0
	a.runway.bytes = 0
}

// resume makes a segment that Open has read the active one. crc is that of its last frame, and
// fileBytes the length of its file.
func (a *appender) resume(seg *segment, crc uint32, fileBytes int64) {
	a.begin(seg)
	a.crc = crc
	a.allocated = fileBytes
	a.watched = seg.Size.Load()
}

// syncRecovered cuts off the torn tail of the active segment (internal/disk/torntail.go), and syncs
// the rest: what a killed process wrote may be in the page cache only.
func (a *appender) syncRecovered() error {
	end := a.active.Size.Load()
	torn := disk.LastByte(a.active.File, end, a.allocated)
	if a.allocated > end && (torn > end || !a.cannotGrow()) {
		if torn > end {
			a.logger.Info("cutting off what an interrupted write left", "file", a.active.Name, "offset", end, "bytes", torn-end)
		}
		if err := a.active.File.Truncate(end); err != nil {
			return fmt.Errorf("cut segment %d at %d: %w", a.active.ID, end, err)
		}
		a.allocated = end
	}
	a.active.inherited.Store(end)
	err := a.reserves.spendToOpen(func() error {
		return a.syncer.syncSegment(a.active, math.MaxInt64) // MaxInt64 forces a sync, which makes the truncation durable
	})
	if errors.Is(err, ErrNoSpace) && !a.opts.Replicated {
		// The next write tries again. But a replica must not open, because it could acknowledge
		// these entries before its next write.
		return nil
	}
	return err
}

// isEmpty reports whether the active segment has no frame.
func (a *appender) isEmpty() bool { return a.active.Size.Load() == disk.SegmentHeaderBytes }

// writesToOneOf reports whether the active segment is in a set.
func (a *appender) writesToOneOf(set map[uint32]*segment) bool { return set[a.active.ID] == a.active }

// beginRun forgets the last run, and the frames of it that were not written.
func (a *appender) beginRun() {
	a.run = a.room[:0]
	a.written = 0
	a.buf = a.buf[:0]
	a.runCRC = a.crc
}

func (a *appender) hasRun() bool { return len(a.run) > 0 }

// writtenEntries returns the entries of the run that are in the file. The result is valid until the
// next beginRun.
func (a *appender) writtenEntries() []*pendingEntry { return a.run[:a.written] }

// nextOffset returns where the next frame of the run begins.
func (a *appender) nextOffset() int64 { return a.active.Size.Load() + int64(len(a.buf)) }

// mustRotate reports whether a frame of the given size belongs into a new segment.
func (a *appender) mustRotate(need int64) bool {
	at := a.nextOffset()
	if a.runway.inUse {
		return at+need > maxSegmentBytes
	}
	return at+need > a.sealSize() && !a.sealsLater(at+need) && at > disk.SegmentHeaderBytes
}

// sealSize is sealAt, or the full size of a segment while inodes are scarce.
func (a *appender) sealSize() int64 {
	if a.reserves.scarceInodes.Load() {
		return a.space.segmentBytes.Load()
	}
	return a.sealAt
}

// slowSync is the time from which on a sync is slow.
const slowSync = 100 * time.Millisecond

// sealsLater reports whether the active segment should grow to a size although it is full. A
// rotation needs five syncs, and on a throttled disk these would hold up the renewals of a
// cluster's locks. So the segment may grow by half to three quarters of SegmentBytes, in the hope
// that the disk recovers meanwhile.
//
// That share is random for each segment, because replicas have the same log. With one share for all,
// the followers would rotate for the very entry that has just waited for the leader's rotation.
//
// Below slowSync, only the small segments of segmentTarget grow, in proportion to the time of a
// sync. Otherwise their rotations would take most of the disk's time.
func (a *appender) sealsLater(size int64) bool {
	if !a.opts.Replicated {
		return false
	}
	took := a.syncer.syncTime()
	if took >= slowSync {
		quarter := a.opts.SegmentBytes / 4
		extra := 2*quarter + quarter*int64(a.active.UID[0])/math.MaxUint8
		return size <= min(a.sealSize()+extra, maxSegmentBytes)
	}
	full := a.space.segmentBytes.Load()
	return size <= min(a.sealSize()+full/2*int64(took)/int64(slowSync), full)
}

// mustWrite reports whether buf must be written before it takes a frame of the given size.
func (a *appender) mustWrite(need int64) bool {
	return len(a.buf) > 0 && int64(len(a.buf))+need > maxWriteBytes
}

// add puts an entry, whose frame has need bytes, at the end of the run. It describes the entry in
// p.
func (a *appender) add(e *Entry, need int64, p *pendingEntry) error {
	at := a.nextOffset()
	p.segment = a.active
	if err := p.Parse(at, e.Index, e.Term, e.Kind, e.Data); err != nil {
		return fmt.Errorf("append entry %d: %w", e.Index, err)
	}
	h := disk.FrameHeader{Index: e.Index, Term: e.Term, Kind: e.Kind, Count: p.Count, Applied: a.point.Load().index, Synced: uint64(a.active.synced.Load())}
	a.buf = disk.AppendFrame(buffer.Grow(a.buf, int(need)), &h, a.active.Seed, at, a.runCRC, e.Data, e.Ext)
	p.Prev, p.End = a.runCRC, at+need
	a.runCRC = h.CRC
	a.run = append(a.run, p)
	return nil
}

// freeLargeBuffer frees the memory that a large value has needed.
func (a *appender) freeLargeBuffer() {
	if cap(a.buf) > maxWriteBytes {
		a.buf = nil
	}
}

// writeFrames writes the frames in buf. If that fails, the segment ends where it did before.
func (a *appender) writeFrames() error {
	start := a.active.Size.Load()
	end := start + int64(len(a.buf))
	if err := a.allocate(end); err != nil {
		return err
	}
	err := a.writeActive(start)
	if errors.Is(err, syscall.EDQUOT) && a.opts.Replicated {
		a.reserves.spendOnMetadata()
		err = a.writeActive(start)
	}
	if err != nil {
		err = a.undoWrite(start, fmt.Errorf("write segment %d at %d: %w", a.active.ID, start, err))
		if !errors.Is(err, ErrNoSpace) {
			return err
		}
		// The failed write may have put whole frames into the file, although os.File reports no
		// bytes then. undoWrite has cut them off, but only a sync makes sure that a power loss
		// cannot bring them back.
		return cmp.Or(a.syncer.syncSegment(a.active, math.MaxInt64), err)
	}
	a.active.Size.Store(end)
	a.crc = a.runCRC
	a.written = len(a.run)
	a.buf = a.buf[:0]
	return nil
}

// allocate allocates space in the active file up to the offset end, and some more for later writes.
func (a *appender) allocate(end int64) (err error) {
	least := end + a.runway.bytes
	if least <= a.allocated {
		return nil
	}
	if a.runway.inUse {
		least = end
	}
	runway := a.wantedRunway()
	step := max(end, min(end+a.space.stepBytes(end), a.space.segmentBytes.Load()))
	for _, want := range slices.Compact([]int64{step + runway, end + runway, least}) {
		err = a.growTo(want)
		if err == nil && want >= end+runway {
			a.runway.bytes = runway
		}
		if !disk.IsNoSpace(err) {
			break
		}
	}
	if err != nil {
		return a.health.failWrite(fmt.Errorf("allocate %d bytes for segment %d: %w", least, a.active.ID, err))
	}
	return nil
}

// growTo gives the active file at least this length.
func (a *appender) growTo(bytes int64) error {
	if bytes <= a.allocated {
		return nil
	}
	err := a.active.File.Preallocate(bytes)
	if err == nil {
		a.allocated = bytes
	}
	return err
}

// undoWrite cuts off what a failed write has left, because the next frame must follow the last good
// one.
func (a *appender) undoWrite(end int64, cause error) error {
	a.buf = a.buf[:0]
	err := a.cut(end)
	if disk.IsNoSpace(err) {
		a.reserves.spendOnMetadata()
		err = a.cut(end)
	}
	if err != nil {
		// Poison the store: after a restart, it would not find frames that follow the partial one.
		return a.health.failWrite(&disk.SyncError{Err: fmt.Errorf("%w; the partial write could not be removed either: %w", cause, err)})
	}
	a.allocated = end
	return a.health.failWrite(cause)
}

// cut makes the active file end at an offset.
func (a *appender) cut(end int64) error {
	a.window.close() // pages beyond the end would fault
	return a.active.File.Truncate(end)
}

// sync makes all frames durable that are in the file.
func (a *appender) sync() error { return a.syncer.syncSegment(a.active, a.active.Size.Load()) }

// hasInherited reports whether frames of an earlier process still wait for a sync, because the disk
// was too full for rewrite during Open.
func (a *appender) hasInherited() bool { return a.active.inherited.Load() > 0 }

// unlockAndSync unlocks mu, and then syncs everything that was appended before the call.
func (a *appender) unlockAndSync() error {
	seg := a.active
	end := seg.Size.Load()
	seg.acquire()
	a.mu.Unlock()
	defer seg.release(a.fs, a.path)
	return a.syncer.syncSegment(seg, end)
}

func (a *appender) isSynced() bool { return a.active.synced.Load() >= a.active.Size.Load() }

// maxUnsyncedBytes is how much is written to the active segment before syncSoon asks for a sync,
// even with Durability Never. Otherwise, writers would wait long for the sync at the next rotation.
const maxUnsyncedBytes = 16 * mib

// syncSoon asks for a sync in the background when much is unsynced.
func (a *appender) syncSoon() {
	size := a.active.Size.Load()
	if a.opts.Durability == Always || size-a.asked < maxUnsyncedBytes {
		return
	}
	a.asked = size
	a.syncNow.Notify()
}

// looksPerSegment is how often the store checks the occupancy while a segment fills up.
const looksPerSegment = 256

// watchSpace calls chooseSealSize from time to time.
func (a *appender) watchSpace() {
	size := a.active.Size.Load()
	written := size - a.watched
	if written < a.space.segmentBytes.Load()/looksPerSegment {
		return
	}
	a.watched = size
	a.chooseSealSize()
}

// chooseSealSize decides by the occupancy at which size the active segment is sealed.
func (a *appender) chooseSealSize() {
	o := a.space.occupancy()
	a.sealAt = a.space.segmentBytes.Load()
	if 4*o.dead >= o.live {
		a.sealAt = a.space.segmentTarget(o)
	}
}

// growReserves calls growAhead once for each step of the active segment, and before each write
// while the disk is full. Background work would make the reserves too late for a fast writer.
func (a *appender) growReserves() error {
	size := a.active.Size.Load()
	if size < a.reservedTo && !a.health.full.Load() {
		return nil
	}
	err := a.reserves.growAhead()
	a.sealAt = min(a.sealAt, a.space.segmentBytes.Load())
	if err != nil {
		a.reservedTo = 0
		return err
	}
	a.reservedTo = size + a.space.stepBytes(size)
	return nil
}

// outgrowsReserve is true twice for each step of a replica's active segment. The merge reserve is a
// step ahead, so it can grow in the background, where it delays no entry.
func (a *appender) outgrowsReserve() bool {
	size := a.active.Size.Load()
	if size < a.reservedTo {
		return false
	}
	a.reservedTo = size + a.space.stepBytes(size)/2
	return true
}

// spendReserve takes room for so many bytes from the log's reserve, and reports whether there was
// enough. It allocates the room at once, before another program takes it.
func (a *appender) spendReserve(bytes int64) bool {
	return a.reserves.spendLog(bytes, func(more int64) {
		_ = a.growTo(a.allocated + more) // the write finds out
	})
}

// hasAllocated reports whether so many bytes fit into allocated space of the active segment.
func (a *appender) hasAllocated(bytes int64) bool {
	return a.active.Size.Load()+bytes <= min(a.allocated-a.runway.bytes, a.sealSize())
}

// seal makes the active segment durable at its final length. It returns what the manifest must say
// about the segment. Until begin is called, the segment can still grow.
func (a *appender) seal() (disk.SegmentMeta, error) {
	if a.cannotGrow() {
		return disk.SegmentMeta{}, a.health.failWrite(fmt.Errorf("seal segment %d: %w", a.active.ID, syscall.ENOSPC))
	}
	a.allocated = a.active.Size.Load() // set this first: Truncate can shorten the file and still return an error
	if err := a.cut(a.allocated); err != nil {
		return disk.SegmentMeta{}, a.health.failWrite(fmt.Errorf("seal segment %d: %w", a.active.ID, err))
	}
	if err := a.syncer.syncSegment(a.active, math.MaxInt64); err != nil { // MaxInt64 forces a sync, which makes the truncation durable
		return disk.SegmentMeta{}, err
	}
	return describe(a.active), nil
}

// freeUnused frees the allocated space after the last frame, if it can. The caller then begins
// another segment.
func (a *appender) freeUnused() { _ = a.active.File.Truncate(a.active.Size.Load()) }

// finish cuts off the allocated rest of the active segment, and syncs its frames.
func (a *appender) finish() error {
	if a.cannotGrow() {
		return a.sync()
	}
	if err := a.cut(a.active.Size.Load()); err != nil {
		return fmt.Errorf("cut segment %d: %w", a.active.ID, err)
	}
	return a.sync()
}

// release unmaps the window. The segment belongs to the live set.
func (a *appender) release() { a.window.close() }
