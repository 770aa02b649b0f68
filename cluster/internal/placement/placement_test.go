package placement

import (
	"fmt"
	"iter"
	"slices"
	"strings"
	"testing"
)

// parse reads members from words such as "a", "B" and "c!". The letter is the zone, and "-" is
// none. A capital letter, or "+" for no zone, is a standby. "!" is lost, "?" unwell, "#" damaged,
// and "*" not steady yet. The first member leads.
func parse(text string) (members []Member) {
	states := map[string]State{"": Steady, "*": Well, "#": Unwell, "?": Unwell, "!": Lost}
	for i, word := range strings.Fields(text) {
		first := word[:1]
		members = append(members, Member{
			ID: fmt.Sprint(i), Zone: strings.Trim(strings.ToLower(first), "-+"),
			Voter: first == strings.ToLower(first) && first != "+", Leads: i == 0, State: states[word[1:]], Damaged: word[1:] == "#",
		})
	}
	return members
}

func take(members []Member, steps ...Step) []Member {
	members = slices.Clone(members)
	for _, step := range steps {
		members[slices.IndexFunc(members, func(m Member) bool { return m.ID == step.ID })].Voter = step.Votes
	}
	return members
}

// rebalance takes steps until there are none.
func rebalance(t *testing.T, members []Member, most int) []Member {
	t.Helper()
	for range 10 {
		steps := Next(members, most)
		if steps == nil {
			return members
		}
		members = take(members, steps...)
	}
	t.Fatalf("the votes never come to rest: %v", members)
	return nil
}

// votingZones returns the zones of the voters, sorted.
func votingZones(members []Member) string {
	var zones []string
	for _, m := range members {
		if m.Voter {
			zones = append(zones, (m.Zone + "-")[:1])
		}
	}
	slices.Sort(zones)
	return strings.Join(zones, "")
}

// spare returns how many more voters may fail after those that are gone have.
func spare(members []Member, gone func(Member) bool) int {
	voters, left := 0, 0
	for _, m := range members {
		if m.Voter {
			voters++
		}
		if m.Voter && m.State >= Well && !gone(m) {
			left++
		}
	}
	return left - (voters/2 + 1)
}

func nobody(Member) bool { return false }

func survivesEveryZone(members []Member) bool {
	return !slices.ContainsFunc([]string{"a", "b", "c", "d"}, func(zone string) bool {
		return spare(members, func(m Member) bool { return m.Zone == zone }) < 0
	})
}

// choices yields every multiset of at most n words.
func choices(words []string, n int) iter.Seq[string] {
	return func(yield func(string) bool) {
		if !yield("") || n == 0 {
			return
		}
		for i, word := range words {
			for rest := range choices(words[i:], n-1) {
				if !yield(word + " " + rest) {
					return
				}
			}
		}
	}
}

// everyCluster yields clusters of up to seven voters and three standbys. With zones, up to two
// voters are unwell or lost; without, any number is.
func everyCluster(yield func(string) bool) {
	for _, kind := range []struct {
		leader, well, ill, standbys string
		mostIll                     int
	}{
		{"-", "-", "-! -?", "+", 6},
		{"a", "a b c d -", "a! b! c! -! a? b?", "A B C +", 2},
	} {
		for ill := range choices(strings.Fields(kind.ill), kind.mostIll) {
			for well := range choices(strings.Fields(kind.well), 6-len(strings.Fields(ill))) {
				for standbys := range choices(strings.Fields(kind.standbys), 3) {
					if !yield(kind.leader + " " + well + ill + standbys) {
						return
					}
				}
			}
		}
	}
}

// TestNoStepOfItsOwnCostsTheClusterAnything: a crash can come after any single step, so after each
// one the cluster must survive at least as many failures as before. Writes must go on even if all
// new voters die at once, and no zone may become vital, but for the package's two moments of risk.
func TestNoStepOfItsOwnCostsTheClusterAnything(t *testing.T) {
	for text := range everyCluster {
		start := parse(text)
		for _, most := range []int{3, 7} {
			steps := Next(start, most)
			fail := func(what string) { t.Fatalf("%q with at most %d voters, steps %v: %s", text, most, steps, what) }
			now, was := start, len(votingZones(start))
			for i, step := range steps {
				before := now
				now = take(now, step)
				halfAPair := i == 0 && len(steps) == 2 && step.Votes && steps[1].Votes
				switch {
				case slices.Equal(now, before) || !now[0].Voter:
					fail("a step changes nothing, or takes the leader's vote")
				case spare(now, nobody) < spare(before, nobody):
					fail("it can lose fewer nodes")
				case survivesEveryZone(start) && !survivesEveryZone(now) && !halfAPair:
					fail("it needs a zone that it did not need")
				}
			}
			isNew := func(m Member) bool { return slices.Contains(steps, Step{m.ID, true}) }
			switch is := len(votingZones(now)); {
			case steps == nil:
			case spare(start, nobody) < 0:
				fail("no majority could commit that")
			case is%2 == 0 || is > max(was, most):
				fail("the number of voters is wrong")
			case was > 1 && spare(now, isNew) < 0:
				fail("writes depend on new voters")
			}
		}
	}
}

