package doctor

import (
	"fmt"
	"slices"

	"github.com/raftcask/raftcask/cluster"
	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/sys/vitals"
)

// Redelivery sums up what the nodes report about job queues.
type Redelivery struct {
	Queues []vitals.Queue
	NotYet bool // a node has --redeliver, and the feature level is too low for it
}

// RedeliveryOf leaves out the nodes that have no vitals.
func RedeliveryOf(nodes []cluster.Status) Redelivery {
	var queues []vitals.Queue
	level, wanted := 0, false
	for i := range nodes {
		level = max(level, nodes[i].Level)
		if v := nodes[i].Vitals; v != nil {
			queues = append(queues, v.Queues...)
			wanted = wanted || v.Redeliver() != ""
		}
	}
	return Redelivery{Queues: vitals.MergeQueues(queues), NotYet: wanted && level < keyspace.LevelDeliveries}
}

func (e *exam) queues() string {
	if RedeliveryOf(e.Members.Members).NotYet {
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
	return "no job has recently stopped returning to its queue"
}
