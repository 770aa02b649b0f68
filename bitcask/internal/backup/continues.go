package backup

import (
	"bytes"
	"fmt"
	"io"

	"github.com/raftcask/raftcask/bitcask/internal/disk"
	"github.com/raftcask/raftcask/internal/sys/vfs"
)

// checkContinues refuses a source with another history than the generation before. Its generation
// would hide writes that only the earlier ones have.
func (b *backup) checkContinues() error {
	if b.old == nil {
		return nil
	}
	continues, err := b.continues()
	if err == nil && !continues {
		return fmt.Errorf("%w: it holds a backup with entries that the store no longer has, because the store was rolled back to an older state; back up into another directory", disk.ErrNotEmpty)
	}
	return err
}

// continues reports whether the source has the last entry of the backup. It also returns true if
// the source has already dropped that part of its log. It compares the data of the entries too: a
// store that was rolled back to an older state can write another entry with the same index and
// term.
func (b *backup) continues() (bool, error) {
	c := b.old.Checkpoint
	if o := originOf(&b.source.Meta); o.SkippedFrom < c.AppliedIndex && c.AppliedIndex < o.SkippedTo {
		return false, nil
	}
	var own, copied *disk.Frame
	for i, sm := range b.source.Meta.Segments {
		if mayHold(&sm, c.AppliedIndex) {
			if have := b.inOld(sm); have != nil && have.Last == c.AppliedIndex && b.compare(b.old.dir, *have, b.source.Files[i]) == nil {
				return true, nil // and the source's segment need not be read
			}
			own = entryIn(b.source.Files[i], c.AppliedIndex)
		}
	}
	if own == nil {
		return true, nil
	}
	for _, sm := range c.Segments {
		if !mayHold(&sm, c.AppliedIndex) {
			continue
		}
		seg, err := disk.OpenSegment(disk.ReadOnly(b.fs), b.old.dir, sm)
		if vfs.IsOutOfDescriptors(err) {
			return false, err
		}
		if err == nil {
			copied = entryIn(seg, c.AppliedIndex)
			_ = seg.File.Close() // the file was only read
		}
	}
	if own.Term != c.AppliedTerm {
		return false, nil
	}
	if copied == nil {
		return true, nil
	}
	return bytes.Equal(copied.Data, own.Data) && bytes.Equal(copied.Ext, own.Ext), nil
}

func mayHold(sm *disk.SegmentMeta, index uint64) bool {
	return sm.Kind == disk.LogSegment && sm.First <= index && index <= sm.Last
}

// entryIn returns an entry of a log segment, or nil if it cannot be read.
func entryIn(seg *disk.Segment, index uint64) (found *disk.Frame) {
	_ = seg.Scan(func(f *disk.Frame, _ *disk.Entry) error { // if Scan fails before it reaches the entry, found stays nil
		if f.Index == index {
			found = new(*f)
			found.Data, found.Ext = bytes.Clone(f.Data), bytes.Clone(f.Ext)
			return io.EOF // ends the scan
		}
		return nil
	})
	return found
}
