package leaderhealth

import (
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"
)

const (
	ms    = time.Millisecond
	stall = 2 * time.Second
)

// world is a whole cluster. Node 0 leads.
type world struct {
	nodes []node
	// narrow has the links that carry no entries, in both directions.
	narrow map[[2]int]bool
}

type node struct {
	down bool
	sync time.Duration
}

const forever = time.Hour

func (w world) carries(a, b int) bool {
	return !w.nodes[a].down && !w.nodes[b].down && !w.narrow[[2]int{min(a, b), max(a, b)}]
}

func (w world) quorum() int { return len(w.nodes)/2 + 1 }

// commit is the oracle: how long a write takes under a leader, if another node takes no part.
func (w world) commit(leader, without int) time.Duration {
	var answers []time.Duration
	for i, n := range w.nodes {
		if i != leader && i != without && w.carries(leader, i) {
			answers = append(answers, n.sync)
		}
	}
	if len(answers) < w.quorum()-1 {
		return forever
	}
	slices.Sort(answers)
	return max(w.nodes[leader].sync, answers[w.quorum()-2])
}

// observe returns what a leader knows after it has written for some time.
func (w world) observe(leader int) State {
	c := State{Leader: Leader{ID: fmt.Sprint(leader), Syncs: w.nodes[leader].sync, Hang: w.nodes[leader].sync}, Quorum: w.quorum(), Stall: stall}
	c.Leader.Wait = w.commit(leader, -1)
	if c.Leader.Wait < forever {
		c.Leader.Waits = c.Leader.Wait
	}
	for i, n := range w.nodes {
		if i == leader || n.down {
			continue
		}
		v := Voter{ID: fmt.Sprint(i), LongestSync: n.sync, Syncs: n.sync, Links: map[string]time.Duration{}, CutOff: !w.carries(i, leader)}
		for j := range w.nodes {
			if j != i && w.carries(i, j) {
				v.Links[fmt.Sprint(j)] = 0
			}
		}
		c.Others = append(c.Others, v)
	}
	return c
}

// eachWorld yields all clusters of a size whose nodes have the given states, with every set of
// narrow links.
func eachWorld(size int, states []node, visit func(world)) {
	var links [][2]int
	for b := range size {
		for a := range b {
			links = append(links, [2]int{a, b})
		}
	}
	var fill func(nodes []node)
	fill = func(nodes []node) {
		if len(nodes) < size {
			for i, state := range states {
				// The followers are in the order of the states: all sets of links follow anyway.
				if len(nodes) < 2 || i >= slices.Index(states, nodes[len(nodes)-1]) {
					fill(append(nodes, state))
				}
			}
			return
		}
		for set := 0; set < 1<<len(links) && !nodes[0].down; set++ {
			w := world{nodes, map[[2]int]bool{}}
			for i, link := range links {
				w.narrow[link] = set>>i&1 == 1
			}
			visit(w)
		}
	}
	fill(nil)
}

func eachSmallWorld(visit func(world)) {
	all := []node{{sync: ms}, {sync: 20 * ms}, {sync: 200 * ms}, {sync: 1500 * ms}, {sync: 5 * time.Second}, {down: true}}
	for size := 2; size <= 4; size++ {
		eachWorld(size, all, visit)
	}
	eachWorld(5, []node{all[0], all[3], all[5]}, visit)
}

// bestWithout returns the fastest commit of a majority without a node.
func (w world) bestWithout(old int) time.Duration {
	best := forever
	for i, n := range w.nodes {
		if i != old && !n.down {
			best = min(best, w.commit(i, old))
		}
	}
	return best
}

