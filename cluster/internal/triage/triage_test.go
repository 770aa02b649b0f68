package triage

import (
	"runtime/debug"
	"slices"
	"strings"
	"testing"

	"github.com/raftcask/raftcask/cluster/datadir"
)

// state is the condition of a machine in the model.
type state int

const (
	sound    state = iota
	damaged        // it runs, and votes
	unopened       // it cannot open its store, so nobody knows its log
	rollBack
	lastCopy
	emptied // a new node runs under its name
	down
	states
)

// machine has the first writes of one history. A last copy has a write of its own too.
type machine struct {
	state  state
	writes int
	voter  bool
}

// model is a cluster whose nodes do what Decide says, and whose operator does what is advised.
type model struct {
	t        *testing.T
	begin    []machine
	machines []machine
	manual   bool
}

func name(i int) string { return "n0n1n2n3n4n5n6n7n8"[2*i:][:2] }

func (m machine) votes() bool { return m.state == sound || m.state == damaged }

func (w *model) count(has func(machine) bool) (n int) {
	for _, m := range w.machines {
		if has(m) {
			n++
		}
	}
	return n
}

func (w *model) isMajority(has func(machine) bool) bool {
	return 2*w.count(func(m machine) bool { return m.voter && has(m) }) > w.count(func(m machine) bool { return m.voter })
}

// longest returns the most writes among the voters with a property.
func (w *model) longest(has func(machine) bool) (writes int) {
	for _, m := range w.machines {
		if m.voter && has(m) {
			writes = max(writes, m.writes)
		}
	}
	return writes
}

// elect brings all nodes that vote up to date, and returns the leader, or -1. A leader with damage
// hands over to an intact voter.
func (w *model) elect() int {
	if !w.isMajority(machine.votes) {
		return -1
	}
	leader, writes := -1, w.longest(machine.votes)
	for i, m := range w.machines {
		switch {
		case !m.votes():
		case m.writes > writes: // a standby that the voters have left behind
			w.machines[i].state = lastCopy
		default:
			w.machines[i].writes = writes
			if m.voter && (leader < 0 || m.state == sound) {
				leader = i
			}
		}
	}
	return leader
}

func (w *model) caseOf(node, leader int) Case {
	faults := [states]datadir.Fault{damaged: datadir.Damaged, unopened: datadir.Damaged, rollBack: datadir.RolledBack, lastCopy: datadir.LastCopy}
	chosen := w.longest(func(m machine) bool { return m.votes() || m.state == rollBack && leader < 0 })
	c := Case{Members: make([]Member, 0, len(w.machines))}
	for i, m := range w.machines {
		hasLog := m.votes() || m.state == rollBack
		if leader < 0 && hasLog && m.writes > chosen {
			chosen, c.Source = m.writes, name(i)
		}
	}
	for i, m := range w.machines {
		member := Member{
			ID: name(i), Voter: m.voter, Answers: m.state != down && m.state != emptied, Replaced: m.state == emptied,
			Manual: w.manual, Fault: faults[m.state], Stuck: m.state == lastCopy || w.manual && m.state != sound, Votes: m.votes(),
		}
		switch {
		case !member.Answers || m.state == unopened:
		case m.state == lastCopy || m.writes > chosen:
			member.Writes = More
		default:
			member.Writes = Contained
		}
		c.Members = append(c.Members, member)
	}
	if c.Node = c.Members[node]; w.manual {
		c.Obstacle = "it runs with --manual-repair"
	} else if leader >= 0 {
		c.Leader = name(leader)
	}
	return c
}

// advance takes one automatic step. If there is none, it returns the steps of the nodes that wait.
func (w *model) advance() (waits map[int]Step, moved bool) {
	leader := w.elect()
	waits = map[int]Step{}
	for i, m := range w.machines {
		if m.state == emptied && leader >= 0 && w.machines[leader].state == sound { // it is always admitted, or removed by hand
			w.machines[i] = machine{sound, w.machines[leader].writes, m.voter}
			return nil, true
		}
		if m.state == sound || m.state == down || m.state == emptied {
			continue
		}
		c := w.caseOf(i, leader)
		step := Decide(c)
		switch {
		case step.Action == Copy:
			w.copyLog(i, w.machines[c.Source[1]-'0'])
		case step.Action == Heal:
			w.heal(i, leader, step)
		case step.Action == Resume:
			w.resume(i)
		case step.Action == Keep && m.state != lastCopy:
			w.machines[i].state = lastCopy
		default:
			waits[i] = step
			continue
		}
		return nil, true
	}
	return waits, leader >= 0 && w.promote()
}

// promote gives a standby the vote of a voter that takes no part, or makes the number of voters
// odd.
func (w *model) promote() bool {
	spare := slices.IndexFunc(w.machines, func(m machine) bool { return !m.voter && m.state == sound })
	lost := slices.IndexFunc(w.machines, func(m machine) bool { return m.voter && !m.votes() })
	if spare < 0 || lost < 0 && w.count(func(m machine) bool { return m.voter })%2 == 1 {
		return false
	}
	if w.machines[spare].voter = true; lost >= 0 {
		w.machines[lost].voter = false
	}
	return true
}

