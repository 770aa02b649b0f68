package chaos

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"time"

	"github.com/raftcask/raftcask/tests/integration/harness"
)

// fault is one way to break some nodes. inject begins the fault, and fleet.heal ends it. inject
// returns what has to be done before fleet.heal, and appends to fleet.afterwards what has to be
// done after it.
type fault struct {
	name   string
	inject func(f *fleet, victims []host, rng *rand.Rand) (heal func())
	all    bool // the fault affects every node, and not only the victims
	once   bool // the fault is over when inject returns
}

// forEachVictim returns a fault that calls a function for one victim after the other. It leaves out
// nodes that are down.
func forEachVictim(name string, do func(f *fleet, m host)) fault {
	return fault{name: name, inject: func(f *fleet, victims []host, _ *rand.Rand) func() {
		for _, m := range victims {
			if m.Running() {
				do(f, m)
			}
		}
		return nil
	}}
}

// commonFaults returns the faults that processes and containers share.
func commonFaults() []fault {
	return []fault{
		forEachVictim("kill -9", func(f *fleet, m host) { f.Kill([]host{m}) }),
		{name: "kill -9, start at once", once: true, inject: func(f *fleet, victims []host, _ *rand.Rand) func() {
			f.restart(victims)
			return nil
		}},
		{name: "restart all", all: true, once: true, inject: func(f *fleet, _ []host, _ *rand.Rand) func() {
			f.restart(f.hosts)
			return nil
		}},
		forEachVictim(gracefulStop, func(f *fleet, m host) {
			m.Resume() // a paused process does not get the signal
			f.killed[m] = true
			m.Terminate()
		}),
		forEachVictim("pause", func(_ *fleet, m host) { m.Pause() }),
		{name: "transfer leadership", once: true, inject: func(f *fleet, victims []host, _ *rand.Rand) func() {
			askForTransfer(f, victims[0].Name())
			return nil
		}},
	}
}

func (f *fleet) Kill(hosts []host) {
	for _, m := range hosts {
		f.killed[m] = true
		m.Kill()
	}
}

func (f *fleet) restart(hosts []host) {
	f.Kill(hosts)
	for _, m := range hosts {
		m.Start()
		delete(f.killed, m)
	}
}

// askForTransfer asks the leader to hand its leadership to a node. The leader may refuse or be
// gone, which is no error.
func askForTransfer(f *fleet, to string) {
	for _, m := range f.hosts {
		reply, answered := f.operate(m, 2*time.Second, "RAFTCASK", "TRANSFER", to)
		if _, isError := reply.(harness.RedisError); answered && !isError {
			return
		}
	}
}

// draw returns one random fault, or two or three that will overlap.
func (f *fleet) draw(rng *rand.Rand) []fault {
	count := 1
	switch rng.IntN(10) {
	case 0:
		count = 3
	case 1, 2, 3:
		count = 2
	}
	var chosen []fault
	for _, i := range rng.Perm(len(f.faults))[:min(count, len(f.faults))] { // no fault twice, because a machine accepts a rule only once
		chosen = append(chosen, f.faults[i])
	}
	return chosen
}

// faultBatch describes faults that were injected together.
type faultBatch struct {
	names    []string
	failing  []host // see fleet.failing
	majority bool   // most nodes have no fault
	lasting  bool   // at least one fault lasts until heal
	heal     func() // ends all these faults
}

// inject begins the chosen faults, one shortly after the other. They hit the leader only, or random
// victims.
func (f *fleet) inject(rng *rand.Rand, chosen []fault, leaderOnly bool) faultBatch {
	b, leader := faultBatch{}, f.leader() // ask for the leader now: after the first fault, perhaps no node answers
	hit, heals := map[host]bool{}, []func(){}
	for i, one := range chosen {
		if i > 0 {
			time.Sleep(harness.RandomDuration(rng, 500*time.Millisecond)) // a random time between two faults
		}
		victims := f.victims(rng, leader)
		switch {
		case one.all:
			victims = f.hosts
		case leaderOnly && leader != nil:
			victims = []host{leader}
		}
		b.names = append(b.names, describeFault(one, victims))
		b.failing = append(b.failing, f.failing(one, victims, len(chosen) == 1)...)
		b.lasting = b.lasting || !one.once
		if more := one.inject(f, victims, rng); more != nil {
			heals = append(heals, more)
		}
		for _, m := range victims {
			hit[m] = true
		}
	}
	b.majority = 2*len(hit) < len(f.hosts)
	b.heal = func() {
		for _, more := range heals {
			more()
		}
		f.heal()
		for _, more := range f.afterwards {
			more()
		}
		f.afterwards = nil
	}
	return b
}

func describeFault(one fault, victims []host) string {
	if one.all {
		return one.name
	}
	var names []string
	for _, m := range victims {
		names = append(names, m.Name())
	}
	return fmt.Sprintf("%s (%s)", one.name, strings.Join(names, " "))
}