func TestLeaderGoesOnlyIfAMajorityDoesMuchBetterWithoutIt(t *testing.T) {
	causes := map[Cause]int{}
	eachSmallWorld(func(w world) {
		v, now := Check(w.observe(0)), w.commit(0, -1)
		causes[v.Cause]++
		next := w.bestWithout(0)
		for i := range w.nodes {
			if v.Target == fmt.Sprint(i) {
				next = w.commit(i, 0)
			}
		}
		if v.Cause != None && (next == forever || 4*next > now) {
			t.Fatalf("%+v: %+v changes a commit from %v to %v", w, v, now, next)
		}
	})
	for _, cause := range []Cause{None, DiskHangs, NoCommits, SlowDisk, SlowCommits} {
		if causes[cause] == 0 {
			t.Errorf("no cluster has cause %d", cause)
		}
	}
}

func TestLeaderThatCommitsNothingGoesIfAMajorityCould(t *testing.T) {
	eachSmallWorld(func(w world) {
		if w.commit(0, -1) == forever && w.bestWithout(0) < forever && Check(w.observe(0)).Cause == None {
			t.Fatalf("%+v: the leader stays", w)
		}
	})
}

func TestSlowLeaderGoesIfAMajorityIsFastAndConnected(t *testing.T) {
	eachSmallWorld(func(w world) {
		whole := !slices.Contains(slices.Collect(maps.Values(w.narrow)), true)
		if whole && w.commit(0, -1) > 7*w.bestWithout(0)+25*ms && Check(w.observe(0)).Cause == None {
			t.Fatalf("%+v: the leader stays", w)
		}
	})
}

func TestTransferTargetCutsNobodyOffAndDoesNotHandBack(t *testing.T) {
	eachSmallWorld(func(w world) {
		v := Check(w.observe(0))
		for target := range w.nodes {
			if v.Target != fmt.Sprint(target) {
				continue
			}
			for i, n := range w.nodes {
				if i != 0 && i != target && !n.down && !w.carries(target, i) && v.Cause != Unreachable {
					t.Fatalf("%+v: %+v cuts node %d off", w, v, i)
				}
			}
			if back := Check(w.observe(target)); back.Target == "0" {
				t.Fatalf("%+v: %+v, and then %+v", w, v, back)
			}
		}
	})
}

func TestVerdicts(t *testing.T) {
	both := func(change func(v *Voter)) func(*State) {
		return func(c *State) { change(&c.Others[0]); change(&c.Others[1]) }
	}
	for _, test := range []struct {
		name   string
		leader Leader
		change func(*State)
		want   Verdict
	}{
		{"all is well", Leader{Syncs: ms, Waits: 100 * ms, Wait: time.Second}, nil, Verdict{}},
		{"a stuck only voter", Leader{Stuck: true}, func(c *State) { c.Others, c.Quorum = nil, 1 }, Verdict{Cause: Stuck}},
		{"an only voter whose disk hangs", Leader{Hang: forever}, func(c *State) { c.Others, c.Quorum = nil, 1 }, Verdict{}},
		{"all disks hang", Leader{Hang: 4 * time.Second}, both(func(v *Voter) { v.LongestSync = 3 * time.Second }), Verdict{}},
		{"the distance costs more than the disk", Leader{Syncs: 200 * ms}, both(func(v *Voter) { v.Trip = 300 * ms }), Verdict{}},
		{"only heartbeats pass", Leader{Wait: 3 * time.Second}, both(func(v *Voter) { v.Unheard = true }), Verdict{Cause: NoCommits}},
		{"a slow disk beside voters that are not heard", Leader{Syncs: time.Second}, both(func(v *Voter) { v.Unheard = true }), Verdict{}},
		{"a load that no link carries", Leader{Wait: 10 * time.Second, Waits: 10 * time.Second},
			both(func(v *Voter) { v.Links = map[string]time.Duration{"a": 5 * time.Second, "b": 5 * time.Second} }), Verdict{}},
		{"no majority can call", Leader{}, both(func(v *Voter) { v.CutOff = true }), Verdict{Unreachable, "a"}},
		{"one follower cannot call", Leader{}, func(c *State) { c.Others[0].CutOff = true }, Verdict{}},
		{"slow commits", Leader{Waits: time.Second}, nil, Verdict{SlowCommits, "a"}},
		{"slow commits, as under the last leader", Leader{Waits: time.Second}, func(c *State) { c.Others[1].Delay = CommitMargin }, Verdict{}},
		{"bursts, as the others had a while ago", Leader{Syncs: time.Second}, both(func(v *Voter) { v.EarlierSyncs = time.Second }), Verdict{}},
		{"steadily slow, as the others were a while ago", Leader{Syncs: time.Second, SteadySyncs: time.Second},
			both(func(v *Voter) { v.EarlierSyncs = time.Second }), Verdict{SlowDisk, "a"}},
		{"the fastest voter refuses", Leader{Syncs: time.Second}, func(c *State) { c.Others[0].CannotLead = true }, Verdict{SlowDisk, "b"}},
		{"the transfer target could not call this leader", Leader{Syncs: time.Second},
			both(func(v *Voter) { v.Links = map[string]time.Duration{"a": 0, "b": 0} }), Verdict{}},
	} {
		c := State{Leader: test.leader, Others: []Voter{{ID: "a"}, {ID: "b"}}, Quorum: 2, Stall: stall}
		c.Leader.ID = "leader"
		if test.change != nil {
			test.change(&c)
		}
		if got := Check(c); got != test.want {
			t.Errorf("%s: %+v, want %+v", test.name, got, test.want)
		}
	}
}

