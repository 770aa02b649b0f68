package server

// Whole nodes in virtual time, whose leader answers heartbeats and gets little else done.

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/sys/vfs/simdisk"
)

// elections returns how often a node has begun to lead since the machines were started.
func (r *rack) elections() (n uint64) {
	for _, m := range r.machines {
		n += m.node().Group().Counters().Elected.Load()
	}
	return n
}

// writeFor lets one client write at each of some machines, and returns the clients.
func writeFor(length time.Duration, bytes int, at ...*rackMachine) []writer {
	writers, until := make([]writer, len(at)), time.Now().Add(length)
	var all sync.WaitGroup
	for i, m := range at {
		all.Go(func() { writers[i].run(m, fmt.Sprint("k", i), bytes, 100*time.Millisecond, until) })
	}
	all.Wait()
	return writers
}

// mustBeReplacedOnce lets clients write while the leader fails.
func (r *rack) mustBeReplacedOnce(roles []*rackMachine, bytes int, at ...*rackMachine) {
	before := r.elections()
	var first sync.WaitGroup
	first.Go(func() { writeFor(10*time.Second, bytes, at...) })
	defer first.Wait()
	time.Sleep(10 * time.Second)
	if roles[0].node().Group().IsLeader() {
		r.t.Fatal("the leader is still in office after 10 s")
	}
	for _, w := range writeFor(35*time.Second, min(bytes, 3000), roles[1:3]...) {
		if len(w.errors) > 0 || w.median() > 100*time.Millisecond {
			r.t.Errorf("at a healthy node, a write takes %v; errors: %q", w.median(), w.errors)
		}
	}
	if n := r.elections() - before; n != 1 {
		r.t.Errorf("there were %d elections", n)
	}
}

func TestLeaderWithABadNetworkIsReplaced(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		nodes, bytes int
		atLeader     bool
		harm         func(r *rack, leader, other *rackMachine)
	}{
		"large packets vanish":           {3, 3000, true, func(r *rack, l, o *rackMachine) { r.net.DropLarge(l.ip, o.ip); r.net.DropLarge(o.ip, l.ip) }},
		"its large packets vanish":       {5, 3000, true, func(r *rack, l, o *rackMachine) { r.net.DropLarge(l.ip, o.ip) }},
		"large packets do not get to it": {3, 3000, false, func(r *rack, l, o *rackMachine) { r.net.DropLarge(o.ip, l.ip) }},
	} {
		t.Run(name, func(t *testing.T) {
			withRack(t, c.nodes, nil, func(r *rack) {
				time.Sleep(3 * time.Second)
				roles := r.roles()
				for _, other := range roles[1:] {
					c.harm(r, roles[0], other)
				}
				at := roles[1]
				if c.atLeader {
					at = roles[0]
				}
				r.mustBeReplacedOnce(roles, c.bytes, at)
			})
		})
	}
}

// With TLS, such a leader can open no connection either. Its own clients notice nothing.
func TestBusyLeaderThatGetsNoLargePacketsIsReplaced(t *testing.T) {
	t.Parallel()
	withSecret(t, 3, func(r *rack) {
		time.Sleep(3 * time.Second)
		roles := r.roles()
		writeFor(time.Second, 1, roles...) // opens the connections that writes need; no handshake ends later
		for _, other := range roles[1:] {
			r.net.DropLarge(other.ip, roles[0].ip)
		}
		r.mustBeReplacedOnce(roles, 3000, roles...)
	})
}

func TestDistantLeaderWhoseHandOverHangsIsReplaced(t *testing.T) {
	t.Parallel()
	withSecret(t, 3, func(r *rack) {
		r.moveApart(150 * time.Millisecond)
		time.Sleep(5 * time.Second)
		roles := r.roles()
		writeFor(time.Second, 1, roles...)
		for _, other := range roles[1:] {
			r.net.DropLarge(roles[0].ip, other.ip)
		}
		var clients sync.WaitGroup
		defer clients.Wait()
		clients.Go(func() { writeFor(10*time.Second, 3000, roles[1:]...) })
		time.Sleep(10 * time.Second)
		if roles[0].node().Group().IsLeader() {
			r.t.Error("the leader is still in office after 10 s")
		}
	})
}

// thinLinkBytes is what a thin link carries in a second.
const thinLinkBytes = 50_000

// getUsedToDelays lengthens the election timeouts on thin links, so that raft keeps a leader whose
// heartbeats wait behind entries.
func (r *rack) getUsedToDelays() { writeFor(5*time.Second, thinLinkBytes/3, r.leader()) }

func TestLeaderWhoseLinkHasLittleBandwidthIsReplaced(t *testing.T) {
	t.Parallel()
	withRack(t, 3, nil, func(r *rack) {
		time.Sleep(3 * time.Second)
		roles := r.roles()
		for _, other := range roles[1:] {
			r.net.Limit(roles[0].ip, other.ip, thinLinkBytes)
		}
		r.getUsedToDelays()
		r.mustBeReplacedOnce(roles, thinLinkBytes*4/5, roles[0])
	})
}

