// Package leaderhealth decides whether a leader is healthy enough to stay. Raft replaces only a
// leader that is silent. This package also replaces one that answers, but gets much less done than
// a majority would without it.
//
//	verdict := leaderhealth.Check(leaderhealth.State{Leader: self, Others: voters, Quorum: 2, Stall: 2 * time.Second})
//	if verdict.Cause != leaderhealth.None { … } // hand over to verdict.Target, or stop the heartbeats
//
// The rule compares times: how long the leader makes a write wait, and how long the best other
// voter would, with a majority that does not need this leader. A delay that all nodes have
// therefore deposes nobody, and neither does a load that the others could not carry either.
//
// The package has no clock and asks nobody. No guarantee of safety depends on it.
package leaderhealth

import (
	"slices"
	"time"
)

// State is what a leader knows about itself and the other voters.
type State struct {
	Leader Leader
	// Others has the other voters that could store an entry now.
	Others []Voter
	// Quorum is the size of a majority of all voters.
	Quorum int
	// Stall is how long one write may wait, if the others would need no time for it.
	Stall time.Duration
}

// Leader says how long a leader makes writes wait.
type Leader struct {
	ID string
	// Stuck means that the evaluation of a write does not end.
	Stuck bool
	// Hang is the age of the oldest operation of its disk, and Wait that of the oldest entry that is
	// not committed.
	Hang, Wait time.Duration
	// Syncs is how long its syncs take again and again (Delays.Recurring), and Waits the same for
	// its commits.
	Syncs, Waits time.Duration
	// SteadySyncs is how long its syncs take most of the time (Delays.Steady).
	SteadySyncs time.Duration
}

// Voter says what another voter could do.
type Voter struct {
	ID string
	// Trip is its round trip to the leader.
	Trip time.Duration
	// LongestSync is the longest of its recent syncs, and Syncs how long they often take.
	LongestSync, Syncs time.Duration
	// EarlierSyncs is Syncs over a longer time (Delays.Sometimes).
	EarlierSyncs time.Duration
	// Delay is what it may add to a commit for other reasons, such as pauses of its process.
	Delay time.Duration
	// Links has the voters that it reaches, with the time in which it gets the leader's present load
	// to each. If Links is nil, nobody has asked, and it counts as reaching all at once.
	Links map[string]time.Duration
	// Unheard means that it answers heartbeats promptly, and nothing else.
	Unheard bool
	// Receiving means that bytes of the leader's entries are arriving.
	Receiving bool
	// CutOff means that its calls do not reach the leader.
	CutOff bool
	// CannotLead means that it would store entries, but refuses to take over.
	CannotLead bool
}

// Cause is why a leader must go.
type Cause uint8

// The causes. A leader with one of the first four cannot hand over, because that needs a commit.
const (
	None        Cause = iota
	Stuck             // the evaluation of a write does not end
	DiskHangs         // an operation of its disk does not end
	NoCommits         // an entry is not committed, and its bytes do not arrive
	SlowLinks         // they arrive, but far more slowly than the others would carry them
	Unreachable       // no majority can call it
	SlowDisk          // its syncs are slow, steadily or in bursts
	SlowCommits       // its commits are slow for another reason, steadily or in bursts
)

// RestsOnRates reports whether a leader makes progress, and must go only because the others' links
// seem faster. A probe that fits into their burst is no proof of that.
func (c Cause) RestsOnRates() bool { return c == SlowLinks || c == SlowCommits }

// Verdict is the result of Check. A leader that must go hands over to Target. If Target is empty, it
// stops its heartbeats.
type Verdict struct {
	Cause  Cause
	Target string
}

const (
	// A single wait must last State.Stall longer than stallFactor times the others' time. An append
	// that begins a segment needs six syncs.
	stallFactor = 6
	// Recurring waits must last slowFactor times as long as the others' time, and a margin more.
	slowFactor = 4
	// diskMargin is small, because all voters sync the same entries. A smaller gain is not worth the
	// pause of a hand-over.
	diskMargin = 25 * time.Millisecond
	// CommitMargin is large, because only the leader bears the clients' load, and that load would
	// move with the office. It also exceeds any distance on earth.
	CommitMargin = 500 * time.Millisecond
)

