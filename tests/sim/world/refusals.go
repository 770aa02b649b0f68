package world

// Package refusal checks error replies. This file tells it what was the matter with the cluster.

import (
	"net/netip"
	"slices"
	"sync/atomic"
	"time"

	"github.com/raftcask/raftcask/bitcask/engine"
	"github.com/raftcask/raftcask/tests/integration/harness"
	"github.com/raftcask/raftcask/tests/sim/refusal"
)

// lastSeen is when something was last seen.
type lastSeen struct{ nanos atomic.Int64 }

func (m *lastSeen) note()                  { m.nanos.Store(time.Now().UnixNano()) }
func (m *lastSeen) since(t time.Time) bool { return m.nanos.Load() >= t.UnixNano() }

// causes has what can explain a refusal, besides the samples and the disks' own faults.
type causes struct {
	operating      atomic.Bool
	operated       lastSeen // the operator's last command has ended
	leaving        lastSeen // a node was no member, or soon none
	damage         lastSeen // a disk was spoiled, or failed reads
	fullDisk       lastSeen
	reserveUnknown lastSeen // a disk may have had no room for deletions
}

// noteCauses is called at each tick.
func (w *world) noteCauses() {
	for _, m := range w.machines {
		if m.leaving.Load() {
			w.causes.leaving.note()
		}
		if !m.isSound() || m.drive.reads.flaky.Load() > 0 {
			w.causes.damage.note()
		}
		if m.drive.sick.Load() > 0 {
			w.causes.fullDisk.note()
		}
		// A node that starts on a full disk gets no reserve.
		if p := m.process.Load(); p == nil || p.node() == nil || m.drive.noSpace.Load() > 0 || m.drive.overQuota.Load() || m.drive.limit.Load() == 1 {
			w.causes.reserveUnknown.note()
		}
	}
}

// noteFullness is called at each look into a node.
func (w *world) noteFullness(full engine.Fullness) {
	if full != engine.HasRoom {
		w.reach(diskWasFull)
	}
	if full == engine.Full {
		w.causes.reserveUnknown.note()
	}
}

// conditionsSince describes the time from shortly before a command on.
func (w *world) conditionsSince(began time.Time) refusal.Conditions {
	w.noteCauses()
	from, c := began.Add(-aftermath), &w.causes
	samples := w.samplesSince(from)
	trouble := slices.ContainsFunc(samples, func(s sample) bool {
		return s.faulty != 0 || s.began > 0 || s.paused || s.term != w.progress.term.Load()
	})
	trouble = trouble || w.samples.began.Load() > 0 || w.plan.hiccups > 0 || w.plan.hasLoad() || w.ending.Load()
	trouble = trouble || c.operating.Load() || c.operated.since(from) || c.leaving.since(from) || c.damage.since(from)
	return refusal.Conditions{
		LeaderWait: w.plan.leaderWait, Trouble: trouble, Leaving: c.leaving.since(from), Damage: c.damage.since(from), Upgraded: w.plan.upgrade,
		// The leader goes by the last limit that a silent voter has told.
		FullMemory:      w.memory.limited.since(from) || trouble && w.memory.lowest.Load() > 0,
		FarBeyondMemory: w.memory.farBeyond.since(from),

		FullDisk: c.fullDisk.since(from), ReserveUsedUp: c.reserveUnknown.since(from), EverFullDisk: c.fullDisk.since(w.begin),
	}
}

// checkRefusal checks an error reply that has a cause. The caller sets what it knows of the case.
func (w *world) checkRefusal(victim string, at *machine, what, text string, began time.Time, c refusal.Case) {
	if c.Cause = refusal.CauseOf(text); c.Cause == refusal.None {
		return
	}
	if c.Cause == refusal.FullMemory || c.Cause == refusal.FullDisks {
		w.reach(refusedAtLimit)
	}
	w.checked(rightRefusals)
	if err := c.Check(w.conditionsSince(began)); err != nil && !w.ending.Load() {
		w.violate(rightRefusals, victim, "%s has refused %.200s after %v, although %v: %s", at.name, what, c.Took.Round(time.Millisecond), err, text)
	}
}

// checkError is checkRefusal for a client of which little is known.
func (w *world) checkError(addr string, args []string, text string, began time.Time) {
	at := w.machines[slices.Index(w.addrs(netip.MustParseAddrPort(addr).Port()), addr)]
	if slices.Contains([]string{"WRONGPASS", "NOAUTH", "NOPERM"}, harness.FirstWord(text)) {
		w.violate(rightRefusals, "", "%s has refused %s to a user with the right password and rights: %s", at.name, args[0], text)
	}
	w.checkRefusal("", at, args[0], text, began, refusal.Case{Took: time.Since(began)})
}
