package chaos

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/raftcask/raftcask/tests/integration/harness"
	"github.com/raftcask/raftcask/tests/internal/workload"
)

// report is what a run of the chaos test tells at its end. Each time the faults are healed, the
// test measures how long it takes until one client is served, and until each kind of client is.
type report struct {
	title, cluster       string
	begin                time.Time
	faults               map[string]int
	steps, idle          int           // idle: steps in which nobody was served during the fault
	gap, gapOfAll        time.Duration // longest waits: until one client is served, until all are
	gapAfter             string
	comparisons, terms   int
	trees                int                        // how often the collections were checked
	counts               map[string]workload.Counts // by kind
	operations           int                        // how many were checked
	jobs, repeats        int                        // that the workers got
	deliveries           int                        // their hidden records that the files still showed as deleted
	violations           []error
	complete             bool     // the run has reached its planned end
	stories              []string // a line for each
	elapsed              time.Duration
	unknown, refused, ok uint64
	phases
}

func newReport(title string, f *fleet) *report {
	r := &report{title: title, cluster: "bare: its clients use neither TLS nor a login", begin: time.Now(), faults: map[string]int{}}
	if f.checklist != nil {
		r.cluster = "the production checklist's: its clients use TLS and a restricted user"
	}
	for _, one := range f.faults {
		r.faults[one.name] = 0
	}
	return r
}

func (r *report) noteFault(chosen []fault, during uint64) {
	r.steps++
	if during == 0 {
		r.idle++
	}
	for _, one := range chosen {
		r.faults[one.name]++
	}
}

func (r *report) noteRecovery(after string, gap, gapOfAll time.Duration) {
	r.gapOfAll = max(r.gapOfAll, gapOfAll)
	if gap > r.gap {
		r.gap, r.gapAfter = gap, after
	}
}

func (r *report) violate(errs ...error) { r.violations = append(r.violations, errs...) }

// end adds the result of the traffic to the report.
func (r *report) end(result workload.Result) {
	r.elapsed, r.operations, r.counts, r.stories = time.Since(r.begin), result.Operations, result.Counts, result.Stories
	r.violate(result.Violations...)
	for _, n := range r.counts {
		r.ok += n.Done
		r.unknown += n.Unknown
		r.refused += n.Refused
	}
}

// checkRates reports a violation if a run had too little traffic, or if a fault was never injected.
func (r *report) checkRates() {
	if rate := float64(r.ok) / r.elapsed.Seconds(); rate < minRate {
		r.violate(fmt.Errorf("%.1f operations a second, want at least %d: too little traffic to find anything", rate, minRate))
	}
	r.violate(r.phases.check()...)
	for name, n := range r.faults {
		if n == 0 {
			r.violate(fmt.Errorf("the fault %q was never injected", name))
		}
	}
}

// publish prints the report, and writes it to a file.
func (r *report) publish(t testing.TB) {
	t.Helper()
	text := r.String() + fmt.Sprintf("seed           RAFTCASK_SEED=%d\n", harness.Seed(t))
	where := "not written"
	if dir, err := workload.ArtifactsDir(); err == nil {
		path := filepath.Join(dir, fmt.Sprintf("report-%s-%s.txt", r.title, r.begin.Format("20060102-150405")))
		if err = os.WriteFile(path, []byte(text), 0o644); err == nil {
			where = path
		}
	}
	t.Logf("report (%s):\n%s", where, text)
}

