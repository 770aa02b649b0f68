package main

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
)

// totals adds up runs.
type totals struct {
	runs, failures, operations int
	time                       time.Duration
	costs                      []time.Duration // of a processor, for each run
	faults, commands, rare     map[string]int
	checked, excused, objected map[string]int // by checker
}

func newTotals() *totals {
	return &totals{
		faults: map[string]int{}, commands: map[string]int{}, rare: map[string]int{},
		checked: map[string]int{}, excused: map[string]int{}, objected: map[string]int{},
	}
}

func (t *totals) add(o outcome) {
	t.runs, t.time, t.operations = t.runs+1, t.time+o.Time, t.operations+o.Operations
	t.costs = append(t.costs, o.cost)
	for to, from := range map[*map[string]int]map[string]int{
		&t.faults: o.Faults, &t.commands: o.Commands, &t.rare: o.Rare, &t.checked: o.Checked, &t.excused: o.Excused,
	} {
		for name, n := range from {
			(*to)[name] += n
		}
	}
	for _, v := range o.Violations {
		t.objected[v.Checker]++
		t.checked[v.Checker] += 0 // a panic has no checker in the run
	}
	if len(o.Violations) > 0 {
		t.failures++
	}
}

func (t *totals) table() string {
	var b strings.Builder
	for _, part := range []struct {
		title  string
		counts map[string]int
	}{{"faults", t.faults}, {"the operator", t.commands}, {"rare states", t.rare}} {
		if len(part.counts) > 0 {
			fmt.Fprintln(&b, part.title)
		}
		for _, name := range slices.Sorted(maps.Keys(part.counts)) {
			fmt.Fprintf(&b, "%8d %s\n", part.counts[name], name)
		}
	}
	fmt.Fprintln(&b, " checked  excused objected")
	for _, name := range slices.Sorted(maps.Keys(t.checked)) {
		fmt.Fprintf(&b, "%8d %8d %8d %s\n", t.checked[name], t.excused[name], t.objected[name], name)
	}
	if costs := slices.Sorted(slices.Values(t.costs)); len(costs) > 0 {
		fmt.Fprintf(&b, "half of the runs took a processor for %.1f s at most, and nine in ten for %.1f s\n", costs[len(costs)/2].Seconds(), costs[len(costs)*9/10].Seconds())
	}
	return b.String()
}

func (t *totals) summary() string {
	faults := 0
	for _, n := range t.faults {
		faults += n
	}
	return fmt.Sprintf("%d runs, %.2f hours of cluster time, %d faults, %d failures", t.runs, t.time.Hours(), faults, t.failures)
}

// A search must prove something. Short ones may miss a program or a fault by chance.
const (
	// enoughTime is the cluster time in which every rare state must have been reached, and every
	// command of the operator must have succeeded.
	enoughTime = 12 * time.Hour
	// In checkersTime of cluster time, each checker must have checked leastChecked cases.
	checkersTime, leastChecked = 6 * time.Hour, 10
	// One of seldomCheckers must have checked a case for each seldomTime instead.
	seldomTime = 12 * time.Hour
	// A checker that has excused manyExcused cases must have checked more, however short the search
	// is.
	manyExcused = 100
)

// seldomCheckers get about one case in a run, and only in some runs. In checkersTime, they would
// often have too few by chance.
var seldomCheckers = []string{
	"SDK fails over", "calm elects nobody", "follower keeps up", "new cluster", "outlives a zone", "overload slows nobody else",
	"preferred zone leads", "promise kept", "slow disks elect", "slow leader hands over", "stops in time", "unknown is final",
	"votes spread", "writes go on", "another history", "longest log wins", "declared restore", "lock leaves no keys",
	"numbers rise", "lock beside an unwell follower", "settings",
}

// demanded returns how many cases a checker must have checked by now.
func (t *totals) demanded(checker string) int {
	switch {
	case slices.Contains(seldomCheckers, checker):
		return int(t.time / seldomTime)
	case t.time >= checkersTime:
		return leastChecked
	}
	return 0
}

func (t *totals) verdict() error {
	var never, idle []string
	for _, counts := range []map[string]int{t.rare, t.commands} {
		never = append(never, slices.DeleteFunc(slices.Sorted(maps.Keys(counts)), func(name string) bool { return counts[name] > 0 })...)
	}
	for _, name := range slices.Sorted(maps.Keys(t.checked)) {
		if checked, excused := t.checked[name], t.excused[name]; checked < t.demanded(name) || excused >= manyExcused && excused > checked {
			idle = append(idle, name)
		}
	}
	switch {
	case t.failures > 0:
		return fmt.Errorf("%d runs have failed", t.failures)
	case t.time == 0:
		return errors.New("no run has ended")
	case len(idle) > 0:
		return fmt.Errorf("the simulation proves too little, because these checkers have checked too few cases: %s", strings.Join(idle, "; "))
	case t.time >= enoughTime && len(never) > 0:
		return fmt.Errorf("the simulation proves too little, because it has never reached: %s", strings.Join(never, "; "))
	}
	return nil
}
