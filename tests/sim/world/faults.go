package world

import (
	"bytes"
	"math/rand/v2"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/raftcask/raftcask/internal/sys/vfs/simdisk"
	"github.com/raftcask/raftcask/tests/sim/goruntime"
)

// fault is a kind of fault.
type fault struct {
	name string
	// strike begins the fault on a machine. It returns what ends it, or nil if it cannot begin.
	strike     func(m *machine) (heal func())
	voters     int  // the least number of voters in the plan
	peers      bool // it needs a second machine
	silent     bool // clients of the machine get neither an answer nor an error
	sick       bool // the node may stop by itself
	mild       bool // it is no cause for a job to come twice
	reboots    bool // the machine loses its uptime
	spreads    bool // it hits other machines too, so it cannot last beside a healthy majority
	names      bool // it needs nodes with host names
	needsExact bool // needs the changed runtime
}

const wrongClock = "wrong clock"

var faults = []fault{
	{name: "killed", strike: func(m *machine) func() { return m.down(false) }},
	{name: "power cut", silent: true, reboots: true, strike: func(m *machine) func() { return m.down(true) }},
	{name: "power cut everywhere", silent: true, reboots: true, spreads: true, strike: powerCutEverywhere},
	{name: "power cut while it votes", silent: true, reboots: true, spreads: true, strike: powerCutWhileVoting},
	{name: "dies while it changes files", silent: true, reboots: true, strike: dieAtFiles},
	{name: "dies after it speaks", silent: true, reboots: true, strike: dieAfterSpeaking},
	{name: "frozen", silent: true, needsExact: true, strike: (*machine).freeze},
	{name: "two nodes down", voters: 3, spreads: true, strike: func(m *machine) func() {
		other := m.other()
		m.w.samples.began.Add(1)
		return all(m.down(false), other.down(false), other.mark(fault{}))
	}},

	{name: "cut off", peers: true, strike: func(m *machine) func() { return m.isolate(true, true) }},
	{name: "hears nothing", peers: true, strike: func(m *machine) func() { return m.isolate(true, false) }},
	{name: "is not heard", peers: true, strike: func(m *machine) func() { return m.isolate(false, true) }},
	{name: "one link cut", peers: true, strike: func(m *machine) func() {
		other := m.other()
		return all(m.w.net.Cut(m.addr, other.addr), other.mark(fault{}))
	}},
	{name: "all links cut", voters: 3, spreads: true, strike: func(m *machine) func() {
		return m.toOthers(func(other *machine) func() { return all(other.isolate(true, true), other.markFailure()) })
	}},
	{name: "peers refuse it", peers: true, strike: func(m *machine) func() {
		return m.toOthers(func(other *machine) func() { return m.w.net.Refuse(m.addr, other.addr) })
	}},
	{name: "seems dead to its peers", peers: true, strike: func(m *machine) func() {
		return m.toOthers(func(other *machine) func() { return m.w.net.Refuse(other.addr, m.addr) })
	}},
	{name: "gossip blocked", mild: true, peers: true, strike: func(m *machine) func() {
		block := func(from, to *machine) func() {
			return m.w.net.Block(from.addr, netip.AddrPortFrom(to.addr, gossipPort))
		}
		return m.toOthers(func(other *machine) func() { return all(block(m, other), block(other, m)) })
	}},
	{name: "connections reset", strike: resetConnections},
	{name: "slow network", peers: true, strike: func(m *machine) func() {
		delay := upTo(10 * time.Millisecond << rand.IntN(7))
		return m.toOthers(func(other *machine) func() { return m.w.net.Delay(m.addr, other.addr, delay) })
	}},
	{name: "clients cut off", strike: cutClients},
	{name: largePackets, peers: true, strike: dropLarge},
	{name: noNames, names: true, spreads: true, strike: loseNameServer},
	{name: newAddress, names: true, strike: moveName},

	{name: "slow disk", mild: true, needsExact: true, strike: func(m *machine) func() { return m.slowDisk(upTo(30 * time.Millisecond << rand.IntN(7))) }},
	{name: "hanging disk", sick: true, needsExact: true, strike: func(m *machine) func() { return m.slowDisk(time.Hour) }},
	{name: stutter, mild: true, needsExact: true, strike: stutterDisk},
	{name: "full disk", sick: true, strike: fillDisk},
	{name: "no space now and then", sick: true, strike: func(m *machine) func() {
		m.w.compacted.Store(true)
		m.drive.noSpace.Store([]int32{1000, 500, 100, 20}[rand.IntN(4)])
		return func() { m.drive.noSpace.Store(0) }
	}},
	{name: "failed sync", sick: true, strike: func(m *machine) func() {
		m.drive.failSync.Store(true)
		return func() { m.drive.failSync.Store(false) }
	}},
	{name: "reads fail now and then", needsExact: true, strike: failReadsNowAndThen},
	{name: "unreadable file", voters: 3, spreads: true, needsExact: true, strike: spoil(makeUnreadable, (*machine).mayBeDamaged)},
	{name: "lost disk", voters: 3, spreads: true, strike: loseDisk},
	{name: "directory set back", voters: 3, spreads: true, strike: spoil(rollBack, nil)},
	{name: "damaged file", voters: 3, spreads: true, strike: spoil(damageFile, (*machine).mayBeDamaged)},
	{name: "two bad disks", voters: 3, spreads: true, strike: spoil(twoBadDisks, (*machine).mayShareDamage)},
	{name: "empty disk", voters: 3, spreads: true, strike: spoil(emptyDisk, (*machine).isSoonReplaced)},

	{name: wrongClock, mild: true, voters: 3, strike: setClock},
	{name: "raft restarted", mild: true, strike: func(m *machine) func() { m.inside(groupHooks.RestartRaft); return func() {} }},
	{name: "snapshot", mild: true, strike: func(m *machine) func() {
		m.snapshot(rand.Uint64N(60))
		return func() {}
	}},
	{name: "answers lost after a snapshot", voters: 3, spreads: true, strike: loseAnswersAfterSnapshot},
	{name: "voters exchanged", mild: true, voters: 3, spreads: true, strike: exchangeVoters},

	{name: lostZone, silent: true, reboots: true, spreads: true, strike: cutPowerOfZone},
	{name: isolatedZone, spreads: true, strike: isolateZone},
}

