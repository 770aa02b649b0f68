package view

import (
	"log/slog"
	"time"

	"github.com/raftcask/raftcask/cluster"
)

const (
	// tellAfter is how long a problem must last to be logged. An election takes less time.
	tellAfter = 2 * time.Second
	// remindEvery is the pause between two lines about the same problem.
	remindEvery = 10 * time.Minute
)

// news logs how the cluster changes, as this node sees it: one line when a problem begins, one when
// it is over, and a reminder from time to time.
type news struct {
	log      *slog.Logger
	self     string
	leader   string
	troubles map[string]*trouble // by "leader", "self" or the id of another node
}

type trouble struct {
	since time.Time
	told  time.Time // zero: not logged yet
}

func newNews(log *slog.Logger, self string) *news {
	return &news{log: log, self: self, troubles: make(map[string]*trouble)}
}

// look compares the status with the previous one.
func (n *news) look(now time.Time, status *cluster.ClusterStatus) {
	if status.Leader != "" && status.Leader != n.leader && status.Leader != n.self {
		n.log.Info("following a leader", "leader", status.Leader)
	}
	n.leader = status.Leader
	member := status.ClusterID != "" // otherwise package cluster logs what this node waits for
	n.tell(now, "leader", member && status.Leader == "", "no leader is known: this node takes no writes", "a leader is known again")
	seen := map[string]bool{"leader": true, "self": true}
	for i := range status.Nodes {
		st := &status.Nodes[i]
		if member && st.Advice != "" { // a key of its own, so that a lesser problem before it does not delay the line
			about := "obstacle " + st.RaftID + st.Advice
			seen[about] = true
			n.tell(now, about, true, "a node cannot catch up", "", "member", st.ID, "problem", st.Problem)
		}
		if st.ID == n.self {
			n.tell(now, "self", st.Problem != "" && status.Leader != "", "this node is not well", "this node is well again", "problem", st.Problem)
			continue
		}
		seen[st.RaftID] = true
		n.tell(now, st.RaftID, st.Role == cluster.RoleUnreachable, "a node does not answer", "a node answers again", "member", st.ID, "problem", st.Problem)
		seen["disk "+st.RaftID] = true
		if st.Role != cluster.RoleUnreachable {
			n.tell(now, "disk "+st.RaftID, st.Disk.Troubled(), "the data directory of a node has a fault", "the data directory of a node is in order again", "member", st.ID, "problem", st.Problem)
		}
	}
	for about := range n.troubles {
		if !seen[about] { // that node has left the cluster, or its obstacle is gone
			delete(n.troubles, about)
		}
	}
}

// tell logs a problem if it lasts, and later logs its end. look calls tell for every possible
// problem. The parameter "there" says whether the problem exists now.
func (n *news) tell(now time.Time, about string, there bool, begins, ends string, attrs ...any) {
	t := n.troubles[about]
	switch {
	case t == nil && there:
		n.troubles[about] = &trouble{since: now}
	case t == nil:
	case there && now.Sub(t.since) >= tellAfter && now.Sub(t.told) >= remindEvery:
		t.told = now
		n.log.Warn(begins, append(attrs, "for", now.Sub(t.since).Round(time.Second))...)
	case !there:
		delete(n.troubles, about)
		if !t.told.IsZero() {
			n.log.Info(ends, append(attrs, "after", now.Sub(t.since).Round(time.Second))...)
		}
	}
}