// Shaped links carry shapedBytes in a second, after a burst that is larger than a short probe.
const shapedBytes, burstBytes = 1_000_000, 1 << 20

func forLargeValues(cfg *Config) { cfg.Engine.SegmentBytes, cfg.Engine.MaxValueBytes = 32<<20, 8<<20 }

// shapeLinksFrom shapes the links from some machines to all others.
func (r *rack) shapeLinksFrom(bytesPerSecond int, machines ...*rackMachine) {
	time.Sleep(3 * time.Second)
	for _, from := range machines {
		for _, to := range r.machines {
			r.net.Shape(from.ip, to.ip, bytesPerSecond, burstBytes)
		}
	}
}

func TestLargeValuesDeposeNoLeaderWhoseLinksAreAsGoodAsAny(t *testing.T) {
	t.Parallel()
	for name, bytes := range map[string]int{"values of 8 MB": 8_000_000, "values that fit into the burst": 900_000} {
		t.Run(name, func(t *testing.T) {
			withRack(t, 3, forLargeValues, func(r *rack) {
				r.shapeLinksFrom(shapedBytes, r.machines...)
				before := r.elections()
				w := writeFor(15*time.Second, bytes, r.leader())[0]
				if n := r.elections() - before; n != 0 || len(w.errors) > 0 {
					t.Errorf("there were %d elections; errors: %q", n, w.errors)
				}
			})
		})
	}
}

func TestValueThatNeedsHalfAMinuteOnEveryLinkIsStored(t *testing.T) {
	t.Parallel()
	change := func(cfg *Config) {
		forLargeValues(cfg)
		cfg.Policy.LeaderWait = time.Minute
	}
	withRack(t, 3, change, func(r *rack) {
		r.shapeLinksFrom(shapedBytes/4, r.machines...)
		before, roles := r.elections(), r.roles()
		var client sync.WaitGroup
		defer client.Wait()
		client.Go(func() {
			if w := writeFor(time.Second, 8_000_000, roles[0])[0]; len(w.errors) > 0 || r.elections() != before {
				r.t.Errorf("there were %d elections; errors: %q", r.elections()-before, w.errors)
			}
		})
		time.Sleep(20 * time.Second)
		if h, err := roles[0].node().Health(r.t.Context()); err != nil || strings.Contains(h.String(), "no entries") {
			r.t.Errorf("while the value is on its way: %v, %v", &h, err)
		}
	})
}

func TestLeaderWhoseBytesArriveFarMoreSlowlyThanOthersWouldIsReplaced(t *testing.T) {
	t.Parallel()
	withRack(t, 3, forLargeValues, func(r *rack) {
		leader := r.leader()
		r.shapeLinksFrom(shapedBytes, leader)
		var client sync.WaitGroup
		defer client.Wait()
		client.Go(func() { writeFor(time.Second, 8_000_000, leader) })
		time.Sleep(6 * time.Second)
		if leader.node().Group().IsLeader() {
			r.t.Error("the leader is still in office")
		}
	})
}

// syncTimes says how long a sync of a machine's log takes.
type syncTimes func(m *rackMachine) time.Duration

// withSlowSyncs runs a test on three machines whose syncs it can delay.
func withSlowSyncs(t *testing.T, test func(r *rack, delay func(syncTimes))) {
	withSlowSyncsAnd(t, forBulk, test)
}

// withSlowSyncsAnd is withSlowSyncs with other settings.
func withSlowSyncsAnd(t *testing.T, change func(*Config), test func(r *rack, delay func(syncTimes))) {
	withRack(t, 3, change, func(r *rack) {
		var times atomic.Pointer[syncTimes]
		defer times.Store(nil)
		r.kill(r.machines...)
		for _, m := range r.machines {
			m.hook = func(op simdisk.Op) *simdisk.Fault {
				if of := times.Load(); of != nil && op.Kind == simdisk.OpSync && strings.HasSuffix(op.Name, ".seg") {
					time.Sleep((*of)(m))
				}
				return nil
			}
		}
		r.start(r.machines...)
		r.awaitWhole()
		time.Sleep(3 * time.Second)
		test(r, func(of syncTimes) { times.Store(&of) })
	})
}

// stutter makes the syncs of some machines hang for a second in every three, each at its own time.
func stutter(machines ...*rackMachine) syncTimes {
	return func(m *rackMachine) time.Duration {
		i := slices.Index(machines, m)
		if i < 0 {
			return 0
		}
		return time.Second - (time.Duration(time.Now().UnixNano())+time.Duration(i)*700*time.Millisecond)%(3*time.Second)
	}
}

func always(each time.Duration) syncTimes { return func(*rackMachine) time.Duration { return each } }

func TestLeaderWhoseDiskStuttersIsReplaced(t *testing.T) {
	t.Parallel()
	withSlowSyncs(t, func(r *rack, delay func(syncTimes)) {
		roles := r.roles()
		delay(stutter(roles[0]))
		r.mustBeReplacedOnce(roles, 1, roles[1])
	})
}

