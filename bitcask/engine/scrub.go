package engine

import (
	"errors"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/raftcask/raftcask/bitcask/internal/disk"
	"github.com/raftcask/raftcask/internal/sys/wait"
)

// ScrubPolicy controls the scrub, which reads all sealed segments again in the background. Disks
// can lose data, and nobody notices until it is read (Bairavasundaram et al., SIGMETRICS'07: 3 % of
// disks within 32 months). The scrub finds such damage while another copy still exists. The
// package bitcask explains the fields.
type ScrubPolicy struct {
	Disabled       bool
	BytesPerSecond int64
	Interval       time.Duration
}

const (
	// scrubBytesPerSecond amounts to 362 GB a day, and to a few percent of what a slow disk can
	// read.
	scrubBytesPerSecond = 4 * mib
	scrubInterval       = 24 * time.Hour
	// firstScrubAfter is the time between Open and the first pass. A store that was just opened is
	// busy with other reads.
	firstScrubAfter = 10 * time.Minute
)

// scrubber runs the passes of the scrub, and counts them for Stats.
type scrubber struct {
	store *Store

	passes    atomic.Uint64
	readBytes atomic.Int64
}

// run starts a pass at each interval, until Close.
func (sc *scrubber) run() {
	s := sc.store
	policy := &s.opts.Scrub
	pause := min(firstScrubAfter, policy.Interval)
	for wait.For(s.ctx, pause) {
		began := time.Now()
		budget := newPace(func() float64 { return float64(policy.BytesPerSecond) })
		cursor := readScrubCursor(&s.config)
		_, err := sc.pass(cursor.checked, cursor.advance, func(n int64) error { return budget.spend(s.ctx, n) })
		if err == nil {
			cursor.checked = 0
		}
		cursor.save()
		if err != nil && s.ctx.Err() == nil {
			s.logger.Error("scrub failed: the search for damaged segments goes on at the next interval", "dir", s.path, "error", err)
		}
		pause = max(0, policy.Interval-time.Since(began))
	}
}

// pass reads the sealed segments whose id is above after, including those of saved checkpoints, and
// checks every CRC. If a segment is damaged, pass logs the file and the offset. The segment stays,
// but is no longer merged. Its other values are still served. Hints need no scrub: if Open finds a
// damaged one, it reads the segment instead.
//
// pass calls intact after each segment, until it finds damage: the next process must find that
// again. A pass takes hours, so it holds only the segment that it reads, and merges can free the
// others.
func (sc *scrubber) pass(after uint32, intact func(id uint32), spend func(int64) error) (found []Damage, err error) {
	s := sc.store
	for _, seg := range s.files.sealed() {
		if seg.ID <= after {
			continue
		}
		open := seg.acquireIfOpen()
		if !open {
			continue
		}
		damage, err := scrubSegment(seg, spend)
		seg.release(s.fs, s.path)
		if err != nil {
			return found, err
		}
		for _, d := range damage {
			s.logger.Error("damage on disk: the file is kept, and is no longer merged; its undamaged values can still be read", "file", d.File, "offset", d.Offset, "bytes", d.Bytes, "reason", d.Reason)
		}
		seg.noteDamage(damage)
		found = append(found, damage...)
		sc.readBytes.Add(seg.Size.Load())
		if len(found) == 0 {
			intact(seg.ID)
		}
	}
	sc.passes.Add(1)
	return found, nil
}

// ReadAgain repeats the reads that the disk has failed, and reports whether all of them succeed
// now. Such places no longer count as damage. Merges call it too.
func (s *Store) ReadAgain() (recovered bool) {
	s.files.mu.Lock()
	s.visible.RLock()
	segments := slices.Concat(disk.ByID(s.visible.segments), disk.ByID(s.files.pinned))
	for _, seg := range segments {
		seg.acquire()
	}
	s.visible.RUnlock()
	s.files.mu.Unlock()
	defer s.files.releaseEach(segments)
	recovered = true
	for _, seg := range segments {
		readable := seg.ReadAgain()
		recovered = recovered && readable
	}
	return recovered
}

// sealed returns the sealed and committed segments by id, without taking references. The other
// segments may still change.
func (f *fileSet) sealed() []*segment {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.log.mu.RLock()
	defer f.log.mu.RUnlock()
	f.visible.RLock()
	defer f.visible.RUnlock()
	sealed := map[uint32]*segment{}
	maps.Copy(sealed, f.pinned)
	for id, seg := range f.visible.segments {
		if id != f.manifest.Active && f.log.committedLocked(seg) {
			sealed[id] = seg
		} else {
			delete(sealed, id)
		}
	}
	return disk.ByID(sealed)
}

// scrubSegment reads a whole segment, including its header. Damage is no error.
func scrubSegment(seg *segment, spend func(int64) error) (damage []Damage, err error) {
	if err := seg.CheckHeader(); err != nil {
		if !errors.Is(err, ErrCorrupt) {
			return nil, err
		}
		d := disk.DamageOf(seg.Name, err)
		d.Bytes = disk.SegmentHeaderBytes
		damage = append(damage, d)
	}
	w := disk.Walker{
		Seg: seg.Segment, Limit: seg.Size.Load(), Spend: spend,
		Damage: func(d Damage, _ *disk.Entry) error { damage = append(damage, d); return nil },
	}
	_, err = w.Walk()
	return damage, err
}
