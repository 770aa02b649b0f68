package engine

import (
	"errors"
	"fmt"
	iofs "io/fs"
	"math"
	"path/filepath"
	"sync"
	"sync/atomic"

	"github.com/raftcask/raftcask/bitcask/internal/disk"
	"github.com/raftcask/raftcask/internal/sys/vfs"
)

// A merge needs room before it frees any, so it would fail on a full disk. Therefore the store
// keeps a reserve: a file that only takes up space. When the disk is full, the store empties this
// file, and a merge uses the room. Writes are refused until the file has its size again. Otherwise
// they would use up the room that the next merge needs.
const reserveName = "RESERVE"

// reserveSlack is room for everything beside the records: headers, the growth of the manifest until
// the reserve is checked again, and the rounding of the file system.
const reserveSlack = 64 << 10

// reserves owns the disk space that is kept aside: the reserve for merges and the one for the log.
type reserves struct {
	*config
	health  *health
	visible *liveData
	space   *space

	mu         sync.Mutex
	logBytes   int64       // size of the log's reserve (space_logreserve.go)
	mergeBytes int64       // size of the merge reserve; while merges use it, the size to restore
	users      int         // number of merges that are using the merge reserve
	lent       atomic.Bool // the merge reserve is not restored yet; changes only under mu
	spares     int         // number of spare files (space_inodes.go)

	scarceInodes atomic.Bool // changes only under mu

	// These change only under appender.mu (space_runway.go).
	blocked     atomic.Bool  // the disk has refused the log in spite of its reserve
	runwayShort atomic.Bool  // what is left of the runway is for elections
	runwayLeft  atomic.Int64 // the allocated bytes after the last append
	onRunway    atomic.Bool  // ordinary appends take these bytes, as after a restart on a full disk
}

// find looks at the reserves when the store is opened. If the file of the merge reserve is empty,
// the last process ended while merges were using that reserve. Then writes are refused until it is
// restored.
func (r *reserves) find() {
	_, r.logBytes, _ = r.measure(logReserveName) // 0 if it is missing
	size, reserved, err := r.measure(reserveName)
	r.mergeBytes = reserved // 0 if the file is missing; keep then makes it
	r.space.fitVolume(r.mergeBytes)
	want, wantErr := r.wanted()
	if err == nil && wantErr == nil && size == 0 && want > 0 {
		r.mergeBytes = want
		r.lent.Store(true)
		r.health.full.Store(true)
		return
	}
	r.keepSparesLocked()
	_ = r.health.failWrite(r.refillLogLocked()) // if there is no room for it, the disk counts as full
}

// measure returns the size of a reserve file, and how much disk space it really has. A copy of the
// directory, for example, may have holes in its place.
func (r *reserves) measure(name string) (size, reserved int64, err error) {
	f, err := r.fs.OpenRead(filepath.Join(r.path, name))
	if err != nil {
		return 0, 0, err
	}
	size, err = f.Size()
	if err == nil {
		reserved, err = vfs.Reserved(f)
	}
	return size, reserved, errors.Join(err, f.Close())
}

