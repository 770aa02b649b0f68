package joblib

// RQ's queues and registries hold only ids, so they are known by their keys. Each job is a hash.

import (
	"bytes"
	"slices"
)

const (
	// RQStatus is the field with the state of a job.
	RQStatus = "status"
	// RQQueued is the value of RQStatus until a worker has begun the job.
	RQQueued = "queued"
	// RQStarted is the value of RQStatus while a worker runs the job.
	RQStarted = "started"
	// RQCanceled is the value of RQStatus for a job that must not run.
	RQCanceled = "canceled"
	// RQCall is the field with the job's call as a text.
	RQCall = "description"
	// RQEnqueuedAt is the field with the date at which the job was queued.
	RQEnqueuedAt = "enqueued_at"

	rqIntermediate = ":intermediate"

	// maxRQIDBytes is far more than the 36 bytes of an id that RQ makes itself.
	maxRQIDBytes = 1 << 10
)

// cutRQ splits a key such as shop:rq:queue:mail into shop:rq: and queue. Other keys have no kind.
func cutRQ(key []byte) (prefix, kind []byte) {
	prefix = prefixThrough(key, ":rq:")
	kind, _, named := bytes.Cut(key[len(prefix):], []byte(":"))
	if prefix == nil || !named {
		return nil, nil
	}
	return prefix, kind
}

func isRQQueue(key []byte) bool {
	_, kind := cutRQ(key)
	return string(kind) == "queue"
}

// RQJobPrefix returns what stands before a member of a collection in the key of its job. It returns
// nil unless the collection is a queue or a registry of RQ.
func RQJobPrefix(key []byte) []byte {
	switch prefix, kind := cutRQ(key); string(kind) {
	case "queue", "scheduled", "wip", "failed", "deferred", "finished":
		return slices.Concat(prefix, []byte("job:"))
	}
	return nil
}

// RQJobKey returns the key of a popped job, or nil if the list is no queue of RQ.
func RQJobKey(list, id []byte) []byte {
	if !isRQQueue(list) || len(id) > maxRQIDBytes {
		return nil
	}
	return append(RQJobPrefix(list), id...)
}

// IsRQMove reports whether a move between two lists is how RQ 2 takes a job from its only queue. RQ
// never takes a job back from the second list, so the move counts as a pop.
func IsRQMove(from, to []byte) bool {
	suffix, related := bytes.CutPrefix(to, from)
	return related && string(suffix) == rqIntermediate && isRQQueue(from)
}

// RQTraces names the keys in which RQ notes that a worker has taken a job. If the job returns to
// its queue and these notes stay, RQ later marks it as failed or repeats it, even if it has
// finished.
type RQTraces struct {
	Intermediate []byte // a list with the id, until the job begins
	FirstSeen    []byte // a string with the time at which a cleanup has found the id in that list
	Started      []byte // a sorted set with the attempts; see IsAttempt
	Failed       []byte // a sorted set with the id

	id, jobPrefix []byte
}

// RQTracesOf returns false if the list is no queue of RQ.
func RQTracesOf(list, id []byte) (RQTraces, bool) {
	prefix, kind := cutRQ(list)
	if string(kind) != "queue" || len(id) > maxRQIDBytes {
		return RQTraces{}, false
	}
	name := list[len(prefix)+len(kind):]
	intermediate := slices.Concat(list, []byte(rqIntermediate))
	return RQTraces{
		Intermediate: intermediate,
		FirstSeen:    slices.Concat(intermediate, []byte(":first_seen:"), id),
		Started:      slices.Concat(prefix, []byte("wip"), name),
		Failed:       slices.Concat(prefix, []byte("failed"), name),
		id:           id,
		jobPrefix:    RQJobPrefix(list),
	}, true
}

// IsAttempt reports whether a member of Started belongs to the job. RQ 1 writes the job's id, and
// RQ 2 adds a colon and the id of the attempt. Another job of RQ 1 may have such an id too, so
// IsAttempt asks whether its key exists.
func (t *RQTraces) IsAttempt(member []byte, exists func(key []byte) bool) bool {
	rest, related := bytes.CutPrefix(member, t.id)
	if !related || len(rest) == 0 {
		return related
	}
	return rest[0] == ':' && !exists(slices.Concat(t.jobPrefix, member))
}
