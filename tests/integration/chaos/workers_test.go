package chaos

import (
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/raftcask/raftcask/tests/integration/harness"
	"github.com/raftcask/raftcask/tests/internal/workload"
)

const gracefulStop = "graceful stop"

var (
	// mildFaults must bring no job back.
	mildFaults = []string{"transfer leadership", "slow disk", "clock jump", "greedy clients", "other nodes join and leave"}
	// localFaults may bring back only the jobs that their victims have given out.
	localFaults = []string{"kill -9", "kill -9, start at once", "pause", "power cut", "failing sync", gracefulStop}
)

// failure is a time in which some nodes may have been unable to confirm their deliveries.
type failure struct {
	hosts    []host
	from, to time.Time
}

// failing returns the nodes whose jobs a fault may bring back. It is called before the fault begins.
func (f *fleet) failing(one fault, victims []host, alone bool) []host {
	unready := func(m host) bool { return m.Ready() != nil }
	switch {
	case slices.Contains(mildFaults, one.name):
		return nil
	case one.name == gracefulStop && alone && len(victims) == 1 && !slices.ContainsFunc(f.hosts, unready):
		return nil
	case slices.Contains(localFaults, one.name):
		return victims
	}
	return f.hosts
}

func (x *chaos) failed(node int, from, to time.Time) bool {
	return slices.ContainsFunc(x.failures, func(f failure) bool {
		return slices.Contains(f.hosts, x.fleet.hosts[node]) && f.from.Before(to) && f.to.After(from)
	})
}

// startWorkers starts the workers of one segment. The kinds of queues take turns.
func (x *chaos) startWorkers() *workload.Workers {
	o := x.fleet.workloadOptions()
	o.Pace = 15 * time.Millisecond
	turn := harness.Seed(x.t)/2 + uint64(x.report.comparisons)
	queues := workload.AllQueues[turn%uint64(len(workload.AllQueues))]
	x.t.Log("the workers pop from", queues)
	w := workload.StartWorkers(strconv.Itoa(x.report.comparisons), queues, o, x.rng)
	x.t.Cleanup(w.Stop)
	return w
}

// checkWorkers lets the workers drain their queues, and stops them.
func (x *chaos) checkWorkers(w *workload.Workers) {
	x.t.Helper()
	w.StopProducers()
	harness.Eventually(x.t, 2*time.Minute, "the workers get all jobs", w.Drained)
	harness.Eventually(x.t, 2*time.Minute, "no record of a delivery is left", x.noDeliveries)
	w.Stop()
	for _, arrivals := range w.Arrivals() {
		x.report.jobs++
		x.report.repeats += len(arrivals) - 1
		if workload.Unexplained(arrivals, x.failed) {
			x.report.violate(fmt.Errorf("a job has come again without a cause, %v into the run: %+v", arrivals[0].Sent.Sub(x.report.begin), arrivals))
		}
	}
}

// deliveryPrefix begins the hidden records of popped jobs.
const deliveryPrefix = "\x00raftcask:P"

// noDeliveries reads the files of the leader, unless it runs in a container. The key of a delivery
// is not used again after its deletion, so the order of the records does not matter.
func (x *chaos) noDeliveries() error {
	leader := x.fleet.leader()
	if leader == nil {
		return fmt.Errorf("nobody leads")
	}
	node, isProcess := leader.(*harness.Node)
	if !isProcess {
		return nil
	}
	o := harness.RunCLI(x.t, time.Minute, "cask", "dump", node.Data, "--output", "json")
	if o.Stdout == "" {
		return fmt.Errorf("cask dump: %v", o)
	}
	deleted := map[string]bool{}
	for line := range strings.Lines(o.Stdout) {
		var record struct {
			Op  string
			Key []byte
		}
		if err := json.Unmarshal([]byte(line), &record); err != nil {
			return err
		}
		if key := string(record.Key); strings.HasPrefix(key, deliveryPrefix) {
			deleted[key] = deleted[key] || record.Op != "put"
		}
	}
	for key, gone := range deleted {
		if !gone {
			return fmt.Errorf("%s has %q", node.ID, key)
		}
	}
	x.report.deliveries += len(deleted)
	return nil
}
