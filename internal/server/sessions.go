package server

// A session of Consul's API that has no TTL ends when the node that created it has failed. The
// leader decides that from the reports that its view collects anyway. So every node runs this, also
// one without the HTTP API.

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/raftcask/raftcask/cluster"
	"github.com/raftcask/raftcask/internal/api/consul"
	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/sys/wait"
)

const (
	// nodeFailureTime is how long a node must be silent to have failed. It allows for a restart, and
	// exceeds the 21 s in which a lock's holder gives up at a node that is cut off.
	nodeFailureTime = 30 * time.Second
	// lastCallTime is how long a failed node may take to answer, before its sessions end.
	lastCallTime = 2 * time.Second
)

// watchSessions runs until ctx ends.
func (s *Server) watchSessions(ctx context.Context, exec consul.Runner) {
	var watch silenceWatch
	var seen *cluster.ClusterStatus
	for wait.Tick(ctx, time.Second) {
		status := s.view.Latest()
		if status == seen {
			continue
		}
		seen = status
		watch.observe(time.Now(), s.termWithQuorum(status), status.Nodes)
		if !watch.needsSearch() {
			continue
		}
		if err := s.endSessions(ctx, exec, &watch); err != nil {
			s.log.Debug("the sessions of failed nodes could not be ended yet", "error", err)
		}
	}
}

// termWithQuorum returns the term in which this node leads, or 0. It is also 0 if most voters have
// not answered, because the fault may then be with this node.
func (s *Server) termWithQuorum(status *cluster.ClusterStatus) uint64 {
	if answeringVoters(status.Nodes) < s.view.Quorum() {
		return 0
	}
	return s.node.Load().Group().LeaderTerm()
}

// endSessions ends the sessions of the nodes that have failed.
func (s *Server) endSessions(ctx context.Context, exec consul.Runner, watch *silenceWatch) (err error) {
	node, began := s.node.Load(), watch.now
	var sessions map[string][]string
	if _, hasLeases := node.Group().ReadTx().Lookup(keyspace.LeaseCount); hasLeases {
		sessions, err = consul.SessionsOf(ctx, exec, watch.hasFailed)
		if err != nil {
			return err
		}
	}
	if len(sessions) > 0 { // they may be new, from a node that has come since the last report
		asking, cancel := context.WithTimeout(ctx, lastCallTime)
		status := node.ClusterStatus(asking)
		cancel()
		watch.observe(time.Now(), s.termWithQuorum(&status), status.Nodes)
	}
	for _, name := range slices.Sorted(maps.Keys(sessions)) {
		if !watch.hasFailed(name) {
			continue
		}
		if err := consul.Destroy(ctx, exec, sessions[name]); err != nil {
			return err
		}
		s.log.Info("a node has failed, so its sessions without a TTL have ended", "peer", name, "sessions", len(sessions[name]))
	}
	watch.searched = min(began, watch.now) // the clock may have begun anew
	return nil
}

// silenceWatch tells a leader which nodes have failed. Its clock begins anew in each term, so
// neither an election nor an outage counts against a node. The zero value is ready.
type silenceWatch struct {
	term   uint64 // in which this node leads, or 0
	seenAt time.Time

	now      time.Duration            // the clock
	answered map[string]time.Duration // when each node last answered, by its name; 0 if it never did
	members  []string                 // the names in the last report
	searched time.Duration            // when the sessions were last searched
}

// observe takes a new report. term is 0 unless this node leads.
func (w *silenceWatch) observe(at time.Time, term uint64, nodes []cluster.Status) {
	if term == 0 {
		*w = silenceWatch{}
		return
	}
	if term != w.term {
		*w = silenceWatch{term: term, seenAt: at, answered: map[string]time.Duration{}}
	}
	w.now += min(at.Sub(w.seenAt), frozenTime)
	w.seenAt = at
	w.members = w.members[:0]
	for i := range nodes {
		w.members = append(w.members, nodes[i].ID)
		if nodes[i].Role != cluster.RoleUnreachable {
			w.answered[nodes[i].ID] = w.now
		}
	}
}

// hasFailed is also true, in the end, for a name that is no member's: that node was removed, or the
// data comes from another cluster.
func (w *silenceWatch) hasFailed(node string) bool { return w.now-w.answered[node] >= nodeFailureTime }

// needsSearch reports whether a session may have to end.
func (w *silenceWatch) needsSearch() bool {
	failedSinceSearch := func(answered time.Duration) bool {
		failedAt := answered + nodeFailureTime
		return w.searched < failedAt && failedAt <= w.now
	}
	if failedSinceSearch(0) || slices.ContainsFunc(slices.Collect(maps.Values(w.answered)), failedSinceSearch) {
		return true
	}
	// A member that does not answer may still reach the leader, and create sessions.
	return w.now-w.searched >= nodeFailureTime && slices.ContainsFunc(w.members, w.hasFailed)
}
