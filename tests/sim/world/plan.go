package world

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/raftcask/raftcask/tests/internal/workload"
	"github.com/raftcask/raftcask/tests/sim/goruntime"
	"github.com/raftcask/raftcask/tests/sim/report"
)

// plan is what a seed switches on. Rare pairs meet more often in subsets than if all were always
// on.
type plan struct {
	seed                       uint64
	focus                      focus
	voters, standbys, replicas int
	byInit                     bool // the operator creates the cluster, not --bootstrap-expect
	upgrade                    bool // the nodes begin one feature level below the highest
	checklist                  bool // the cluster is that of the production checklist (access.go)
	secret, readLease          bool
	hostNames                  bool // the nodes advertise names for their peer ports
	slowReads, fillsMemory     bool
	shrunk                     bool          // the product has low thresholds; see package threshold
	longerLeases               time.Duration // holders add it to each time to live
	leaderWait, replaceAfter   time.Duration
	snapshotBytes              int64
	syncTime                   time.Duration // of a healthy disk, at most
	hiccups                    int           // see simnet.Net
	faultGap                   time.Duration // the mean time between two faults of the storm
	pace                       time.Duration // see workload.Options

	// The phases; see the package comment.
	calmTime, stormTime, lastingTime           time.Duration
	loseLeaders, loseZone, awaitsCalm, backlog bool

	faults    []fault
	pressures []pressure
	commands  []command
	programs  []kind
	traffic   []string
	queues    workload.Queues // of the workers in deliveries.go
	care      care
	trials    trials
	capacity  capacity
	layout
}

func newPlan(seed uint64) plan {
	p := broadPlan(seed % report.Broad)
	p.checklist = choosesChecklist(seed)
	p.secret = p.secret || p.checklist
	p.queues = workload.AllQueues[p.seed/12%uint64(len(workload.AllQueues))] // each focus meets each kind
	if p.focus = focusOf(seed % report.Bare); p.focus != broad {
		p.narrow()
		p.chooseChanges()
	}
	p.complete()
	return p
}

// choosesChecklist is true for half of the seeds. The first hundred, with a focus or without, are
// bare: "make bugs" relies on what they find, and TLS hides the messages that some faults wait for.
func choosesChecklist(seed uint64) bool {
	if seed >= report.Bare || seed%report.Broad < 100 {
		return false
	}
	return rand.New(rand.NewPCG(seed%report.Broad, hashOf("checklist"))).IntN(2) == 0
}

func broadPlan(seed uint64) plan {
	rng := rand.New(rand.NewPCG(seed, 0))
	chance := func(n int) bool { return rng.IntN(n) == 0 }
	p := plan{
		seed: seed, voters: oneOf(rng, 1, 3, 3, 3, 3, 3, 5, 5), standbys: oneOf(rng, 0, 0, 0, 1, 2), replicas: oneOf(rng, 0, 0, 0, 1),
		byInit: chance(2), upgrade: chance(6), secret: chance(5), readLease: chance(3), loseLeaders: chance(3),
		leaderWait:    oneOf(rng, 3*time.Second, 6*time.Second, 15*time.Second),
		replaceAfter:  oneOf(rng, 5*time.Second, 20*time.Second, 10*time.Minute),
		snapshotBytes: oneOf[int64](rng, 32<<10, 128<<10, 1<<20),
		syncTime:      oneOf(rng, 200*time.Microsecond, 2*time.Millisecond, 20*time.Millisecond),
		hiccups:       oneOf(rng, 0, 0, 0, 50),
		faultGap:      oneOf(rng, 700*time.Millisecond, 1500*time.Millisecond, 4*time.Second),
		pace:          oneOf(rng, 200*time.Millisecond, 600*time.Millisecond),
	}
	p.slowReads = chance(4) && goruntime.Exact()
	p.hostNames = rand.New(rand.NewPCG(seed, hashOf("host names"))).IntN(3) == 0
	if p.voters == 5 {
		p.standbys = min(p.standbys, 1-p.replicas)
	}
	p.faults = subset(seed, faults, oneOf(rng, 15, 30, 60), func(f fault) string { return f.name })
	p.commands = subset(seed, commands, oneOf(rng, 0, 30, 60), func(c command) string { return c.name })
	p.programs = subset(seed, kinds, 40, func(k kind) string { return k.name })
	p.traffic = subset(seed, workload.Kinds(), 15, func(name string) string { return name })
	p.care, p.layout = newCare(seed), newLayout(seed, p.voters+p.standbys+p.replicas)
	p.trials, p.capacity = newTrials(&p), newCapacity(seed)
	p.fillsMemory = rand.New(rand.NewPCG(seed, hashOf("memory limit"))).IntN(5) == 0
	p.calmTime, p.stormTime, p.lastingTime = 60*time.Second, 80*time.Second, 3*serveTime
	p.loseZone, p.awaitsCalm, p.backlog = true, true, p.fillsMemory
	return p
}

