package server

import (
	"time"

	"github.com/raftcask/raftcask/cluster"
)

const (
	// frozenTime between two reports of the view means that this node has not run.
	frozenTime = 4 * time.Second
	// staleConnectionTime is how long a worker may keep an unused connection to a silent node. Kombu
	// uses its pool at least every 100 s, to look for overdue jobs.
	staleConnectionTime = 2 * time.Minute
)

// failureWatch tells from the nodes' reports whether a command of any client may have failed. The
// zero value is ready.
type failureWatch struct {
	seenAt time.Time
	nodes  map[string]watchedNode
}

type watchedNode struct {
	counts     failureCounts
	answeredAt time.Time
}

// failureCounts change with each election, restart or failed command, however short it was.
type failureCounts struct {
	term, failedCommands uint64
	startedNanos         int64
}

// observe reports whether something has failed since the last call.
func (w *failureWatch) observe(now time.Time, nodes []cluster.Status) (failed bool) {
	failed = now.Sub(w.seenAt) > frozenTime
	next := make(map[string]watchedNode, len(nodes))
	for i := range nodes {
		status := &nodes[i]
		current := watchedNode{counts: failureCountsOf(status), answeredAt: now}
		before, known := w.nodes[status.RaftID]
		if !known {
			before = current
		}
		if status.Role == cluster.RoleUnreachable {
			current = before
			failed = failed || now.Sub(before.answeredAt) < staleConnectionTime
		}
		failed = failed || current.counts != before.counts
		next[status.RaftID] = current
	}
	failed = failed || len(next) < len(w.nodes) // a removed node closes its connections
	w.seenAt, w.nodes = now, next
	return failed
}

func failureCountsOf(status *cluster.Status) failureCounts {
	counts := failureCounts{term: status.Term}
	if v := status.Vitals; v != nil {
		counts.failedCommands = v.Activity.Refused + v.Activity.FinalRefusals + v.Activity.Unknown
		counts.startedNanos = v.Activity.Started.UnixNano()
	}
	return counts
}
