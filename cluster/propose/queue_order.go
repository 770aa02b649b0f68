package propose

import (
	"cmp"
	"math"
	"slices"

	"github.com/raftcask/raftcask/internal/sys/flow"
)

// order picks the next requests when more wait than fit into an entry. In order of arrival, a
// small write would wait for the whole backlog of the bulk writers. By size alone, a large write
// might never get its turn. So one rule with two parts serves all sizes:
//
//   - The requests share the bytes equally, so small ones go first (weighted fair queuing).
//   - The oldest request goes next as soon as later ones have overtaken it with as many bytes as
//     it has in an entry. So a request waits at most twice as long as it would in order of arrival.
//
// With the first part alone, 200 writers of 4 KB would send 80 MB before one write of 400 KB. Only
// the proposer's goroutine uses an order.
//
// A write that is tried again keeps its age (internal/executor/places.go).
type order struct {
	// entryBytes is Options.EntryBytes.
	entryBytes int64
	// served is the virtual time of fair queuing: the bytes that a request would have got as its
	// share if it had always waited.
	served int64
	// overtaken is how many bytes have gone before the oldest request.
	overtaken int64
}

// place sets the virtual time at which a request will have had its share.
//
// A value that needs an entry of its own stays behind new small writes even after that time. While
// large writes pause, many of them reach their time, and a small write would wait for them all.
func (o *order) place(r *request) {
	if r.place == 0 {
		r.place = o.served + r.bytes
	}
	if int64(r.hint) > o.entryBytes/2 {
		r.place = max(r.place, o.served+flow.SmallBytes)
	}
}

// arrange sorts the requests. Unless largeDue is true, the large ones come last.
func (o *order) arrange(w *waiting, largeDue bool) {
	var byShare, later []*request
	for r := w.head; r != nil; r = r.queued {
		if r.large && !largeDue {
			later = append(later, r)
			continue
		}
		r.arranged = false
		o.place(r)
		byShare = append(byShare, r)
	}
	byAge := slices.Clone(byShare)
	slices.SortStableFunc(byShare, func(a, b *request) int { return cmp.Compare(a.rank(), b.rank()) })
	slices.SortStableFunc(byAge, func(a, b *request) int { return a.arrived.Compare(b.arrived) })

	*w = waiting{}
	plan := *o // what o will be when the requests so far are served
	for len(byShare) > 0 {
		next := byShare[0]
		oldest := byAge[0]
		oldestIsDue := plan.overtaken >= plan.cost(oldest)
		if oldestIsDue && !next.urgent() {
			next = oldest
		}
		next.overtakes = next != oldest
		next.arranged = true
		plan.count(next)
		w.add(next)
		byShare = skipArranged(byShare)
		byAge = skipArranged(byAge)
	}
	for _, r := range later {
		w.add(r)
	}
}

// serve notes that the first of the waiting requests is evaluated.
func (o *order) serve(w *waiting) {
	o.served += max(w.head.bytes/int64(w.requests), 1)
	o.count(w.head)
}

// count updates o.overtaken for a request that is served. One that overtakes adds its cost, and the
// oldest subtracts its own. If a large write added all its bytes instead, several older ones could
// go before the next small write.
func (o *order) count(r *request) {
	if r.overtakes {
		o.overtaken += o.cost(r)
		return
	}
	o.overtaken = max(o.overtaken-o.cost(r), 0)
}

// cost returns how many bytes may overtake a request while it is the oldest. Beyond the size of an
// entry, the pace protects the small writes.
func (o *order) cost(r *request) int64 { return min(r.bytes, o.entryBytes) }

func skipArranged(rs []*request) []*request {
	for len(rs) > 0 && rs[0].arranged {
		rs = rs[1:]
	}
	return rs
}

// urgent reports whether a request goes before all that take turns.
func (r *request) urgent() bool { return r.missed || r.renews }

// rank sorts by equal shares. A request that has missed the last entry begins the next one.
// Otherwise each new small write would go before it, and leave it too little room again.
func (r *request) rank() int64 {
	switch {
	case r.missed:
		return math.MinInt64
	case r.renews:
		return 0
	}
	return r.place
}
