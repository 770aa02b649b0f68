package redeliver

// RQ pops the id of a job, forks, connects anew, and only then records the job as started. If its
// node fails before that, it drops the job. With TLS on a busy machine these steps can take longer
// than startTime. So such a job stays unconfirmed for as long as its status is "queued".

import (
	"bytes"
	"slices"

	"github.com/raftcask/raftcask/command"
)

// maxRQIDBytes is far more than the 36 bytes of an id that RQ makes itself.
const maxRQIDBytes = 1 << 10

// rqStatusOf returns the read of a popped job's status, or nil if the list is no queue of RQ.
func rqStatusOf(db int, list, id []byte) *command.Call {
	prefix := prefixThrough(list, rqPrefix)
	if prefix == nil || len(id) > maxRQIDBytes {
		return nil
	}
	key := slices.Concat(bytes.TrimSuffix(prefix, []byte("queue:")), []byte("job:"), id)
	name := []byte("hget")
	spec, _ := command.Find(name)
	return &command.Call{Spec: spec, Args: [][]byte{name, key, []byte("status")}, DB: db}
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
		status := t.cfg.Peek(read)
		if status.IsErr() || string(status.Bytes()) == "queued" {
			continue
		}
		t.mu.Lock()
		j.rqStatus = nil
		t.mu.Unlock()
	}
}
