package doctor

import (
	"fmt"
	"slices"
	"strings"

	"github.com/raftcask/raftcask/cluster"
	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/dispatch/redeliver"
	"github.com/raftcask/raftcask/internal/sys/vitals"
)

// maxNamed is how many queues of each library a finding names.
const maxNamed = 10

// Redelivery sums up what the nodes report about job queues.
type Redelivery struct {
	Queues          []vitals.Queue
	On              bool   // a node has --redeliver
	NotYet          bool   // the feature level is too low for it
	Advice, Setting string // how to protect the unprotected queues
}

// RedeliveryOf leaves out the nodes that have no vitals.
func RedeliveryOf(nodes []cluster.Status) Redelivery {
	var queues []vitals.Queue
	var patterns []string
	level := 0
	for i := range nodes {
		level = max(level, nodes[i].Level)
		if v := nodes[i].Vitals; v != nil {
			queues, patterns = append(queues, v.Queues...), append(patterns, v.Redeliver())
		}
	}
	all := strings.Trim(strings.Join(slices.Compact(patterns), ","), ",")
	r := Redelivery{Queues: vitals.MergeQueues(queues), On: all != "", NotYet: all != "" && level < keyspace.LevelDeliveries}
	r.Advice, r.Setting = redeliver.Advise(all, r.Queues)
	return r
}

func (e *exam) queues() string {
	r := RedeliveryOf(e.Members.Members)
	if names := nameUnprotected(r.Queues); names != "" {
		e.findings = append(e.findings, Finding{
			Check: e.check, Status: Action, Text: "a failover can lose jobs that are popped without protection: " + names,
			Remedy: "A protected job can run twice instead (docs/queues.md#redelivery). " + r.Advice + r.Setting, Setting: r.Setting,
		})
	}
	if r.NotYet {
		text := fmt.Sprintf("the queues are not protected yet: --redeliver needs feature level %d", keyspace.LevelDeliveries)
		if slices.ContainsFunc(e.nodes, func(n *cluster.Status) bool { return n.MaxLevel < keyspace.LevelDeliveries }) {
			e.add(Action, "", text, "Run the new version on all members, without --max-level (docs/upgrade.md).")
		} else {
			e.add(Note, "", text, `The first pop of a queue raises the level, as "raftcask cluster finalize" does. No downgrade is possible afterwards.`)
		}
	}
	for _, n := range e.measured {
		if jobs := n.Vitals.Recent.JobsGivenUp; jobs > 0 {
			e.add(Action, n.ID, plural(jobs, "job")+" stopped returning in the last minutes, because the client reset its connection after each pop",
				"Such a job may have run several times, or never. The node's log names the queue and the client. Let the client keep its connection, or send QUIT.")
		}
	}
	return "no unprotected pop by Sidekiq, Celery, RQ or Resque is known"
}

// nameUnprotected returns "" if all queues are protected.
func nameUnprotected(queues []vitals.Queue) string {
	var names []string
	named, more := map[string]int{}, 0
	for _, q := range queues {
		switch {
		case q.Unprotected == "":
		case named[q.Unprotected] == maxNamed:
			more++
		default:
			named[q.Unprotected]++
			names = append(names, fmt.Sprintf("%q (%s, database %d)", q.Key, q.Unprotected, q.DB))
		}
	}
	if more > 0 {
		names = append(names, fmt.Sprintf("and %d more", more))
	}
	return strings.Join(names, ", ")
}
