package chaos

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/raftcask/raftcask/tests/integration/harness"
	"github.com/raftcask/raftcask/tests/internal/workload"
)

// chaosFlags make nodes merge, take snapshots and truncate their logs within a short run. A spare
// node replaces a voter that is away for 2 s. The debug log shows the elections, which
// workload.LeaderPerTerm needs.
var chaosFlags = slices.Concat(harness.SmallFiles, strings.Fields(os.Getenv("RAFTCASK_CHAOS_FLAGS")),
	[]string{"--replace-after", "2s", "--leader-wait", "3s", "--log-level", "debug", "--at-most-once", workload.ExactQueues})

// chooseCluster returns the checklist if the test's seed is odd, and otherwise nil. It also returns
// the nodes' other flags. The certificate covers the hosts.
func chooseCluster(t testing.TB, hosts ...string) (*harness.Checklist, []string) {
	t.Helper()
	if harness.Seed(t)%2 == 0 {
		return nil, append([]string{"--redeliver", workload.NamedQueues}, chaosFlags...)
	}
	checklist := harness.NewChecklist(t, hosts...)
	checklist.Queues = []string{workload.NamedQueues}
	return checklist, chaosFlags
}

// TestChaos breaks a live cluster again and again while two kinds of clients send every kind of
// command. Then it checks that one order of all operations explains every answer, that stale reads
// told their true age, that all replicas have the same data, that no term had two leaders, and that
// the cluster served again soon after each fault.
func TestChaos(test *testing.T) {
	t := newReporter(test)
	rng := harness.NewRand(t)
	checklist, flags := chooseCluster(t)
	f := processFleet(t, 3, checklist, flags...)
	runChaos(t, f, rng, harness.ChaosDuration(t, 25*time.Second), "processes")
}

const (
	// segmentLength is the time between two comparisons of the replicas.
	segmentLength = time.Minute
	// progressPerPhase is how many operations of each kind must be acknowledged before a recovery
	// is over.
	progressPerPhase = 5
	// faultLength is longer than the longest election time-out (1 s): a leader that is away for so
	// long is deposed.
	faultLength = 1200 * time.Millisecond
	// longFault is long enough for an election. If a majority of the nodes has no fault meanwhile,
	// it must serve.
	longFault = 4 * time.Second
	// minRate is the minimum of operations a second in the whole run, including faults. It is a
	// tenth of what two cores do under the race detector.
	minRate = 50
)

// chaos is one run.
type chaos struct {
	*workload.Traffic
	t        *reporter
	fleet    *fleet
	rng      *rand.Rand
	report   *report
	sequence []fault // to be injected first, one at a time, each at the leader
	failures []failure
	denial   atomic.Pointer[error] // the first one; see noteDenial
}

// runChaos breaks the fleet again and again, for about the given duration. Each fault happens at
// least once at the leader. Every violation fails the test.
func runChaos(t *reporter, f *fleet, rng *rand.Rand, duration time.Duration, title string) {
	t.Helper()
	f.checklist.CreateUser(t, f.addrs(), "*")
	t.report = newReport(title, f)
	x := &chaos{t: t, fleet: f, rng: rng, report: t.report, sequence: f.faults}
	o := f.workloadOptions()
	o.Refused = x.noteDenial
	x.Traffic = workload.Start(t, o, rng)
	x.enter(quiet)
	defer x.finish()
	for deadline := time.Now().Add(duration); time.Now().Before(deadline) || len(x.sequence) > 0; {
		workers, end := x.startWorkers(), time.Now().Add(segmentLength)
		for time.Now().Before(end) && (time.Now().Before(deadline) || len(x.sequence) > 0) {
			x.step()
		}
		x.checkpoint(workers)
	}
	x.report.complete = true
}

// noteDenial notes a refusal that denies the user's login or rights. No fault excuses that, because
// the user never changes.
func (x *chaos) noteDenial(addr string, args []string, text string, sent time.Time) {
	switch harness.FirstWord(text) {
	case "WRONGPASS", "NOAUTH", "NOPERM":
		err := fmt.Errorf("%s has denied %s, %v into the run: %s", addr, args[0], sent.Sub(x.report.begin), text)
		x.denial.CompareAndSwap(nil, &err)
	}
}

