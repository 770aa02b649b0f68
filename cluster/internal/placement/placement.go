// Package placement decides which members of a cluster vote. Its functions are pure: the leader
// describes the members, and carries out the steps.
//
//	for _, step := range placement.Next(members, 5) {
//		change(step.ID, step.Votes) // one change of raft's configuration
//	}
//
// No step may leave the cluster able to lose fewer nodes than before (I12).
//
// # How many vote
//
// The number of voters is odd, and has a limit. All other members are standbys.
//
//   - Standbys become voters in pairs, when all voters are healthy. An even number of voters
//     survives no more failures than the odd number below it.
//   - A lost voter is replaced by a standby. The lost voter loses its vote first. In the other
//     order, the next write could depend on the new voter, and a new node may not live long.
//   - Two lost voters lose their votes even without a standby, because then fewer nodes make a
//     majority.
//
// The number can still become even: raft changes one vote at a time, so a crash can leave half a
// pair, and an operator can remove a voter. Then a standby makes the number odd again. Without a
// standby, the next voter that is lost soon loses its vote. While all voters are healthy, an even
// number stays, because with one voter less an acknowledged write would be on fewer disks.
//
// # Who votes
//
// A cluster is zone-proof if writes go on after the loss of any one zone. A member without a zone
// shares its fate with no other.
//
//   - A vote goes to the standby whose zone has the fewest voters.
//   - A vote moves to a standby whose zone has at least two voters less than another. The standby
//     gets its vote first, so that no healthy voter is missing in between.
//   - If the rules above would leave the cluster not zone-proof, and fewer voters would make it so,
//     it has fewer: a pair stays without votes, or the most crowded zone gives up a vote that adds
//     nothing to the number of nodes that the cluster can lose.
//
// # Two moments of risk
//
// Both last for the few milliseconds between the steps of a pair. When a single voter gets its
// first pair, the cluster needs both of its two voters. And when three voters in three zones become
// five, it needs the zone that has two of the four. There is no other way to these numbers.
package placement

import (
	"cmp"
	"slices"
)

// Member is a node that votes, or that may get a vote.
type Member struct {
	ID    string
	Zone  string // "" if it has none
	Voter bool
	Leads bool // the leader never loses its vote
	State State
	// Damaged says that the member is not well because it has damage, but still stores entries.
	Damaged bool
}

// State is how far the cluster can rely on a member.
type State uint8

// The states. A standby gets a vote only if it is Well or Steady.
const (
	Lost   State = iota // it has been unwell for so long that it should lose its vote
	Unwell              // it could not take part in a write now
	Well
	// Steady is a voter that has been well, with its vote, for a while. Votes move only among
	// steady voters. Otherwise a few moves in a row could give the majority to short-lived nodes.
	Steady
)

// Step is one change of the configuration.
type Step struct {
	ID    string
	Votes bool // the member gets a vote; otherwise it becomes a standby
}

// Next returns the steps towards the right voters, or none. The caller takes them in order, and
// then asks again. It may stop after any step: Next needs no memory of earlier calls. The parameter
// most is the highest number of voters. Among equals, Next chooses the member that comes first.
func Next(members []Member, most int) []Step {
	now := plan{members: members}
	if now.odd() && now.allWell() && now.voters() > 1 && now.hasZones() {
		if now.count(Steady) < now.voters() {
			return nil
		}
		if now.lopsided() {
			return now.placeable().promote().demote().steps
		}
	}
	resized := now.resize(most)
	for _, p := range []plan{resized, now, now.trim()} {
		if p.zoneProof() {
			return p.steps
		}
	}
	if now.hasSurplus() && now.lopsided() {
		return now.demote().steps // votes move only while their number is odd
	}
	return resized.steps
}

// Found returns the steps that take votes from the founders of a cluster, before there is one. If
// all founders have zones, and some of them would be zone-proof without the others, as many as
// possible vote. Otherwise all do.
func Found(founders []Member) []Step {
	if slices.ContainsFunc(founders, func(m Member) bool { return m.Zone == "" }) {
		return nil
	}
	for p := (plan{members: founders}); p.voters() > 2; p = p.demote() {
		if p.zoneProof() {
			return p.steps
		}
	}
	return nil
}

// Critical returns the zones without which the healthy voters would be no majority, sorted.
func Critical(members []Member) []string {
	p := plan{members: members}
	spare := p.spare()
	healthy := map[string]int{}
	var zones []string
	for _, m := range members {
		if m.Voter && m.State >= Well && m.Zone != "" {
			if healthy[m.Zone]++; healthy[m.Zone] == max(spare, 0)+1 {
				zones = append(zones, m.Zone)
			}
		}
	}
	slices.Sort(zones)
	return zones
}

// plan is some steps, and the members as they are afterwards. It is never modified.
type plan struct {
	members []Member
	steps   []Step
}

