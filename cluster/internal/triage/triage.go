// Package triage decides what happens next to a node whose data directory has a fault. The decision
// is a pure function of what is known about each member:
//
//	step := triage.Decide(triage.Case{Node: self, Members: all, Leader: id})
//
// The leader asks for the node that wants to heal. If no leader answers, the node asks for itself.
// The status, the doctor and the console show the node's last Step.
//
// No step gives up a write that some member has, and every wait ends by itself or has a Command.
// TestEveryCombination shows both.
package triage

import (
	"slices"
	"strings"

	"github.com/raftcask/raftcask/cluster/datadir"
)

// Case is a node with a fault, and its cluster.
type Case struct {
	Node     Member
	Obstacle string // why only a person can repair the node, if that is so
	Late     string // for how long the node's empty volume may still be only late; "" afterwards
	// Members has every member that any node which answers remembers, the node itself too. It is
	// nil if the cluster cannot be asked.
	Members []Member
	Leader  string // the id of the leader, if it has just confirmed that it leads
	Source  string // the id of the member with the chosen log, if no voter has that log

	// A directory that was marked as restored may be older than some members. So it also waits for
	// the members that the operator has named, or else for the addresses in --join. If it knows
	// nobody, it listens briefly for members that look for it.
	Named       []string
	SilentSeeds []string
	Listens     bool
}

// Member is what is known about one member.
type Member struct {
	ID string
	// Voter and Replica follow the configuration of the leader, or that of the chosen log.
	Voter, Replica bool
	Answers        bool
	Replaced       bool          // it does not answer, but another directory runs under its name
	Manual         bool          // it runs with --manual-repair
	Fault          datadir.Fault // "" for a good copy
	Healing        bool          // it has given up its id, or may do so now, and lacks data
	Stuck          bool          // it waits for a person
	// Alone is true if its own log makes it the only voter, and is not the chosen log. If it went
	// on, it would elect itself.
	Alone bool
	// Votes is true if it takes part in elections, and in commits if there is a leader. A node with
	// damage may do so.
	Votes bool
	// Writes compares what it has committed with the leader's log. Without a leader, it compares
	// its whole log with the most advanced one, which is the chosen log.
	Writes Comparison
}

// Comparison says whether a log contains a member's writes.
type Comparison int

// The results of a comparison.
const (
	Unknown Comparison = iota
	Contained
	More // the member has writes that the log lacks
)

// Action is the kind of a step.
type Action int

// The actions.
const (
	Wait   Action = iota // ends by itself when the nodes that it names run
	Ask                  // a person must act
	Keep                 // the node may have the last copy of writes, so it is never healed
	Heal                 // the node gives up its id, and gets the data from the leader
	Resume               // the node was set back, and votes again under its id
	Copy                 // the node was set back, and copies the log of Case.Source
)

// Step is what happens next.
type Step struct {
	Action Action
	Reason string // what the node waits for, or why a person must act
	// Advice tells a person how to end the wait, and Command is the first command in it.
	Advice, Command string
	KeepFiles       bool // for Heal: the old files are not deleted afterwards
}

// The commands that end a wait.
const (
	salvage    = "raftcask cask salvage DIR COPY"
	marking    = "raftcask cask mark-restored DIR --members NAME,..."
	recovering = "raftcask recover DIR..."
)

// LastCopyAdvice says how to get at the writes of a directory that the cluster has left behind.
const LastCopyAdvice = `Keep this directory: stop the node, and run "` + salvage + `". Then "raftcask restore COPY --all --merge" brings missing keys back, ` +
	`and "raftcask recover --backup COPY NEW-DIR" makes a separate cluster that has everything, also etcd's keys. Start this node with another, empty directory`

// Decide returns the next step for c.Node.
func Decide(c Case) Step {
	if c.Node.Fault == datadir.LastCopy || c.Leader != "" && c.Node.Writes == More {
		return Step{Action: Keep, Reason: "it may have the last copy of acknowledged writes", Advice: LastCopyAdvice, Command: salvage}
	}
	if step, stuck := c.outage(); stuck {
		return step
	}
	switch {
	case c.Obstacle != "":
		return c.byHand(Ask, c.Obstacle, "To repair it by hand")
	case c.Late != "":
		return c.byHand(Wait, c.Late+", because its volume may only be late", "If the volume is lost")
	case c.Leader == "":
		return Step{Reason: "a leader"}
	}
	return c.healing()
}

