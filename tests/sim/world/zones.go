package world

// In half of the runs the nodes have zones, and in half of them they are far apart from the start
// to the end. A distance is no fault, so it excuses no program: the canaries allow for it. Clients
// are always beside their nodes.

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"
)

// The faults and the command that only plans with zones have.
const lostZone, isolatedZone, preferZone = "zone lost", "zone cut off", "prefer a zone"

// mostMachines is the size of the largest cluster.
const mostMachines = 6

// layout says where the machines stand.
type layout struct {
	zones string        // a letter for each machine; "" if they have no zones
	trip  time.Duration // the longest round trip that the distance adds
}

func newLayout(seed uint64, machines int) (l layout) {
	rng := rand.New(rand.NewPCG(seed, hashOf("layout")))
	if machines == 1 {
		return l
	}
	if rng.IntN(2) == 0 { // the founders come first, so most of these make votes move
		l.zones = oneOf(rng, "abcabc", "abcabc", "aabcbc", "aabcbc", "abacbc", "aaabcc", "ababab")[:machines]
	}
	if rng.IntN(2) == 0 {
		l.trip = time.Duration(oneOf(rng, 3, 10, 40, 40, 120, 300)) * time.Millisecond
	}
	return l
}

func (l layout) String() string {
	return fmt.Sprintf("zones %q, round trips up to %v", l.zones, l.trip)
}

func (m *machine) zone() string {
	if zones := m.w.plan.zones; zones != "" {
		return zones[m.index : m.index+1]
	}
	return ""
}

// placeMachines gives each pair of zones, or of machines without zones, its distance. Half of the
// pairs have the longest one. Inside a zone there is none.
func (w *world) placeMachines() {
	for _, a := range w.machines {
		for _, b := range w.machines[:a.index] {
			sites := []string{a.name, b.name}
			if a.zone() != "" {
				sites = []string{min(a.zone(), b.zone()), max(a.zone(), b.zone())}
			}
			if sites[0] != sites[1] {
				rng := rand.New(rand.NewPCG(w.plan.seed, hashOf(fmt.Sprint(sites))))
				oneWay := w.plan.trip / oneOf[time.Duration](rng, 2, 2, 3, 8)
				w.net.Delay(a.addr, b.addr, oneWay)
				w.net.Delay(b.addr, a.addr, oneWay)
			}
		}
	}
}

// writeLimit is how long the write of a canary may take without an outage. Through a follower it
// needs two round trips, and it may wait for a third one behind a large entry.
func (p *plan) writeLimit() time.Duration { return canaryLimit + 3*p.trip }

// shortTTL is the shortest time to live that a holder can keep in this run.
func (p *plan) shortTTL() time.Duration {
	if p.trip > 40*time.Millisecond {
		return 10 * time.Second
	}
	return 3 * time.Second
}

// fewestVoters is the lowest number of voters that the placement chooses by itself.
func (p *plan) fewestVoters() int {
	if p.zones != "" {
		return min(p.voters, 3)
	}
	return p.voters
}

// inZone strikes all machines of a machine's zone.
func (m *machine) inZone(f fault, strike func(*machine) (heal func())) (heal func()) {
	var heals []func()
	for _, other := range m.w.machines {
		if other.zone() == m.zone() {
			heals = append(heals, strike(other))
		}
		if other.zone() == m.zone() && other != m {
			m.w.samples.began.Add(1)
			heals = append(heals, other.mark(f))
		}
	}
	return all(heals...)
}

func cutPowerOfZone(m *machine) func() {
	return m.inZone(fault{silent: true}, func(in *machine) func() { return in.down(true) })
}

// isolateZone leaves the machines of a zone their connections to each other, and to clients.
// If the zone has the majority, the other machines are the ones that lose their leader.
func isolateZone(m *machine) func() {
	hasMajority := m.zoneHasMajority()
	return m.inZone(fault{}, func(in *machine) func() {
		return in.toOthers(func(other *machine) func() {
			if other.zone() == m.zone() {
				return func() {}
			}
			heal := all(m.w.net.Cut(in.addr, other.addr), m.w.net.Cut(other.addr, in.addr))
			if hasMajority {
				return all(heal, other.markFailure())
			}
			return heal
		})
	})
}

// zoneHasMajority reports whether the machine's zone has most of the voters that the machine knows.
func (m *machine) zoneHasMajority() bool {
	var zone nodes
	for _, other := range m.w.machines {
		if other.zone() == m.zone() {
			zone |= other.only()
		}
	}
	votes, voters := m.votesOf(zone)
	return votes > voters/2
}

// prefer names a zone, or none.
func (w *world) prefer() bool {
	return w.send(w.anyMachine(), "RAFTCASK", "PREFER", []string{w.anyMachine().zone(), ""}[rand.IntN(4)/3])
}

// loseZone checks where the votes are when all faults have ended. Then a zone fails, most often the
// leader's, and each other node must go on. It reports whether the run can go on.
func (w *world) loseZone() bool {
	if !w.plan.loseZone || w.plan.zones == "" || w.plan.voters < 3 {
		return true
	}
	var spread bool
	if !w.await(votesSpread, "the votes spread over the zones", func() (err error) { spread, err = w.checkVotes(); return err }) {
		return false
	}
	if !spread {
		return true
	}
	m := w.leader()
	if rand.IntN(3) == 0 {
		m = w.anyMachine()
	}
	w.note("", "PHASE lost zone")
	name := []string{lostZone, isolatedZone}[rand.IntN(2)]
	w.inject(faultNamed(name), m, 0)
	served := !slices.ContainsFunc(w.machines, func(other *machine) bool {
		goal := other.canary.acked.Load() + 3
		return other.zone() != m.zone() && !w.await(outlivesZone, "writes without zone "+m.zone(), func() error {
			if other.canary.acked.Load() < goal {
				return fmt.Errorf("%s acknowledges none", other.name)
			}
			return nil
		})
	})
	w.healAll()
	return served && w.await(comesBack, "all nodes are ready after the lost zone", w.allReady)
}

// checkVotes reports whether each zone has less than half of the votes. It returns an error if the
// same number of votes could be placed like that, and is not. It goes by the plan's zones, not by
// what the nodes believe.
func (w *world) checkVotes() (spread bool, err error) {
	err = errors.Join(w.allReady(), w.canLoseOne())
	leader := w.leader()
	if err != nil || leader == nil {
		return false, errors.Join(err, errors.New("the cluster is not well"))
	}
	var voters []string
	leader.locked(func() { voters = leader.voters })
	most, room := (len(voters)-1)/2, 0
	votes, members := map[string]int{}, map[string]int{}
	for _, m := range w.machines {
		if m.isReplica() {
			continue
		}
		if members[m.zone()]++; members[m.zone()] <= most {
			room++
		}
		if slices.Contains(voters, m.nodeID()) && votes[m.zone()] < most {
			votes[m.zone()]++
		}
	}
	placed := 0 // votes of running nodes, up to the limit of each zone
	for _, n := range votes {
		placed += n
	}
	if placed < len(voters) && room >= len(voters) {
		return false, fmt.Errorf("the zones are %q, and the voters %v", w.plan.zones, voters)
	}
	return placed == len(voters), nil
}