func TestDelaysRecurSteadilyOrInBursts(t *testing.T) {
	for _, test := range []struct {
		name         string
		slow, period time.Duration // one slow operation in each period
		between      bool          // fast ones fill the rest
		times        int
		recurs       bool
	}{
		{"steady", 100 * ms, 100 * ms, false, 30, true},
		{"steady, with few writes", 100 * ms, time.Second, false, 4, true},
		{"bursts", time.Second, 4 * time.Second, true, 3, true},
		{"two long delays", 1900 * ms, 2 * time.Second, true, 2, false},
		{"a rare delay", time.Second, 10 * time.Second, true, 20, false},
		{"the tail of a fast disk", 50 * ms, time.Second, true, 60, false},
	} {
		var d Delays
		now := time.Now()
		for range test.times {
			if test.between {
				d.Note(now.Add(test.period-test.slow), ms)
			}
			now = now.Add(test.period)
			d.Note(now, test.slow)
		}
		if got := d.Recurring(now); (got == test.slow) != test.recurs {
			t.Errorf("%s: %v recurs", test.name, got)
		}
		if test.recurs && d.Often(now) != test.slow {
			t.Errorf("%s: the node admits only %v", test.name, d.Often(now))
		}
		if d.Recurring(now.Add(2*lately)) != 0 || d.Often(now.Add(2*Memory)) != 0 {
			t.Errorf("%s: the delays count after their end", test.name)
		}
	}
}

func TestLeaderWhoseBytesArriveAtAMajorityIsMeasuredByRates(t *testing.T) {
	for _, c := range []struct {
		receiving int
		links     time.Duration
		want      Cause
	}{{0, 0, NoCommits}, {1, 0, NoCommits}, {2, 0, SlowLinks}, {4, time.Second, SlowLinks}, {4, 2 * time.Second, None}} {
		all := State{Leader: Leader{ID: "0", Wait: 10 * time.Second}, Quorum: 3, Stall: stall}
		links := map[string]time.Duration{"1": c.links, "2": c.links, "3": c.links, "4": c.links}
		for i := range 4 {
			all.Others = append(all.Others, Voter{ID: fmt.Sprint(i + 1), Links: links, Receiving: i < c.receiving})
		}
		if got := Check(all).Cause; got != c.want || got.RestsOnRates() != (got == SlowLinks) {
			t.Errorf("%+v: got cause %d", c, got)
		}
	}
}