// focusedFaults come only in runs with a focus. A new entry of faults would change the order of the
// faults for the kept seeds.
var focusedFaults = []fault{
	randomGroups,
	{name: "quota refuses all writes", voters: 3, sick: true, strike: exceedQuota},
	{name: "slow start", silent: true, needsExact: true, strike: slowStart},
	{name: "declared restore", voters: 3, spreads: true, strike: spoil(restoreDeclared, nil)},
	shutdown,
	shutdownEverywhere,
}

func faultNamed(name string) fault {
	return faults[slices.IndexFunc(faults, func(f fault) bool { return f.name == name })]
}

// activeFaults are the faults that have begun and not ended.
type activeFaults struct {
	mu         sync.Mutex
	list       []*activeFault
	wrongClock bool
}

type activeFault struct {
	fault
	on    *machine
	timer *time.Timer // nil if it lasts
	heal  func()
}

// disturbGently begins one fault at a time, most often at the leader. Programs have few excuses
// then.
func (w *world) disturbGently(rng *rand.Rand, while time.Duration) {
	for end := time.Now().Add(while); ; {
		f, m, atLeader := oneOf(rng, w.plan.faults...), oneOf(rng, w.machines...), rng.IntN(3) > 0
		length := time.Duration(rng.Int64N(int64(8 * time.Second)))
		if time.Sleep(5*time.Second + time.Duration(rng.Int64N(int64(10*time.Second)))); !time.Now().Before(end) {
			return
		}
		if leader := w.leader(); atLeader && leader != nil {
			m = leader
		}
		w.inject(f, m, 1+length)
		time.Sleep(length)
	}
}

// disturb begins faults for a while, with the given mean time between them.
func (w *world) disturb(rng *rand.Rand, while, gap time.Duration) {
	end := time.Now().Add(while)
	for {
		f, m, atLeader := oneOf(rng, w.plan.faults...), oneOf(rng, w.machines...), rng.IntN(5) < 2
		length := time.Duration(rng.Int64N(int64(10 * time.Millisecond << rng.IntN(11))))
		if rng.Int64N(int64(30*time.Second)) < int64(gap) { // about once in half a minute of the storm
			length = time.Duration(rng.Int64N(int64(3*w.plan.leaderWait + 10*time.Second)))
		}
		if time.Sleep(min(time.Duration(rng.Int64N(int64(2*gap))), time.Until(end))); !time.Now().Before(end) {
			return
		}
		if leader := w.leader(); atLeader && leader != nil {
			m = leader
		}
		w.inject(f, m, 1+length)
	}
}

// inject begins a fault. A length of 0 lets it last.
func (w *world) inject(f fault, m *machine, length time.Duration) {
	if f.peers && len(w.machines) == 1 {
		return
	}
	unmark := m.mark(f)
	heal := f.strike(m)
	if heal == nil {
		unmark()
		return
	}
	w.note("", "FAULT %s: %s", m.name, f.name)
	w.count(w.run.Faults, f.name, 1)
	w.samples.began.Add(1)
	a := &activeFault{fault: f, on: m}
	a.heal = sync.OnceFunc(func() {
		w.note("", "ended %s: %s", m.name, f.name)
		w.samples.ended.Add(1)
		heal()
		unmark()
		w.faults.mu.Lock()
		defer w.faults.mu.Unlock()
		w.faults.list = slices.DeleteFunc(w.faults.list, func(other *activeFault) bool { return other == a })
	})
	w.faults.mu.Lock()
	defer w.faults.mu.Unlock()
	if w.faults.list = append(w.faults.list, a); length > 0 {
		a.timer = time.AfterFunc(length, a.heal)
	}
}

