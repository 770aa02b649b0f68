package world

// Elsewhere a slow disk excuses the programs, because the canaries take it for an outage. In this
// phase nothing else goes wrong, so there is no excuse: the disk of the leader, or all disks,
// become slow at once and stay so.

import (
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/raftcask/raftcask/tests/integration/harness"
	"github.com/raftcask/raftcask/tests/sim/goruntime"
)

const fastestSlow, slowestSlow = 10 * time.Millisecond, 4 * time.Second

// slowness is the plan of the phase.
type slowness struct {
	sync time.Duration // 0 if the run has no such phase
	all  bool
}

func newSlowness(p *plan) slowness {
	rng := rand.New(rand.NewPCG(p.seed, hashOf("slow disks")))
	if rng.IntN(2) == 0 || !goruntime.Exact() {
		return slowness{}
	}
	part := math.Pow(rng.Float64(), 0.25)                     // most limits are near the upper end
	slowest := min(slowestSlow, (p.leaderWait-time.Second)/2) // a renewal must have time for two syncs
	sync := float64(fastestSlow) * math.Pow(float64(slowest/fastestSlow), part)
	return slowness{time.Duration(sync).Round(10 * time.Millisecond), rng.IntN(2) == 0}
}

// slowPhase is the state of the phase.
type slowPhase struct {
	*trial
	slowness
	began atomic.Int64 // when the disks became slow, ns since 1970; 0 before
}

// slowDisks reports whether the run can go on.
func (w *world) slowDisks() bool {
	plan := w.plan.trials.slowDisks
	if plan.sync == 0 {
		return true
	}
	ttl := max(4*plan.sync+time.Second-1, 10*time.Second).Truncate(time.Second)
	s := &slowPhase{trial: w.newTrial("slow disks", ttl), slowness: plan}
	if !w.await(comesBack, "all nodes are ready before their disks become slow", w.allReady) {
		return false
	}
	for _, m := range w.machines {
		s.running.Go(func() { s.write(m) })
		s.hold("Consul's client at "+m.name, func() (<-chan error, error) { return s.holdSession(m) }, s.checkHolder)
		s.hold("a plain client at "+m.name, func() (<-chan error, error) { return s.holdPlainly(m) }, s.checkHolder)
	}
	s.hold("the SDK", s.holdLock, s.checkHolder)
	s.hold("etcd's client", s.holdLease, s.checkHolder)
	workers := s.startWorkers()
	time.Sleep(s.ttl + upTo(s.ttl))

	leader, term := w.leader(), w.progress.term.Load()
	w.note("", "PHASE slow disks: %v for each sync, on all nodes: %t", s.sync, s.all)
	s.began.Store(time.Now().UnixNano())
	heal := leader.slowDisk(s.sync)
	if s.all {
		heal = all(heal, leader.toOthers(func(m *machine) func() { return m.slowDisk(s.sync) }))
	}
	if time.Sleep(s.ttl); s.all {
		s.die()
	} else {
		time.Sleep(2 * s.ttl)
	}
	s.checkLeader(leader, term)
	s.end()
	if workers != nil && !s.all && s.beganSegment(leader) {
		workers.stalled = leader
	}
	workers.finish()
	if s.all {
		s.die() // in an idle cluster, the ticks of the lease clock wait for no other write
	}
	if s.all && w.plan.voters >= 3 {
		s.elect()
	}
	heal()
	return w.await(comesBack, "all nodes are ready after the slow disks", w.allReady)
}

// excused reports whether packets are late, or whether any node began a segment.
func (s *slowPhase) excused() bool {
	return s.plan.hiccups > 0 || slices.ContainsFunc(s.machines, s.beganSegment)
}

// beganSegment reports whether the disks became slow just when a node began a segment. A node puts
// that off once it has had a slow sync. A rotation that starts before then may wait for a snapshot,
// and create its file much later.
func (s *slowPhase) beganSegment(m *machine) bool {
	began := time.Unix(0, s.began.Load())
	from := began.Add(-5 * s.plan.syncTime)
	return m.drive.seals.anyBetween(from, began.Add(s.sync)) || m.drive.segments.anyBetween(from, began.Add(4*s.sync))
}

