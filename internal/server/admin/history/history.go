// Package history remembers the last hour of a cluster, as one node has seen it, for RAFTCASK
// OVERVIEW and the console.
//
//	h := history.New(name)
//	h.Look(time.Now(), node.MembersOf(status))   // whenever package view has a new status
//	overview := h.Overview(time.Now(), afterMS)
//
// Every node asks all others for their status once a second anyway, and each status has the
// node's counters (vitals.Activity). So a node records the whole cluster without a message of its
// own, and keeps the history of a node that dies. The history is in memory, about 300 KB, and
// begins again with the process. The package starts no goroutine.
package history

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"github.com/raftcask/raftcask/cluster"
)

const (
	// span is how long points and events are kept.
	span = time.Hour
	// pointEvery is the least time between two points. The view looks more often while the cluster
	// is not well.
	pointEvery = 900 * time.Millisecond
	maxEvents  = 500
)

// Overview is the answer of RAFTCASK OVERVIEW. Tools read the JSON names. All times are Unix
// milliseconds.
type Overview struct {
	Node    string `json:"node"` // the node that answers
	Started int64  `json:"started"`
	Now     int64  `json:"now"`
	// At is when Cluster was seen, or 0 if the node has not looked yet.
	At      int64           `json:"at"`
	Cluster cluster.Members `json:"cluster"`
	// LastSeen has the last report of each member that does not answer now, by its raft_id.
	LastSeen map[string]Report `json:"last_seen"`
	// NoWritesSince is when the node found that the cluster takes no writes, or 0.
	NoWritesSince int64   `json:"no_writes_since"`
	Points        []Point `json:"points"`
	Events        []Event `json:"events"`
}

// Report is what a member has said about itself.
type Report struct {
	At     int64          `json:"at"`
	Status cluster.Status `json:"status"`
}

// Point sums up about one second, over all nodes that answered.
type Point struct {
	At     int64 `json:"at"`
	Writes int64 `json:"writes"` // per second, like Reads
	Reads  int64 `json:"reads"`
	// Refused and Unknown count commands since the point before.
	Refused uint64 `json:"refused,omitempty"`
	Unknown uint64 `json:"unknown,omitempty"`
	// WriteP99US and SyncUS, the mean time of a sync, are those of the slowest node.
	WriteP99US int64 `json:"write_p99_us,omitempty"`
	SyncUS     int64 `json:"sync_us,omitempty"`
	// Missing is how many members did not answer, so that their clients are not counted.
	Missing  int  `json:"missing,omitempty"`
	NoWrites bool `json:"no_writes,omitempty"`
}

// History is safe for concurrent use.
type History struct {
	self    string
	started time.Time

	mu       sync.Mutex // guards the fields below
	at       int64      // of the last look
	latest   cluster.Members
	members  map[string]*member // by their ids in Raft
	leader   leadership
	noWrites int64 // as Overview.NoWritesSince
	points   []Point
	events   []Event
}

// member is what the history keeps of one node.
type member struct {
	last   Report // the last answer; At is 0 if there was none
	meter  meter
	vote   cluster.Vote
	name   string
	silent bool
	lasts  lasting // its problem
	full   bool    // its disk
	merged int64   // when its last merge was noted
}

// New returns an empty history for the node of this name.
func New(self string) *History {
	h := &History{self: self, started: time.Now(), members: map[string]*member{}}
	h.at = h.started.UnixMilli()
	h.note(Info, self, "%s started, and began this history", self)
	h.at = 0
	return h
}

// millis returns the time of day as the monotonic clock has carried it on since the start. So the
// history stays in order if the machine's clock is set.
func (h *History) millis(t time.Time) int64 {
	return h.started.UnixMilli() + t.Sub(h.started).Milliseconds()
}

// Look records the state of the cluster. Nobody may modify it afterwards.
func (h *History) Look(now time.Time, state cluster.Members) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.at = max(h.millis(now), h.at+1, h.started.UnixMilli()+1) // a reader asks for what follows the last At
	h.latest = state
	h.noteMembers(&state) // first, because the loss of a node is the cause of an election
	h.noteLeader(&state)
	switch {
	case state.Writes:
		h.noWrites = 0
	case h.noWrites == 0:
		h.noWrites = h.at
	}
	if n := len(h.points); n == 0 || h.at-h.points[n-1].At >= pointEvery.Milliseconds() {
		h.points = append(h.points, h.point(&state))
	}
	oldest := h.at - span.Milliseconds()
	h.points = pointsAfter(h.points, oldest) // append drops the old ones when it makes a new array
	h.events = eventsAfter(h.events[max(0, len(h.events)-maxEvents):], oldest)
}

func (h *History) point(state *cluster.Members) Point {
	p := Point{At: h.at, NoWrites: !state.Writes && h.leader.term != 0} // a start is no outage
	for i := range state.Members {
		st := &state.Members[i]
		switch {
		case st.Vote == cluster.NotMember:
		case st.Vitals == nil || st.Vitals.Activity.Started.IsZero(): // also a node of an earlier release
			p.Missing++
		default:
			h.members[st.RaftID].meter.add(&p, &st.Vitals.Activity)
		}
	}
	return p
}

// Overview returns the present state, and the points and events that are later than afterMS.
func (h *History) Overview(now time.Time, afterMS int64) Overview {
	h.mu.Lock()
	defer h.mu.Unlock()
	o := Overview{
		Node: h.self, Started: h.started.UnixMilli(), Now: h.millis(now), At: h.at, Cluster: h.latest,
		LastSeen: map[string]Report{}, NoWritesSince: h.noWrites,
		Points: append([]Point{}, pointsAfter(h.points, afterMS)...), Events: append([]Event{}, eventsAfter(h.events, afterMS)...),
	}
	for id, m := range h.members {
		if m.silent && m.last.At != 0 {
			o.LastSeen[id] = m.last
		}
	}
	return o
}

func pointsAfter(points []Point, ms int64) []Point {
	return after(points, ms, func(p Point) int64 { return p.At })
}

func eventsAfter(events []Event, ms int64) []Event {
	return after(events, ms, func(e Event) int64 { return e.At })
}

// after returns the end of a list that is sorted by time: the elements that are later than ms.
func after[T any](list []T, ms int64, at func(T) int64) []T {
	i, _ := slices.BinarySearchFunc(list, ms, func(e T, ms int64) int { return cmp.Or(cmp.Compare(at(e), ms), -1) })
	return list[i:]
}
