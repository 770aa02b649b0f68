package world

// A lease has a clock of its own, which stands still in outages. The programs in this file check
// its end from both sides. They know how much of its time has passed at least, and how much at
// most.

import (
	"cmp"
	"context"
	"errors"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"time"

	consul "github.com/hashicorp/consul/api"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"
)

// These times are those of docs/reference/failures.md, under "Leases".
const (
	countedStall = 400 * time.Millisecond // of a stall, this much may count
	leaseGrace   = 2 * time.Second        // a lease that is due after a stall or an election gets this much more
	// Where commits are slow, more of a stall counts, and each lease has a grace.
	stallCommits, graceCommits = 2, 2
)

// renewalGrace has, by API, how much longer than its TTL a renewed lease lasts.
var renewalGrace = map[string]time.Duration{"etcd": 1200 * time.Millisecond}

// commitBefore returns the time of a commit by which the lease clock may go at a moment. That time
// falls by a quarter of the time that passes, after the few seconds in which a tick takes it over.
func (w *world) commitBefore(t time.Time) (longest time.Duration) {
	for _, s := range w.samplesSince(t.Add(-time.Minute)) {
		if s.at.After(t) {
			break
		}
		longest = max(longest, s.commit-max(t.Sub(s.at)-5*time.Second, 0)/4)
	}
	return longest
}

// mostLeaseTime returns how much of a lease's time has passed since a moment, at most: all time
// that is near an entry that was applied. An outage may also cost a long lease 2 % of its TTL.
func (w *world) mostLeaseTime(since time.Time, ttl time.Duration) (passed time.Duration) {
	stall := countedStall + tickTime
	if w.plan.longerLeases > 0 {
		stall += ttl / 50
	}
	nearTo := func(t time.Time) time.Duration { return stall + stallCommits*w.commitBefore(t) }
	counted, samples := since, w.samplesSince(since.Add(-nearTo(since)-tickTime))
	count := func(applied time.Time) {
		near := nearTo(applied)
		from, to := max(applied.Add(-near).Sub(counted), 0), min(applied.Add(near).Sub(counted), time.Since(counted))
		if to > from {
			passed, counted = passed+to-from, counted.Add(to)
		}
	}
	for i := 1; i < len(samples); i++ {
		if samples[i].applied > samples[i-1].applied {
			count(samples[i].at)
		}
	}
	count(time.Now()) // the last sample is not up to date
	return passed
}

// leastLeaseTime returns how much of a lease's time has passed since a moment, at least: the time
// in which a node has served its canary, writes have not stalled, and nobody was elected. It also
// returns the grace that the lease may get now.
func (w *world) leastLeaseTime(since time.Time) (passed, grace time.Duration) {
	unnoticed := canaryPause*6/5 + w.plan.writeLimit() + tickTime // of an outage
	serving, recent := time.Duration(0), w.samplesSince(since.Add(-leaseGrace))
	samples := w.samplesSince(since)
	for i, s := range samples {
		if serving += tickTime; s.serving == 0 || i > 0 && s.term != samples[i-1].term {
			serving = 0
		} else if serving > unnoticed && !stalled(samples, i) {
			passed += tickTime
		}
	}
	grace = countedStall + graceCommits*w.commitBefore(time.Now())
	if slices.ContainsFunc(recent, func(s sample) bool { return s.serving == 0 || s.faulty != 0 || s.began > 0 || s.term != recent[0].term }) {
		grace += leaseGrace
	}
	return passed, grace
}

// stalled reports whether a sample lies in a time longer than countedStall in which no entry was
// applied. Between distant nodes, a canary waits too long to notice that.
func stalled(samples []sample, i int) bool {
	byApplied := func(s sample, applied uint64) int { return cmp.Compare(s.applied, applied) }
	first, _ := slices.BinarySearchFunc(samples, samples[i].applied, byApplied)
	next, _ := slices.BinarySearchFunc(samples, samples[i].applied+1, byApplied)
	return samples[next-1].at.Sub(samples[first].at) >= countedStall
}

// leaseAPI is one of the ways to get a lease with a key.
type leaseAPI struct {
	name   string
	grant  func(ctx context.Context, key string, ttl time.Duration) (renew query, err error)
	exists func(ctx context.Context, key string) (bool, error)
}

// query has an answer unless it returns an error.
type query = func(context.Context) (bool, error)

func (p *program) leaseAPIs() []leaseAPI {
	db, etcd := p.newSDK(), newEtcd(p.net, p.addrs(etcdPort)...)
	inRedis := func(ctx context.Context, key string) (bool, error) {
		n, err := db.Exists(ctx, key)
		return n > 0, err
	}
	return []leaseAPI{
		{"Redis", func(ctx context.Context, key string, ttl time.Duration) (query, error) {
			id, err := db.Do(ctx, "LEASE", "GRANT", ttl.Milliseconds())
			if err == nil {
				_, err = db.Do(ctx, "SET", key, "", "LEASE", id)
			}
			return func(ctx context.Context) (bool, error) {
				_, err := db.Do(ctx, "LEASE", "RENEW", id)
				if err != nil && strings.Contains(err.Error(), "NOLEASE") {
					return false, nil
				}
				return true, err
			}, err
		}, inRedis},
		{"etcd", func(ctx context.Context, key string, ttl time.Duration) (query, error) {
			lease, err := etcd.Grant(ctx, int64(ttl.Seconds()))
			if err == nil {
				_, err = etcd.Put(ctx, key, "", clientv3.WithLease(lease.ID))
			}
			return func(ctx context.Context) (bool, error) {
				_, err := etcd.KeepAliveOnce(ctx, lease.ID)
				if errors.Is(err, rpctypes.ErrLeaseNotFound) {
					return false, nil
				}
				return true, err
			}, err
		}, func(ctx context.Context, key string) (bool, error) {
			got, err := etcd.Get(ctx, key)
			return err == nil && got.Count > 0, err
		}},
		{"Consul", p.grantSession, inRedis},
	}
}

