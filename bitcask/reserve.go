package bitcask

import (
	"context"
	"errors"
	"fmt"
	iofs "io/fs"
	"math"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/raftcask/raftcask/bitcask/internal/disk"
	"github.com/raftcask/raftcask/internal/sys/vfs"
	"github.com/raftcask/raftcask/internal/sys/wait"
)

// A merge needs room before it frees any, so it would fail on a full disk. Therefore the store
// keeps a reserve: a file that only takes up space. When the disk is full, the store empties this
// file, and a merge uses the room. Writes are refused until the file has its size again. Otherwise
// they would use up the room that the next merge needs.
const reserveName = "RESERVE"

// reserveSlack is room for everything beside the records: headers, the growth of the manifest until
// the reserve is checked again, and the rounding of the file system.
const reserveSlack = 64 << 10

// spareRoom is the disk space that is kept aside: the reserve for merges and the one for the log.
type spareRoom struct {
	making wait.Mutex // held during makeRoom, so that one merge has all of the reserve

	mu    sync.Mutex
	log   int64 // size of the log's reserve (logreserve.go)
	bytes int64 // size of the merge reserve; while merges use it, the size to restore
	users int   // number of merges that are using the merge reserve
	lent  atomic.Bool
}

// findReserve looks at the reserves when the store is opened. If the file of the merge reserve is
// empty, the last process ended while merges were using that reserve. Then writes are refused until
// it is restored.
func (s *Store) findReserve() {
	_, s.spare.log, _ = s.reserveSize(logReserveName) // 0 if it is missing
	size, reserved, err := s.reserveSize(reserveName)
	s.spare.bytes = reserved // 0 if the file is missing; keepReserve then makes it
	s.fitVolume()
	want, wantErr := s.reserveWanted()
	if err == nil && wantErr == nil && size == 0 && want > 0 {
		s.spare.bytes = want
		s.spare.lent.Store(true)
		s.full.Store(true)
		return
	}
	_ = s.failWrite(s.refillLogReserve()) // if there is no room for it, the disk counts as full
}

// reserveSize returns the size of a reserve file, and how much disk space it really has. A copy of
// the directory, for example, may have holes in its place.
func (s *Store) reserveSize(name string) (size, reserved int64, err error) {
	f, err := s.fs.OpenRead(filepath.Join(s.path, name))
	if err != nil {
		return 0, 0, err
	}
	if size, err = f.Size(); err == nil {
		reserved, err = vfs.Reserved(f)
	}
	return size, reserved, errors.Join(err, f.Close())
}

// keepReserve adjusts the merge reserve to the size that reserveWanted returns. If there is no room
// for that, the file stays as it is.
func (s *Store) keepReserve() error {
	r := &s.spare
	want, err := s.reserveWanted()
	if err != nil {
		return err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case r.users > 0:
		return nil
	case r.lent.Load():
		s.takeBackLocked()
		return nil
	case want <= r.bytes && r.bytes <= want+want/4:
		return nil
	}
	err = s.sizeReserve(reserveName, want)
	if disk.IsNoSpace(err) {
		return nil // the old reserve is still there
	}
	if err == nil {
		r.bytes = want
		_ = s.refillLogReserve() // in an embedded store it follows this one; a write finds out if it is short
	}
	return err
}

// reserveWanted returns how much room a merge of one segment can need, including the hint and the
// manifest.
func (s *Store) reserveWanted() (int64, error) { return s.reserveUpTo(math.MaxInt64) }

// reserveUpTo is reserveWanted with a limit on the room for records.
func (s *Store) reserveUpTo(limit int64) (int64, error) {
	var sealed, largest int64
	for _, seg := range s.liveSegments() {
		size := seg.Size.Load()
		switch {
		case !seg.active.Load():
			sealed += size
		case s.volume.tight.Load(): // it may fill the volume, so count it as after its next step
			size = max(size, min(size+s.stepBytes(), s.volume.segmentBytes.Load()))
			sealed += size
		}
		largest = max(largest, size) // on a full disk the active segment is sealed and merged too
	}
	if sealed == 0 || s.opts.Merge.ReserveBytes < 0 {
		return 0, nil
	}
	manifest, err := fileSize(s.fs, filepath.Join(s.path, disk.ManifestName))
	if err != nil {
		return 0, fmt.Errorf("bitcask: look at the manifest: %w", err)
	}
	slack := s.slack()
	manifest += slack - manifest%slack // rounded up, so that the reserve need not grow with each new segment
	return min(sealed, 2*largest, s.opts.Merge.ReserveBytes, limit) + manifest + slack, nil
}

// sizeReserve sets the size of a reserve file. The file need not be durable: if it is missing after
// a power loss, it is made again.
func (s *Store) sizeReserve(name string, bytes int64) error {
	name = filepath.Join(s.path, name)
	f, err := s.fs.Open(name)
	if errors.Is(err, iofs.ErrNotExist) && bytes > 0 {
		f, err = s.fs.Create(name)
	}
	if errors.Is(err, iofs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("bitcask: open the reserve: %w", err)
	}
	size, err := f.Size()
	if err == nil && size > bytes {
		err = f.Truncate(bytes)
	}
	if err == nil {
		size, err = vfs.Reserved(f)
	}
	if err == nil && size < bytes {
		err = vfs.Reserve(f, bytes)
	}
	if err = errors.Join(err, f.Close()); err != nil {
		return fmt.Errorf("bitcask: size the reserve to %d bytes: %w", bytes, err)
	}
	return nil
}

