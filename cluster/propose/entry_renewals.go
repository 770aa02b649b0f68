package propose

import (
	"slices"
	"time"

	"github.com/raftcask/raftcask/internal/sys/flow"
)

// A lock may live for only four syncs, and its holder renews it after a third of that time. So a
// renewal has time for the sync that is running, and for its own. Several entries in flight need
// two syncs, and a renewal that waited for them would need a third one. That happens beside bulk
// writers, and when the disks of distant nodes become slow.
//
// So where commits are slow, a renewal gets an entry although there is no room for one: a pass.
//
//   - Passes are spread over the time of a commit. So few entries are in flight, however many
//     locks there are.
//   - Beside bulk writers, a pass takes only renewals and a few small writes. More would overfill
//     the window. Small writes must come along, because passes keep the disks busy.

const (
	// passesPerCommit is how many passes may leave in the time of a commit.
	passesPerCommit = 4
	// maxWithPasses is the most entries in flight. When the disks of distant nodes become slow, other
	// writes fill maxOverlapping during the first sync.
	maxWithPasses = maxOverlapping + 3*passesPerCommit
	// passBytes limits the other writes in a pass beside bulk writers.
	passBytes = 8 << 10
	// commitsPerSlack is about how many commits Options.Slack stands for.
	commitsPerSlack = 4
)

// renewalsPassLocked reports whether a pass may leave now.
func (p *Proposer) renewalsPassLocked(b *builder) bool {
	if p.queue.renewals.Load() == 0 || p.slack() == 0 {
		return false
	}
	crowded := len(p.inFlight) > 1
	hasPlace := len(p.inFlight) < maxWithPasses
	return crowded && hasPlace && !time.Now().Before(b.nextPass)
}

// beginPassLocked makes the new entry a pass, and sets the time of the next one.
func (p *Proposer) beginPassLocked(b *builder) {
	b.entry.onlySmall = p.flightBytesLocked() >= flow.LeastBytes
	// The slack is the first to tell when the disks become slow.
	commit := max(time.Duration(p.usual.Load()), p.slack()/commitsPerSlack)
	pause := commit / passesPerCommit
	b.nextPass = time.Now().Add(pause)
	time.AfterFunc(pause, p.wake.Notify)
}

// arrangeForPass brings the renewals to the front, and the small writes behind them.
func arrangeForPass(w *waiting) {
	var renewals, small, others []*request
	for r := w.head; r != nil; r = r.queued {
		switch {
		case r.renews:
			renewals = append(renewals, r)
		case r.bytes <= passBytes/8:
			small = append(small, r)
		default:
			others = append(others, r)
		}
	}
	*w = waiting{}
	for _, r := range slices.Concat(renewals, small, others) {
		w.add(r)
	}
}

// joinsPass reports whether a pass beside bulk writers takes the request.
func joinsPass(e *entry, r *request) bool {
	return r.renews || int64(e.bytes())+r.bytes <= passBytes
}

// leavesRenewalsTimeLocked reports whether a renewal would be in time behind one more full entry.
// It would not if the links or disks are busy already.
func (p *Proposer) leavesRenewalsTimeLocked() bool {
	return p.flightBytesLocked() < p.window.BytesIn(p.Disks.Sync()*9/4)
}

// ordinaryEntriesLocked counts the entries in flight, except the passes beside bulk writes.
func (p *Proposer) ordinaryEntriesLocked() (n int) {
	for _, e := range p.inFlight {
		if !e.onlySmall {
			n++
		}
	}
	return n
}
