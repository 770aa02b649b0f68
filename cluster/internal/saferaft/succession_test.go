package saferaft

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/raftcask/raftcask/cluster/internal/clustertest"
)

// steppingDown leads for a number of calls.
type steppingDown struct {
	distant
	calls atomic.Int32
}

func (s *steppingDown) Leads(uint64) bool { return s.calls.Add(-1) >= 0 }

func TestDeposedLeaderDelaysNoElection(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		sender, receiver := pair(t)
		leader := new(steppingDown)
		leader.calls.Store(1)
		sender.logs = leader
		mustNotArrive := func(what string, req *raft.AppendEntriesRequest) {
			select {
			case <-receiver.Consumer():
				t.Fatalf("%s has arrived from a node that no longer leads", what)
			case _ = <-sender.sendAside(req):
			}
		}
		mustNotArrive("a request after a dial", entriesUpTo(1))
		mustNotArrive("a heartbeat", &raft.AppendEntriesRequest{RPCHeader: header, Term: followedTerm})
	})
}

func TestFirstEntriesOfADistantLeaderWaitForNoDial(t *testing.T) {
	t.Parallel()
	clustertest.InVirtualTime(t, func(t *testing.T) {
		candidate, voter := pair(t)
		candidate.logs = new(distant)
		asked := aside(func() error {
			return candidate.RequestVote("r", "r", &raft.RequestVoteRequest{RPCHeader: header, Term: followedTerm}, new(raft.RequestVoteResponse))
		})
		rpc := <-voter.Consumer()
		time.Sleep(100 * time.Millisecond) // the voter stores its vote
		rpc.Respond(&raft.RequestVoteResponse{Term: followedTerm, Granted: true}, nil)
		must(t, <-asked)
		if candidate.wires.take("r") == nil {
			t.Error("the new leader must dial first")
		}
	})
}
