package world

// These failures are only half there: the node runs, and its heartbeats pass.

import (
	"math/rand/v2"
	"sync/atomic"
	"time"

	"github.com/raftcask/raftcask/internal/sys/network/simnet"
)

const (
	largePackets = "loses large packets"
	stutter      = "stuttering disk"
	noNames      = "name server down"
	newAddress   = "new address"
)

// dropLarge lets all links of the machine drop large packets, in one direction or in both.
func dropLarge(m *machine) func() {
	way := rand.IntN(4)
	in, out := way != 0, way != 1
	m.w.note("", "%s loses large packets: inwards %t, outwards %t", m.name, in, out)
	return m.toOthers(func(other *machine) func() {
		var heals []func()
		if in {
			heals = append(heals, m.w.net.DropLarge(other.addr, m.addr))
		}
		if out {
			heals = append(heals, m.w.net.DropLarge(m.addr, other.addr))
		}
		return all(heals...)
	})
}

// stutterDisk lets the disk be fast for moments between bursts. In a burst its syncs hang, or each
// takes half of the burst. A burst is long enough to be felt at any distance.
func stutterDisk(m *machine) func() {
	burst := min(time.Second+upTo(time.Second)+8*m.w.plan.trip, 3*time.Second)
	slow, fast := []time.Duration{time.Hour, burst / 2}[rand.IntN(2)], 20*time.Millisecond+upTo(burst/8)
	m.w.note("", "%s stutters: syncs of %v for %v, then fast ones for up to %v", m.name, min(slow, burst), burst, fast)
	healed := make(chan struct{})
	go func() {
		for {
			endBurst := m.slowDisk(slow)
			select {
			case <-time.After(burst):
				endBurst()
			case <-healed:
				endBurst()
				return
			}
			time.Sleep(20*time.Millisecond + upTo(fast))
		}
	}()
	return func() { close(healed) }
}

func (m *machine) hostName() string { return m.name + ".sim.test" }

func moveName(m *machine) func() {
	m.w.net.Name(m.hostName(), m.addr)
	return func() {}
}

// loseNameServer makes the name server silent or slow for all nodes, and often kills one of them at
// the same moment.
func loseNameServer(m *machine) func() {
	heals := []func(){m.w.delayNames(), m.toOthers(func(other *machine) func() { return other.mark(fault{}) })}
	if rand.IntN(2) == 0 {
		heals = append(heals, m.down(false))
	}
	return all(heals...)
}

func (w *world) delayNames() (heal func()) {
	return w.net.DelayNames([]time.Duration{simnet.Silent, simnet.Silent, 2 * time.Second, 5 * time.Second}[rand.IntN(4)])
}

const (
	// replaceTime is how long a leader that half fails may hold up writes.
	replaceTime = 10 * time.Second
	// crashTime is how long a leader that has crashed may do that.
	crashTime = 2 * time.Second
	// watchTime is how long the trial looks at the writes afterwards.
	watchTime = 10 * time.Second
)

// failHalf is the trial. Most often the leader fails. After a limit, a client of each other node
// must spend most of its time in writes that are as quick as ever. It reports whether the run can
// go on.
func (w *world) failHalf() bool {
	name := w.plan.trials.halfFailure
	if name == "" {
		return true
	}
	victim := w.awaitRest("a node half fails")
	if victim == nil {
		return false
	}
	if name != noNames && rand.IntN(5) == 0 {
		victim = victim.other()
	}
	f, limit := faultNamed(name), replaceTime
	if name == noNames {
		f.strike, limit = func(m *machine) func() { return all(w.delayNames(), m.down(false)) }, crashTime
	}
	limit += 20*w.plan.trip + 10*w.plan.syncTime // for an election, and for new connections
	w.note("", "PHASE half failure")
	t, from := w.newTrial("half failure", 0), time.Now().Add(time.Second+limit)
	held := make([]atomic.Int64, len(w.machines)) // ns since from, in writes that were slow or have failed
	for _, m := range w.machines {
		const period = 400 * time.Millisecond
		t.keepSending(m, period, 2*time.Second+6*w.plan.trip, []string{"SET", "half/" + m.name, noise(2000)}, func(e exchange) {
			if e.ok() && e.took <= w.plan.writeLimit()+5*w.plan.syncTime {
				return
			}
			held[m.index].Add(int64(max(min(max(e.took, period), time.Since(from)), 0)))
			if m != victim {
				t.say("SET at %s got %v", m.name, e)
			}
		})
	}
	time.Sleep(time.Second)
	w.inject(f, victim, 0)
	time.Sleep(limit + watchTime)
	t.end()
	for _, m := range w.machines {
		lost := time.Duration(held[m.index].Load())
		if (m != victim || name == newAddress) && w.objects(writesGoOn, lost > watchTime/2, w.plan.hiccups > 0) {
			t.object(writesGoOn, "%v after %q began at %s, writes at %s were held up for %v more", limit, name, victim.name, m.name, lost.Round(time.Millisecond))
		}
	}
	w.healAll()
	return w.await(comesBack, "all nodes are ready after the half failure", w.allReady)
}