// outage returns the step for a cluster that has no intact copy, or that will elect no leader
// without the votes of nodes that were set back.
func (c *Case) outage() (step Step, stuck bool) {
	switch {
	case c.Members == nil:
		return Step{}, false
	case c.count(silent) == 0 && c.count(opens) == 0:
		return noIntactCopy(), true
	case c.Leader != "" || c.isMajority(votes):
		return Step{}, false
	case c.count(silent) > 0:
		return c.awaitSilent("newer data than the nodes that answer", opens), true
	}
	if unsure := c.names(mayLoseWrites); unsure != "" {
		return recovery("too few voters are sound, and they may lack writes of " + unsure), true
	}
	if !c.isMajority(func(m Member) bool { return m.Votes || resumes(m) || c.copies(m) }) {
		return recovery("too few voters are left for a majority"), true
	}
	if manual := c.names(func(m Member) bool { return m.Manual }); manual != "" {
		return recovery("too few voters are sound, and --manual-repair is set on " + manual), true
	}
	if c.Source != "" {
		return c.copying(), true
	}
	if resumes(c.Node) {
		return c.readmission(), true
	}
	return Step{Reason: "a leader"}, true
}

// copies reports whether a member can copy the chosen log from a node without a vote.
func (c *Case) copies(m Member) bool {
	return c.Source != "" && m.Fault == datadir.RolledBack && m.Voter
}

// copying returns the step while only nodes without a vote have the chosen log.
func (c *Case) copying() Step {
	step := Step{Reason: "a voter to copy the newest data from " + datadir.NameOf(c.Source), Command: recovering, Advice: "If no voter can: " + recovery("").Advice}
	if !c.copies(c.Node) {
		return step
	}
	if wait := c.readmission(); wait.Action != Resume {
		return wait
	}
	step.Action = Copy
	return step
}

// CopyFailed returns the step for a node that could not carry out Copy.
func CopyFailed(source string, err error) Step {
	step := recovery("it cannot copy the newest data from " + datadir.NameOf(source) + ": " + err.Error())
	step.Advice = "It keeps trying. If you cannot remove the cause: " + step.Advice
	return step
}

// readmission returns the step for a node that may vote again, as far as the known members go.
func (c *Case) readmission() Step {
	if c.Listens {
		return Step{Reason: "members that it may not know"}
	}
	for _, name := range c.Named {
		if c.count(func(m Member) bool { return m.Answers && datadir.NameOf(m.ID) == name }) == 0 {
			return awaitUnknown(name, "--members")
		}
	}
	if len(c.SilentSeeds) == 0 {
		return Step{Action: Resume}
	}
	return awaitUnknown(strings.Join(c.SilentSeeds, " and "), "--join")
}

// awaitUnknown returns the wait for nodes that only a flag names.
func awaitUnknown(nodes, flag string) Step {
	return Step{Reason: nodes + " of " + flag + ", which may have newer data than the nodes that answer", Command: marking,
		Advice: "Start " + nodes + ". If " + flag + ` has nodes that are no longer members, stop this node, and name all current members in "` + marking +
			`". If a member is lost: ` + recovery("").Advice}
}

// healing returns the step for a node that asks a leader. The leader must be a good copy, and the
// cluster must commit without the node.
func (c *Case) healing() Step {
	if c.count(func(m Member) bool { return m.ID == c.Leader && good(m) }) == 0 {
		return c.awaitGoodLeader()
	}
	other := func(m Member) bool { return datadir.NameOf(m.ID) != datadir.NameOf(c.Node.ID) }
	if busy := c.names(func(m Member) bool { return other(m) && m.Healing }); busy != "" {
		return Step{Reason: busy + " to be healed first"}
	}
	if c.isMajority(func(m Member) bool { return m.ID != c.Node.ID && m.Votes }) {
		return Step{Action: Heal, KeepFiles: c.Node.Writes == Unknown}
	}
	needed := c.names(func(m Member) bool { return other(m) && (m.Voter && !m.Votes && !m.Stuck || spare(m)) })
	if needed == "" {
		return c.byHand(Ask, "the other voters are no majority", "To repair it by hand")
	}
	return c.byHand(Wait, "a healthy majority, which needs "+strings.ReplaceAll(needed, " and ", " or "), "If that takes too long")
}