func (w *model) heal(i, leader int, step Step) {
	m := w.machines[i]
	w.machines[i].state = down
	switch {
	case w.manual || leader < 0 || w.machines[leader].state != sound:
		w.t.Fatalf("%v: %s heals without an intact leader that allows it", w.begin, name(i))
	case m.state == lastCopy || m.writes > w.machines[leader].writes && !step.KeepFiles:
		w.t.Fatalf("%v: %s gives up a write that the leader lacks", w.begin, name(i))
	case !w.isMajority(machine.votes):
		w.t.Fatalf("%v: without %s, the cluster cannot commit", w.begin, name(i))
	}
	w.machines[i] = machine{sound, w.machines[leader].writes, m.voter}
}

func (w *model) copyLog(i int, source machine) {
	m := &w.machines[i]
	if w.manual || m.state != rollBack || m.writes >= source.writes {
		w.t.Fatalf("%v: %s replaces its log, but should not", w.begin, name(i))
	}
	m.writes = source.writes
}

// resume lets all voters that were set back vote. Their floor lets only the longest log win.
func (w *model) resume(i int) {
	may := func(m machine) bool { return m.votes() || m.state == rollBack }
	floor := w.longest(may)
	if w.manual || !w.isMajority(may) || w.count(func(m machine) bool { return m.state != lastCopy && (!may(m) || m.writes > floor) }) > 0 {
		w.t.Fatalf("%v: %s votes again, although a write may be lost, or a person should decide", w.begin, name(i))
	}
	for k, m := range w.machines {
		if m.voter && m.state == rollBack {
			w.machines[k].state = sound
		}
	}
}

// obey does what a step advises, and reports whether the command works.
func (w *model) obey(i int, step Step) bool {
	leader, words := w.elect(), strings.Fields(step.Command)
	switch {
	case step.Action == Keep:
		w.machines[i].state = emptied
	case step.Command == salvage: // a new cluster, from what can be read
		w.machines = []machine{{sound, 1, true}}
	case step.Command == recovering: // it needs a directory that opens, and refuses a majority that votes
		if leader >= 0 && w.machines[leader].state == sound || w.count(func(m machine) bool { return m.state == sound || m.state == rollBack || m.state == lastCopy }) == 0 {
			return false
		}
		w.machines = []machine{{sound, 1, true}}
	case words[2] == "remove":
		w.machines = slices.Delete(w.machines, i, i+1)
		return leader >= 0 && w.isMajority(machine.votes)
	case words[2] == "replace":
		if leader < 0 {
			return false
		}
		old, next := int(words[3][1]-'0'), int(words[4][1]-'0')
		if words[4] == "NEW" {
			next, w.machines = len(w.machines), append(w.machines, machine{sound, 0, false})
		}
		w.machines[next].voter = w.machines[old].voter
		w.machines = slices.Delete(w.machines, old, old+1)
		return w.isMajority(machine.votes)
	}
	return true
}

// run ends when no node with a fault is left. Nodes that are down stay down.
func (w *model) run() {
	for range 30 {
		waits, moved := w.advance()
		if moved {
			continue
		}
		if len(waits) == 0 {
			return
		}
		var works *model
		for i, step := range waits {
			if step.Command == "" || !strings.Contains(step.Advice, step.Command) || step.Reason == "" {
				w.t.Fatalf("%v: in %v, %s waits for ever: %+v", w.begin, w.machines, name(i), step)
			}
			if step.Action == Wait && w.count(func(m machine) bool { return m.state == down }) == 0 {
				w.t.Fatalf("%v: in %v all nodes run, and %s does not ask for a person: %+v", w.begin, w.machines, name(i), step)
			}
			after := &model{w.t, w.begin, slices.Clone(w.machines), w.manual}
			if !after.obey(i, step) {
				w.t.Fatalf("%v: in %v, the command of %s is refused: %+v", w.begin, w.machines, name(i), step)
			}
			works = after
		}
		w = works
	}
	w.t.Fatalf("%v: the advice goes in circles", w.begin)
}

// combine calls try with every multiset of n more machines.
func combine(machines []machine, n, from int, voter bool, try func([]machine)) {
	if n == 0 {
		try(machines)
		return
	}
	for kind := from; kind < 2*int(states); kind++ {
		combine(append(slices.Clip(machines), machine{state(kind / 2), 1 + kind%2, voter}), n-1, kind, voter, try)
	}
}

// TestEveryCombination: no step gives up a write that some member has, and every wait ends by
// itself or names a command that works.
func TestEveryCombination(t *testing.T) {
	sizes := []struct{ voters, standbys int }{{1, 0}, {1, 1}, {1, 2}, {3, 0}, {3, 1}, {5, 0}, {3, 2}, {5, 1}}
	if build, ok := debug.ReadBuildInfo(); ok && slices.Contains(build.Settings, debug.BuildSetting{Key: "-race", Value: "true"}) {
		sizes = sizes[:5] // there is no goroutine, and make test has all sizes
	}
	for _, size := range sizes {
		combine(nil, size.voters, 0, true, func(voters []machine) {
			combine(voters, size.standbys, 0, false, func(machines []machine) {
				for _, manual := range []bool{false, true} {
					(&model{t, machines, slices.Clone(machines), manual}).run()
				}
			})
		})
	}
}

func TestOnlyOneNodeHealsAtATime(t *testing.T) {
	w := &model{machines: []machine{{sound, 1, true}, {sound, 1, true}, {sound, 1, true}, {sound, 1, false}, {damaged, 1, true}}}
	c := w.caseOf(4, 0)
	c.Members[3].Healing = true
	if step := Decide(c); step.Action != Wait || step.Reason != "n3 to be healed first" {
		t.Errorf("%+v", step)
	}
}
