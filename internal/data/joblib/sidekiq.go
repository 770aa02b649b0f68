package joblib

// Sidekiq keeps scheduled jobs and retries in two sorted sets. Since version 6.3, its poller removes
// one due job with a script, runs the client middleware, and pushes the job to its queue on the same
// connection. The text of that script changes between versions, but its key and its effect do not.

import (
	"bytes"
	"cmp"
	"encoding/json"
	"slices"
)

// maxQueueKeyBytes keeps the key of a scheduled job's queue far below the limit for keys.
const maxQueueKeyBytes = 4 << 10

type sidekiqJob struct{ jid, class, queue string }

func parseSidekiq(element []byte) (job sidekiqJob, ok bool) {
	complete := scanStrings(element, func(name, value []byte) {
		switch string(name) {
		case `"jid"`:
			job.jid = unquote(value)
		case `"class"`:
			job.class = unquote(value)
		case `"queue"`:
			job.queue = unquote(value)
		}
	})
	return job, complete && job.jid != "" && job.class != ""
}

// describe reads the other fields of the job's element.
func (j sidekiqJob) describe(element []byte) Job {
	var s struct {
		Wrapped      string
		Args         json.RawMessage
		ErrorClass   string  `json:"error_class"`
		ErrorMessage string  `json:"error_message"`
		EnqueuedAt   float64 `json:"enqueued_at"`
	}
	decode(element, `"jid"`, &s)
	job := Job{Library: Sidekiq, Name: cmp.Or(s.Wrapped, j.class), EnqueuedAt: s.EnqueuedAt, OldestAtTail: true}
	if s.Wrapped != "" { // ActiveJob wraps its job in the first argument
		var wrappers [1]struct{ Arguments json.RawMessage }
		_ = json.Unmarshal(s.Args, &wrappers) // otherwise the job shows no arguments
		s.Args = wrappers[0].Arguments
	}
	job.Args, _ = inside(s.Args)
	if s.ErrorClass != "" {
		job.Error = s.ErrorClass + ": " + s.ErrorMessage
	}
	return job
}

// PolledSet takes the arguments of a script or a function. It returns the only key if that is a set
// which Sidekiq polls, and otherwise nil.
func PolledSet(args [][]byte) []byte {
	if len(args) < 4 || string(args[2]) != "1" {
		return nil
	}
	set := args[3]
	switch string(set[len(namespaceOf(set)):]) {
	case "schedule", "retry":
		return set
	}
	return nil
}

// QueuePrefix returns what the keys of the queues that belong to a PolledSet begin with.
func QueuePrefix(set []byte) []byte { return slices.Concat(namespaceOf(set), []byte(queueInfix[1:])) }

// namespaceOf returns the prefix that redis-namespace has added to the name of a set.
func namespaceOf(set []byte) []byte { return set[:bytes.LastIndexByte(set, ':')+1] }

// Scheduled is a job of a PolledSet.
type Scheduled struct {
	Queue []byte // The poller pushes the job to the list with this key.
	ID    []byte // The pushed job contains this text, whatever else the poller changes.
}

// ParseScheduled returns false unless a member of a PolledSet is a job.
func ParseScheduled(set, member []byte) (Scheduled, bool) {
	job, ok := parseSidekiq(member)
	queue := append(QueuePrefix(set), cmp.Or(job.queue, "default")...)
	if !ok || len(queue) > maxQueueKeyBytes {
		return Scheduled{}, false
	}
	return Scheduled{Queue: queue, ID: []byte(job.jid)}, true
}
