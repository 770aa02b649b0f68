package confirm

import (
	"slices"
	"time"
)

// A round needs a majority, and each further question only costs two nodes some processor time. So
// it asks the voters that agreed first in the last round. It asks the rest when one of them fails
// or is late. Whom a round asks has no bearing on what a majority proves.

const (
	// askRestAfter is the longest delay that a voter which has fallen silent adds to a read.
	askRestAfter = 2 * time.Millisecond
	// askAllEvery: after this time a round asks all voters, because another one may be quicker now.
	// With leases, rounds are rarer than that, so each of them asks all voters for a promise.
	askAllEvery = 100 * time.Millisecond
)

// quickest remembers who agreed first. Only the goroutine that runs the rounds uses it.
type quickest struct {
	voters   []string
	askedAll time.Time
}

// split divides the other voters into those whom a round asks at once, and the rest.
func (q *quickest) split(others []string, needed int) (first, rest []string) {
	for _, v := range others {
		if slices.Contains(q.voters, v) {
			first = append(first, v)
		} else {
			rest = append(rest, v)
		}
	}
	if now := time.Now(); len(first) < needed || now.Sub(q.askedAll) >= askAllEvery {
		q.askedAll = now
		return others, nil
	}
	return first, rest
}