func (w *world) active() []*activeFault {
	w.faults.mu.Lock()
	defer w.faults.mu.Unlock()
	return slices.Clone(w.faults.list)
}

// mark tells the checkers that the machine has a fault.
func (m *machine) mark(f fault) (unmark func()) {
	add := func(n int32) {
		if m.faultCounts.faults.Add(n); f.silent {
			m.faultCounts.silent.Add(n)
		}
		if !f.mild {
			m.faultCounts.failures.Add(n)
		}
		if f.sick {
			m.drive.sick.Add(n)
			m.drive.sickUntil.Store(time.Now().UnixNano())
		}
	}
	add(1)
	unmark = func() { time.AfterFunc(2*tickTime, func() { add(-1) }) }   // so that a sample sees it
	if f.peers && !f.mild && m.w.plan.voters == 1 && m.w.leader() == m { // it goes on, and the others lose their leader
		return all(unmark, m.toOthers((*machine).markFailure))
	}
	return unmark
}

// markFailure tells only the checker of repeated jobs that the machine has a fault.
func (m *machine) markFailure() (unmark func()) {
	m.faultCounts.failures.Add(1)
	return func() { m.faultCounts.failures.Add(-1) }
}

// all returns a function that calls all of these.
func all(functions ...func()) func() {
	return func() {
		for _, f := range functions {
			f()
		}
	}
}

// other returns another machine, if there is one.
func (m *machine) other() *machine {
	n := len(m.w.machines)
	return m.w.machines[(m.index+1+rand.IntN(max(n-1, 1)))%n]
}

func (m *machine) toOthers(strike func(other *machine) (heal func())) (heal func()) {
	var heals []func()
	for _, other := range m.w.machines {
		if other != m {
			heals = append(heals, strike(other))
		}
	}
	return all(heals...)
}

// isolate cuts the machine off from its peers. Clients still reach it.
func (m *machine) isolate(in, out bool) (heal func()) {
	return m.toOthers(func(other *machine) func() {
		var heals []func()
		if in {
			heals = append(heals, m.w.net.Cut(other.addr, m.addr))
		}
		if out {
			heals = append(heals, m.w.net.Cut(m.addr, other.addr))
		}
		return all(heals...)
	})
}

func powerCutEverywhere(m *machine) func() {
	return all(m.down(true), m.toOthers(func(other *machine) func() {
		m.w.samples.began.Add(1)
		up := all(other.down(true), other.mark(fault{silent: true}))
		return func() { time.AfterFunc(upTo(3*time.Second), up) }
	}))
}

// setTrap calls spring at the first operation on the machine's disk that it accepts.
func (m *machine) setTrap(spring func(*process, simdisk.Op) bool) (disarm func()) {
	m.drive.trap.Store(&spring)
	return func() { m.drive.trap.CompareAndSwap(&spring, nil) }
}

func powerCutWhileVoting(m *machine) func() {
	go m.w.transfer()
	return m.setTrap(func(p *process, op simdisk.Op) bool {
		if !isVotes(op) || op.Kind != simdisk.OpSync || rand.IntN(2) == 0 {
			return false
		}
		m.w.reach(diedVoting)
		time.AfterFunc(upTo(2*m.w.plan.syncTime), func() { p.end(true) }) // during the sync, or just after it
		return true
	})
}

func dieAtFiles(m *machine) func() {
	m.snapshot(rand.Uint64N(60))
	return m.setTrap(func(p *process, op simdisk.Op) bool {
		if !changesFiles(op) || rand.IntN(4) > 0 {
			return false
		}
		m.w.note("", "%s dies before %v %s", m.name, op.Kind, op.Name)
		m.w.samples.began.Add(1)
		p.end(rand.IntN(2) == 0)
		select {} // the operation never happens
	})
}

// dieAfterSpeaking ends the node when it has just sent something, which it may not have stored.
// Most often that is what it says about itself, which is in JSON, unless TLS hides that.
func dieAfterSpeaking(m *machine) func() {
	trap := func(data []byte) bool {
		p := m.process.Load()
		if p == nil || rand.IntN(200) > 0 && (!bytes.Contains(data, []byte(`{"`)) || rand.IntN(2) > 0) {
			return false
		}
		m.w.samples.began.Add(1)
		goruntime.Simulation.Go(func() {
			m.w.note("", "%s dies after it has sent %d bytes", m.name, len(data))
			p.end(rand.IntN(2) == 0)
		})
		return true
	}
	m.lastWords.Store(&trap)
	return func() { m.lastWords.CompareAndSwap(&trap, nil) }
}

