package datadir

import (
	"cmp"
	"fmt"

	"github.com/raftcask/raftcask/cluster/internal/watermark"
	"github.com/raftcask/raftcask/internal/sys/vfs"
)

// MarksFile has a Marks as one line of JSON, and then the CRC-32 of that line in hexadecimal.
const MarksFile = watermark.File

// Mark is a watermark. It names an entry of the log.
type Mark struct {
	Term  uint64 `json:"term"`
	Index uint64 `json:"index"`
}

// Compare orders watermarks as Raft orders the ends of logs.
func (m Mark) Compare(other Mark) int {
	return cmp.Or(cmp.Compare(m.Term, other.Term), cmp.Compare(m.Index, other.Index))
}

// Max returns the later of two watermarks.
func (m Mark) Max(other Mark) Mark {
	if m.Compare(other) < 0 {
		return other
	}
	return m
}

func (m Mark) String() string { return fmt.Sprintf("entry %d of term %d", m.Index, m.Term) }

// Marks is what a node remembers of how far the committed log of each node has come.
type Marks struct {
	ClusterID string          `json:"cluster_id"`
	Of        map[string]Mark `json:"of"` // by node id
	// Voters is only in the file. A node whose log is damaged knows the voters from nothing else.
	Voters []string `json:"voters,omitempty"`
	// Start is only in the file too. It is the fsm.Point.Start of the node's own watermark, and tells
	// that entry from another one with the same term and index.
	Start uint32 `json:"start,omitempty"`
}

// Pardon lets a node that was set back go on under its id.
type Pardon struct {
	// Floor is the end of the most advanced log among the voters. The node helps to elect no
	// candidate whose log ends earlier.
	Floor Mark `json:"floor"`
	// Term is higher than any term that a voter had reached. Watermarks of earlier terms count no more.
	Term uint64 `json:"term"`
}

// ReadMarks returns the zero value if there is no file.
func ReadMarks(fs vfs.FS, dir string) (m Marks, err error) { return watermark.Read[Marks](fs, dir) }

// WriteMarks replaces the file.
func WriteMarks(fs vfs.FS, dir string, m *Marks) error { return watermark.Write(fs, dir, m) }
