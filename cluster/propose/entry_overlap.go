package propose

import "time"

// Where the voters are far apart, an entry spends most of its time on the way. A write that waited
// for the entry in flight would take one and a half round trips. So the next entry leaves after a
// fraction of the round trip (Options.Gap), however small it is.
//
// The rules of the package hold for any number of entries in flight. Each one is evaluated on the
// overlay of all earlier ones, and is answered after them. If raft loses one, it loses all later
// ones of that term too.

// maxOverlapping limits the entries in flight: those that leave after the gap, and as many full
// ones as the window allows. Only renewals may exceed it.
const maxOverlapping = 32

func (p *Proposer) gap() time.Duration {
	if p.opts.Gap == nil {
		return 0
	}
	return p.opts.Gap()
}

// departures says when the next entry may follow those in flight. Proposer.mu guards it.
type departures struct {
	// next is when the gap after the last entry ends. It is zero if there is no gap.
	next time.Time
	// timer wakes the proposer at that time. It is nil before its first use.
	timer *time.Timer
}

// departLocked notes that an entry leaves.
func (p *Proposer) departLocked(e *entry, bytes int) {
	e.sentBytes = bytes
	d := &p.departures
	gap := p.gap()
	if gap == 0 {
		d.next = time.Time{}
		return
	}
	d.next = time.Now().Add(gap)
	if d.timer == nil {
		d.timer = time.AfterFunc(gap, p.wake.Notify)
	} else {
		d.timer.Reset(gap)
	}
}

// overlapsLocked reports whether the next entry may leave although others are in flight. A full one
// need not wait for the gap.
func (p *Proposer) overlapsLocked(full bool) bool {
	next := p.departures.next
	if next.IsZero() {
		return full && p.sharesSyncLocked()
	}
	return full || !time.Now().Before(next)
}
