package cluster

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"
)

// simFault is a kind of fault. strike begins it on a machine, and returns a function that ends it,
// or nil if the fault could not begin. The simulation counts the faults by name.
type simFault struct {
	name   string
	strike func(m *machine) (heal func())
	silent bool // counted when it has an effect, not when it begins
	rare   bool // a short run need not have it
}

var faults = []simFault{
	{name: "killed", strike: func(m *machine) func() { return m.down(false) }},
	{name: "power cut", strike: func(m *machine) func() { return m.down(true) }},
	{name: "power cut everywhere", strike: func(m *machine) func() {
		m.sim.each(func(other *machine) { other.end(true) })
		return func() {
			m.sim.each(func(other *machine) {
				time.Sleep(m.sim.dice.upTo(3 * time.Second))
				other.start()
			})
		}
	}},
	{name: "power cut while it votes", silent: true, strike: func(m *machine) func() {
		m.dieVoting.Store(true)
		m.sim.transfer()
		return func() { m.dieVoting.Store(false); m.start() }
	}},
	{name: "cut off", strike: func(m *machine) func() { return m.isolate(true, true) }},
	{name: "hears nothing", strike: func(m *machine) func() { return m.isolate(true, false) }},
	{name: "is not heard", strike: func(m *machine) func() { return m.isolate(false, true) }},
	{name: "one link cut", strike: func(m *machine) func() {
		return m.sim.network.hold(m, m.sim.machines[m.sim.dice.n(len(m.sim.machines))])
	}},
	{name: "no space", silent: true, strike: func(m *machine) func() {
		m.sick.Add(1)
		m.noSpace.Store([]int64{1000, 500, 100, 20}[m.sim.dice.n(4)])
		return func() { m.noSpace.Store(0); m.sick.Add(-1) }
	}},
	{name: "failed sync", silent: true, strike: func(m *machine) func() {
		m.sick.Add(1)
		m.failSync.Store(true)
		return func() { m.failSync.Store(false); m.sick.Add(-1) }
	}},
	{name: "lost disk", rare: true, strike: func(m *machine) func() {
		s := m.sim
		if !try(s.mayLose) {
			return nil
		}
		if s.canLoseOne() != nil {
			<-s.mayLose
			return nil
		}
		gone := m.loseDisk()
		return func() {
			s.gone.Store(&gone)
			m.start()
			s.within("other node in the place of "+gone, func() error {
				if s.gone.Load() != nil {
					return errors.New("it is a member still")
				}
				return s.canLoseOne()
			})
			<-s.mayLose
		}
	}},
	{name: "slow disk", strike: func(m *machine) func() { return m.slowDown(m.sim.dice.upTo(2 * time.Second)) }},
	{name: "paused leader", strike: func(m *machine) func() {
		// The leader's raft is paused, too. Otherwise it would notice in time that nobody answers,
		// and serve no reads.
		p := m.sim.leader()
		if p == nil {
			return nil
		}
		resume := p.slowDown(3 * time.Second)
		if resume == nil {
			return nil
		}
		reconnect := p.isolate(true, true)
		return func() { resume(); reconnect() }
	}},
	{name: "wrong clock", strike: func(m *machine) func() {
		if !try(m.sim.mayStray) {
			return nil
		}
		wrong := []int64{int64(time.Hour), -int64(time.Hour)}[m.sim.dice.n(2)]
		m.ahead.Add(wrong)
		return func() { m.ahead.Add(-wrong); <-m.sim.mayStray }
	}},
	{name: "raft restarted", strike: func(m *machine) func() {
		return m.withRaft(func(s *raftInstance) { s.setStuck(errors.New("the simulation wants it")) })
	}},
	{name: "leadership transfer", strike: func(m *machine) func() { m.sim.transfer(); return func() {} }},
	{name: "voters exchanged", silent: true, strike: func(m *machine) func() { m.sim.exchange.Store(true); return func() {} }},
	{name: "snapshot", strike: func(m *machine) func() { return m.takeSnapshot(uint64(m.sim.dice.n(60))) }},
	{name: "answers lost after a snapshot", silent: true, rare: true, strike: func(m *machine) func() {
		reconnect := m.isolate(true, true)
		return func() {
			for _, other := range m.sim.machines {
				if other != m {
					other.takeSnapshot(0)
				}
			}
			if p := m.process.Load(); p != nil {
				m.loseAfter.Store(p.node.group.counters.Adopted.Load() + 1)
			}
			reconnect()
		}
	}},
}

