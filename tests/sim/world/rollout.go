package world

// Users switch --redeliver on by a rolling restart, often with an upgrade, while their workers are
// busy. Meanwhile some nodes protect their pops and others do not. This is a trial, because amid
// faults a pop without protection may lose its job.

import (
	"errors"
	"time"
)

// mayRollOut reports whether the plan has --redeliver, and a change of the leader ends within
// --leader-wait. After that time a pop gets UNKNOWN, and without protection its job may be lost.
func (p *plan) mayRollOut() bool {
	const tripsPerChange = 24 // with TLS, a new leader needs about half as many to serve all nodes
	return p.redelivers() && p.hiccups == 0 && p.leaderWait >= 2*time.Second+tripsPerChange*p.trip
}

// rollOutRedelivery must lose and repeat no job. It reports whether the run can go on.
func (w *world) rollOutRedelivery() bool {
	if !w.plan.trials.rollout {
		return true
	}
	if !w.await(comesBack, "all nodes are ready before the rollout", w.allReady) {
		return false
	}
	w.note("", "PHASE rollout of --redeliver")
	workers := w.newTrial("rollout", 0).newWorkers()
	defer workers.finish()
	for _, m := range w.machines {
		time.Sleep(upTo(4 * time.Second))
		m.locked(func() { m.settings.redeliver = true })
		if p := m.process.Load(); p != nil {
			go p.awaitExit(false)
		}
		m.restartUpgraded()
		if !w.await(comesBack, "all nodes are ready during the rollout", w.allReady) {
			return false
		}
	}
	if !w.await(jobArrives, "a pop raises the feature level", w.protectsPops) {
		return false
	}
	w.reach(rolledOut)
	time.Sleep(restTime) // pops that began without protection end
	// These jobs must return now. After a third reset, one could count as delivered.
	workers.popAndLeave()
	workers.popAndLeave()
	return true
}

func (w *world) protectsPops() error {
	if !w.hasDeliveries.Load() {
		return errors.New("the level is too low for --redeliver")
	}
	return nil
}
