package cluster

import (
	"slices"
	"sync/atomic"
	"time"

	"github.com/raftcask/raftcask/internal/sys/wait"
)

// Slow is not broken. The fixed time limits fit a disk that syncs within milliseconds, and nodes
// that are close together. Each node measures its syncs, and learns those of the others, and the
// round trips, from their answers (pace_roundtrips.go). Three things follow from these values:
//
//   - Whoever waits for a commit waits longer, by the slack.
//   - Elections get the time that their syncs and round trips need (saferaft.Timeouts).
//   - A leader is measured against the others (leader_health.go).
//
// No guarantee of safety depends on any of this.

const (
	// paceLook is the time between two calculations.
	paceLook = 100 * time.Millisecond
	// heardLately is how long the values of another node count. Nodes ask each other every second.
	heardLately = 3 * time.Second
	// A write waits for the entry in flight, and then for its own. It gets twice that time, because
	// the next sync may be slower.
	commitsPerWrite = 4
	// An elected leader dials the voters, and commits its first entry. A follower then dials the
	// leader, and its write is committed. With TLS, that takes so many round trips.
	tripsToServe = 12
)

// pace turns the measured times into the limits of all who wait. It gets them as values (speeds).
// Only Group.keepPace calls the methods that change it.
type pace struct {
	heartbeat, transfer time.Duration // from Timing

	held        heldSlack
	slack, trip atomic.Int64 // see Group.Slack and farthest
	forwarding  forwarding
	gaps        gaps
	slowAt      atomic.Pointer[time.Time] // see hasSlowCommits
}

// Slack returns how much longer than usual to wait for a commit, because the disks of the leader or
// of a majority are slow, or because the nodes are far apart. It is 0 if a commit takes less than a
// quarter of Timing.Heartbeat, and on a node that is cut off. It grows while a sync is running.
//
// It outlasts an election. The answers in which nodes tell their syncs must never wait for a disk.
// Clients' caches get no slack.
func (g *Group) Slack() time.Duration { return time.Duration(g.pace.slack.Load()) }

// readersSlack is Slack for those who wait for changes. At a leader whose disk hangs, the slack
// grows faster than time passes. But another node takes over, and the readers should go there.
func (g *Group) readersSlack() time.Duration {
	if slack := g.Slack(); slack > 0 && g.watch.Stalled() == nil {
		return slack
	}
	return 0
}

func (p *pace) slackFor(commit time.Duration) time.Duration {
	return max(commitsPerWrite*commit-p.heartbeat, 0)
}

// speeds has the voters that take part and have answered lately, and this node even if it has no
// vote.
type speeds struct {
	self   string
	voters []string // all of them
	of     map[string]peerTime
}

// speeds gathers what this node has measured and heard.
func (g *Group) speeds() speeds {
	v := speeds{self: g.nodeID, of: map[string]peerTime{g.nodeID: {syncs: g.watch.Syncs()}}}
	if s := g.instance(); s != nil {
		v.voters, _ = votersOf(s.servers(), "")
	}
	leader, _, _, _ := g.Leader()
	for _, id := range v.voters {
		peer, known := g.peers.get(id)
		if !known || id == v.self || (peer.quarantined && id != leader) || time.Since(peer.heard) >= heardLately {
			continue
		}
		if peer.syncs.Count == 0 { // it has not synced yet, and most likely has the same kind of disk
			peer.syncs.Usual, peer.delays = v.of[v.self].syncs.Usual, g.monitor.report()
			peer.delays.Unanswered = false
		}
		v.of[id] = peer
	}
	return v
}

func usualSync(p peerTime) time.Duration     { return p.syncs.Usual }
func roundTrip(p peerTime) time.Duration     { return p.roundTrip }
func longestAnswer(p peerTime) time.Duration { return p.syncs.Longest + p.roundTrip }
func slowAnswer(p peerTime) time.Duration {
	return max(p.syncs.Usual, p.delays.SlowSyncs) + p.roundTrip
}
func usualAnswer(p peerTime) time.Duration { return p.syncs.Usual + p.roundTrip }

