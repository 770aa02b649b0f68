package world

// A program may fail when the cluster could not help it. To know when that is, the simulation
// watches each node with a canary: a plain client that writes all the time, and that no fault
// hits.

import (
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/raftcask/raftcask/tests/integration/harness"
)

const (
	tickTime = 100 * time.Millisecond
	// canaryPause is the mean time between two writes of a canary. A write that takes longer than
	// canaryLimit shows an outage. So an outage seems up to half a second shorter than it is.
	// A distance adds to both (plan.writeLimit).
	canaryPause = 250 * time.Millisecond
	canaryLimit = 200 * time.Millisecond
)

// nodes is a set of machines, with a bit for each index.
type nodes uint16

const allNodes = ^nodes(0)

func (m *machine) only() nodes { return 1 << m.index }

// faultCounts count the faults of a machine.
type faultCounts struct {
	faults   atomic.Int32
	silent   atomic.Int32 // of these, the ones that leave clients without an answer or an error
	failures atomic.Int32 // and the ones that are not mild

	stopped lastSeen // the node has stopped in order
	dropped lastSeen // it has ended in another way, or the operator has disconnected its clients
	reset   lastSeen // the network has reset its connections
}

// canary has the state of a node's canary.
type canary struct {
	acked   atomic.Int64 // writes so far
	failed  atomic.Bool  // the last write was not acknowledged
	waiting atomic.Pointer[time.Time]
	// rebooted: the machine has lost its uptime, and no write was acknowledged since. So its node
	// may know the time only from the wall clocks.
	rebooted atomic.Bool
}

func (w *world) startCanaries() {
	for _, m := range w.machines {
		go func() {
			c := plain{net: w.desk, addr: m.at(respPort)}
			for i := 0; !w.ending.Load(); i++ {
				now := time.Now()
				m.canary.waiting.Store(&now)
				reply, _ := c.do(5*time.Second, "SET", "witness/"+m.name, strconv.Itoa(i))
				ok := reply == harness.SimpleString("OK")
				if text, refused := reply.(harness.RedisError); refused {
					w.checkError(c.addr, []string{"SET"}, string(text), now)
				}
				m.canary.waiting.Store(nil)
				if m.canary.failed.Store(!ok); ok {
					m.canary.acked.Add(1)
					m.canary.rebooted.Store(false)
				}
				if p := m.process.Load(); ok && p != nil && p.leads.Load() > 0 && rand.IntN(32) == 0 {
					try(p.acked)
				}
				time.Sleep(canaryPause*4/5 + upTo(canaryPause*2/5))
			}
		}()
	}
}

func (x *canary) serves(limit time.Duration) bool {
	since := x.waiting.Load()
	return !x.failed.Load() && (since == nil || time.Since(*since) < limit)
}

// sample is the state of the cluster at one tick.
type sample struct {
	at                      time.Time
	serving, faulty, silent nodes
	failing, stopping       nodes // see noteFailure
	began, ended            int   // faults, since the last tick
	paused                  bool  // a node holds writes for CLIENT PAUSE
	// timeInDoubt: keys may live too long, as the guarantees say. The machines of a majority have
	// restarted while a wall clock was wrong, and it is still wrong.
	timeInDoubt   bool
	applied, term uint64        // of the highest entry that any node has applied
	commit        time.Duration // the longest usual commit of a leader, since the last tick
}

// samples has one sample for each tick.
type samples struct {
	began, ended atomic.Int32
	commit       atomic.Int64

	mu         sync.Mutex
	all        []sample
	lastServed time.Time
}

func (w *world) sample() {
	s := sample{at: time.Now(), began: int(w.samples.began.Swap(0)), ended: int(w.samples.ended.Swap(0))}
	s.commit = time.Duration(w.samples.commit.Swap(0))
	s.paused = s.at.UnixNano() < w.pausedUntil.Load()
	rebooted := 0
	for _, m := range w.machines {
		if m.noteProgress(); m.canary.rebooted.Load() {
			rebooted++
		}
		if m.canary.serves(w.plan.writeLimit()) {
			s.serving |= m.only()
		}
		if p := m.process.Load(); m.faultCounts.faults.Load() > 0 || p != nil && p.hurt() {
			s.faulty |= m.only()
		}
		m.noteFailure(&s)
		if m.faultCounts.silent.Load() > 0 {
			s.silent |= m.only()
		}
	}
	s.applied, s.term = w.progress.applied.Load(), w.progress.term.Load()
	wrongClock := w.clockIsWrong()
	w.samples.mu.Lock()
	defer w.samples.mu.Unlock()
	s.timeInDoubt = wrongClock && (rebooted > w.plan.fewestVoters()/2 || len(w.samples.all) > 0 && w.samples.all[len(w.samples.all)-1].timeInDoubt)
	w.samples.all = append(w.samples.all, s)
	if s.serving != 0 {
		if last := w.samples.lastServed; !last.IsZero() && time.Since(last) > 2*w.plan.leaderWait {
			w.reach(longOutage)
		}
		w.samples.lastServed = s.at
	}
}

