package world

// Users switch --redeliver on by a rolling restart, often with an upgrade, while their workers are
// busy. Meanwhile some nodes take the elements of a queue for jobs, and others for plain ones. This
// is a trial, because amid faults a failure nearly always excuses a repeat.

import "time"

// rollOutRedelivery must lose and repeat no job. It reports whether the run can go on.
func (w *world) rollOutRedelivery() bool {
	if !w.plan.trials.rollout {
		return true
	}
	if !w.await(comesBack, "all nodes are ready before the rollout", w.allReady) {
		return false
	}
	w.note("", "PHASE rollout of --redeliver")
	workers := w.newTrial("rollout", 0).startWorkers()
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
	w.reach(rolledOut)
	// These jobs must return now. After a third reset, one could count as delivered.
	workers.popAndLeave()
	workers.popAndLeave()
	return true
}