// resize applies the rules for the number of voters.
func (p plan) resize(most int) plan {
	lost, ready := p.count(Lost), len(p.standbys())
	unwell, damaged := p.unwell(), p.votersWho(func(m Member) bool { return m.Damaged })
	grows := ready > 0 && p.voters() < most
	switch {
	case p.spare()+damaged < 0:
		// No majority could commit a change now.
	case !p.odd() && damaged > 0 && grows:
		return p.promote() // the quorum stays the same, and the damaged voter needs a majority without it
	case p.spare() < 0 && ready == 0:
		// The majority needs a damaged voter, which keeps its vote until a standby can take it.
	case !p.odd() && lost > 0:
		return p.demote()
	case !p.odd() && unwell == 0 && grows:
		return p.promote()
	case !p.odd():
	case lost > 0 && ready > 0:
		return p.demote().promote()
	case lost > 1:
		return p.demote().demote()
	case unwell == 0 && ready > 1 && p.voters()+2 <= most:
		return p.promote().promote()
	}
	return p
}

// trim takes away the votes that add nothing to the number of nodes that the cluster can lose: that
// of a single lost voter, and the one that makes the number even.
func (p plan) trim() plan {
	if p.odd() && p.unwell() == 1 && p.count(Lost) == 1 && p.spare() >= 0 {
		p = p.demote()
	}
	if p.hasSurplus() && p.crowd(p.crowded().Zone) > 1 {
		p = p.demote()
	}
	return p
}

// hasSurplus reports whether the voters are four, six or more, and all healthy.
func (p plan) hasSurplus() bool { return !p.odd() && p.voters() > 2 && p.allWell() }

// lopsided reports whether moving a vote would spread the votes more evenly.
func (p plan) lopsided() bool {
	p = p.placeable()
	return len(p.standbys()) > 0 && p.crowd(p.crowded().Zone) >= p.crowd(p.lonely().Zone)+2
}

// placeable leaves out the standbys without a zone, to which no vote moves.
func (p plan) placeable() plan {
	return plan{p.where(func(m Member) bool { return m.Voter || m.Zone != "" }), p.steps}
}

func (p plan) promote() plan { return p.with(Step{ID: p.lonely().ID, Votes: true}) }
func (p plan) demote() plan  { return p.with(Step{ID: p.crowded().ID}) }

func (p plan) with(step Step) plan {
	members := slices.Clone(p.members)
	members[slices.IndexFunc(members, func(m Member) bool { return m.ID == step.ID })].Voter = step.Votes
	return plan{members, append(slices.Clone(p.steps), step)}
}

// lonely returns the standby that gets the next vote. There must be one. A zone without voters is
// better than no zone, which may hide a crowded one.
func (p plan) lonely() Member {
	rank := func(m Member) int {
		if m.Zone == "" {
			return 1
		}
		return 2 * p.crowd(m.Zone)
	}
	return slices.MinFunc(p.standbys(), func(a, b Member) int { return cmp.Compare(rank(a), rank(b)) })
}

// crowded returns the voter that loses its vote next: a lost one if there is any, and among those
// one of the zone with the most voters. There must be a voter besides the leader.
func (p plan) crowded() Member {
	from := p.where(func(m Member) bool { return m.Voter && !m.Leads && m.State == Lost })
	if len(from) == 0 {
		from = p.where(func(m Member) bool { return m.Voter && !m.Leads })
	}
	return slices.MaxFunc(from, func(a, b Member) int { return cmp.Compare(p.crowd(a.Zone), p.crowd(b.Zone)) })
}

// crowd returns the number of voters in a zone.
func (p plan) crowd(zone string) int {
	return p.votersWho(func(m Member) bool { return m.Zone == zone && zone != "" })
}

func (p plan) standbys() []Member {
	return p.where(func(m Member) bool { return !m.Voter && m.State >= Well })
}

// count returns the number of voters in a state.
func (p plan) count(s State) int {
	return p.votersWho(func(m Member) bool { return m.State == s })
}

// spare returns how many more voters may fail. It is negative if the healthy ones are no majority.
func (p plan) spare() int { return p.voters() - p.unwell() - (p.voters()/2 + 1) }

func (p plan) voters() int     { return p.votersWho(func(Member) bool { return true }) }
func (p plan) unwell() int     { return p.voters() - p.count(Well) - p.count(Steady) }
func (p plan) odd() bool       { return p.voters()%2 == 1 }
func (p plan) allWell() bool   { return p.unwell() == 0 }
func (p plan) zoneProof() bool { return p.spare() >= 0 && len(Critical(p.members)) == 0 }

func (p plan) hasZones() bool {
	return slices.ContainsFunc(p.members, func(m Member) bool { return m.Zone != "" })
}

func (p plan) votersWho(are func(Member) bool) (n int) {
	for _, m := range p.members {
		if m.Voter && are(m) {
			n++
		}
	}
	return n
}

func (p plan) where(is func(Member) bool) []Member {
	return slices.DeleteFunc(slices.Clone(p.members), func(m Member) bool { return !is(m) })
}
