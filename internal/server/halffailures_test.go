package server

// Whole nodes in virtual time, whose leader answers heartbeats and gets little else done.

import (
	"fmt"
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

// thinLinkBytes is what a thin link carries in a second.
const thinLinkBytes = 50_000

// getUsedToDelays lengthens the election timeouts on thin links, so that raft keeps a leader whose
// heartbeats wait behind entries.
func (r *rack) getUsedToDelays() { writeFor(5*time.Second, thinLinkBytes/3, r.leader()) }

func TestLeaderWhoseLinkHasLittleBandwidthIsReplaced(t *testing.T) {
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

// stutter makes the syncs of some machines hang for a second in every three.
func (r *rack) stutter() *atomic.Pointer[[]*rackMachine] {
	var which atomic.Pointer[[]*rackMachine]
	which.Store(new([]*rackMachine))
	r.kill(r.machines...)
	for _, m := range r.machines {
		m.hook = func(op simdisk.Op) *simdisk.Fault {
			for i, chosen := range *which.Load() {
				phase := (time.Duration(time.Now().UnixNano()) + time.Duration(i)*700*time.Millisecond) % (3 * time.Second)
				if chosen == m && op.Kind == simdisk.OpSync && strings.HasSuffix(op.Name, ".seg") {
					time.Sleep(time.Second - phase)
				}
			}
			return nil
		}
	}
	r.start(r.machines...)
	r.awaitWhole()
	return &which
}

func TestLeaderWhoseDiskStuttersIsReplaced(t *testing.T) {
	withRack(t, 3, nil, func(r *rack) {
		which := r.stutter()
		defer which.Store(new([]*rackMachine))
		time.Sleep(3 * time.Second)
		roles := r.roles()
		which.Store(new(roles[:1]))
		r.mustBeReplacedOnce(roles, 1, roles[1])
	})
}

func TestLeaderStaysIfNoOtherWouldDoBetter(t *testing.T) {
	everyLink := func(r *rack, harm func(from, to *rackMachine)) {
		for _, from := range r.machines {
			for _, to := range r.machines {
				harm(from, to)
			}
		}
	}
	for name, c := range map[string]struct {
		bytes int
		harm  func(r *rack, stutter *atomic.Pointer[[]*rackMachine])
	}{
		"all disks stutter":  {1, func(r *rack, stutter *atomic.Pointer[[]*rackMachine]) { stutter.Store(new(r.roles())) }},
		"most disks stutter": {1, func(r *rack, stutter *atomic.Pointer[[]*rackMachine]) { stutter.Store(new(r.roles()[:2])) }},
		"all links drop large packets": {3000, func(r *rack, _ *atomic.Pointer[[]*rackMachine]) {
			everyLink(r, func(from, to *rackMachine) { r.net.DropLarge(from.ip, to.ip) })
		}},
		"all links have little bandwidth": {thinLinkBytes * 4 / 5, func(r *rack, _ *atomic.Pointer[[]*rackMachine]) {
			everyLink(r, func(from, to *rackMachine) { r.net.Limit(from.ip, to.ip, thinLinkBytes) })
			r.getUsedToDelays()
		}},
	} {
		t.Run(name, func(t *testing.T) {
			withRack(t, 3, nil, func(r *rack) {
				which := r.stutter()
				defer which.Store(new([]*rackMachine))
				time.Sleep(3 * time.Second)
				before, leader := r.elections(), r.leader()
				c.harm(r, which)
				writeFor(30*time.Second, c.bytes, leader)
				if n := r.elections() - before; n != 0 {
					r.t.Errorf("there were %d elections", n)
				}
			})
		})
	}
}

func TestLeaseEndsOnTimeOnSlowDisks(t *testing.T) {
	for _, each := range []time.Duration{100 * time.Millisecond, 500 * time.Millisecond, 1500 * time.Millisecond} {
		t.Run(each.String(), func(t *testing.T) {
			withRack(t, 3, nil, func(r *rack) {
				var slow atomic.Int64
				defer slow.Store(0)
				r.kill(r.machines...)
				for _, m := range r.machines {
					m.hook = func(op simdisk.Op) *simdisk.Fault {
						if op.Kind == simdisk.OpSync && strings.HasSuffix(op.Name, ".seg") {
							time.Sleep(time.Duration(slow.Load()))
						}
						return nil
					}
				}
				r.start(r.machines...)
				r.awaitWhole()
				roles := r.roles()
				slow.Store(int64(each))
				var clients sync.WaitGroup
				defer clients.Wait()
				clients.Go(func() { writeFor(60*time.Second, 1, roles[0], roles[1]) })
				time.Sleep(8 * each)
				living := roles[1].do("LEASE GRANT 3000")
				clients.Go(func() {
					for began := time.Now(); time.Since(began) < 30*time.Second; time.Sleep(time.Second) {
						if got := roles[1].do("LEASE RENEW " + living); got != ":3000" {
							r.t.Errorf("the living holder gets %q", got)
							return
						}
					}
				})
				const ttl = 30 * time.Second
				asked := time.Now()
				dead := roles[0].do("LEASE GRANT 30000")
				granted := time.Now()
				roles[0].do("SET holder me LEASE " + dead)
				for roles[0].do("EXISTS holder") != ":0" && time.Since(granted) < 3*ttl {
					time.Sleep(50 * time.Millisecond)
				}
				if time.Since(asked) < ttl || time.Since(granted) > ttl+5*each+300*time.Millisecond {
					r.t.Errorf("the lease has ended after %v", time.Since(granted))
				}
			})
		})
	}
}