// keep adjusts the merge reserve to the size that wanted returns. If there is no room for that, the
// file stays as it is.
func (r *reserves) keep() error {
	want, err := r.wanted()
	if err != nil {
		return err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	switch {
	case r.users > 0:
		return nil
	case r.lent.Load():
		r.takeBackLocked()
		return nil
	}
	defer r.keepSparesLocked()
	if want <= r.mergeBytes && r.mergeBytes <= want+want/4 {
		return nil
	}
	err = r.resize(reserveName, want)
	if disk.IsNoSpace(err) {
		return nil // the old reserve is still there
	}
	if err == nil {
		r.mergeBytes = want
		_ = r.refillLogLocked() // in an embedded store it follows this one; a write finds out if it is short
	}
	return err
}

// wanted returns how much room a merge of one segment can need, including the hint and the
// manifest.
func (r *reserves) wanted() (int64, error) { return r.wantedUpTo(math.MaxInt64) }

// wantedUpTo is wanted with a limit on the room for records.
func (r *reserves) wantedUpTo(limit int64) (int64, error) {
	var all, largest int64
	for _, seg := range r.visible.liveSegments() {
		size := seg.Size.Load()
		all += size
		if seg.active.Load() { // on a full disk it fills its allocated space, and is merged too
			size = max(size, min(size+r.space.stepBytes(size), r.space.segmentBytes.Load()))
		}
		largest = max(largest, size)
	}
	if r.opts.Merge.ReserveBytes < 0 {
		return 0, nil
	}
	manifest, err := fileSize(r.fs, filepath.Join(r.path, disk.ManifestName))
	if err != nil {
		return 0, fmt.Errorf("bitcask: look at the manifest: %w", err)
	}
	slack := r.space.slack()
	manifest += slack - manifest%slack // rounded up, so that the reserve need not grow with each new segment
	return min(max(all, largest), 2*largest, r.opts.Merge.ReserveBytes, limit) + manifest + slack, nil
}

// resize sets the size of a reserve file. The file need not be durable: if it is missing after a
// power loss, it is made again.
func (r *reserves) resize(name string, bytes int64) error {
	name = filepath.Join(r.path, name)
	f, err := r.fs.Open(name)
	if errors.Is(err, iofs.ErrNotExist) && bytes > 0 {
		f, err = r.fs.Create(name)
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
	err = errors.Join(err, f.Close())
	if err != nil {
		return fmt.Errorf("bitcask: size the reserve to %d bytes: %w", bytes, err)
	}
	return nil
}

// lend frees the room of the reserve for a merge.
func (r *reserves) lend() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.users++
	r.lent.Store(true)       // first, so that no write takes the room
	_ = r.setSparesLocked(0) // only creating can fail
	if err := r.resize(reserveName, 0); err != nil {
		r.logger.Warn("cannot free the reserve: merging with the room that is left; the disk is full, and the file RESERVE keeps its space", "dir", r.path, "error", err)
	}
}

// endLoan follows each lend. The last one restores the reserve.
func (r *reserves) endLoan() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.users--
	if r.users == 0 {
		r.takeBackLocked()
	}
}

// takeBackLocked restores the reserve if there is room for it.
func (r *reserves) takeBackLocked() bool {
	want, err := r.wanted()
	if err != nil {
		return false
	}
	bytes := min(r.mergeBytes, want) // a merge may have reduced what the next one needs
	if err := r.resize(reserveName, bytes); err != nil {
		return false
	}
	r.mergeBytes = bytes
	r.keepSparesLocked()
	r.lent.Store(false)
	return true
}

// shrinkToFit makes the reserve smaller until there is room for it. It is called when merges cannot
// free more.
func (r *reserves) shrinkToFit() {
	r.mu.Lock()
	defer r.mu.Unlock()
	for r.users == 0 && r.lent.Load() {
		restored := r.takeBackLocked()
		if restored || r.mergeBytes <= 0 {
			return
		}
		r.mergeBytes /= 2
	}
}

// roomForWrites returns an error if the store takes no writes, or if merges need all the room. If
// there is enough room again, it restores the reserve, and writes continue.
func (r *reserves) roomForWrites() error {
	if err := r.health.writable(); err != nil {
		return err
	}
	if !r.lent.Load() {
		return nil
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.lent.Load() && r.users == 0 {
		r.takeBackLocked()
	}
	if r.lent.Load() {
		return fmt.Errorf("%w: what is left is kept for merges; nothing was applied", ErrNoSpace)
	}
	return nil
}

// resumeWrites lets writes resume after the disk was full, if there is room for the reserves too.
func (r *reserves) resumeWrites() {
	if !r.health.full.Load() {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.lent.Load() {
		return
	}
	if err := r.refillLogLocked(); disk.IsNoSpace(err) || r.blocked.Load() {
		return
	}
	wasFull := r.health.full.Swap(false)
	if wasFull {
		r.logger.Info("there is room again: writes resume", "dir", r.path)
	}
}

// borrowFor runs a step that needs room before it frees any. If the disk is full, borrowFor empties
// the reserve and runs the step again. Writes are refused meanwhile.
func (r *reserves) borrowFor(step func() error) error {
	err := step()
	if !errors.Is(err, ErrNoSpace) {
		return err
	}
	r.lend()
	defer r.endLoan()
	return step()
}