// each runs the function do for all machines at the same time.
func (s *simulation) each(do func(m *machine)) {
	var all sync.WaitGroup
	for _, m := range s.machines {
		all.Go(func() { do(m) })
	}
	all.Wait()
}

// try sends a value to a channel. If the channel is full, it returns false and does not wait.
func try(place chan struct{}) bool {
	select {
	case place <- struct{}{}:
		return true
	default:
		return false
	}
}

func (m *machine) takeSnapshot(trailingLogs uint64) func() {
	return m.withRaft(func(s *raftInstance) {
		_ = s.compactTo(trailingLogs) // it fails on a full disk
	})
}

// disturb begins one fault after the other, each kind once in a round. Each fault ends by itself,
// after 13 seconds at most.
func (s *simulation) disturb() {
	var healing sync.WaitGroup
	rounds := 1
	if s.long {
		rounds = 4
	}
	for range rounds {
		s.dice.mu.Lock()
		order := s.dice.rng.Perm(len(faults))
		s.dice.mu.Unlock()
		for _, i := range order {
			f, m, leads := faults[i], s.machines[s.dice.n(len(s.machines))], s.dice.n(3) == 0
			if p := s.leader(); leads && p != nil {
				m = p.machine
			}
			length := s.dice.upTo(100 * time.Millisecond << s.dice.n(8))
			s.log.Info("FAULT", "kind", f.name, "machine", m.name, "length", length)
			healing.Go(func() {
				heal := f.strike(m)
				if heal == nil {
					return
				}
				if !f.silent {
					s.tally.count(f.name, 1)
				}
				time.Sleep(length)
				heal()
				s.log.Info("HEALED", "kind", f.name, "machine", m.name)
			})
			time.Sleep(s.dice.upTo(1500 * time.Millisecond))
		}
	}
	healing.Wait()
}

func (m *machine) down(power bool) func() {
	if !m.end(power) {
		return nil
	}
	return m.start
}

func (m *machine) isolate(in, out bool) (heal func()) {
	var releases []func()
	for _, other := range m.sim.machines {
		if other != m && in {
			releases = append(releases, m.sim.network.hold(other, m))
		}
		if other != m && out {
			releases = append(releases, m.sim.network.hold(m, other))
		}
	}
	return func() {
		for _, release := range releases {
			release()
		}
	}
}

func (m *machine) withRaft(do func(s *raftInstance)) func() {
	p := m.process.Load()
	if p == nil {
		return nil
	}
	s := p.node.group.instance()
	if s == nil {
		return nil
	}
	do(s)
	return func() {}
}

// slowDown pauses raft's main thread after each append.
func (m *machine) slowDown(pause time.Duration) func() {
	var over atomic.Bool // ends the pauses: the hook itself stays, because a later one may call it
	if m.withRaft(func(s *raftInstance) {
		logs := s.group.logs
		stored := logs.OnStored.Load()
		slow := func() {
			if !over.Load() {
				time.Sleep(pause)
			}
			if stored != nil {
				(*stored)()
			}
		}
		logs.OnStored.CompareAndSwap(stored, &slow)
	}) == nil {
		return nil
	}
	return func() { over.Store(true) }
}

// transfer makes the leader hand its leadership to another node.
func (s *simulation) transfer() {
	if p := s.leader(); p != nil {
		ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second)
		defer cancel()
		_ = p.node.group.Transfer(ctx, "") // the outcome does not matter
	}
}
