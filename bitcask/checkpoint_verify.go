package bitcask

import (
	"context"

	"github.com/raftcask/raftcask/bitcask/internal/disk"
)

// Verify reads the whole checkpoint, and returns an ErrCorrupt for the first damage. Unlike the
// scrub, it also reads the checkpoint's part of the active segment.
func (c *Checkpoint) Verify(ctx context.Context) error {
	for i, seg := range c.segments {
		if err := seg.CheckHeader(); err != nil {
			return err
		}
		w := disk.Walker{Seg: seg.Segment, Limit: c.meta.Segments[i].Size, Spend: func(int64) error { return ctx.Err() }}
		if _, err := w.Walk(); err != nil {
			return err
		}
	}
	return nil
}
