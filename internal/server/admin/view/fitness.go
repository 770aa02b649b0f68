package view

import (
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/raftcask/raftcask/cluster"
)

const (
	// heardLimit is how old the leader's last report about this node may be.
	heardLimit = 5 * time.Second
	// startLag is how many entries a node may be behind when it becomes ready. Afterwards it may be
	// further behind, as busy nodes sometimes are.
	startLag = 64
	// commitLimit is how long a leader may commit nothing while entries wait.
	commitLimit = 2 * time.Second
)

// fitness decides whether the other nodes may rely on this node: if another node were stopped now,
// could this node take part in the next write? Only the leader knows how long the log is, so the
// decision needs the leader's report.
//
// /readyz gives this answer, for one node only. If it answered for the whole cluster, one dead node
// would make load balancers drop the healthy ones too.
type fitness struct {
	self   string // this node's id in Raft
	latest atomic.Pointer[opinion]

	// Only the goroutine that calls look uses the following fields.
	started   bool          // whether this node was ever fit
	slack     time.Duration // see cluster.Group.Slack
	committed uint64
	moved     time.Time // the last time that the commit index changed, or that no entry waited
}

type opinion struct {
	at      time.Time
	problem string
}

// look updates the decision. The parameter waiting is the number of entries that are stored but not
// committed.
func (f *fitness) look(now time.Time, status *cluster.ClusterStatus, waiting int) {
	if len(status.Health.Nodes) == 0 {
		return // nobody leads, or the leader does not answer; if this lasts, check returns an error
	}
	problem := ""
	for i := range status.Nodes {
		if st := &status.Nodes[i]; st.RaftID == f.self {
			problem = f.problem(now, status, st, waiting)
		}
	}
	f.started = f.started || problem == ""
	f.latest.Store(&opinion{now, problem})
}

func (f *fitness) problem(now time.Time, status *cluster.ClusterStatus, self *cluster.Status, waiting int) string {
	awaited := slices.ContainsFunc(status.Health.Nodes, func(m cluster.NodeHealth) bool { return m.RaftID == f.self && m.Awaited })
	if waiting == 0 || self.Commit != f.committed {
		f.committed, f.moved = self.Commit, now
	}
	switch {
	case self.Problem != "":
		return self.Problem
	case !f.started && self.Behind > startLag:
		return fmt.Sprintf("%d entries behind", self.Behind)
	case awaited:
		return "it is about to get its vote, and until then the cluster can lose no node"
	case self.Role != cluster.RoleLeader:
		return ""
	case !status.Writes:
		return status.Summary
	case now.Sub(f.moved) > commitLimit+f.slack:
		return fmt.Sprintf("writes are not committed: entry %d waits for a majority", self.Commit+1)
	}
	return ""
}

// check returns nil if the node is fit.
func (f *fitness) check(now time.Time) error {
	latest := f.latest.Load()
	switch {
	case latest == nil:
		return errors.New("the leader has not said yet whether this node is up to date")
	case now.Sub(latest.at) > heardLimit:
		return fmt.Errorf("the leader has not answered for %s", now.Sub(latest.at).Round(time.Second))
	case latest.problem != "":
		return errors.New(latest.problem)
	}
	return nil
}