// grantSession is leaseAPI.grant for Consul, whose sessions last for twice their TTL.
func (p *program) grantSession(ctx context.Context, key string, ttl time.Duration) (query, error) {
	agents := make([]*consul.Client, len(p.machines))
	agent := func() *consul.Client {
		m := p.anyMachine()
		if agents[m.index] == nil {
			agents[m.index] = p.newConsul(m, 0)
		}
		return agents[m.index]
	}
	write := func(ctx context.Context) *consul.WriteOptions { return new(consul.WriteOptions).WithContext(ctx) }
	c := agent()
	id, _, err := c.Session().Create(&consul.SessionEntry{TTL: (ttl / 2).String(), Behavior: consul.SessionBehaviorDelete}, write(ctx))
	if err != nil {
		return nil, err
	}
	if acquired, _, err := c.KV().Acquire(&consul.KVPair{Key: key, Session: id}, write(ctx)); !acquired {
		return nil, errors.Join(errors.New("not acquired"), err)
	}
	return func(ctx context.Context) (bool, error) {
		entry, _, err := agent().Session().Renew(id, write(ctx))
		return entry != nil, err
	}, nil
}

// lease is one that a program has got.
type lease struct {
	api           string
	name          string
	ttl           time.Duration
	renew, exists query
	// The last grant or renewal that has succeeded was between these times.
	sent, answered time.Time
}

// eachLease gets one lease after the other from each API, and passes it to use.
func (p *program) eachLease(least, most time.Duration, use func(*lease)) {
	for _, api := range p.leaseAPIs() {
		n := 0
		p.repeat(time.Second, func() {
			n++
			key := strings.ReplaceAll(p.name, " ", "-") + "/" + api.name + "/" + strconv.Itoa(n)
			l := &lease{api: api.name, name: key, ttl: p.plan.longerLeases + (least + upTo(most-least)).Round(time.Second), sent: time.Now()}
			l.exists = func(ctx context.Context) (bool, error) { return api.exists(ctx, key) }
			if within(time.Second, func(ctx context.Context) (err error) { l.renew, err = api.grant(ctx, key, l.ttl); return err }) == nil {
				l.answered = time.Now()
				use(l)
			}
		})
	}
}

// renewLate renews its leases only when much of their time may have passed, and never gives up. So
// after an outage, the cluster has its chance to end a lease before the renewal comes.
func renewLate(p *program) {
	p.eachLease(3*time.Second, 6*time.Second, func(l *lease) {
		for due := upTo(l.ttl * 3 / 4); !p.ending.Load(); time.Sleep(tickTime) {
			if p.mostLeaseTime(l.sent, l.ttl) < due {
				continue
			}
			sent := time.Now()
			alive, err := ask(l.renew)
			if err != nil {
				continue
			}
			if p.checkSurvival(l.name, l.ttl, l.sent, alive); !alive {
				return
			}
			l.sent, due = sent, upTo(l.ttl*3/4)
		}
	})
}

// checkSurvival checks a lease that the cluster has just said to exist, or not. Its last renewal
// was no earlier than renewed. One that exists is a case only if an outage has saved it.
func (p *program) checkSurvival(name string, ttl time.Duration, renewed time.Time, exists bool) {
	passed := p.mostLeaseTime(renewed, ttl)
	switch {
	case exists && time.Since(renewed) > ttl:
		p.checked(hiddenLease)
	case !exists && p.checks(hiddenLease, passed >= ttl-tickTime):
		p.object(hiddenLease, "%s of %v has ended %v after its last renewal, of which the cluster has served for %v at most",
			name, ttl, time.Since(renewed).Round(time.Millisecond), passed.Round(time.Millisecond))
	}
}

// abandonLeases gets leases, perhaps renews them once, and waits for the end of their keys.
func abandonLeases(p *program) {
	p.eachLease(2*time.Second, 3*time.Second, func(l *lease) {
		longest := l.ttl
		if rand.IntN(3) == 0 {
			longest += renewalGrace[l.api]
			time.Sleep(upTo(l.ttl / 2))
			sent := time.Now()
			if alive, err := ask(l.renew); err != nil || !alive || time.Since(sent) > p.plan.writeLimit() {
				p.excused(deadHolder) // a late copy of the renewal may still come
				return
			}
			l.sent, l.answered = sent, time.Now()
		}
		for ; !p.ending.Load(); time.Sleep(2 * tickTime) {
			passed, grace := p.leastLeaseTime(l.answered)
			exists, err := ask(l.exists)
			if err != nil || exists && passed <= longest+grace {
				continue
			}
			if !exists && p.mostLeaseTime(l.sent, l.ttl) < l.ttl-tickTime {
				p.checkSurvival(l.name, l.ttl, l.sent, false)
			}
			if p.checks(deadHolder, p.timeWasInDoubt(l.sent)) && exists {
				p.object(deadHolder, "%s, whose lease of %v nobody renews, is there after the cluster has served for %v", l.name, l.ttl, passed)
			}
			return
		}
	})
}
