package saferaft

import (
	"testing"

	"github.com/hashicorp/raft"

	"github.com/raftcask/raftcask/cluster/internal/clustertest"
)

// TestFollowerHearsOfACommitAsSoonAsItHasTheEntry: no raft runs here, so the transport must tell.
func TestFollowerHearsOfACommitAsSoonAsItHasTheEntry(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		sender, receiver := pair(t)
		accept := func() *raft.AppendEntriesRequest {
			rpc := <-receiver.Consumer()
			rpc.Respond(&raft.AppendEntriesResponse{Term: followedTerm, Success: true}, nil)
			return rpc.Command.(*raft.AppendEntriesRequest)
		}
		replicate := func(index uint64) {
			sent := sender.sendAside(&raft.AppendEntriesRequest{
				RPCHeader: header, Term: followedTerm, PrevLogEntry: index - 1, PrevLogTerm: followedTerm, Entries: []*raft.Log{{Index: index, Term: followedTerm}},
			})
			if req := accept(); len(req.Entries) != 1 {
				t.Fatalf("before entry %d, the follower gets %+v", index, req)
			}
			must(t, <-sent)
		}
		wantCommit := func(index uint64) {
			if req := accept(); len(req.Entries) != 0 || req.PrevLogEntry != index || req.LeaderCommitIndex != index || req.Term != followedTerm {
				t.Fatalf("for the commit of entry %d, the follower gets %+v", index, req)
			}
		}
		replicate(4)
		sender.NoteCommitted(4)
		wantCommit(4) // after a while, because it has not asked
		sender.TellCommits("r")
		replicate(5)
		sender.NoteCommitted(6) // other followers are ahead
		wantCommit(5)
		replicate(6)
		wantCommit(6)
	})
}