func (x *chaos) enter(next phase) { x.report.enter(next, x.Done()) }

// step injects one fault, or several that overlap. After a while it heals them, and waits until
// clients of every kind are served again.
func (x *chaos) step() {
	x.t.Helper()
	chosen, first := x.fleet.draw(x.rng), len(x.sequence) > 0
	if first {
		chosen, x.sequence = x.sequence[:1], x.sequence[1:]
	}
	x.enter(faulty)
	before, began := x.Total(), time.Now()
	b := x.fleet.inject(x.rng, chosen, first)
	x.t.Logf("%6.1fs %s", time.Since(x.report.begin).Seconds(), strings.Join(b.names, " + "))
	length := time.Duration(0)
	if b.lasting {
		length = faultLength/4 + harness.RandomDuration(x.rng, 2*faultLength)
		switch {
		case first:
			length = faultLength
		case x.rng.IntN(6) == 0:
			length = longFault + harness.RandomDuration(x.rng, 2*time.Second)
		}
	}
	time.Sleep(length) // the faults last this long
	during := x.Total() - before
	b.heal()
	x.report.noteFault(chosen, during)
	if during == 0 && b.majority && length >= longFault {
		x.report.violate(fmt.Errorf("a majority was whole, and nobody was served for %v: %s", length, strings.Join(b.names, " + ")))
	}
	x.recover(strings.Join(b.names, " + "))
	x.failures = append(x.failures, failure{b.failing, began, time.Now()})
}

// recover waits until clients of every kind are served again.
func (x *chaos) recover(after string) {
	x.t.Helper()
	x.enter(recovery)
	healed, since, first := time.Now(), x.Done(), x.Total()
	harness.Eventually(x.t, workload.HealBound, "anybody is served after "+after, func() error {
		if x.Total() == first {
			return fmt.Errorf("nothing was done")
		}
		return nil
	})
	gap := time.Since(healed)
	x.AwaitEach(since, progressPerPhase, workload.HealBound)
	x.enter(quiet)
	x.report.noteRecovery(after, gap, time.Since(healed))
	longest := time.Second
	if len(x.sequence) > 0 {
		longest /= 4
	}
	time.Sleep(harness.RandomDuration(x.rng, longest)) // a quiet phase of random length
}

// checkpoint lets the traffic check the cluster at rest, and checks the leader of each term.
func (x *chaos) checkpoint(workers *workload.Workers) {
	x.t.Helper()
	x.fleet.waitReady()
	x.enter(unmeasured)
	defer x.enter(quiet)
	x.checkWorkers(workers)
	x.Checkpoint(x.checkTrees)
	x.report.comparisons++
	terms, err := workload.LeaderPerTerm(x.fleet.logs())
	if err != nil {
		x.report.violate(err)
	}
	x.report.terms = terms
}

// checkTrees lets "cask verify" check that exactly one head reaches each node of a collection. The
// replicas are equal, so one is enough. That command passes over a store with flipped bits.
func (x *chaos) checkTrees() {
	for _, m := range x.fleet.hosts {
		node, isProcess := m.(*harness.Node)
		if !isProcess {
			return
		}
		var verified struct {
			Damage      []any
			Collections []string
		}
		o := harness.RunCLI(x.t, time.Minute, "cask", "verify", node.Data, "--output", "json")
		if json.Unmarshal([]byte(o.Stdout), &verified) != nil || len(verified.Damage) > 0 {
			continue
		}
		if x.report.trees++; len(verified.Collections) > 0 {
			x.report.violate(fmt.Errorf("the collections of %s: %.500q", node.ID, verified.Collections))
		}
		return
	}
}

// finish ends the run, however it went, and fails the test for each violation.
func (x *chaos) finish() {
	x.t.Helper()
	x.report.end(x.Finish())
	if denial := x.denial.Load(); denial != nil {
		x.report.violate(*denial)
	}
	for _, name := range x.fleet.exited {
		x.report.violate(fmt.Errorf("%s ended by itself", name))
	}
	if !x.t.Failed() { // a failed run may have been too short
		x.report.checkRates()
	}
	for _, err := range x.report.violations {
		x.t.TB.Errorf("violation: %v", err) // the report has it already
	}
}