func (r *report) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "chaos          %s, %v\n", r.title, r.elapsed.Round(time.Second))
	fmt.Fprintf(&b, "cluster        %s\n", r.cluster)
	fmt.Fprintf(&b, "operations     %d answered (%.0f/s), %d of unknown outcome, %d definitely refused\n", r.ok, float64(r.ok)/r.elapsed.Seconds(), r.unknown, r.refused)
	for _, kind := range slices.Sorted(maps.Keys(r.counts)) {
		n := r.counts[kind]
		fmt.Fprintf(&b, "  %-14s %8d answered, %5d unknown, %6d refused; a second: %.0f quiet, %.0f during faults, %.0f in recovery\n",
			kind, n.Done, n.Unknown, n.Refused, r.rate(quiet, kind), r.rate(faulty, kind), r.rate(recovery, kind))
	}
	injected := 0
	for _, n := range r.faults {
		injected += n
	}
	fmt.Fprintf(&b, "faults         %d in %d steps, in %d of which nobody was served\n", injected, r.steps, r.idle)
	for _, name := range slices.Sorted(maps.Keys(r.faults)) {
		fmt.Fprintf(&b, "  %-30s %d\n", name, r.faults[name])
	}
	fmt.Fprintf(&b, "after healing  the longest wait was %v until anybody was served (after %s), %v until every kind was\n",
		r.gap.Round(time.Millisecond), r.gapAfter, r.gapOfAll.Round(time.Millisecond))
	fmt.Fprintf(&b, "checked        %d operations for linearizability, replicas %d times at one entry, their trees %d times, %d terms\n", r.operations, r.comparisons, r.trees, r.terms)
	fmt.Fprintf(&b, "               %d protected jobs arrived, with %d repeats; the files showed %d ended deliveries\n", r.jobs, r.repeats, r.deliveries)
	for _, line := range r.stories {
		fmt.Fprintf(&b, "               %s\n", line)
	}
	fmt.Fprintf(&b, "violations     %d\n", len(r.violations))
	for _, err := range r.violations {
		fmt.Fprintf(&b, "  %v\n", err)
	}
	return b.String()
}

// phase is a part of a run. The traffic of each phase is counted separately, because a run proves
// little if clients are served only while nothing is wrong.
type phase int

const (
	quiet      phase = iota // all is well
	faulty                  // faults are active
	recovery                // until every kind is served again
	unmeasured              // clients are held back
)

var phaseNames = []string{"quiet", "during faults", "recovery"}

// minRateIn is the minimum rate of each kind of traffic in each phase, in operations a second. It
// is low during faults, because some faults stop all clients.
var minRateIn = []float64{quiet: 5, faulty: 1, recovery: 0}

// phases counts the traffic by phase.
type phases struct {
	now    phase
	since  time.Time
	before map[string]uint64
	length [unmeasured]time.Duration
	done   [unmeasured]map[string]uint64
}

// enter ends the present phase and begins the next one. The map done has the number of operations
// of each kind since the run began.
func (p *phases) enter(next phase, done map[string]uint64) {
	if p.before != nil && p.now != unmeasured {
		p.length[p.now] += time.Since(p.since)
		if p.done[p.now] == nil {
			p.done[p.now] = make(map[string]uint64)
		}
		for kind, n := range done {
			p.done[p.now][kind] += n - p.before[kind]
		}
	}
	p.now, p.since, p.before = next, time.Now(), done
}

// rate returns how many operations of a kind were done in a phase, in operations a second.
func (p *phases) rate(of phase, kind string) float64 {
	if p.length[of] == 0 {
		return 0
	}
	return float64(p.done[of][kind]) / p.length[of].Seconds()
}

// check returns an error for each phase that had too little traffic of some kind.
func (p *phases) check() (violations []error) {
	for of, least := range minRateIn {
		if p.length[of] == 0 && least > 0 {
			violations = append(violations, fmt.Errorf("no time was spent in the phase %q", phaseNames[of]))
		}
		for _, kind := range slices.Sorted(maps.Keys(p.done[of])) {
			if rate := p.rate(phase(of), kind); rate < least {
				violations = append(violations, fmt.Errorf("%q, %s: %.1f operations a second, want at least %v: too little traffic to find anything",
					kind, phaseNames[of], rate, least))
			}
		}
	}
	return violations
}

func TestReportFailsARunWithoutTraffic(t *testing.T) {
	busy := func() *report {
		r := &report{elapsed: time.Second, ok: 1000, faults: map[string]int{"kill": 1}}
		for of := range r.phases.length {
			r.phases.length[of] = time.Second
			r.phases.done[of] = map[string]uint64{"register": 900, "counter": 100}
		}
		return r
	}
	for name, idle := range map[string]func(r *report){
		"much of all":                    func(*report) {},
		"one kind is not served":         func(r *report) { r.phases.done[quiet]["counter"] = 0 },
		"nobody is served during faults": func(r *report) { clear(r.phases.done[faulty]); r.phases.done[faulty]["register"] = 0 },
		"nothing was ever quiet":         func(r *report) { r.phases.length[quiet] = 0 },
		"little in all":                  func(r *report) { r.ok = 10 },
		"a fault that never came":        func(r *report) { r.faults["pause"] = 0 },
	} {
		r := busy()
		idle(r)
		r.checkRates()
		if want := name != "much of all"; (len(r.violations) > 0) != want {
			t.Errorf("%s: %v", name, r.violations)
		}
	}
}
