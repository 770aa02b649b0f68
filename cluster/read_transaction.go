package cluster

import (
	"github.com/hashicorp/raft"

	"github.com/raftcask/raftcask/internal/sys/wait"
)

// ConfirmTerm lets the proposer answer reads without an entry. It waits until a majority has
// confirmed that this node leads in a term, and returns false if it no longer does.
func (s awakeStore) ConfirmTerm(term uint64) bool {
	for r := s.instance; ; {
		err := r.rounds.Confirm(r.ctx)
		if now, leads := r.leading(); leads && now == term && err == nil {
			return true
		}
		deposed := r.raft.State() != raft.Leader || r.raft.CurrentTerm() != term
		if deposed || !wait.For(r.ctx, transferLook) {
			return false
		}
	}
}
