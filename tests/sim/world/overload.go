package world

// Links and disks carry only so much. In half of the runs they have limits that traffic meets now
// and then. The trials in this file exceed a limit for a while.

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"time"
)

// capacity has bytes a second, or 0 for any number.
type capacity struct{ link, disk int }

func newCapacity(seed uint64) capacity {
	rng := rand.New(rand.NewPCG(seed, hashOf("capacity")))
	if rng.IntN(2) == 0 {
		return capacity{}
	}
	return capacity{link: oneOf[int](rng, 5e6, 12e6), disk: oneOf[int](rng, 20e6, 100e6)}
}

func (c capacity) String() string {
	return fmt.Sprintf("limits of links %d kB/s, of disks %d kB/s", c.link/1000, c.disk/1000)
}

// limit gives all links between nodes, and all disks, a capacity.
func (w *world) limit(c capacity) (heal func()) {
	var heals []func()
	for _, m := range w.machines {
		if c.link > 0 {
			heals = append(heals, m.toOthers(func(other *machine) func() { return w.net.Limit(m.addr, other.addr, c.link) }))
		}
		if c.disk > 0 {
			before := m.drive.bytesPerSecond.Swap(int64(c.disk))
			heals = append(heals, func() { m.drive.bytesPerSecond.Store(before) })
		}
	}
	return all(heals...)
}

// overload runs the trials, and reports whether the run can go on. The nodes have the shipped
// settings meanwhile. With the tiny logs of a run, a follower that lags would get snapshots.
func (w *world) overload() bool {
	plan := w.plan.trials
	if !plan.bulk && !plan.slowFollower {
		return true
	}
	restart := func(shipped bool) bool {
		for _, m := range w.machines {
			m.locked(func() { m.settings.shipped = shipped })
			m.down(false)()
		}
		return w.await(comesBack, "all nodes are ready with other settings", w.allReady)
	}
	return restart(true) && (!plan.slowFollower || (w.slowFollower() && w.lockBesideUnwellFollower())) && (!plan.bulk || w.writeInBulk()) && restart(false)
}

// skipSuspicions spares the checks of the disks for a while. Under load, each would read a long
// log.
func (w *world) skipSuspicions(while time.Duration) {
	w.progress.suspected.Store(time.Now().Add(while).UnixNano())
}

const (
	// bulkTime is how long bulk writers begin writes.
	bulkTime = 7 * time.Second
	// bulkBacklog is how long the links or disks need for one write of each bulk writer.
	bulkBacklog = 5 * time.Second
)

// writeInBulk offers thin links or slow disks far more than they carry, at one node or at all.
func (w *world) writeInBulk() bool {
	rate := 500_000 + rand.IntN(300_000)
	c := []capacity{{link: rate}, {link: rate}, {link: rate}, {disk: rate}}[rand.IntN(4)]
	heal := w.limit(c)
	defer heal()
	leader := w.awaitRest("the bulk writers")
	if leader == nil {
		return false
	}
	t, term := w.newTrial("overload", w.plan.shortTTL()), w.progress.term.Load()
	check := func(failed bool, format string, args ...any) {
		if w.objects(othersGoOn, failed, w.plan.hiccups > 0) {
			t.object(othersGoOn, format, args...)
		}
	}
	kept := func(who string, cause error) {
		check(cause != nil, "%s has lost its lock of %v: %v", who, t.ttl, cause)
	}
	t.hold("the SDK", t.holdLock, kept)
	t.hold("etcd's client", t.holdLease, kept)
	limit := 2*time.Second + 15*(w.plan.trip+w.plan.syncTime)
	for _, m := range w.machines {
		t.hold("a plain client at "+m.name, func() (<-chan error, error) { return t.holdPlainly(m) }, kept)
		for _, args := range [][]string{{"SET", "small/" + m.name, "v"}, {"GET", "small/" + m.name}} {
			t.keepSending(m, 500*time.Millisecond, time.Minute, args, func(e exchange) {
				check(!e.ok() || e.took > limit, "a small %s at %s got %v", args[0], m.name, e)
			})
		}
	}

	workers := t.startWorkers()
	at := [][]*machine{{leader}, {leader}, {leader.other()}, w.machines}[rand.IntN(4)]
	value := noise(16 << 10 << rand.IntN(2))
	writers := rate * int(bulkBacklog.Seconds()) / len(value)
	w.note("", "PHASE bulk writers: %d of %d bytes at %d nodes from %s on, with %v", writers, len(value), len(at), at[0].name, c)
	w.skipSuspicions(bulkTime + bulkBacklog)
	for i := range writers {
		m := at[i%len(at)]
		t.keepSending(m, time.Second, time.Minute, []string{"SET", "bulk", value}, func(e exchange) {
			waited := e.took >= shippedLeaderWait-tickTime && strings.Contains(fmt.Sprint(e.reply), "not applied")
			check(!e.ok() && !waited, "a large SET at %s got %v", m.name, e)
		})
	}
	time.Sleep(bulkTime)
	t.end()
	check(w.progress.term.Load() != term, "the load has caused an election")
	workers.finish()
	w.send(leader, "DEL", "bulk")
	return w.await(comesBack, "all nodes are ready after the bulk writers", w.allReady)
}

// steadyTime is how long the load beside a slow follower lasts.
const steadyTime = 12 * time.Second

// slowFollower gives one voter slow syncs, beside dozens of entries for each of them. Then the
// other followers die, as far as the leader can do without them.
func (w *world) slowFollower() bool {
	leader := w.awaitRest("a follower becomes slow")
	if leader == nil {
		return false
	}
	voters := w.votersOf(leader)
	followers := slices.DeleteFunc(slices.Clone(w.machines), func(m *machine) bool { return m == leader || voters&m.only() == 0 })
	rand.Shuffle(len(followers), func(i, j int) { followers[i], followers[j] = followers[j], followers[i] })
	slow, sync := followers[0], 600*time.Millisecond+upTo(300*time.Millisecond)
	w.note("", "PHASE slow follower: %s needs %v for each sync", slow.name, sync)
	w.skipSuspicions(steadyTime)
	heal := slow.slowDisk(sync)
	t := w.newTrial("slow follower", 0)
	for i := range 2 {
		t.keepSending(leader, 25*time.Millisecond+time.Duration(i)*time.Millisecond, time.Minute, []string{"SET", "steady", strconv.Itoa(i)}, func(exchange) {})
	}
	time.Sleep(steadyTime)
	t.end()

	for _, m := range followers[1:][:len(followers)/2] {
		w.inject(faults[0], m, 0)
	}
	c := plain{net: t.net, addr: leader.at(respPort)}
	defer c.close()
	e := c.exchange(time.Minute, "SET", "steady", "needs the slow follower")
	if t.say("SET got %v", e); w.objects(keepsUp, !e.ok() || e.took > time.Second+5*sync+6*w.plan.trip, w.plan.hiccups > 0) {
		t.object(keepsUp, "when the leader needed %s, whose syncs take %v, SET got %v", slow.name, sync, e)
	}
	heal()
	w.healAll()
	return w.await(comesBack, "all nodes are ready after the slow follower", w.allReady)
}