// TestVotesEndUpAsWellPlacedAsTheyCanBe compares the end with every other choice of as many voters.
func TestVotesEndUpAsWellPlacedAsTheyCanBe(t *testing.T) {
	for text := range everyCluster {
		hasZones := text[0] != '-'
		if strings.Contains(text, "?") {
			continue // the cluster waits for an unwell voter
		}
		end := rebalance(t, parse(text), 5)
		if slices.ContainsFunc(end, func(m Member) bool { return m.Voter && m.State < Well }) {
			continue
		}
		voters, room, perZone := len(votingZones(end)), 0, map[string]int{}
		healthy := slices.DeleteFunc(slices.Clone(end), func(m Member) bool {
			return m.State < Well || hasZones && m.Zone == "" && !m.Voter // no vote moves to an unknown zone
		})
		for _, m := range healthy {
			if perZone[m.Zone]++; m.Zone == "" || perZone[m.Zone] <= (voters-1)/2 {
				room++
			}
		}
		if voters > 2 && room >= voters && !survivesEveryZone(end) {
			t.Fatalf("%q ends with %s, although other voters would survive every zone", text, votingZones(end))
		}
		if !hasZones && voters < 5 && len(healthy) >= voters+1+voters%2 {
			t.Fatalf("%q ends with %d voters, although it could survive more", text, voters)
		}
	}
}

func TestWhoVotesInTheEnd(t *testing.T) {
	for _, c := range []struct {
		name, members string
		most          int
		want          string
	}{
		{"a vote moves to a new zone", "a a b C", 3, "abc"},
		{"two votes move", "a a a B C", 5, "abc"},
		{"the cluster grows evenly", "a a b B C C", 5, "aabbc"},
		{"a pair would make a majority", "a b c A A", 5, "abc"},
		{"the first pair spreads", "a A A B C", 3, "abc"},
		{"the lost voter's zone keeps its vote", "a b c! A B C", 3, "abc"},
		{"any standby is better than a lost voter", "a b c! A", 3, "aab"},
		{"a known zone is better than none", "a b c! + C", 3, "abc"},
		{"three voters survive what four do not", "a a b b! c", 5, "abc"},
		{"a move was interrupted", "a a b c", 3, "abc"},
		{"an even number makes room for a move", "a a b b C", 3, "abc"},
		{"it does so before it grows", "a a a b C", 5, "abc"},
		{"two zones keep each write in both", "a a b b", 5, "aabb"},
		{"one zone is like none", "a a a A A", 5, "aaaaa"},
		{"five voters are not given up for a zone", "a a a b c", 5, "aaabc"},
		{"no vote moves while a voter is new", "a a b* C C", 5, "aab"},
		{"no vote moves while a voter is unwell", "a a b? C", 5, "aab"},
		{"no vote moves to an unwell standby", "a a b C?", 5, "aab"},
		{"no vote moves to an unknown zone", "a a b +", 5, "aab"},
		{"nor does an unknown zone keep it from moving", "a a a b c B +", 5, "aabbc"},
		{"without zones, new voters delay nothing", "-* -* -* + +", 5, "-----"},
		{"a damaged voter gets a healthy majority", "- -# +", 5, "---"},
		{"it does so in any zone", "-# -# A", 5, "--a"},
	} {
		if got := votingZones(rebalance(t, parse(c.members), c.most)); got != c.want {
			t.Errorf("%s: %q ends with the voters %s, want %s", c.name, c.members, got, c.want)
		}
	}
}

func TestFoundersGiveNoZoneAMajority(t *testing.T) {
	for founders, want := range map[string]string{
		"a": "a", "a b": "ab", "a a a": "aaa", "a a a b b": "aaabb", "a a a b -": "-aaab", "- - - -": "----",
		"a a b b c c": "aabbcc", "a a b c": "abc", "a a a b c": "abc", "a a a a b b c": "aabbc",
	} {
		members := parse(founders)
		members[0].Leads = false
		if got := votingZones(take(members, Found(members)...)); got != want {
			t.Errorf("of the founders %q, %s vote, want %s", founders, got, want)
		}
	}
}

func TestCriticalZones(t *testing.T) {
	for members, want := range map[string]string{
		"a b c": "", "a a b C": "a", "b a c?": "ab", "a a b b": "ab", "a": "a", "- - a": "", "a a b b c!": "ab", "a a b? b c": "a",
	} {
		if got := strings.Join(Critical(parse(members)), ""); got != want {
			t.Errorf("%q needs the zones %q, want %q", members, got, want)
		}
	}
}
