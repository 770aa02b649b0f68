package world

// A broad run has much of everything, so it is slow, and each fault meets each program seldom. Most
// runs have a focus instead: a few kinds of traffic and faults, which come often.

import (
	"math/rand/v2"
	"slices"
	"time"

	"github.com/raftcask/raftcask/tests/internal/workload"
	"github.com/raftcask/raftcask/tests/sim/goruntime"
	"github.com/raftcask/raftcask/tests/sim/report"
)

// focus says which clients a run has.
type focus string

const (
	broad      focus = "broad"
	onPrograms focus = "programs" // a few programs and kinds of package workload's traffic
	onCommands focus = "commands" // all commands on data, against a model (commands.go)
	onEtcd     focus = "etcd"     // etcd's keys and watches, against a ledger (etcdkeys.go)
)

func focusOf(seed uint64) focus {
	if seed >= report.Broad || seed%30 == 1 {
		return broad
	}
	return [...]focus{onPrograms, onCommands, onPrograms, onEtcd, onPrograms, onCommands}[seed%6]
}

// turns gives each name one run among so many that follow each other. So a search meets every kind
// soon, which chance would not promise. As with subset, a new name changes nothing for the others.
type turns uint64

func (run turns) of(name string, period uint64) bool {
	round := uint64(run) / period
	return rand.New(rand.NewPCG(round, hashOf(name))).Uint64N(period) == uint64(run)%period
}

func byTurns[T any](run turns, items []T, period uint64, name func(T) string) []T {
	return slices.DeleteFunc(slices.Clone(items), func(item T) bool { return !run.of(name(item), period) })
}

// narrow replaces the choices of a broad plan by a few.
func (p *plan) narrow() {
	rng, run := rand.New(rand.NewPCG(p.seed, hashOf("focus"))), turns(p.seed)
	p.calmTime, p.lastingTime = 5*time.Second, 0
	p.faultGap = oneOf(rng, 700*time.Millisecond, 1500*time.Millisecond, 3*time.Second)
	p.faults = byTurns(run, slices.Concat(faults, focusedFaults), 11, func(f fault) string { return f.name })
	p.commands = byTurns(run, commands, 7, func(c command) string { return c.name })
	p.programs, p.traffic, p.trials = nil, nil, trials{}
	p.loseLeaders, p.loseZone, p.awaitsCalm, p.backlog = false, false, false, false

	p.care.follow = run.of("continuous backup", 7)
	p.care.brokenFile = run.of("broken file", 7)
	if !run.of("scrub", 5) {
		p.care.scrub = 0
	}
	if run.of("partitions", 6) {
		p.choosePartitions()
	}
	if p.focus == onPrograms {
		p.choosePrograms(rng)
		return
	}

	if least := oneOf(rng, 1, 3, 3, 3); p.voters < least { // most of the ways of a command need a follower
		p.setVoters(least)
	}
	p.shrunk = !run.of("real thresholds", 4)
	p.trip = min(p.trip, 40*time.Millisecond) // each client waits for its replies
	p.stormTime, p.faultGap = time.Minute, 2*p.faultGap
	p.care.chores, p.care.disaster = false, ""
	p.pressures = append(p.pressures, subset(p.seed, pressures, 60, func(f pressure) string { return f.name })...)
	p.programs, p.fillsMemory = []kind{{"commands", sendCommands}}, rng.IntN(3) > 0
	if p.focus == onEtcd {
		p.programs, p.fillsMemory = []kind{{"etcd keys", useEtcdKeys}}, rng.IntN(5) == 0
		if turns(p.seed/6).of(plainPops.name, 2) { // they meet the pressures here, where nobody flushes
			p.programs = append(p.programs, plainPops)
		}
	}
}

// chooseChanges lets the operator change the cluster's size and settings.
func (p *plan) chooseChanges() {
	run := turns(p.seed)
	if run.of(scaling.name, 6) && p.mayScale() {
		p.commands = append(p.commands, scaling)
	}
	period := uint64(10)
	if p.upgrade { // few plans have one
		period = 3
	}
	if p.focus != onCommands && run.of("rollout of a setting", period) {
		p.trials.rollout, p.queues = true, workload.NamedLists
	}
}

func (p *plan) setVoters(n int) {
	p.voters, p.standbys = n, min(p.standbys, mostMachines-n-p.replicas)
	p.layout = newLayout(p.seed, p.voters+p.standbys+p.replicas)
}

// choosePartitions splits the cluster again and again. Only with five voters can a leader keep a
// follower and lose its majority.
func (p *plan) choosePartitions() {
	p.setVoters(5)
	p.pressures = []pressure{{randomGroups, 4 * time.Second}}
	if rand.New(rand.NewPCG(p.seed, hashOf("near voters"))).IntN(3) > 0 {
		p.layout, p.readLease = layout{}, false // zones may take votes away, and a lease excuses reads
	}
}

// chooseLongLeases makes all leases so long that the lease clock rests. One short lease would
// prevent that, so the clients that have only short ones stay out.
func (p *plan) chooseLongLeases(rng *rand.Rand) {
	p.longerLeases, p.calmTime = oneOf(rng, 30*time.Second, 36*time.Second), 50*time.Second
	p.traffic = slices.DeleteFunc(p.traffic, func(name string) bool { return name == "lease" })
	p.programs = slices.DeleteFunc(p.programs, func(k kind) bool {
		return k.name == "etcd keys" || k.name == "etcd lock" || k.name == deadHolder.name
	})
	p.programs = append(p.programs, kind{deadHolder.name, abandonLeases})
}

// choosePrograms also chooses the trials and the last phases, in which programs have few excuses.
func (p *plan) choosePrograms(rng *rand.Rand) {
	run := turns(p.seed / 2) // every second seed has this focus
	p.calmTime, p.stormTime = 30*time.Second, 30*time.Second
	p.pace = oneOf(rng, 100*time.Millisecond, 200*time.Millisecond)
	p.programs = byTurns(run, kinds, 8, func(k kind) string { return k.name })
	p.traffic = byTurns(run, workload.Kinds(), 10, func(name string) string { return name })
	p.programs = append(p.programs, byTurns(run, focusedKinds, 3, func(k kind) string { return k.name })...)
	if run.of("long leases", 6) {
		p.chooseLongLeases(rng)
	}
	p.trials = newTrials(p).only(uint64(run))
	p.trials.absences = run.of("absences", 3) && p.voters >= 3 && goruntime.Exact()
	if run.of("lasting faults", 4) {
		p.lastingTime = 2 * serveTime
	}
	p.loseLeaders, p.loseZone, p.awaitsCalm = run.of("lost leaders", 6), run.of("lost zone", 2), run.of("calm", 4)
	p.backlog, p.care.chores = p.fillsMemory, run.of("chores", 10)
	if !run.of("disaster", 3) {
		p.care.disaster = ""
	}
}
