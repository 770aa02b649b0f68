package cluster

import (
	"bytes"

	"github.com/hashicorp/raft"
)

// fate tells what has become of an entry that this node evaluated in a term, and stored at an index
// before it lost the leadership.
func (g *Group) fate(index, term uint64, data []byte) (applied, known bool) {
	last, lastTerm := g.store.Applied()
	if last < index {
		return false, lastTerm > term // terms never fall along the log
	}
	var log raft.Log
	if err := g.logs.GetLog(index, &log); err != nil { // a snapshot has replaced the log
		return false, false
	}
	if log.Term == term && log.Type != raft.LogCommand { // of a snapshot's last entry, only the term is left
		return false, false
	}
	// An entry that was stored in a later term is void. Then the index may hold an older entry of
	// the same term, so the data must be equal too.
	return log.Term == term && bytes.Equal(log.Data, data), true
}
