package saferaft

import (
	"net"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/raftcask/raftcask/fsm"
)

// When a node is to lose its vote, raft sends this change to all nodes at the same time, also to
// that one. If the leader dies when no other node has the change, that node has the longest log, so
// it refuses its vote to the others. By Raft's rules it can still win an election itself (Ongaro
// 2014, §4.2.2). But raft v1.7.3 starts none on a node that has no vote in its own configuration.
// So nobody could lead, although a majority is well.
//
// Therefore the transport holds the change back from that node until it is committed, together with
// the other entries of the request. The leader does not need that node's answer: after it has
// stored the change, it counts only the voters that remain.

// changeLook is the time between two checks whether a change is committed.
const changeLook = 10 * time.Millisecond

// awaitRemoval waits until a node may get the entries in a request.
func (t *Transport) awaitRemoval(id raft.ServerID, req *raft.AppendEntriesRequest) error {
	change := changeWithout(id, req.Entries)
	for change != 0 {
		select {
		case <-time.After(changeLook): // also before the first check: raft stores a change a moment before it uses it
		case <-t.closing:
			return net.ErrClosed
		}
		if !t.logs.Leads(req.Term) {
			return raft.ErrNotLeader
		}
		if t.logs.MayLose(string(id), change) {
			return nil
		}
	}
	return nil
}

// changeWithout returns the index of the last configuration among the entries if the node has no
// vote in it, and otherwise 0.
func changeWithout(id raft.ServerID, entries []*raft.Log) uint64 {
	for _, e := range slices.Backward(entries) {
		if e.Type != raft.LogConfiguration {
			continue
		}
		conf, err := fsm.DecodeConfiguration(e.Data)
		if err != nil || hasVote(conf, id) {
			return 0
		}
		return e.Index
	}
	return 0
}
