package world

// Amid faults, the canaries excuse much. A trial is a phase before the faults in which only one
// thing goes wrong, so its checkers can ask for more: slow disks (slowdisks.go), a leader that half
// fails (halffailures.go), overload (overload.go), the removal of a node (deliveries.go), a
// rolling restart that changes a setting (rollout.go), and an absent node (absences.go).

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	consul "github.com/hashicorp/consul/api"

	"github.com/raftcask/raftcask/client/lock"
	"github.com/raftcask/raftcask/tests/integration/harness"
	"github.com/raftcask/raftcask/tests/sim/goruntime"
)

// trials is the part of a plan that names its trials. It has a generator of its own.
type trials struct {
	halfFailure  string // the name of a fault; empty for none
	bulk         bool
	slowFollower bool
	preferZone   bool
	removal      bool
	rollout      bool
	absences     bool
	slowDisks    slowness
}

func newTrials(p *plan) (t trials) {
	rng := rand.New(rand.NewPCG(p.seed, hashOf("trials")))
	t = trials{preferZone: p.zones != "", slowDisks: newSlowness(p)}
	if p.voters < 3 || !goruntime.Exact() {
		return t
	}
	t.removal = p.focus == onPrograms
	failures := []string{"", "", largePackets, largePackets, stutter}
	if p.hostNames {
		failures = []string{largePackets, stutter, noNames, noNames, newAddress}
	}
	t.halfFailure, t.bulk, t.slowFollower = oneOf(rng, failures...), rng.IntN(5) == 0, rng.IntN(4) == 0
	if !p.allows(fault{name: t.halfFailure}) {
		t.halfFailure = ""
	}
	return t
}

// only returns the trial whose turn it is, if the plan has that.
func (t trials) only(turn uint64) trials {
	return [...]trials{
		{slowDisks: t.slowDisks}, {halfFailure: t.halfFailure}, {bulk: t.bulk, slowFollower: t.slowFollower},
		{preferZone: t.preferZone, removal: t.removal},
	}[turn%4]
}

func (t trials) String() string {
	return fmt.Sprintf("slow disks %v, half failure %q, bulk writers %t, slow follower %t, removal %t, rollout %t, absences %t",
		t.slowDisks.sync, t.halfFailure, t.bulk, t.slowFollower, t.removal, t.rollout, t.absences)
}

// runTrials reports whether the run can go on.
func (w *world) runTrials() bool {
	return w.rollOutRedelivery() && w.slowDisks() && w.failHalf() && w.overload() && w.removeBusyNode() && w.preferZone()
}

// trial has the clients of a trial.
type trial struct {
	*program
	ttl     time.Duration // of their locks
	over    context.Context
	cancel  context.CancelFunc
	running sync.WaitGroup
}

func (w *world) newTrial(name string, ttl time.Duration) *trial {
	w.trialsBegun++
	addr := netip.AddrFrom4([4]byte{127, 0, 3, w.trialsBegun})
	t := &trial{program: &program{world: w, name: name, addr: addr, net: w.newDialer(addr)}, ttl: ttl}
	t.over, t.cancel = context.WithCancel(context.Background())
	return t
}

// end stops the clients, and waits for them.
func (t *trial) end() {
	t.cancel()
	t.running.Wait()
}

// exchange is a command that a client has sent, and its result.
type exchange struct {
	began time.Time
	took  time.Duration
	reply any
	err   error
}

func (e exchange) ok() bool {
	_, refused := e.reply.(harness.RedisError)
	return e.err == nil && !refused
}

func (e exchange) String() string {
	return fmt.Sprintf("%.80s (%v) after %v", fmt.Sprint(e.reply), e.err, e.took.Round(time.Millisecond))
}

func (c *plain) exchange(timeout time.Duration, args ...string) exchange {
	began := time.Now()
	reply, err := c.do(timeout, args...)
	return exchange{began, time.Since(began), reply, err}
}

// keepSending repeats a command at a node until the trial ends, at most once in each period.
func (t *trial) keepSending(m *machine, period, timeout time.Duration, args []string, done func(exchange)) {
	t.running.Go(func() {
		c := plain{net: t.net, addr: m.at(respPort)}
		defer c.close()
		for time.Sleep(upTo(period)); t.over.Err() == nil; {
			e := c.exchange(timeout, args...)
			done(e)
			time.Sleep(period - e.took)
		}
	})
}