func TestLeaderStaysIfNoOtherWouldDoBetter(t *testing.T) {
	t.Parallel()
	everyLink := func(r *rack, harm func(from, to *rackMachine)) {
		for _, from := range r.machines {
			for _, to := range r.machines {
				harm(from, to)
			}
		}
	}
	for name, c := range map[string]struct {
		bytes int
		harm  func(r *rack, delay func(syncTimes))
	}{
		"all disks stutter":  {1, func(r *rack, delay func(syncTimes)) { delay(stutter(r.roles()...)) }},
		"most disks stutter": {1, func(r *rack, delay func(syncTimes)) { delay(stutter(r.roles()[:2]...)) }},
		"the other disks have stuttered just before": {1, func(r *rack, delay func(syncTimes)) {
			roles := r.roles()
			delay(stutter(roles[1:]...))
			writeFor(10*time.Second, 1, roles[0])
			delay(stutter(roles[0]))
		}},
		"all links drop large packets": {3000, func(r *rack, _ func(syncTimes)) {
			everyLink(r, func(from, to *rackMachine) { r.net.DropLarge(from.ip, to.ip) })
		}},
		"all links have little bandwidth": {thinLinkBytes * 4 / 5, func(r *rack, _ func(syncTimes)) {
			everyLink(r, func(from, to *rackMachine) { r.net.Limit(from.ip, to.ip, thinLinkBytes) })
			r.getUsedToDelays()
		}},
	} {
		t.Run(name, func(t *testing.T) {
			withSlowSyncs(t, func(r *rack, delay func(syncTimes)) {
				before, leader := r.elections(), r.leader()
				c.harm(r, delay)
				writeFor(30*time.Second, c.bytes, leader)
				if n := r.elections() - before; n != 0 {
					r.t.Errorf("there were %d elections", n)
				}
			})
		})
	}
}

// keepLease renews a new lease a third of its time after each answer, for half a minute.
func keepLease(m *rackMachine, ttl time.Duration) {
	id := m.do(fmt.Sprint("LEASE GRANT ", ttl.Milliseconds()))
	for began := time.Now(); time.Since(began) < 30*time.Second; time.Sleep(ttl / 3) {
		if got := m.do("LEASE RENEW " + id); got != fmt.Sprint(":", ttl.Milliseconds()) {
			m.rack.t.Errorf("after %v, the living holder of a lease of %v gets %q", time.Since(began), ttl, got)
			return
		}
	}
}

func TestLeaseEndsOnTimeOnSlowDisks(t *testing.T) {
	t.Parallel()
	const ms, ttl = time.Millisecond, 30 * time.Second
	for name, c := range map[string]struct {
		syncs   syncTimes
		longest time.Duration
	}{
		"100 ms": {always(100 * ms), 100 * ms},
		"500 ms": {always(500 * ms), 500 * ms},
		"1.5 s":  {always(1500 * ms), 1500 * ms},
		"uneven": {func(*rackMachine) time.Duration { return time.Second - time.Duration(time.Now().UnixNano())%(1500*ms) }, time.Second},
	} {
		t.Run(name, func(t *testing.T) {
			withSlowSyncs(t, func(r *rack, delay func(syncTimes)) {
				roles := r.roles()
				delay(c.syncs)
				var clients sync.WaitGroup
				defer clients.Wait()
				clients.Go(func() { writeFor(8*c.longest+ttl+6*c.longest, 1, roles[0], roles[1]) })
				time.Sleep(8 * c.longest)
				clients.Go(func() { keepLease(roles[1], 3*time.Second) })
				asked := time.Now()
				dead := roles[0].do(fmt.Sprint("LEASE GRANT ", ttl.Milliseconds()))
				granted := time.Now()
				roles[0].do("SET holder me LEASE " + dead)
				for roles[0].do("EXISTS holder") != ":0" && time.Since(granted) < 3*ttl {
					time.Sleep(50 * ms)
				}
				if time.Since(asked) < ttl || time.Since(granted) > ttl+8*c.longest+300*ms {
					r.t.Errorf("the lease has ended after %v", time.Since(granted))
				}
			})
		})
	}
}

func TestLivingHoldersKeepTheirLeasesWhenSlowDisksStallAndRecover(t *testing.T) {
	t.Parallel()
	for _, stall := range []time.Duration{3 * time.Second, 6 * time.Second, 8 * time.Second} {
		t.Run(stall.String(), func(t *testing.T) {
			withSlowSyncs(t, func(r *rack, delay func(syncTimes)) {
				var holders sync.WaitGroup
				for i := range 6 {
					holders.Go(func() { keepLease(r.machines[i%3], 3*time.Second) })
					time.Sleep(230 * time.Millisecond)
				}
				stalls := time.Now().Add(16 * time.Second)
				delay(func(*rackMachine) time.Duration {
					if time.Now().Before(stalls) {
						return 1500 * time.Millisecond
					}
					return time.Until(stalls.Add(stall))
				})
				holders.Wait()
			})
		})
	}
}