// die leaves a lease without a holder, and watches it until its end. Its time must never run faster
// than a clock. Slow syncs are no outage, so it must end a few commits after its time.
func (s *slowPhase) die() {
	c := plain{net: s.net, addr: s.anyMachine().at(respPort)}
	defer c.close()
	grant := c.exchange(time.Minute, "LEASE", "GRANT", strconv.FormatInt(s.ttl.Milliseconds(), 10))
	id, granted := grant.reply.(string)
	limit := s.ttl + leaseGrace + time.Second + 7*(s.sync+s.plan.trip)
	for ; granted; time.Sleep(2 * tickTime) {
		info := c.exchange(time.Minute, "LEASE", "INFO", id)
		remaining, known := remainingOf(info.reply)
		passed := time.Since(grant.began)
		if known && s.objects(deadHolder, remaining+passed < s.ttl-countedStall, false) {
			s.object(deadHolder, "at syncs of %v, a lease of %v has %v left after %v", s.sync, s.ttl, remaining, passed)
			return
		}
		ended, late := strings.HasPrefix(fmt.Sprint(info.reply), "NOLEASE"), info.began.Sub(grant.began) > grant.took+limit
		if !ended && !late {
			continue
		}
		s.say("%v after the grant of %v, LEASE INFO got %v", info.began.Sub(grant.began)-grant.took, s.ttl, info)
		if s.objects(deadHolder, known && !ended, s.excused()) {
			s.object(deadHolder, "a lease of %v has not ended within %v at syncs of %v", s.ttl, limit, s.sync)
		}
		return
	}
}

// remainingOf reads a reply to LEASE INFO.
func remainingOf(reply any) (remaining time.Duration, known bool) {
	fields, _ := reply.([]any)
	if i := slices.Index(fields, any("remaining")); i >= 0 {
		millis, known := fields[i+1].(int64)
		return time.Duration(millis) * time.Millisecond, known
	}
	return 0, strings.HasPrefix(fmt.Sprint(reply), "NOLEASE")
}

func (s *slowPhase) checkLeader(leader *machine, term uint64) {
	stays := s.leader() == leader && s.progress.term.Load() == term
	switch {
	case s.all || s.plan.voters < 3:
		if s.objects(slowAnswers, !stays, s.excused()) {
			s.object(slowAnswers, "%s has lost its leadership, although no node was faster", leader.name)
		}
	case s.sync > 100*time.Millisecond+10*s.plan.syncTime+5*s.plan.trip: // without it, a commit still takes a round trip
		if s.objects(slowHandsOver, s.leader() == leader, false) {
			s.object(slowHandsOver, "%s still leads, with syncs of %v", leader.name, s.sync)
		}
	}
}

// elect kills the leader. An election needs eight syncs, and a few may fail.
func (s *slowPhase) elect() {
	old := s.leader()
	if old == nil {
		return
	}
	s.inject(faults[0], old, 0)
	defer s.healAll()
	err := poll(serveTime+60*s.sync, func() error {
		if m := s.leader(); m == nil || m == old {
			return errors.New("nobody leads")
		}
		return nil
	})
	if s.objects(slowElects, err != nil, false) {
		s.object(slowElects, "with syncs of %v, and %s down: %v", s.sync, old.name, err)
	}
}

// write is a plain client. It may get an error only when --leader-wait is over.
func (s *slowPhase) write(m *machine) {
	c := plain{net: s.net, addr: m.at(respPort)}
	defer c.close()
	for i := 0; s.over.Err() == nil; i++ {
		began := time.Now()
		reply, err := c.do(time.Minute, "SET", "slow/"+m.name, strconv.Itoa(i))
		took := time.Since(began)
		enough := s.plan.leaderWait >= 6*s.sync+2*time.Second
		if s.objects(slowAnswers, reply != harness.SimpleString("OK") && (took < s.plan.leaderWait-tickTime || enough && s.all), s.excused()) {
			s.object(slowAnswers, "SET at %s got %v (%v) after %v", m.name, reply, err, took)
		}
		time.Sleep(upTo(time.Second))
	}
}

func (s *slowPhase) checkHolder(who string, cause error) {
	if s.objects(slowKeepsLocks, cause != nil, s.excused()) {
		s.object(slowKeepsLocks, "%s has lost its lock of %v at syncs of %v: %v", who, s.ttl, s.sync, cause)
	}
}
