package server

import (
	"cmp"
	"path/filepath"
	"testing"

	"github.com/raftcask/raftcask/cluster/datadir"
	"github.com/raftcask/raftcask/internal/sys/bytesize"
	"github.com/raftcask/raftcask/internal/sys/machine"
)

// DefaultSegmentBytes and DefaultSnapshotBytes are for volumes of 4 GiB and more. On a smaller one
// they follow its size: a full disk comes free only by merges of whole segments, and only where a
// snapshot has replaced the log.
const (
	DefaultSegmentBytes  = 256 << 20
	DefaultSnapshotBytes = 256 << 20

	volumeShare = 16 // a segment, and the log between two snapshots, each take this share at most
)

// DefaultMaxValueBytes needs roomForLongValues, both of memory and on the volume: a node takes about
// 150 MiB while such a value passes, and the log's reserve holds two. With less room, the default is
// smallMaxValueBytes.
const (
	DefaultMaxValueBytes = 16 << 20
	smallMaxValueBytes   = 8 << 20
	roomForLongValues    = 512 << 20
)

// valueLimit returns the default for the longest value. A size of 0 is not known.
func valueLimit(memory, volume int64) int {
	if min(cmp.Or(memory, roomForLongValues), cmp.Or(volume, roomForLongValues)) < roomForLongValues {
		return smallMaxValueBytes
	}
	return DefaultMaxValueBytes
}

// fitVolume lowers the sizes that have their defaults to what the volume allows.
func (s *Server) fitVolume() {
	size := s.cfg.Host.Space(s.cfg.DataDir).Limit
	s.cfg.Engine.MaxValueBytes = cmp.Or(s.cfg.Engine.MaxValueBytes, valueLimit(memoryLimit("/"), size))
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
		s.lowered = append(s.lowered, "segment-bytes")
	}
	if limits.SnapshotBytes == 0 || limits.SnapshotBytes == DefaultSnapshotBytes {
		if limits.TrailingBytes > most/2 {
			s.lowered = append(s.lowered, "trailing-bytes")
		}
		limits.SnapshotBytes, limits.TrailingBytes = most, min(limits.TrailingBytes, most/2)
		s.lowered = append(s.lowered, "snapshot-bytes")
	}
	s.log.Info("the data volume is small, so the defaults of --segment-bytes and --snapshot-bytes are lowered", "volume", bytesize.Human(size),
		"segment_bytes", bytesize.Human(engine.SegmentBytes), "snapshot_bytes", bytesize.Human(limits.SnapshotBytes))
	// The log's reserve holds two of the largest values. Merges need a reserve of two segments, and
	// the active segment cannot be merged.
	needed := 2*max(int64(engine.MaxValueBytes), 4<<20) + 2<<20 + 4*engine.SegmentBytes + limits.SnapshotBytes
	if size < needed+needed/4 {
		s.log.Warn("the volume is too small for these settings: once it is full, it may stay full; enlarge it, or lower --segment-bytes, --snapshot-bytes and --max-value-bytes",
			"volume", bytesize.Human(size), "needed", bytesize.Human(needed+needed/4))
	}
}

// volatileStorage returns the kind of storage if the store or the votes are kept only in memory. It
// returns "" for the nodes of "raftcask dev" and of Go tests, whose data is meant to be lost.
func (c *Config) volatileStorage() string {
	embeddedInTest, simulated := c.embedded && testing.Testing(), c.Host.Usage != nil
	if c.Dev || embeddedInTest || simulated {
		return ""
	}
	group := datadir.Group(c.DataDir) // each level may be a volume of its own
	return cmp.Or(machine.Volatile(c.DataDir), machine.Volatile(group), machine.Volatile(filepath.Join(group, "cask")))
}