func resetConnections(m *machine) func() {
	m.faultCounts.reset.note()
	for _, other := range m.w.machines {
		m.w.net.Reset(other.addr, m.addr)
		m.w.net.Reset(m.addr, other.addr)
	}
	for _, p := range m.w.programs {
		m.w.net.Reset(p.addr, m.addr)
	}
	return func() {}
}

// cutClients cuts half of the programs off from the machine, in one direction or in both.
func cutClients(m *machine) func() {
	var heals []func()
	for _, p := range m.w.programs {
		if rand.IntN(2) == 0 {
			heals = append(heals, p.cut(m))
		}
	}
	return all(heals...)
}

func (m *machine) slowDisk(by time.Duration) func() {
	m.drive.slow.Add(int64(by))
	return func() { m.drive.slow.Add(-int64(by)) }
}

func fillDisk(m *machine) func() {
	limit := func(bytes func() int64) {
		m.locked(func() {
			m.drive.limit.Store(bytes())
			m.disk.SetLimit(m.drive.limit.Load())
		})
	}
	m.w.compacted.Store(true)
	limit(func() int64 {
		room := rand.Int64N(8 << 10)
		if room%4 == 0 { // an overdrawn quota: what the node frees gives it no room
			return 1
		}
		return m.disk.Used() + 1 + room
	})
	return func() { limit(func() int64 { return 0 }) }
}

// exceedQuota makes one disk at a time refuse writes even into preallocated space, as a file system
// with copy-on-write may.
func exceedQuota(m *machine) func() {
	if taken := m.w.overQuota.Swap(true); taken {
		return nil
	}
	m.w.compacted.Store(true)
	m.drive.overQuota.Store(true)
	return func() {
		m.drive.overQuota.Store(false)
		m.w.overQuota.Store(false)
	}
}

// setClock sets one wall clock wrong. Most clocks must be right.
func setClock(m *machine) func() {
	f := &m.w.faults
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.wrongClock {
		return nil
	}
	f.wrongClock = true
	wrong := int64(upTo(100*time.Minute) - 50*time.Minute)
	m.ahead.Add(wrong)
	return func() {
		m.ahead.Add(-wrong)
		f.mu.Lock()
		defer f.mu.Unlock()
		f.wrongClock = false
	}
}

func (w *world) clockIsWrong() bool {
	w.faults.mu.Lock()
	defer w.faults.mu.Unlock()
	return w.faults.wrongClock
}

// loseAnswersAfterSnapshot makes the node need a snapshot, and cuts it off while it installs that.
func loseAnswersAfterSnapshot(m *machine) func() {
	reconnect := m.isolate(true, true)
	return func() {
		for _, other := range m.w.machines {
			other.snapshot(0)
		}
		time.AfterFunc(2*time.Second, m.setTrap(func(_ *process, op simdisk.Op) bool {
			if op.Kind != simdisk.OpRename || rand.IntN(2) == 0 {
				return false
			}
			m.w.samples.began.Add(1)
			heal := m.isolate(false, true)
			goruntime.Simulation.Go(func() { time.Sleep(upTo(time.Second)); heal() })
			return true
		}))
		reconnect()
	}
}

// exchangeVoters gives one member a vote, or takes it, and then does the same with another one.
func exchangeVoters(m *machine) func() {
	w := m.w
	if w.plan.voters+w.plan.standbys <= 3 || !try(w.membership) {
		return nil
	}
	go func() {
		for _, target := range []*machine{m, m.other()} {
			w.changeVote(target)
			time.Sleep(upTo(time.Second))
		}
		time.Sleep(3 * time.Second)
		if leader := w.leader(); leader != nil {
			leader.locked(func() { w.overVoted.CompareAndSwap(false, len(leader.voters) > w.plan.voters) })
		}
		<-w.membership
	}()
	return func() {}
}

func (w *world) changeVote(m *machine) {
	if leader, id := w.leader(), m.nodeID(); leader != nil && !m.isReplica() {
		leader.inside(func(g groupHooks) { g.ChangeVote(id) })
	}
}

// loseDisk gives the machine an empty disk, if the cluster can lose it. The operator then does what
// the manual says.
func loseDisk(m *machine) func() {
	w := m.w
	if !try(w.membership) {
		return nil
	}
	if w.canLoseOne() != nil {
		<-w.membership
		return nil
	}
	m.leaving.Store(true)
	up := all(m.down(false), m.mark(fault{}))
	m.wipe()
	return func() {
		up()
		go func() {
			w.readmit(m)
			<-w.membership
		}()
	}
}
