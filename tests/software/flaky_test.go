package software

import (
	"errors"
	"os"
	"strings"
	"testing"
)

// TestJobsEndRightWhicheverCommandBreaks gives the printed settings of Celery and RQ more broken
// commands than many failovers would.
func TestJobsEndRightWhicheverCommandBreaks(t *testing.T) {
	t.Parallel()
	faults := map[string]string{
		"Celery": "import flaky\nflaky.break_commands(Connection)\nflaky.repeat_chord_parts(Results)\n",
		"RQ":     "import flaky\nflaky.break_commands(Connection)\n",
	}
	kinds := []string{"busy-chord", "busy-later", "busy-chain", "busy-retry", "busy-chord", "busy-group"}
	c := startChecklistCluster(t)
	f := &fleet{t: t}
	f.own, _ = c.findRoles()
	for _, p := range queuePrograms[1:] {
		path := p.wholeSettings(t, c.addrs)
		printed, err := os.ReadFile(path)
		settings, worker, isWorker := strings.Cut(string(printed), "if __name__")
		if isWorker {
			worker = "if __name__" + worker
		}
		mustSucceed(t, errors.Join(err, os.WriteFile(path, []byte(settings+faults[p.name]+worker), 0o600)))
		f.queues = append(f.queues, c.startQueue(p.withSettings(path), c.addrs[0]))
	}
	f.each("the jobs", f.queues, func(q *queueRun) error {
		return errors.Join(q.produce(3*len(kinds), kinds), q.awaitWithin(3*testTimeout, q.enqueued))
	})
	f.each("the outcomes", f.queues, (*queueRun).checkOutcomes)
	checkNothingDenied(t, f.own)
}
