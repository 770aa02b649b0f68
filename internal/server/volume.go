package server

import (
	"github.com/raftcask/raftcask/internal/sys/bytesize"
)

// DefaultSegmentBytes and DefaultSnapshotBytes are for volumes of 4 GiB and more. On a smaller one
// they follow its size: a full disk comes free only by merges of whole segments, and only where a
// snapshot has replaced the log.
const (
	DefaultSegmentBytes  = 256 << 20
	DefaultSnapshotBytes = 256 << 20

	volumeShare = 16 // a segment, and the log between two snapshots, each take this share at most
)

// fitVolume lowers the sizes that have their defaults to what the volume allows.
func (s *Server) fitVolume() {
	size := s.cfg.Host.Space(s.cfg.DataDir).Limit
	if size <= 0 {
		return
	}
	most := max(size/volumeShare>>20, 1) << 20
	engine, limits := &s.cfg.Engine, &s.cfg.Limits
	if most >= DefaultSegmentBytes {
		return
	}
	if engine.SegmentBytes == 0 || engine.SegmentBytes == DefaultSegmentBytes {
		engine.SegmentBytes = most
	}
	if limits.SnapshotBytes == 0 || limits.SnapshotBytes == DefaultSnapshotBytes {
		limits.SnapshotBytes, limits.TrailingBytes = most, min(limits.TrailingBytes, most/2)
	}
	s.log.Info("the sizes follow the small volume", "volume", bytesize.Human(size),
		"segment_bytes", bytesize.Human(engine.SegmentBytes), "snapshot_bytes", bytesize.Human(limits.SnapshotBytes))
	// The log's reserve holds two of the largest values. Merges need a reserve of two segments, and
	// the active segment cannot be merged.
	needed := 2*max(int64(engine.MaxValueBytes), 4<<20) + 2<<20 + 4*engine.SegmentBytes + limits.SnapshotBytes
	if size < needed+needed/4 {
		s.log.Warn("the volume is too small for these settings: once it is full, it may stay full; enlarge it, or lower --segment-bytes, --snapshot-bytes and --max-value-bytes",
			"volume", bytesize.Human(size), "needed", bytesize.Human(needed+needed/4))
	}
}
