package redeliver

// RQ pops the id of a job, forks, connects anew, and only then records the job as started. If its
// node fails before that, it drops the job. With TLS on a busy machine these steps can take longer
// than startTime. So such a job stays unconfirmed for as long as its status is "queued". If
// that lasts for longStartTime, the job returns: a proxy may have taken it for a silent machine.
// It also returns if the worker closes meanwhile: a proxy may do that for a rebooted machine.

import (
	"bytes"

	"github.com/raftcask/raftcask/internal/command"
	"github.com/raftcask/raftcask/internal/data/joblib"
)

func isRQMove(call *command.Call) bool {
	name := call.Spec.Name
	return (name == "lmove" || name == "blmove") && joblib.IsRQMove(call.Args[1], call.Args[2])
}

// rqStatusOf returns the read of a popped job's status, or nil if the list is no queue of RQ.
func rqStatusOf(db int, list, id []byte) *command.Call {
	key := joblib.RQJobKey(list, id)
	if key == nil {
		return nil
	}
	return new(callOf(db, "hget", key, []byte(joblib.RQStatus)))
}

// rqPlaceOf returns the search for a moved job in the intermediate list, or nil if the pop is no
// move.
func rqPlaceOf(pop *command.Call, id []byte) *command.Call {
	if !isRQMove(pop) {
		return nil
	}
	return new(callOf(pop.DB, "lpos", bytes.Clone(pop.Args[2]), bytes.Clone(id)))
}

// mayBeQueued is false if this node's data shows that RQ has begun or deleted a job. A follower
// that lacks the record of the pop may lack the job too.
//
// If an id was enqueued twice, the status may be that of the other copy, so the intermediate list
// counts too. But that list may have a stale id, which must not repeat the job of a worker that is
// still there.
func (t *Tracker) mayBeQueued(j *job, read command.Call, workerLeft bool) bool {
	current := false
	t.peek(func(tx command.Tx) { _, current = tx.Lookup(j.pop.ID.Key()) })
	reply := t.cfg.Peek(read)
	status := string(reply.Bytes())
	switch {
	case !current, reply.IsErr(), status == joblib.RQQueued:
		return true
	case j.rqPlace == nil, status == "", status == joblib.RQStarted && !workerLeft:
		return false
	}
	return t.cfg.Peek(*j.rqPlace).Kind() != command.KindNil
}

// noteStarts looks at the status of those jobs of RQ that would otherwise be confirmed now. Short
// jobs are confirmed earlier, by the next pop, and cost no read.
func (t *Tracker) noteStarts() {
	reads := map[*job]command.Call{}
	t.mu.Lock()
	for _, j := range t.jobs {
		if j.rqStatus != nil && j.held >= startTime {
			reads[j] = *j.rqStatus
		}
	}
	t.mu.Unlock()
	for j, read := range reads {
		queued := t.mayBeQueued(j, read, false)
		t.mu.Lock()
		switch {
		case !queued:
			j.rqStatus = nil
		case j.state == rendered && j.held >= longStartTime:
			j.state = over
		}
		t.mu.Unlock()
	}
}

// returnUnstarted leaves the jobs to return that a worker has not begun when it closes c. LPOP is
// exempt, so that a person can remove a job with it. So is a node that stops: it closes the
// connection itself, and the worker goes on with its job.
func (c *Conn) returnUnstarted() {
	if c.t.Draining() {
		return
	}
	for _, j := range c.jobs {
		c.t.mu.Lock()
		read, open := j.rqStatus, j.state == rendered
		c.t.mu.Unlock()
		if read == nil || !open || !j.byWorker {
			continue
		}
		if c.t.mayBeQueued(j, *read, true) {
			c.move([]*job{j}, over, func(*job) bool { return true })
		}
	}
}