// Check decides whether a leader must go.
func Check(c State) Verdict {
	l := c.Leader
	if l.Stuck {
		return Verdict{Cause: Stuck}
	}
	if _, took, found := c.best(heard, longestSync); found && l.Hang > c.Stall+stallFactor*took {
		return Verdict{Cause: DiskHangs}
	}
	cause, eligible := NoCommits, anybody
	if c.advances() {
		cause, eligible = SlowLinks, heard
	}
	if _, took, found := c.best(eligible, worstCommit); found && l.Wait > c.Stall+stallFactor*took {
		return Verdict{Cause: cause}
	}
	if target, _, found := c.best(willingAndCutOff, usualCommit); found && c.callers() < c.Quorum {
		return Verdict{Unreachable, target}
	}
	if target, took, found := c.best(c.connectsAll, earlierSync); found && l.Syncs > slowFactor*took+diskMargin {
		return Verdict{SlowDisk, target}
	}
	if target, took, found := c.best(c.connectsAll, usualSync); found && l.SteadySyncs > slowFactor*took+diskMargin {
		return Verdict{SlowDisk, target}
	}
	if target, took, found := c.best(c.connectsOthers, usualCommit); found && l.Waits > slowFactor*took+CommitMargin {
		return Verdict{SlowCommits, target}
	}
	return Verdict{}
}

// A cost is the time that a voter adds to a commit of a candidate, who may be the voter itself.
// counts is false if the voter cannot be relied on.
type cost func(candidate, v Voter) (took time.Duration, counts bool)

func longestSync(_, v Voter) (time.Duration, bool) { return v.LongestSync, !v.Unheard }

func usualSync(candidate, v Voter) (time.Duration, bool) {
	if v.ID == candidate.ID {
		return v.Syncs, true
	}
	return v.Syncs + v.Trip, !v.Unheard
}

func earlierSync(candidate, v Voter) (time.Duration, bool) {
	v.Syncs = max(v.Syncs, v.EarlierSyncs)
	return usualSync(candidate, v)
}

func usualCommit(candidate, v Voter) (time.Duration, bool) {
	return max(v.Syncs, v.EarlierSyncs, v.Delay) + candidate.Links[v.ID], !v.Unheard
}

// worstCommit also counts on voters that are not heard. They live, so the leader's own links are
// the likely reason.
func worstCommit(candidate, v Voter) (time.Duration, bool) {
	return max(v.LongestSync, v.Syncs, v.Delay) + candidate.Links[v.ID], true
}

// best returns the eligible voter whose commits would be fastest, and their time. found is false if
// none of them has a majority without the leader.
func (c State) best(eligible func(Voter) bool, of cost) (id string, took time.Duration, found bool) {
	for _, candidate := range c.Others {
		if !eligible(candidate) {
			continue
		}
		commit, possible := c.commit(candidate, of)
		if possible && (!found || commit < took) {
			id, took, found = candidate.ID, commit, true
		}
	}
	return id, took, found
}

// commit returns how long a candidate would wait for itself and for the fastest of the others.
func (c State) commit(candidate Voter, of cost) (took time.Duration, possible bool) {
	own, _ := of(candidate, candidate)
	times := []time.Duration{0}
	for _, v := range c.Others {
		if v.ID == candidate.ID || !candidate.reaches(v.ID) {
			continue
		}
		if candidate.Links == nil && !v.reaches(candidate.ID) { // the only word on that link
			continue
		}
		if answer, counts := of(candidate, v); counts {
			times = append(times, answer)
		}
	}
	if len(times) < c.Quorum {
		return 0, false
	}
	slices.Sort(times)
	return max(own, times[c.Quorum-1]), true
}

// advances reports whether the leader's bytes are arriving at a majority, including itself.
func (c State) advances() bool {
	n := 1
	for _, v := range c.Others {
		if v.Receiving {
			n++
		}
	}
	return n >= c.Quorum
}

// callers returns how many voters can call the leader, including itself.
func (c State) callers() int {
	n := 1
	for _, v := range c.Others {
		if !v.CutOff {
			n++
		}
	}
	return n
}

func (v Voter) reaches(id string) bool {
	_, linked := v.Links[id]
	return linked || v.Links == nil
}

func anybody(Voter) bool            { return true }
func heard(v Voter) bool            { return !v.Unheard }
func willing(v Voter) bool          { return !v.Unheard && !v.CannotLead }
func willingAndCutOff(v Voter) bool { return willing(v) && v.CutOff }

// connectsOthers reports whether a voter may take over from a leader that still serves. It must
// reach all others, or the hand-over would cut one of them off.
func (c State) connectsOthers(candidate Voter) bool {
	return willing(candidate) && !slices.ContainsFunc(c.Others, func(v Voter) bool {
		return v.ID != candidate.ID && !candidate.reaches(v.ID)
	})
}

// connectsAll is connectsOthers for a leader whose links are sound. That one must not be cut off
// either.
func (c State) connectsAll(candidate Voter) bool {
	return c.connectsOthers(candidate) && candidate.reaches(c.Leader.ID)
}
