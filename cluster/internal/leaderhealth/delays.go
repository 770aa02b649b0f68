package leaderhealth

import (
	"cmp"
	"slices"
	"time"
)

const (
	// Memory is how long a delay counts.
	Memory = 12 * time.Second
	// A leader is blamed for delays that fill leaderShare of the Memory. The other voters admit those
	// that fill half as much, so that nodes which are about equally slow do not take turns.
	leaderShare = 2500 * time.Millisecond
	othersShare = leaderShare / 2
	// Among disks that stall at random, one or another is unlucky for a while. So the other voters
	// admit their delays for longMemory too, unless the leader's fill steadyShare.
	longMemory  = time.Minute
	steadyShare = Memory / 2
	// heaviest is the most that one delay fills. So it takes three to depose a leader.
	heaviest = time.Second
	// Shorter delays than shortest never matter. Leaving them out bounds the list.
	shortest = 5 * time.Millisecond
	// lately is how long after its last delay a leader still counts as slow.
	lately = time.Second
)

// Delays remembers how long the operations of one kind have taken. The zero value is ready for use.
// It is not safe for concurrent use.
type Delays struct {
	list []delay // oldest first
	last delay   // also if it was short
}

type delay struct {
	ended       time.Time
	took, fills time.Duration
}

// Note records an operation that has just ended.
func (d *Delays) Note(now time.Time, took time.Duration) {
	fills := took
	if 2*d.last.took >= took { // the last one was slow too, so one in between would have been
		fills = max(took, now.Sub(d.last.ended))
	}
	d.last = delay{now, took, min(fills, heaviest)}
	for len(d.list) > 0 && now.Sub(d.list[0].ended) > longMemory {
		d.list = d.list[1:]
	}
	if took >= shortest {
		d.list = append(d.list, d.last)
	}
}

// Often returns the delay that this node admits to others.
func (d *Delays) Often(now time.Time) time.Duration { return d.filling(now.Add(-Memory), othersShare) }

// Sometimes is Often for a longer time.
func (d *Delays) Sometimes(now time.Time) time.Duration {
	return d.filling(now.Add(-longMemory), othersShare)
}

// Mostly returns the delay for which this node would be blamed as the leader.
func (d *Delays) Mostly(now time.Time) time.Duration { return d.filling(now.Add(-Memory), leaderShare) }

// Steady is Recurring for delays that fill half of the time.
func (d *Delays) Steady(now time.Time) time.Duration {
	return min(d.Recurring(now), d.filling(now.Add(-Memory), steadyShare))
}

// Recurring is Mostly, but only while such delays go on. Trouble that is over deposes nobody.
func (d *Delays) Recurring(now time.Time) time.Duration {
	var latest time.Duration
	for _, e := range slices.Backward(d.list) {
		if now.Sub(e.ended) > lately {
			break
		}
		latest = max(latest, e.took)
	}
	if latest == 0 {
		return 0
	}
	return min(latest, d.Mostly(now))
}

// filling returns the highest time such that the later delays of at least that time fill a share.
func (d *Delays) filling(since time.Time, share time.Duration) time.Duration {
	first, _ := slices.BinarySearchFunc(d.list, since, func(e delay, t time.Time) int { return e.ended.Compare(t) })
	longestFirst := slices.Clone(d.list[first:])
	slices.SortFunc(longestFirst, func(a, b delay) int { return cmp.Compare(b.took, a.took) })
	for _, e := range longestFirst {
		share -= e.fills
		if share <= 0 {
			return e.took
		}
	}
	return 0
}
