package redeliver

// Some clients, such as Jedis, close every connection with a reset. That looks like a client that
// has not read its reply, so the job would return for ever. A node counts such resets for each job.
// It knows a job only by its contents, because a list keeps nothing else.

import (
	"hash/maphash"
	"slices"
	"time"
)

const (
	// maxResets is the reset at one node after which a job counts as delivered.
	maxResets = 3
	// maxRemembered limits the memory of the counts to about 10 MiB.
	maxRemembered = 100_000
)

// element is one element of a job.
type element struct {
	hash   uint64
	resets int
}

// resets has the counts of the elements that are about to return, or have returned.
type resets struct {
	seed   maphash.Seed
	byHash map[uint64][]resetCount // one for each of several equal elements, the oldest first
	size   int
}

type resetCount struct {
	resets int
	at     time.Time
}

func newResets() resets { return resets{seed: maphash.MakeSeed(), byHash: map[uint64][]resetCount{}} }

// identify needs no lock.
func (r *resets) identify(db int, list []byte, popped [][]byte) []element {
	elements, queue := make([]element, len(popped)), maphash.Bytes(r.seed, list)+uint64(db)
	for i := range popped {
		elements[i].hash = 31*queue + maphash.Bytes(r.seed, popped[i])
	}
	return elements
}

// recall moves the counts to elements that are popped again. An element cannot have returned at
// once, so an equal one that comes so soon is another job.
func (r *resets) recall(elements []element) {
	for i := range elements {
		e := &elements[i]
		if counts := r.byHash[e.hash]; len(counts) > 0 && time.Since(counts[0].at) > returnTime/2 {
			e.resets = counts[0].resets
			r.dropOldest(e.hash)
		}
	}
}

// note counts a reset. It makes room by forgetting any other element.
func (r *resets) note(elements []element) {
	for _, e := range elements {
		for other := range r.byHash {
			if r.size < maxRemembered {
				break
			}
			r.dropOldest(other)
		}
		r.byHash[e.hash] = append(r.byHash[e.hash], resetCount{e.resets + 1, time.Now()})
		r.size++
	}
}

func (r *resets) dropOldest(hash uint64) {
	r.size--
	r.byHash[hash] = r.byHash[hash][1:]
	if len(r.byHash[hash]) == 0 {
		delete(r.byHash, hash)
	}
}

// exhausted reports whether one more reset is the last for all the elements.
func exhausted(elements []element) bool {
	return !slices.ContainsFunc(elements, func(e element) bool { return e.resets+1 < maxResets })
}

// resetAfterReply reports whether the client may have read the job before it broke the connection.
// A reset can overtake the acknowledgement. A client that has closed its side before the reply came
// answers it with a reset too, but has certainly not read it.
func (j *job) resetAfterReply(end End) bool {
	if j.state != rendered || j.last.Written < j.end {
		return false
	}
	return end == Reset || j.last.Reset && (j.arrived() || end == Quit)
}
