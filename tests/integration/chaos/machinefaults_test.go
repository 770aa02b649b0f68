package chaos

import (
	"math/rand/v2"
	"time"

	"github.com/raftcask/raftcask/internal/sys/vfs/diskfault"
	"github.com/raftcask/raftcask/tests/integration/harness"
)

const (
	// maxClockJump bounds how far a clock of the chaos run is ahead or behind.
	maxClockJump = time.Hour
)

// machineFaults returns the faults of disks, power and clocks.
func machineFaults() []fault {
	return []fault{
		diskFault("slow disk", diskfault.Rule{Name: "slow", Ops: []string{"sync"}, Delay: 50 * time.Millisecond}),
		{name: "hanging disk", inject: hangDisks},
		diskFault("full disk", harness.FullDisk),
		{name: "failing sync", inject: failSyncs},
		{name: "flipped bits", inject: flipBits},
		{name: "power cut", inject: cutPowerOf},
		{name: "clock jump", inject: jumpClocks},
	}
}

// diskFault applies a rule to the victims' disks until the fault is healed. Paused nodes are
// resumed, because their processes have to take the rule.
func diskFault(name string, rule diskfault.Rule) fault {
	return fault{name: name, inject: func(f *fleet, victims []host, _ *rand.Rand) func() {
		f.tell(victims, diskfault.Request{Add: []diskfault.Rule{rule}})
		return func() { f.tell(victims, diskfault.Request{Clear: []string{rule.Name}}) }
	}}
}

// hangDisks makes the victims' disks hang, usually for less than the 10 s after which a node gives
// up. The hang lasts longer if another fault of the batch takes long, such as the graceful stop of
// a node whose disk hangs.
func hangDisks(f *fleet, victims []host, rng *rand.Rand) func() {
	began := time.Now()
	heal := diskFault("", harness.HangingSync).inject(f, victims, rng)
	return func() {
		if time.Since(began) > 8*time.Second {
			for _, m := range victims {
				f.killed[m] = true // the node may have given up
			}
		}
		heal()
	}
}

// tell sends a request to the machines of all victims that run.
func (f *fleet) tell(victims []host, r diskfault.Request) {
	f.t.Helper()
	for _, n := range nodesOf(victims) {
		f.ask(n, r)
	}
}

// ask sends a request to the machine of a node. It resumes the node if it is paused, and tries
// again while a new process does not listen yet. alive is false if the node does not run.
func (f *fleet) ask(n *harness.Node, r diskfault.Request) (hits map[string]int, alive bool) {
	f.t.Helper()
	for deadline := time.Now().Add(harness.ReadyTimeout); n.Running(); time.Sleep(20 * time.Millisecond) {
		n.Resume()
		hits, err := n.Machine.Try(r)
		if err == nil {
			return hits, true
		}
		if time.Now().After(deadline) {
			f.t.Errorf("machine of %s: %v", n.ID, err)
			return nil, true
		}
	}
	return nil, false
}

// failSyncs makes one sync of each victim fail, either before or after the data is on the disk. The
// node must end then. A node that syncs nothing, because it is cut off, may go on.
func failSyncs(f *fleet, victims []host, rng *rand.Rand) func() {
	rule := diskfault.Rule{Name: "eio", Ops: []string{"sync"}, Path: "*.seg", Error: "EIO", After: rng.IntN(2) == 0, Count: 1}
	f.tell(victims, diskfault.Request{Add: []diskfault.Rule{rule}})
	for _, m := range victims {
		f.killed[m] = true
	}
	return func() {
		for _, n := range nodesOf(victims) {
			if hits, alive := f.ask(n, diskfault.Request{}); alive && hits[rule.Name] > 0 {
				if _, err := n.Wait(harness.StopTimeout); err != nil {
					f.t.Errorf("%s goes on after a failed sync: %v", n.ID, err)
				}
			}
		}
		f.tell(victims, diskfault.Request{Clear: []string{rule.Name}})
	}
}

// flipBits lets the victims read wrong bytes now and then. Such a node may heal or end, so all
// victims are restarted at the end of the fault.
func flipBits(f *fleet, victims []host, _ *rand.Rand) func() {
	rule := diskfault.Rule{Name: "flip", Ops: []string{"read"}, Path: "*.seg", Flip: true, Skip: 5, Count: 5}
	f.tell(victims, diskfault.Request{Add: []diskfault.Rule{rule}})
	for _, m := range victims {
		f.killed[m] = true // the node may end
	}
	for _, n := range nodesOf(victims) {
		f.damages[n]++
	}
	f.afterwards = append(f.afterwards, func() { awaitWhole(f, f.cluster) })
	return func() { f.restart(victims) }
}

// cutPowerOf cuts the power of the victims. They lose everything, a part or nothing of what they
// had not synced.
func cutPowerOf(f *fleet, victims []host, rng *rand.Rand) func() {
	var alive []*harness.Node
	for _, n := range nodesOf(victims) {
		if n.Running() {
			alive = append(alive, n)
			f.killed[n] = true
		}
	}
	harness.CutPower(f.t, rng, float64(rng.IntN(3))/2, alive...)
	return nil
}

// jumpClocks sets the clock of each victim ahead or behind by a random time. The clocks stay wrong
// when nodes are restarted.
func jumpClocks(f *fleet, victims []host, rng *rand.Rand) func() {
	set := func(i int, ahead time.Duration) {
		nodesOf(victims)[i].Machine.Clock = ahead
		f.tell(victims[i:i+1], diskfault.Request{Clock: &ahead})
	}
	for i := range victims {
		set(i, harness.RandomDuration(rng, 2*maxClockJump)-maxClockJump)
	}
	return func() {
		for i := range victims {
			set(i, 0)
		}
	}
}
