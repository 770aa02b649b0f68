package saferaft

import (
	"slices"
	"time"

	"github.com/hashicorp/raft"
)

// Each request with entries costs a follower a sync, and both sides several thread switches. But a
// commit needs only a majority. So a follower whose answer was not needed rests: the transport
// keeps its answer from raft for a moment, and raft's next request has all entries since.
//
// No guarantee depends on this. To raft, a resting follower is a slow one, and an entry is still
// committed only when a majority has it on disk. If a follower that was needed stops, a write waits
// for the end of the rest. The resting follower's next answer is then needed, and it rests no more.
//
// A follower does not rest while it wants to hear of commits at once (TellCommits), because
// somebody waits for its entries then. Nor does it rest after a large request: it is behind, or the
// bytes cost more than the request.
//
// Nobody rests after a WAIT that needs more than a majority, or during a transfer of the
// leadership. A failover is not delayed, because it takes the longest log anyway.

const (
	// MaxAppendEntries limits the entries in one request. The leader keeps them in memory, for each
	// follower that is behind, and an entry can hold a value of 8 MiB.
	MaxAppendEntries = 16

	restTime  = 4 * time.Millisecond
	restBytes = 256 << 10 // a request of this size is large
)

// restsLocked reports whether a follower that has just accepted some entries may rest. The caller
// must have recorded the answer under the same lock. Otherwise two followers could each rely on the
// other.
func (c *commits) restsLocked(id raft.ServerID, entries []*raft.Log, voters []string) bool {
	l := c.listeners[id]
	if len(entries) == 0 || isLarge(entries) || time.Now().Before(l.until) {
		return false
	}
	if !slices.Contains(voters, string(id)) {
		return true
	}
	missing := (len(voters) + 1) / 2 // for a majority with the leader
	for _, voter := range voters {
		other := c.listeners[raft.ServerID(voter)]
		if other != nil && other != l && other.has.Term == l.has.Term && other.has.PrevLogEntry >= l.has.PrevLogEntry {
			missing--
		}
	}
	return missing <= 0
}

func isLarge(entries []*raft.Log) bool {
	return sizeOf(entries) >= restBytes || len(entries) >= MaxAppendEntries
}

func sizeOf(entries []*raft.Log) (size int) {
	for _, e := range entries {
		size += len(e.Data) + len(e.Extensions)
	}
	return size
}

// rest waits for restTime, or until the given channel is closed.
func (t *Transport) rest(ended <-chan struct{}) {
	over := time.NewTimer(t.restTime)
	defer over.Stop()
	select {
	case <-over.C:
	case <-ended:
	case <-t.closing:
	}
}
