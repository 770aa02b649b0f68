package codec

import (
	"testing"

	"github.com/hashicorp/raft"

	"github.com/raftcask/raftcask/fsm"
)

// TestPartsWithoutTheirEntryAreRefused: they must never pass for a whole value.
func TestPartsWithoutTheirEntryAreRefused(t *testing.T) {
	part, whole := &raft.Log{Type: logPart, Data: []byte("x")}, &raft.Log{Index: 6, Term: 2}
	for _, entries := range [][]*raft.Log{{part}, {part, part}, {whole, part}, {part, nil}} {
		req := &raft.AppendEntriesRequest{Term: 2, PrevLogEntry: 5, PrevLogTerm: 1, Entries: entries}
		JoinParts(req)
		if err := fsm.CheckRequest(req); err == nil {
			t.Errorf("%d entries are accepted as %d", len(entries), len(req.Entries))
		}
	}
}