func (c *Case) awaitGoodLeader() Step {
	switch i := slices.IndexFunc(c.Members, spare); {
	case c.count(func(m Member) bool { return m.Voter && good(m) }) > 0: // but it may lack the very entry that is damaged
		step := noIntactCopy()
		return Step{Reason: "a leader without damage", Advice: "If no intact voter catches up: " + step.Advice, Command: step.Command}
	case i >= 0:
		replace := "raftcask cluster replace " + datadir.NameOf(c.Leader) + " " + datadir.NameOf(c.Members[i].ID)
		return Step{Action: Ask, Reason: "no voter has an intact copy", Advice: `Run "` + replace + `"`, Command: replace}
	case c.count(good) > 0:
		return recovery("only a read replica has an intact copy")
	case c.count(silent) > 0:
		return c.awaitSilent("an intact copy", good)
	}
	return noIntactCopy()
}

// awaitSilent returns the wait for the members that do not answer, and may have something. Without
// them, a person can recover from a member that is usable.
func (c *Case) awaitSilent(what string, usable func(Member) bool) Step {
	step, nodes := noIntactCopy(), c.names(silent)
	if c.count(usable) > 0 {
		step = recovery("")
	}
	return Step{Reason: nodes + ", which may have " + what, Advice: "Start " + nodes + ". If you cannot: " + step.Advice, Command: step.Command}
}

// byHand returns a step whose advice is to take the node out of a cluster that can commit.
func (c *Case) byHand(action Action, reason, when string) Step {
	name := datadir.NameOf(c.Node.ID)
	others := Case{Members: slices.DeleteFunc(slices.Clone(c.Members), func(m Member) bool { return m.ID == c.Node.ID })}
	if c.Members != nil && !others.isMajority(votes) {
		replace := "raftcask cluster replace " + name + " NEW"
		return Step{Action: action, Reason: reason, Command: replace, Advice: when + `, start a new node with --join, and run "` + replace + `"`}
	}
	remove := "raftcask cluster remove " + c.Node.ID // by its name, a repetition would remove the repaired node
	step := Step{Action: action, Reason: reason, Command: remove, Advice: when + `, run "` + remove + `" through another node`}
	if !c.Node.Replaced {
		step.Advice += ", and start this one with --join and another, empty directory"
	}
	return step
}

func recovery(reason string) Step {
	return Step{Action: Ask, Reason: reason, Command: recovering,
		Advice: `Stop all nodes, and give the directories without damage to "` + recovering + `", which first shows what would be lost`}
}

func noIntactCopy() Step {
	return Step{Action: Ask, Reason: "no node has an intact copy of the latest data", Command: salvage,
		Advice: `Restore a backup; or stop all nodes, run "` + salvage + `" for each, and give the copy with the latest entry to "raftcask recover --backup"`}
}

func votes(m Member) bool  { return m.Votes }
func silent(m Member) bool { return !m.Answers && !m.Replaced }
func good(m Member) bool   { return m.Answers && m.Fault == "" && !m.Healing }
func spare(m Member) bool  { return good(m) && !m.Voter && !m.Replica }

// mayLoseWrites reports whether a readmission may give up writes of a member. The cluster has gone
// on without those of a last copy before, and that node keeps them.
func mayLoseWrites(m Member) bool { return m.Writes != Contained && m.Fault != datadir.LastCopy }

// resumes reports whether a member could vote again under its id.
func resumes(m Member) bool { return m.Fault == datadir.RolledBack && m.Voter && !m.Alone }

// opens reports whether a member's directory is whole, although it may be old.
func opens(m Member) bool {
	return good(m) || m.Fault == datadir.RolledBack || m.Fault == datadir.LastCopy
}

// isMajority reports whether the voters that answer and have a property are a majority.
func (c *Case) isMajority(has func(Member) bool) bool {
	return 2*c.count(func(m Member) bool { return m.Voter && m.Answers && has(m) }) > c.count(func(m Member) bool { return m.Voter })
}

func (c *Case) count(has func(Member) bool) (n int) {
	for _, m := range c.Members {
		if has(m) {
			n++
		}
	}
	return n
}

// names lists the members that have a property, in words.
func (c *Case) names(has func(Member) bool) string {
	var names []string
	for _, m := range c.Members {
		if has(m) {
			names = append(names, datadir.NameOf(m.ID))
		}
	}
	slices.Sort(names)
	return strings.Join(slices.Compact(names), " and ")
}