// hold starts a holder, whose channel says why it has given up. done gets that cause, or nil if the
// lock has outlasted the trial.
func (t *trial) hold(who string, begin func() (<-chan error, error), done func(who string, cause error)) {
	lost, err := begin()
	if err != nil {
		t.say("%s gets no lock: %v", who, err)
		return
	}
	t.running.Go(func() {
		var cause error
		select {
		case cause = <-lost:
		case <-t.over.Done():
		}
		if t.over.Err() != nil {
			cause = nil
		}
		done(who, cause)
	})
}

func (t *trial) holdLock() (<-chan error, error) {
	db := t.newSDK()
	context.AfterFunc(t.over, func() { _ = db.Close() })
	l, err := lock.Acquire(context.Background(), db, t.name+"/lock", t.ttl)
	if err != nil {
		return nil, err
	}
	lost := make(chan error, 1)
	context.AfterFunc(l.Context(), func() { lost <- context.Cause(l.Context()) })
	return lost, nil
}

func (t *trial) holdLease() (<-chan error, error) {
	c := newEtcd(t.net, t.addrs(etcdPort)...)
	context.AfterFunc(t.over, func() { _ = c.Close() })
	lost := make(chan error, 1)
	return lost, keepAlive(t.over, c, t.ttl, func(err error) { lost <- err })
}

func (t *trial) holdSession(m *machine) (<-chan error, error) {
	sessions := t.newConsul(m, time.Minute).Session()
	id, _, err := sessions.Create(&consul.SessionEntry{TTL: t.ttl.String()}, nil)
	if err != nil {
		return nil, err
	}
	lost := make(chan error, 1)
	go func() {
		lost <- fmt.Errorf("RenewPeriodic: %w", sessions.RenewPeriodic(t.ttl.String(), id, nil, t.over.Done()))
	}()
	return lost, nil
}

// holdPlainly stays at its node, and gives up only when it is told that its lease has ended.
func (t *trial) holdPlainly(m *machine) (<-chan error, error) {
	c := plain{net: t.net, addr: m.at(respPort)}
	reply, err := c.do(time.Minute, "LEASE", "GRANT", strconv.FormatInt(t.ttl.Milliseconds(), 10))
	id, granted := reply.(string)
	if !granted {
		c.close()
		return nil, errors.Join(err, fmt.Errorf("LEASE GRANT: %v", reply))
	}
	lost := make(chan error, 1)
	go func() {
		defer c.close()
		for ; t.over.Err() == nil; time.Sleep(t.ttl / 3) {
			reply, _ := c.do(time.Minute, "LEASE", "RENEW", id)
			if text, refused := reply.(harness.RedisError); refused && strings.HasPrefix(string(text), "NOLEASE") {
				lost <- errors.New(string(text))
				return
			}
		}
	}()
	return lost, nil
}

// noise returns a value that cannot be compressed.
func noise(bytes int) string {
	value := make([]byte, bytes)
	for i := range value {
		value[i] = byte(rand.Uint32())
	}
	return string(value)
}

// votersOf returns the machines that vote, in the view of a node.
func (w *world) votersOf(m *machine) (voters nodes) {
	var ids []string
	m.locked(func() { ids = m.voters })
	for _, other := range w.machines {
		if slices.Contains(ids, other.nodeID()) {
			voters |= other.only()
		}
	}
	return voters
}

// restTime is enough for each node to call each other one, and to measure its syncs and round
// trips.
const restTime = 4 * time.Second

// awaitRest returns the leader once all nodes are ready and no vote has to move. It returns nil if
// the run cannot go on.
func (w *world) awaitRest(before string) (leader *machine) {
	if !w.await(comesBack, "the cluster is at rest before "+before, func() error {
		if _, err := w.checkVotes(); err != nil {
			return err
		}
		leader = w.leader()
		voters, term := w.votersOf(leader), w.progress.term.Load()
		time.Sleep(restTime)
		if w.leader() != leader || w.votersOf(leader) != voters || w.progress.term.Load() != term {
			return errors.New("the leader or the voters change")
		}
		return nil
	}) {
		return nil
	}
	return leader
}
