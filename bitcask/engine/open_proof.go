package engine

import (
	"context"

	"github.com/raftcask/raftcask/bitcask/internal/disk"
)

// Open loads a hint only if it was made from its segment (disk.OpenHint), and its checksums are
// right. It can still be wrong, for example if a bit flipped in memory while it was made. Then the
// keydir lacks a key, or has an outdated one. The segments still have the truth. But a merge and a
// merged transfer copy only what the keydir points to, so they first compare the hints that Open
// has loaded with all records of the segments that they replace.

// scanAndProve is seg.Scan. If the keydir has the segment's keys from a wrong hint, it ends with an
// ErrCorrupt, and the segment counts as damaged until the store is opened again.
func (s *Store) scanAndProve(seg *segment, fn func(f *disk.Frame, p *disk.Entry) error) error {
	loaded := seg.unproven.Load()
	if loaded == nil {
		return seg.Scan(fn)
	}
	var sum disk.SegmentSum
	err := seg.Scan(func(f *disk.Frame, p *disk.Entry) error {
		sum.Add(p)
		return fn(f, p)
	})
	switch {
	case err != nil:
		return err
	case sum.HintSum == *loaded:
		seg.unproven.Store(nil)
		return nil
	}
	name := disk.HintName(s.path, seg.ID)
	wrong := &Damage{File: name, Reason: "the keys were loaded from this hint, which does not match its segment; the next start reads the segment instead"}
	seg.wrongHint.Store(wrong)
	if !s.readOnly {
		_ = s.fs.Remove(name) // if it stays, the next proof finds it again
	}
	return wrong.Err()
}

// proveHints proves all hints that are still unproven. After an error, the next call need not
// repeat what is done.
//
// The hint of a damaged segment cannot be proved, and is trusted. No receiver would accept that
// segment as it is, whereas a merged transfer succeeds if the damage is in a dead record.
func (s *Store) proveHints(ctx context.Context) error {
	told := false
	for _, seg := range disk.ByID(s.visible.liveSegments()) {
		if seg.unproven.Load() != nil && !seg.leftOut() && seg.acquireIfOpen() {
			if !told {
				s.logger.Info("checking the hints before the first snapshot since the start: this reads the older segments once", "dir", s.path)
				told = true
			}
			err := seg.leaveOut(s.scanAndProve(seg, func(*disk.Frame, *disk.Entry) error { return ctx.Err() }))
			seg.release(s.fs, s.path)
			if err != nil && !isLeftOut(err) {
				return err
			}
		}
		if wrong := seg.wrongHint.Load(); wrong != nil {
			return wrong.Err()
		}
	}
	return nil
}
