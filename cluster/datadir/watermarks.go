package datadir

import (
	"cmp"
	"fmt"

	"github.com/raftcask/raftcask/cluster/internal/watermark"
	"github.com/raftcask/raftcask/internal/sys/vfs"
)

// WatermarksFile has a Watermarks as one line of JSON, and then the CRC-32 of that line in
// hexadecimal.
const WatermarksFile = watermark.File

// Watermark names an entry of the log.
type Watermark struct {
	Term  uint64 `json:"term"`
	Index uint64 `json:"index"`
}

// Compare orders watermarks as Raft orders the ends of logs.
func (m Watermark) Compare(other Watermark) int {
	return cmp.Or(cmp.Compare(m.Term, other.Term), cmp.Compare(m.Index, other.Index))
}

// Max returns the later of two watermarks.
func (m Watermark) Max(other Watermark) Watermark {
	if m.Compare(other) < 0 {
		return other
	}
	return m
}

func (m Watermark) String() string { return fmt.Sprintf("entry %d of term %d", m.Index, m.Term) }

// Watermarks is what a node remembers of how far the committed log of each node has come.
type Watermarks struct {
	ClusterID string               `json:"cluster_id"`
	Of        map[string]Watermark `json:"of"` // by node id
	// Voters is only in the file. A node whose log is damaged knows the voters from nothing else.
	Voters []string `json:"voters,omitempty"`
	// Start is only in the file too. It is the fsm.Point.Start of the node's own watermark, and tells
	// that entry from another one with the same term and index.
	Start uint32 `json:"start,omitempty"`
}

// Readmission lets a node that was set back go on under its id.
type Readmission struct {
	// Floor is the end of the most advanced log among the voters. The node helps to elect no
	// candidate whose log ends earlier.
	Floor Watermark `json:"floor"`
	// Term is higher than any term that a voter had reached. Watermarks of earlier terms count no more.
	Term uint64 `json:"term"`
}

// ReadWatermarks returns the zero value if there is no file.
func ReadWatermarks(fs vfs.FS, dir string) (m Watermarks, err error) {
	return watermark.Read[Watermarks](fs, dir)
}

// WriteWatermarks replaces the file.
func WriteWatermarks(fs vfs.FS, dir string, m *Watermarks) error { return watermark.Write(fs, dir, m) }
