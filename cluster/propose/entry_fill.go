package propose

import (
	"sync/atomic"
	"time"
)

// Clients that write again as soon as they have their answer fall into two groups, which take
// turns: one is in flight, and the other waits for it. If the next entry waits a moment for the
// clients that were just answered, both groups share one entry, and each client waits for one round
// of syncs instead of two.
//
// Independent clients gain nothing from that wait. The number of arrivals does not tell the two
// kinds apart, but what follows does: if an entry has all clients, nobody arrives while it is in
// flight. After a wait that fails this test, the next entries do not wait, and their number grows
// with each failure.

const (
	// maxFillTime limits the wait. So does the time that the last entry took, because a longer wait
	// costs more than a second entry.
	maxFillTime = 2 * time.Millisecond
	// With more operations or bytes than this, the fixed cost of an entry no longer matters.
	maxFillOps   = 128
	maxFillBytes = 128 << 10
	// maxFillBackoff is the most entries between two waits. It keeps the writes that wait in vain
	// well below one in a hundred.
	maxFillBackoff = 512
)

// filler says how long the next entry waits for more requests.
type filler struct {
	// missing is how many more requests the next entry waits for. It may be negative.
	missing atomic.Int64
	// timer ends the wait if they do not come.
	timer *time.Timer

	// Only the goroutine of Proposer.complete uses the remaining fields.

	// wanted is how many requests the entry in flight was meant to have, or 0 if it has not waited.
	wanted int
	// backoff is how many entries will go without a wait after the next wait in vain.
	backoff int
	// skip is how many entries are still to go without a wait.
	skip int
}

// start prepares the timer, which calls wake when a wait is over.
func (f *filler) start(wake func()) {
	f.timer = time.AfterFunc(time.Hour, func() {
		f.missing.Store(0)
		wake()
	})
	f.timer.Stop()
}

// arrive counts a request that was queued, and reports whether the next entry may be built.
func (f *filler) arrive() bool { return f.missing.Add(-1) <= 0 }

// done reports whether the next entry may be built.
func (f *filler) done() bool { return f.missing.Load() <= 0 }

// end ends the wait, because an entry is being built.
func (f *filler) end() {
	f.timer.Stop()
	f.missing.Store(0)
}

// begin is called before the requests of an entry are answered. The other arguments are the number
// of requests that have arrived while the entry was in flight, and how long that was.
func (f *filler) begin(e *entry, late int, flight time.Duration) {
	answered := len(e.spans)
	if f.wanted > 0 {
		mostCame := 4*answered >= 3*f.wanted
		fewWereLate := 4*late <= answered
		f.adjustBackoff(mostCame && fewWereLate)
	}
	f.wanted = 0
	severalClients := answered+late > 1
	small := e.ops <= maxFillOps && e.bytes() <= maxFillBytes
	switch {
	case f.skip > 0:
		f.skip--
	case severalClients && small:
		f.wanted = answered + late
		f.missing.Store(int64(answered))
		f.timer.Reset(min(flight, maxFillTime))
	}
}

// adjustBackoff makes waits more frequent after one that has paid off, and rarer otherwise.
func (f *filler) adjustBackoff(paid bool) {
	if paid {
		f.backoff /= 2
		return
	}
	f.skip = f.backoff
	f.backoff = min(4*f.backoff+1, maxFillBackoff)
}
