package cluster

import (
	"fmt"
	"slices"

	"github.com/hashicorp/raft"

	"github.com/raftcask/raftcask/cluster/datadir"
	"github.com/raftcask/raftcask/fsm"
)

// raft trusts everything that other nodes send. A request with the highest possible term would
// leave the cluster without a term for another election. A request with an invalid configuration
// would crash the node that receives it. So the transport checks each request and each answer
// before raft sees it.
//
// No node may get entries of a term that it has not reached. A deposed leader may still send its
// newest snapshot, with the next leader's entries, in its own old term. Whoever adopted it could be
// elected in the next leader's term, by voters that were added since, and two nodes would lead in
// one term.

// maxTermLead is how far another node's term may be ahead. Even with an election every second, it
// would take more than a century to get there.
const maxTermLead = 1 << 32

// replicas tells raft's transport about the group's logs, here and on the other nodes.
type replicas struct{ *Group }

// CheckTerm refuses a term that is too high to be the result of elections.
func (r replicas) CheckTerm(term uint64) error {
	own := r.term()
	if term > own && term-own > maxTermLead {
		return fmt.Errorf("term %d is too far ahead of term %d, which this node has reached: one of the two nodes has a wrong term on its disk; %s", term, own, datadir.RejoinAdvice)
	}
	return nil
}

// CheckRequest checks a request from another node. It removes entries that a snapshot has already
// brought.
func (r replicas) CheckRequest(command any) error {
	if err := r.quarantine.takesPart(); err != nil {
		return err
	}
	switch req := command.(type) {
	case *raft.AppendEntriesRequest:
		if err := r.CheckTerm(req.Term); err != nil {
			return err
		}
		if err := fsm.CheckRequest(req); err != nil {
			return err
		}
		return r.divergence.checkEntries(req)
	case *raft.RequestVoteRequest:
		return r.CheckTerm(max(req.Term, req.LastLogTerm))
	case *raft.RequestPreVoteRequest:
		return r.CheckTerm(max(req.Term, req.LastLogTerm))
	case *raft.InstallSnapshotRequest:
		if err := r.CheckTerm(max(req.Term, req.LastLogTerm)); err != nil {
			return err
		}
		if req.LastLogTerm > req.Term {
			// raft would have entries of a term that it has not reached, and could become a second
			// leader in that term.
			return fmt.Errorf("a leader of term %d, deposed since, sends a snapshot of term %d", req.Term, req.LastLogTerm)
		}
		if req.SnapshotVersion != raft.SnapshotVersionMax {
			return fmt.Errorf("snapshots of version %d are not known", req.SnapshotVersion)
		}
		if err := fsm.CheckConfiguration(req.Configuration); err != nil {
			return err
		}
		return r.admitSnapshot(req)
	}
	return nil
}

// KnownVoter returns the id that raft gets to see in place of the candidate's. raft v1.7.3 refuses
// candidates that are not voters in its own configuration. But that configuration may be out of
// date, and the candidate may be the only node that has everything. By Raft's rules, only the term
// and the log decide about a vote. So if raft does not know the candidate as a voter, it gets the
// id of a voter that it knows. raft uses the id only for this check: it records its vote by
// address.
func (r replicas) KnownVoter(candidate []byte) []byte {
	s := r.instance()
	if s == nil {
		return candidate // raft is starting, and will be asked again
	}
	others, self := s.voters()
	switch {
	case slices.Contains(others, string(candidate)):
		return candidate
	case self:
		return []byte(r.nodeID)
	case len(others) > 0:
		return []byte(others[0])
	}
	return candidate
}

// Leads reports whether raft leads in this term.
func (r replicas) Leads(term uint64) bool {
	s := r.instance()
	return s != nil && s.raft.State() == raft.Leader && s.raft.CurrentTerm() == term
}

// Follows reports whether raft follows this leader in this term.
func (r replicas) Follows(leader string, term uint64) bool {
	s := r.instance()
	if s == nil {
		return false // raft is starting
	}
	_, id := s.raft.LeaderWithID()
	return string(id) == leader && s.raft.CurrentTerm() == term
}

// Holds asks a node whether its log has an entry, and what the node's current term is.
func (r replicas) Holds(id string, index, term uint64) (held bool, now uint64) {
	a, err := ask(r.ctx, r.send, id, holdsRequest{Index: index, Term: term})
	return err == nil && a.OK, a.Term
}

// MayElect implements saferaft.Replicas. It checks last whether this node has promised to elect
// nobody, because the node may give that promise while it waits for the answers of the others.
func (r replicas) MayElect(candidate string, lastIndex, lastTerm uint64) bool {
	s := r.instance()
	if s == nil {
		return false // raft is starting, and the candidate will ask again
	}
	last := datadir.Watermark{Term: lastTerm, Index: lastIndex}
	return !s.othersMayHaveMore(candidate, last) && r.quarantine.mayElect(last) && !r.voter.Promised()
}

// MayLose implements saferaft.Replicas.
func (r replicas) MayLose(id string, change uint64) bool {
	s := r.instance()
	if s == nil {
		return false // raft is starting, or stopping
	}
	others, _ := s.voters()
	return s.raft.CommitIndex() >= change || slices.Contains(others, id)
}

// OtherVoters implements saferaft.Replicas.
func (r replicas) OtherVoters() []string {
	s := r.instance()
	if s == nil {
		return nil // raft is starting, or stopping
	}
	others, _ := s.voters()
	return others
}