// samplesSince returns the samples from a time on. The caller must not change them.
func (w *world) samplesSince(t time.Time) []sample {
	w.samples.mu.Lock()
	defer w.samples.mu.Unlock()
	i, _ := slices.BinarySearchFunc(w.samples.all, t, func(s sample, t time.Time) int { return s.at.Compare(t) })
	return w.samples.all[i:]
}

// timeWasInDoubt reports whether a time to live that began at t may last too long.
func (w *world) timeWasInDoubt(t time.Time) bool {
	return slices.ContainsFunc(w.samplesSince(t.Add(-aftermath)), func(s sample) bool { return s.timeInDoubt })
}

// conditions describe a stretch of time, as one program has met it.
type conditions struct {
	outage       time.Duration // for how long none of its nodes served it
	began, ended int           // faults
	faults       bool          // there was any, in that time or just before
	struck       bool          // one of its nodes had one
	silent       bool          // one of its nodes neither answered nor refused
	cutOff       bool          // its own way to one of its nodes had a fault
}

// aftermath is how long after its end a fault may still have effects.
const aftermath = 10 * time.Second

// lookBack returns the conditions of the last while, for a program that uses these nodes.
func (p *program) lookBack(while time.Duration, uses nodes) conditions {
	return p.conditionsOf(while, uses, true)
}

// conditionsOf is lookBack for writes, or for renewals. CLIENT PAUSE holds only writes. To them it is
// a fault that leaves the nodes silent.
func (p *program) conditionsOf(while time.Duration, uses nodes, writes bool) conditions {
	c, paused := conditions{faults: p.plan.hiccups > 0}, false
	p.samples.mu.Lock()
	defer p.samples.mu.Unlock()
	for _, s := range slices.Backward(p.samples.all) {
		age, cut := time.Since(s.at), p.cutAt(s.at)&uses
		if age > while+aftermath {
			break
		}
		switch {
		case s.paused && writes:
			s.faulty, s.silent, paused = allNodes, allNodes, paused || age <= while
		case s.paused && s.faulty == 0:
			s.serving = allNodes // the canaries cannot tell
		}
		if c.faults = c.faults || s.faulty != 0 || cut != 0 || s.began > 0; age > while {
			continue
		}
		if s.serving&uses&^cut == 0 {
			c.outage += tickTime
		}
		c.struck = c.struck || s.faulty&uses != 0
		c.began, c.ended = c.began+s.began, c.ended+s.ended
		c.silent, c.cutOff = c.silent || s.silent&uses != 0 || cut != 0, c.cutOff || cut != 0
	}
	if c.began += int(p.samples.began.Load()); paused {
		c.began++
	}
	return c
}

// plain is a connection to one node's Redis port. It connects again after an error.
type plain struct {
	net  dialer
	addr string
	conn *harness.Redis
}

func (c *plain) do(timeout time.Duration, args ...string) (reply any, err error) {
	if err = c.open(timeout); err == nil {
		_, err = c.conn.Write(harness.Encode(args...))
	}
	if err == nil {
		reply, err = c.conn.Receive()
	}
	if err != nil {
		c.close()
	}
	return reply, err
}

// open connects if need be, and sets the deadline.
func (c *plain) open(timeout time.Duration) error {
	if c.conn == nil {
		conn, err := c.net.dialRedis(c.addr, timeout)
		if err != nil {
			return err
		}
		c.conn = harness.NewRedis(conn)
	}
	return c.conn.SetDeadline(time.Now().Add(timeout))
}

func (c *plain) close() {
	if c.conn != nil {
		_ = c.conn.Close() // it is given up
		c.conn = nil
	}
}
