package cluster

import (
	"context"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/raftcask/raftcask/cluster/datadir"
	"github.com/raftcask/raftcask/cluster/internal/watermark"
	"github.com/raftcask/raftcask/fsm"
	"github.com/raftcask/raftcask/internal/sys/wait"
)

// After an unnoticed rollback, a majority goes on with a new history. A node that returns with the
// old one may have a higher term and a longer log. Its watermarks would quarantine that majority,
// and its term would depose the leader. So watermarks have times, which tell an abandoned history
// from one that a node merely lacks (watermark.Entry.Abandons). Nodes ignore the watermarks of an
// abandoned history, and use no connection for raft between the two histories.
//
// The times prove nothing if a release without them is involved, or if the clocks have gone back.
// The majority is then quarantined until the returning node has answered a survey (heal_survey.go).
//
// Comparing times needs no round trip, which a node that is loading its keys could not answer. It
// costs 21 bytes for each watermark, and one empty entry after a start or an outage that no write
// follows.

// fork says that another node has abandoned this node's history.
type fork struct {
	node  string
	index uint64 // an entry that both have applied
}

// checkHistory returns an error if the last applied entry of another node proves another history.
func (g *Group) checkHistory(id string, theirs watermark.Entry) error {
	if own := g.watermark(); own.Abandons(theirs) || theirs.Abandons(own) {
		return fmt.Errorf("%s has another history than this node: a data directory was rolled back", datadir.NameOf(id))
	}
	return nil
}

// lacksApplied reports whether a candidate's log certainly lacks this node's last applied entry.
// Raft takes a higher last term as proof that it has the entry, which holds only within one history.
// Watermarks do not show the other history if the candidate has not applied it.
func (g *Group) lacksApplied(candidate string, last datadir.Watermark) bool {
	if _, term := g.logEnd(); last.Term <= term {
		return false // so an ordinary failover asks nothing
	}
	applied := g.lastApplied()
	if last.Index < applied.Index {
		return true
	}
	a, err := ask(g.ctx, g.sendWithin(g.cfg.Timing.Heartbeat/4+g.pace.farthest()), candidate, compareRequest{Index: applied.Index})
	return err == nil && a.Point.Term != 0 && a.Point.Term != applied.Term
}

// isAbandoned reports whether this node may ignore what another one remembers of it. It may not if
// that history has gone on until later than its own: then it has a majority too.
func (g *Group) isAbandoned(remembered, sendersOwn watermark.Entry) bool {
	own := g.watermark()
	goesOn := sendersOwn.Time > own.Time && sendersOwn.Max(remembered) == sendersOwn
	return own.Abandons(remembered) && !goesOn
}

// resolveFork finds out who must give way. A node without a leader asks the voters
// (resolveDivergence). Both histories can have a leader only if one of them runs from copies that
// have missed a change of the voters, and that one must give way.
func (n *Node) resolveFork(ctx context.Context) {
	g, f := n.group, n.watermarks.fork.Swap(nil)
	if f == nil {
		return
	}
	if _, _, _, led := g.Leader(); !led {
		g.divergence.note(&fsm.DivergedError{Index: f.index, Term: g.logs.Point(f.index).Term})
		return
	}
	s := g.instance()
	if s == nil || !g.IsLeader() {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, changeTimeout+g.Slack())
	defer cancel()
	missed, err := g.missedNewVoters(ctx, f.node)
	if err != nil {
		return // its next watermarks lead here again
	}
	if missed {
		g.quarantine.noteRollback(math.MaxUint64, datadir.NameOf(f.node)+" has another history, in which the voters have changed", []string{f.node})
		return
	}
	// A confirmation round compares only terms, and both histories may use the same one.
	if err := s.barrier(ctx); err == nil {
		req := outdatedRequest{ClusterID: n.ClusterID(), Reason: "it has gone on without entries that the cluster has committed"}
		_, _ = ask(ctx, n.send, f.node, req) // tried again likewise
	}
}

// missedNewVoters reports whether another node's log has this node's latest configuration, and other
// voters after it.
func (g *Group) missedNewVoters(ctx context.Context, id string) (bool, error) {
	members, index, err := g.logs.LastConfiguration(g.AppliedIndex())
	if err != nil {
		return false, err
	}
	compared, err := ask(ctx, g.send, id, compareRequest{Index: index})
	if err != nil {
		return false, err
	}
	theirs, err := ask(ctx, g.send, id, logRequest{})
	if err != nil || theirs.Log == nil {
		return false, err
	}
	voters, _ := votersOf(members.Servers, "")
	same, known := g.logs.Point(index).Compare(compared.Point)
	return known && same && !slices.Equal(voters, theirs.Log.Voters), nil
}

// stampTerm logs the time soon after an outage or a start, unless a write does so first.
// Otherwise a history in which clients only read would have no later time than the abandoned one.
// The argument is the logged time before the first write of this term.
func (s *raftInstance) stampTerm(ctx context.Context, before int64) {
	g := s.group
	failover := time.Since(s.transport.Replicated.Get()) < 2*watermarksPause // too soon for a restore
	if before == 0 || len(s.servers()) == 1 || failover {
		return
	}
	leads := wait.For(ctx, g.cfg.Timing.Heartbeat/5)
	if leads && g.store.LoggedTime() == before {
		g.Propose(ctx, 1, 0, func(*Tx, int) {}) // if it fails, the next write logs the time
	}
}