// slowestOf returns the highest time among the n fastest voters, not counting one. enough is false
// if fewer have answered.
func (v speeds) slowestOf(n int, without string, of func(peerTime) time.Duration) (_ time.Duration, enough bool) {
	times := []time.Duration{0}
	for _, id := range v.voters {
		if p, heard := v.of[id]; heard && id != without {
			times = append(times, of(p))
		}
	}
	slices.Sort(times)
	return times[min(n, len(times)-1)], n < len(times)
}

func (v speeds) quorum() int { return quorumOf(len(v.voters)) }

// commit returns how long an entry of this leader may take, until this node knows the outcome.
func (v speeds) commit(leader string) time.Duration {
	p, heard := v.of[leader]
	if !heard {
		return 0
	}
	followers, _ := v.slowestOf(v.quorum()-1, leader, longestAnswer)
	return max(p.syncs.Longest, followers) + p.roundTrip
}

// usualCommit returns how long most of this leader's recent entries have taken.
func (g *Group) usualCommit() time.Duration {
	v := g.speeds()
	followers, _ := v.slowestOf(v.quorum()-1, v.self, usualAnswer)
	return max(v.of[v.self].syncs.Usual, followers)
}

// slowCommit is usualCommit for disks that are slow only now and then.
func (g *Group) slowCommit() time.Duration {
	v := g.speeds()
	followers, _ := v.slowestOf(v.quorum()-1, v.self, slowAnswer)
	return max(v.of[v.self].syncs.Usual, g.monitor.report().SlowSyncs, followers)
}

// farthest returns the longest round trip to a voter.
func (p *pace) farthest() time.Duration { return time.Duration(p.trip.Load()) }

// keepPace passes the measured values on to all who wait, until the group ends.
func (g *Group) keepPace() {
	every(g.ctx, paceLook, func() {
		v := g.speeds()
		leader, _, _, _ := g.Leader()
		g.pace.followCommits(v, leader)
		g.pace.followTrips(v)
		g.timeouts.SetPace(v.electionSync(), g.pace.farthest())
		g.monitor.look(v, leader, g.pace.farthest())
		g.pace.setGaps(v.gaps(leader))
		g.pace.followLeader(v, leader)
		g.followDisks(v, leader)
	})
}

// followCommits sets the slack.
func (p *pace) followCommits(v speeds, leader string) {
	_, inTouch := v.slowestOf(v.quorum(), "", roundTrip)
	p.held.trip = p.farthest()
	slack := p.held.follow(p.slackFor(v.commit(leader)), leader == "" && inTouch)
	p.slack.Store(int64(slack))
}

// heldSlack lets the slack fall late. Whoever has waited for a slow leader needs time to reach the
// next one, also if the votes split.
type heldSlack struct {
	slack       time.Duration
	set, needed time.Time
	trip        time.Duration // to the farthest voter
}

// follow returns the slack. electing says that a majority answers, and no leader is known.
func (h *heldSlack) follow(measured time.Duration, electing bool) time.Duration {
	switch {
	case electing && time.Since(h.set) < h.slack: // afterwards, it lengthens no earlier wait
		h.needed = time.Now()
	case measured >= h.slack || time.Since(h.needed) >= wait.Election+tripsToServe*h.trip:
		h.slack, h.set, h.needed = measured, time.Now(), time.Now()
	}
	return h.slack
}

// followTrips sets what farthest returns.
func (p *pace) followTrips(v speeds) {
	trip, _ := v.slowestOf(len(v.voters), v.self, roundTrip)
	p.trip.Store(int64(trip))
}

// electionSync returns how long a sync takes in the fastest majority that could elect this node.
func (v speeds) electionSync() time.Duration {
	voters, _ := v.slowestOf(v.quorum()-1, v.self, usualSync)
	return max(voters, v.of[v.self].syncs.Usual)
}

// transferTime limits a whole transfer of the leadership. Writes wait only for a part of that time.
func (p *pace) transferTime(v speeds) time.Duration {
	slowest, _ := v.slowestOf(len(v.voters), "", longestAnswer)
	return p.transfer + 3*p.slackFor(slowest)
}

// takeOverTime is how long a voter may need from the order to take over until it asks for votes. It
// stores its term and its vote before that, with two syncs each. The order itself may need a new
// connection.
func (p *pace) takeOverTime(v speeds, id string) time.Duration {
	const dialTrips = 4
	return p.heartbeat + dialTrips*roundTrip(v.of[id]) + p.slackFor(longestAnswer(v.of[id])*3/2)
}