// subset takes about the given percentage of the items. An item's fate depends only on the seed and
// its name, so a new item leaves the plans of kept seeds as they are otherwise.
func subset[T any](seed uint64, items []T, percent int, name func(T) string) []T {
	return slices.DeleteFunc(slices.Clone(items), func(item T) bool {
		return rand.New(rand.NewPCG(seed, hashOf(name(item)))).IntN(100) >= percent
	})
}

// complete makes the choices fit together.
func (p *plan) complete() {
	impossible := func(f fault) bool { return p.voters < f.voters || f.needsExact && !goruntime.Exact() }
	p.faults = slices.DeleteFunc(p.faults, impossible)
	p.pressures = slices.DeleteFunc(p.pressures, func(f pressure) bool { return impossible(f.fault) })
	if !goruntime.Exact() { // etcd's client selects a global channel while it watches, which stops the clock
		p.programs = slices.DeleteFunc(p.programs, func(k kind) bool { return strings.HasPrefix(k.name, "etcd watch") })
	}
	ofZones := func(f fault) bool { return f.name == lostZone || f.name == isolatedZone }
	p.faults = slices.DeleteFunc(p.faults, ofZones)
	p.commands = slices.DeleteFunc(p.commands, func(c command) bool { return c.name == preferZone })
	if p.zones != "" && (p.focus == broad || p.loseZone) {
		p.faults = append(p.faults, slices.DeleteFunc(slices.Clone(faults), func(f fault) bool { return !ofZones(f) })...)
	}
	p.faults = slices.DeleteFunc(p.faults, func(f fault) bool { return !p.allows(f) })
	if len(p.faults) == 0 {
		p.faults = faults[:1]
	}
	for _, c := range commands { // few plans allow for these, so all of those get them
		needed := p.upgrade && c.name == rollingRestart || p.secret && c.name == rotation || p.trials.preferZone && c.name == preferZone
		if needed && !slices.ContainsFunc(p.commands, func(other command) bool { return other.name == c.name }) {
			p.commands = append(p.commands, c)
		}
	}
	// Other kinds read what these two write.
	for _, name := range []string{"register", "several keys"} {
		needed := name == "register" && (p.focus == broad || p.focus == onPrograms) || slices.Contains(p.traffic, "stale read")
		if needed && !slices.Contains(p.traffic, name) {
			p.traffic = append(p.traffic, name)
		}
	}
	if p.timeMayBeLost() {
		p.traffic = slices.DeleteFunc(p.traffic, func(name string) bool { return name == "expiry" || name == "lease" })
	}
}

// allows reports whether the nodes have what a fault is about.
func (p *plan) allows(f fault) bool {
	return p.hostNames || !f.names
}

// timeMayBeLost reports whether the time may come into doubt (see sample). Package workload cannot
// excuse that.
func (p *plan) timeMayBeLost() bool {
	return slices.ContainsFunc(p.faults, func(f fault) bool { return f.name == wrongClock }) &&
		slices.ContainsFunc(p.faults, func(f fault) bool { return f.reboots })
}

// hasLoad reports whether a program overloads the cluster on purpose.
func (p *plan) hasLoad() bool {
	return slices.ContainsFunc(p.programs, func(k kind) bool { return k.name == slowScripts || k.name == greedyClient })
}

// eased makes the pause between costly checks longer in a broad run, which has enough else to do.
func (p *plan) eased(pause time.Duration) time.Duration {
	if p.focus == broad {
		return 5 * pause
	}
	return pause
}

func (p *plan) String() string {
	var b strings.Builder
	fmt.Fprintf(&b, "%s; voters %d, standbys %d, read replicas %d, leader-wait %v, replace-after %v, syncs %v, snapshots %d KiB",
		p.focus, p.voters, p.standbys, p.replicas, p.leaderWait, p.replaceAfter, p.syncTime, p.snapshotBytes>>10)
	for _, option := range []struct {
		on   bool
		name string
	}{
		{p.checklist, "checklist"}, {p.upgrade, "upgrade"}, {p.secret, "secret"}, {p.readLease, "read leases"},
		{p.hostNames, "host names"}, {p.slowReads, "slow reads"}, {p.hiccups > 0, "late packets"}, {p.fillsMemory, "full memory"},
		{p.shrunk, "low thresholds"}, {p.longerLeases > 0, "long leases"},
	} {
		if option.on {
			b.WriteString(", " + option.name)
		}
	}
	fmt.Fprintf(&b, ", %v, %v, %v, %v, %v; programs:", p.queues, p.layout, p.capacity, p.trials, p.care)
	for _, k := range p.programs {
		fmt.Fprintf(&b, " %q", k.name)
	}
	fmt.Fprintf(&b, "; traffic: %q; faults:", p.traffic)
	for _, f := range p.faults {
		fmt.Fprintf(&b, " %q", f.name)
	}
	for _, f := range p.pressures {
		fmt.Fprintf(&b, " %q", f.name)
	}
	return b.String()
}
