package workload

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"time"

	"github.com/raftcask/raftcask/tests/integration/harness"
)

const (
	leaseKind = "lease"
	leaseTime = 2 * time.Second
)

// takeSeat gives two keys to a lease, if nobody has them.
const takeSeat = `if not redis.call('SET', 'seat/a', ARGV[1], 'NX', 'LEASE', ARGV[1]) then return 0 end
redis.call('SET', 'seat/b', ARGV[1], 'LEASE', ARGV[1])
return 1`

// holding is a time in which a client was right to believe that it had the seat.
type holding struct {
	lease       string
	from, until int64
}

// leases checks that no two clients hold a seat at once, that a lease does not end early, and that
// its keys end together.
type leases struct {
	findings
	holdings []holding
}

func (f *Traffic) startLeases(ctx context.Context, rng *rand.Rand) story {
	l := &leases{}
	f.cast(ctx, leaseKind, rng, func(a *actor) {
		if holder, known := l.look(a); known && holder == nil {
			l.hold(f, a)
		}
	})
	return l
}

// look returns the lease that has the seat.
func (l *leases) look(a *actor) (holder any, known bool) {
	keys, known := a.ask("MGET", "seat/a", "seat/b").reply.([]any)
	if !known {
		return nil, false
	}
	if keys[0] != keys[1] {
		l.violate("the keys of one lease differ: %v", keys)
	}
	return keys[0], true
}

// hold takes the seat, keeps it for a while, and then revokes the lease or lets it end.
func (l *leases) hold(f *Traffic, a *actor) {
	safe := func() int64 { return f.now() + int64(leaseTime-ClockSlack-roundingSlack) }
	until := safe()
	id, ok := a.ask("LEASE", "GRANT", strconv.FormatInt(leaseTime.Milliseconds(), 10)).reply.(string)
	if !ok || a.ask("EVAL", takeSeat, "0", id).reply != int64(1) {
		return
	}
	from, renewals := f.now(), a.IntN(4)
	if a.IntN(40) == 0 {
		renewals = 50 // for longer than leaseTime
	}
	for ; renewals > 0 && f.now() < until; renewals-- {
		time.Sleep(50 * time.Millisecond) // the holder works
		next := safe()
		if _, renewed := a.ask("LEASE", "RENEW", id).reply.(int64); renewed {
			until = next
		}
		if holder, known := l.look(a); known && holder != id && f.now() < until {
			l.violate("lease %s has lost its keys %v early", id, time.Duration(until-f.now()))
		}
	}
	if a.IntN(20) > 0 {
		until = min(until, f.now())
		a.ask("LEASE", "REVOKE", id)
	}
	l.Lock()
	defer l.Unlock()
	if from < until {
		l.holdings = append(l.holdings, holding{id, from, until})
	}
}

// drain waits for the last lease to end, since nobody renews it.
func (l *leases) drain(f *Traffic) {
	c := f.raw(f.addrs[0])
	defer c.close()
	harness.Eventually(f.t, HealBound, "the last lease ends", func() error {
		if got := askOnce(c, "EXISTS", "seat/a", "seat/b"); got.reply != int64(0) {
			return fmt.Errorf("EXISTS: %v", got.reply)
		}
		return nil
	})
}

func (l *leases) verdict() ([]error, string) {
	l.Lock()
	defer l.Unlock()
	slices.SortFunc(l.holdings, func(a, b holding) int { return cmp.Compare(a.from, b.from) })
	for i := 1; i < len(l.holdings); i++ {
		if before, next := l.holdings[i-1], l.holdings[i]; next.from < before.until {
			l.violateLocked("two holders at once: %+v and %+v", before, next)
		}
	}
	return l.violations, fmt.Sprintf("%d leases had the seat, one after another", len(l.holdings))
}
