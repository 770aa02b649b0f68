package saferaft

import (
	"errors"
	"slices"

	"github.com/hashicorp/raft"
)

// Elections rely on two rules that raft v1.7.3 does not keep. If it is about to break one, it is
// restarted, and then begins as a follower.
//
// A candidate that hears from a leader becomes a follower. raft stays a candidate if it was told to
// take over (TimeoutNow), and if the leader sends a snapshot. It would then store new voters, but
// not count again how many votes it needs. Two of five voters could elect it, and it would make the
// others drop committed entries. It would also refuse its vote to everybody, because it remembers
// that leader even when the leader is dead.
//
// Only a voter becomes a candidate. raft also obeys an order to take over that arrives after the
// node has lost its vote. If that node led, an only voter could replace it at any time by its own
// vote, in spite of a read lease.

var (
	errStaysCandidate = errors.New("raft has heard from a leader, but stays a candidate")
	errNoVote         = errors.New("a late order to take over has made raft a candidate, but this node has no vote")
)

// Serve starts to pass requests on to raft, whose id is self. It calls restart when raft must be
// restarted. The function restart must block raft's main thread, which calls it, until raft is told
// to shut down.
func (t *Transport) Serve(r *raft.Raft, self raft.ServerID, restart func(reason error)) {
	r.RegisterObserver(raft.NewObserver(nil, false, func(o *raft.Observation) bool {
		switch news := o.Data.(type) {
		case raft.LeaderObservation: // raft names the leader before it stores anything from it
			t.LeaderChanges.Announce()
			if news.LeaderID != "" && r.State() == raft.Candidate {
				restart(errStaysCandidate)
			}
		case raft.RaftState:
			t.LeaderChanges.Announce()
			if news == raft.Candidate && !hasVote(r.GetConfiguration().Configuration(), self) {
				restart(errNoVote)
			}
		}
		return false
	}))
	t.receiving.Go(t.receive)
}

func hasVote(conf raft.Configuration, id raft.ServerID) bool {
	return slices.ContainsFunc(conf.Servers, func(s raft.Server) bool { return s.ID == id && s.Suffrage == raft.Voter })
}
