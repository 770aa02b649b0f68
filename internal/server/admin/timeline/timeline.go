// Package timeline remembers the last hour of a cluster, as one node has seen it, for RAFTCASK
// OVERVIEW and the console.
//
//	tl := timeline.New(name)
//	tl.Look(time.Now(), node.MembersOf(status))   // whenever package view has a new status
//	overview := tl.Overview(time.Now(), afterMS)
//
// Every node asks all others for their status once a second anyway, and each status has the
// node's counters (vitals.Activity). So a node records the whole cluster without a message of its
// own, and keeps the timeline of a node that dies. The timeline is in memory, about 300 KB, and
// begins again with the process. The package starts no goroutine.
package timeline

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

// Timeline is safe for concurrent use.
type Timeline struct {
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

// member is what the timeline keeps of one node.
type member struct {
	heals, healed bool   // it has come back under a new id, and it has all data again
	last          Report // the last answer; At is 0 if there was none
	meter         meter
	vote          cluster.Vote
	name          string
	silent        bool
	lasts         lasting // its problem
	full          bool    // its disk
	merged        int64   // when its last merge was noted
}

// New returns an empty timeline for the node of this name.
func New(self string) *Timeline {
	tl := &Timeline{self: self, started: time.Now(), members: map[string]*member{}}
	tl.at = tl.started.UnixMilli()
	tl.note(Info, self, "%s started, and began this timeline", self)
	tl.at = 0
	return tl
}

// millis returns the time of day as the monotonic clock has carried it on since the start. So the
// timeline stays in order if the machine's clock is set.
func (tl *Timeline) millis(t time.Time) int64 {
	return tl.started.UnixMilli() + t.Sub(tl.started).Milliseconds()
}

// Look records the state of the cluster. Nobody may modify it afterwards.
func (tl *Timeline) Look(now time.Time, state cluster.Members) {
	tl.mu.Lock()
	defer tl.mu.Unlock()
	tl.at = max(tl.millis(now), tl.at+1, tl.started.UnixMilli()+1) // a reader asks for what follows the last At
	tl.latest = state
	tl.noteMembers(&state) // first, because the loss of a node is the cause of an election
	tl.noteLeader(&state)
	switch {
	case state.Writes:
		tl.noWrites = 0
	case tl.noWrites == 0:
		tl.noWrites = tl.at
	}
	if n := len(tl.points); n == 0 || tl.at-tl.points[n-1].At >= pointEvery.Milliseconds() {
		tl.points = append(tl.points, tl.point(&state))
	}
	oldest := tl.at - span.Milliseconds()
	tl.points = pointsAfter(tl.points, oldest) // append drops the old ones when it makes a new array
	tl.events = eventsAfter(tl.events[max(0, len(tl.events)-maxEvents):], oldest)
}

func (tl *Timeline) point(state *cluster.Members) Point {
	p := Point{At: tl.at, NoWrites: !state.Writes && tl.leader.term != 0} // a start is no outage
	for i := range state.Members {
		st := &state.Members[i]
		switch {
		case st.Vote == cluster.NotMember:
		case st.Vitals == nil || st.Vitals.Activity.Started.IsZero():
			p.Missing++
		default:
			tl.members[st.RaftID].meter.add(&p, &st.Vitals.Activity)
		}
	}
	return p
}

// Overview returns the present state, and the points and events that are later than afterMS.
func (tl *Timeline) Overview(now time.Time, afterMS int64) Overview {
	tl.mu.Lock()
	defer tl.mu.Unlock()
	o := Overview{
		Node: tl.self, Started: tl.started.UnixMilli(), Now: tl.millis(now), At: tl.at, Cluster: tl.latest,
		LastSeen: map[string]Report{}, NoWritesSince: tl.noWrites,
		Points: append([]Point{}, pointsAfter(tl.points, afterMS)...), Events: append([]Event{}, eventsAfter(tl.events, afterMS)...),
	}
	for id, m := range tl.members {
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