// lendReserve frees the room of the reserve for a merge.
func (s *Store) lendReserve() {
	r := &s.spare
	r.mu.Lock()
	defer r.mu.Unlock()
	r.users++
	r.lent.Store(true) // first, so that no write takes the room
	if err := s.sizeReserve(reserveName, 0); err != nil {
		s.logger.Warn("cannot free the reserve: merging with the room that is left", "dir", s.path, "error", err)
	}
}

func (s *Store) returnReserve() {
	r := &s.spare
	r.mu.Lock()
	defer r.mu.Unlock()
	r.users--
	if r.users == 0 {
		s.takeBackLocked()
	}
}

// takeBackLocked restores the reserve if there is room for it.
func (s *Store) takeBackLocked() bool {
	r := &s.spare
	want, err := s.reserveWanted()
	if err != nil {
		return false
	}
	bytes := min(r.bytes, want) // a merge may have reduced what the next one needs
	if err := s.sizeReserve(reserveName, bytes); err != nil {
		return false
	}
	r.bytes = bytes
	r.lent.Store(false)
	return true
}

// settleForLess makes the reserve smaller until there is room for it. It is called when merges
// cannot free more.
func (s *Store) settleForLess() {
	r := &s.spare
	r.mu.Lock()
	defer r.mu.Unlock()
	for r.users == 0 && r.lent.Load() && !s.takeBackLocked() && r.bytes > 0 {
		r.bytes /= 2
	}
}

// roomForWrites returns an error if the store takes no writes, or if merges need all the room. If
// there is enough room again, it restores the reserve, and writes continue.
func (s *Store) roomForWrites() error {
	if err := s.writable(); err != nil {
		return err
	}
	r := &s.spare
	if !r.lent.Load() {
		return nil
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.lent.Load() && (r.users > 0 || !s.takeBackLocked()) {
		return fmt.Errorf("%w: what is left is kept for merges; nothing was applied", ErrNoSpace)
	}
	return nil
}

// inReserve runs a step that needs room before it frees any. If the disk is full, inReserve empties
// the reserve and runs the step again. Writes are refused meanwhile.
func (s *Store) inReserve(step func() error) error {
	err := step()
	if !errors.Is(err, ErrNoSpace) {
		return err
	}
	s.lendReserve()
	defer s.returnReserve()
	return step()
}

// makeRoom frees room on a full disk. If the saved checkpoint keeps old files, makeRoom deletes
// them. Otherwise it merges one segment: of those that are at least minDeadPercent dead, the one
// with the fewest live bytes. It returns false if it could do neither. It does only one of these,
// so that writes continue as soon as there is room.
func (s *Store) makeRoom(ctx context.Context, minDeadPercent int64) (made bool, err error) {
	s.spare.making.Lock()
	defer s.spare.making.Unlock()
	return s.makeRoomLocked(ctx, minDeadPercent)
}

// makeRoomLocked is makeRoom for a caller that holds spare.making.
func (s *Store) makeRoomLocked(ctx context.Context, minDeadPercent int64) (made bool, err error) {
	seg := s.emptiest(minDeadPercent)
	switch {
	case s.checkpointKeeps(seg):
		err = s.inReserve(s.emptyCheckpoint)
	case seg != nil:
		err = s.inReserve(func() error { return s.mergeAlone(ctx, seg) })
	default:
		s.settleForLess()
		return false, nil
	}
	if errors.Is(err, ErrNoSpace) && s.dropHints() {
		return true, nil
	}
	if err == nil {
		s.succeedWrite() // if this is not enough, the next write will fail again
	}
	return true, err
}

// dropHints removes all hints. They are made again when there is room.
func (s *Store) dropHints() (dropped bool) {
	s.merging.Lock()
	defer s.merging.Unlock()
	for _, seg := range s.liveSegments() {
		if seg.hinted.Swap(false) {
			_ = s.fs.Remove(disk.HintName(s.path, seg.ID)) // if this fails, the hint is still valid
			dropped = true
		}
	}
	return dropped
}

// emptiest returns the segment with the fewest live bytes among those that are at least
// minDeadPercent dead, or nil if there are none. One of them can be the active segment, which
// mergeAlone seals. Segments that free next to nothing come last: each delete makes a new one, and
// its merge may take more room than it frees.
func (s *Store) emptiest(minDeadPercent int64) (found *segment) {
	limits := s.tombstoneLimits()
	s.log.mu.RLock()
	segments := slices.DeleteFunc(disk.ByID(s.liveSegments()), func(seg *segment) bool { return !s.mergeableLocked(seg) })
	s.log.mu.RUnlock()
	gains, most := make([]int64, len(segments)), int64(0)
	for i, seg := range segments {
		if dead := seg.deadBytes() + limits.droppable(seg); dead*100 >= minDeadPercent*(seg.Size.Load()-disk.SegmentHeaderBytes) {
			gains[i], most = dead, max(most, dead)
		}
	}
	for i, seg := range segments {
		if gains[i] == 0 || gains[i] < min(most/4, reserveSlack) {
			continue
		}
		if found == nil || seg.liveBytes.Load() < found.liveBytes.Load() {
			found = seg
		}
	}
	return found
}

// mergeAlone merges one segment, which may be the active one.
func (s *Store) mergeAlone(ctx context.Context, seg *segment) error {
	if err := s.seal(map[uint32]*segment{seg.ID: seg}); err != nil {
		return err
	}
	if !slices.Contains(s.mergeables(), seg) {
		return nil // it was active, and got an entry that is uncommitted or still needed as log
	}
	return s.mergeSegments(ctx, []*segment{seg})
}
