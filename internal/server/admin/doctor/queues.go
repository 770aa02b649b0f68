package doctor

import (
	"github.com/raftcask/raftcask/cluster"
	"github.com/raftcask/raftcask/internal/sys/vitals"
)

// QueuesOf sums up what the nodes report about job queues.
func QueuesOf(nodes []cluster.Status) []vitals.Queue {
	var queues []vitals.Queue
	for i := range nodes {
		if v := nodes[i].Vitals; v != nil {
			queues = append(queues, v.Queues...)
		}
	}
	return vitals.MergeQueues(queues)
}

func (e *exam) queues() string {
	for _, n := range e.measured {
		if jobs := n.Vitals.Recent.JobsGivenUp; jobs > 0 {
			e.add(Action, n.ID, plural(jobs, "job")+" stopped returning in the last minutes, because the client reset its connection after each pop",
				"Such a job may have run several times, or never. The node's log names the queue and the client. Let the client keep its connection, or send QUIT.")
		}
	}
	return "no job has recently stopped returning to its queue"
}
