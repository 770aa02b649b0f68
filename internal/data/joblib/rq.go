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
	// RQCall is the field with the job's call as a text.
	RQCall = "description"
	// RQEnqueuedAt is the field with the date at which the job was queued.
	RQEnqueuedAt = "enqueued_at"

	// RQ2Advice says how to make RQ 2 pop its jobs.
	RQ2Advice = "Give each worker of RQ 2 a second queue, even an unused one: with a single queue it moves its jobs, which no pattern covers. "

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

// IsRQMove reports whether a move between two lists is how RQ 2 takes a job from its only queue. If
// the reply is lost, that job does not run.
func IsRQMove(from, to []byte) bool {
	suffix, related := bytes.CutPrefix(to, from)
	return related && string(suffix) == ":intermediate" && isRQQueue(from)
}
