package cluster

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/hashicorp/raft"

	"github.com/raftcask/raftcask/bitcask/engine"
	"github.com/raftcask/raftcask/cluster/datadir"
)

// Health says how many nodes the cluster can lose now. Everything that deals with failures uses it:
// the status, the probes, and the leader before it changes the membership.
//
// A voter counts only if it could take part in the next write: it answers, it has the log, and its
// disk is reliable. An answer alone is not enough: a voter that lacks entries cannot store new ones
// yet. A voter with damage that still stores entries counts for Writes, but not for CanLose.
type Health struct {
	Leader string `json:"leader"`
	// Voters is the number of voters, and Quorum how many of them a write needs.
	Voters int `json:"voters"`
	Quorum int `json:"quorum"`
	// Writes is false if fewer voters than Quorum could take part in a write.
	Writes bool `json:"writes"`
	// CanLose is how many more nodes can fail, whichever they are, while writes continue.
	CanLose int          `json:"can_lose"`
	Nodes   []NodeHealth `json:"nodes"` // the members, sorted by id
}

// NodeHealth is the state of one member.
type NodeHealth struct {
	ID     string `json:"id"`
	RaftID string `json:"raft_id"`
	Voter  bool   `json:"voter"`
	// Behind is how many entries the leader had applied and the member had not; 0 if the member
	// does not answer.
	Behind uint64 `json:"behind"`
	// Problem is why the node could not take part in a write, for example "does not answer"; "" if
	// it could.
	Problem string `json:"problem,omitempty"`
	// Awaited reports that the member is about to get a vote, and that the cluster can lose no node
	// before that.
	Awaited bool `json:"awaited,omitempty"`
	// MayStop reports that the node runs, and that writes would continue without it.
	MayStop bool `json:"may_stop"`
}

// Health asks the leader, which asks all members. So the answer describes a moment after the call
// began. The call takes up to controlTimeout if a member does not answer. Without a leader, Health
// returns an error.
func (n *Node) Health(ctx context.Context) (Health, error) {
	id, _, _, ok := n.group.Leader()
	if !ok {
		return Health{}, ErrNoLeader
	}
	a, err := ask(ctx, n.sendWithin(2*controlTimeout), id, healthRequest{})
	switch {
	case err != nil:
		return Health{}, fmt.Errorf("%w: %s: %w", ErrNoLeader, datadir.NameOf(id), err)
	case a.Health == nil:
		return Health{}, fmt.Errorf("%w: %s is not the leader any more", ErrNoLeader, datadir.NameOf(id))
	}
	return *a.Health, nil
}

// health does the leader's part of Health. It returns nil if this node does not lead.
func (m *membership) health(ctx context.Context) *Health {
	s := m.group.instance()
	if s == nil {
		return nil
	}
	term, ok := s.leading()
	if !ok {
		return nil
	}
	c := s.examine(ctx)
	// A new vote does not count until it is committed, because it is lost if the leader dies before
	// that.
	promoting := m.promoting.Load()
	c.servers = slices.Clone(c.servers) // raft uses the original
	for i := range c.servers {
		if string(c.servers[i].ID) == promoting {
			c.servers[i].Suffrage = raft.Nonvoter
		}
	}
	if now, _ := s.leading(); now != term { // the change may have failed because of that
		return nil
	}
	for _, a := range c.answers {
		if a.Term > term { // this node was paused, and the others have elected a new leader
			return nil
		}
	}
	h, awaited := c.health(), m.awaited(c)
	for i := range h.Nodes {
		h.Nodes[i].Awaited = slices.Contains(awaited, h.Nodes[i].RaftID)
	}
	return &h
}

// awaited returns the standbys that are about to become the second or the third voter.
func (m *membership) awaited(c *memberStates) (standbys []string) {
	voters := c.voters("")
	for _, server := range c.servers {
		id := string(server.ID)
		a, answers := c.answers[id]
		if server.Suffrage != raft.Voter && answers && a.Impaired == "" && !m.group.neverVotes(id) {
			standbys = append(standbys, id)
		}
	}
	allWell := c.tolerance(voters) == len(voters)-quorumOf(len(voters))
	if len(voters) > 2 || m.group.maxVoters() < 3 || len(voters)+len(standbys) < 3 || !allWell {
		return nil
	}
	return standbys
}

// String says how many nodes the cluster can lose, and which one may be stopped next.
func (h *Health) String() string {
	var may, problems []string
	for _, m := range h.Nodes {
		if m.MayStop {
			may = append(may, m.ID)
		}
		if m.Voter && m.Problem != "" {
			problems = append(problems, m.ID+" "+m.Problem)
		}
	}
	var text string
	switch {
	case !h.Writes:
		text = fmt.Sprintf("the cluster takes no writes: %d of %d voters are needed", h.Quorum, h.Voters)
	case h.CanLose == 0:
		text = "the cluster can lose no node now"
	case h.CanLose == 1:
		text = "the cluster can lose 1 node now"
	default:
		text = fmt.Sprintf("the cluster can lose %d nodes now", h.CanLose)
	}
	if len(problems) > 0 {
		text += " (" + strings.Join(problems, "; ") + ")"
	}
	if len(may) == 0 {
		return text + "; stop none"
	}
	return text + "; you may stop " + strings.Join(may, " or ")
}

// memberStates is the configuration, and the state of its members when this node asked them.
type memberStates struct {
	self    string
	servers []raft.Server
	applied uint64                 // the last entry that this node had applied before it asked the others
	answers map[string]stateAnswer // of the nodes that answered, including this one
	lacks   map[string]int64       // for each of these nodes, the bytes of log that it has not applied
}

// examine asks all members for their state.
func (s *raftInstance) examine(ctx context.Context) *memberStates {
	c := &memberStates{
		self: s.group.nodeID, servers: s.servers(),
		applied: s.raft.AppliedIndex(), answers: map[string]stateAnswer{}, lacks: map[string]int64{},
	}
	var ids []string
	for _, server := range c.servers {
		ids = append(ids, string(server.ID))
	}
	for r := range askAll(ctx, s.group.send, ids, stateRequest{}) {
		if r.err == nil {
			c.answers[r.id] = r.answer
			c.lacks[r.id] = s.group.store.LogBytes(r.answer.LastIndex+entriesOnTheirWay+1, c.applied)
		}
	}
	return c
}

// voters returns the ids of all voters except the given one. If the argument is empty, it returns
// all of them.
func (c *memberStates) voters(without string) []string {
	var ids []string
	for _, server := range c.servers {
		if id := string(server.ID); server.Suffrage == raft.Voter && id != without {
			ids = append(ids, id)
		}
	}
	return ids
}

// tolerance returns how many nodes a cluster with these voters could lose while writes continue. If
// the result is negative, there could be no writes even now.
func (c *memberStates) tolerance(voters []string) int {
	fit := 0
	for _, id := range voters {
		if c.unfit(id) == "" {
			fit++
		}
	}
	return fit - quorumOf(len(voters))
}

func quorumOf(voters int) int { return voters/2 + 1 }

// unfit returns why the cluster cannot rely on a node now, or "".
func (c *memberStates) unfit(id string) string { return c.problem(id, readyLag) }

// stores reports whether a node would store and acknowledge the next entry. A node with damage
// does, although it is no good copy.
func (c *memberStates) stores(id string) bool {
	a := c.answers[id]
	damaged := a.Disk.Troubled() && a.Disk.Fault == datadir.Damaged && a.Disk.Stage != StageCopying
	return c.unfit(id) == "" || (damaged && !a.Quarantined && a.Fullness == engine.HasRoom && !c.lags(id, readyLag))
}

// commits reports whether a cluster with these voters could commit now.
func (c *memberStates) commits(voters []string) bool {
	storing := slices.DeleteFunc(slices.Clone(voters), func(id string) bool { return !c.stores(id) })
	return len(storing) >= quorumOf(len(voters))
}

func (c *memberStates) lags(id string, lag uint64) bool {
	return c.answers[id].LastIndex+lag < c.applied || c.lacks[id] > readyLagBytes
}

// problem returns why a node could not take part in a write, or "". A node is too far behind if it
// lacks more than readyLagBytes, or more entries than the second argument allows.
func (c *memberStates) problem(id string, lag uint64) string {
	a, answers := c.answers[id]
	switch {
	case !answers:
		return "does not answer"
	case a.Impaired != "":
		return "is impaired: " + a.Impaired
	case a.Removed:
		return "was removed"
	case c.lags(id, lag):
		return fmt.Sprintf("has applied entry %d of %d", a.LastIndex, c.applied)
	}
	return ""
}

func (c *memberStates) health() Health {
	voters := c.voters("")
	tolerance := c.tolerance(voters)
	h := Health{
		Leader: datadir.NameOf(c.self), Voters: len(voters), Quorum: quorumOf(len(voters)),
		Writes: c.commits(voters), CanLose: max(tolerance, 0),
	}
	for _, server := range c.servers {
		id := string(server.ID)
		m := NodeHealth{ID: datadir.NameOf(id), RaftID: id, Voter: server.Suffrage == raft.Voter, Problem: c.unfit(id)}
		if a, answers := c.answers[id]; answers && a.LastIndex < c.applied {
			m.Behind = c.applied - a.LastIndex
		}
		needed := m.Voter && m.Problem == ""
		_, runs := c.answers[id]
		m.MayStop = runs && (tolerance > 0 || (tolerance == 0 && !needed))
		h.Nodes = append(h.Nodes, m)
	}
	slices.SortFunc(h.Nodes, func(a, b NodeHealth) int { return strings.Compare(a.ID, b.ID) })
	return h
}

// checkRemoval refuses a removal after which the cluster could not commit.
func (c *memberStates) checkRemoval(id string) error {
	server, isMember := findServer(c.servers, id)
	if !isMember {
		return fmt.Errorf("%w: %s", errNotMember, datadir.NameOf(id))
	}
	if server.Suffrage != raft.Voter {
		return nil
	}
	voters := c.voters(id)
	if len(voters) == 0 {
		return fmt.Errorf("%w: %s is the last voter: without it there is no cluster; add a node first, or stop %s if the cluster is to end", ErrNotApplied, datadir.NameOf(id), datadir.NameOf(id))
	}
	if c.commits(voters) && (c.unfit(id) != "" || c.tolerance(voters) >= 0) { // a good copy never makes way for damaged ones
		return nil
	}
	var unfit []string
	for _, v := range voters {
		if why := c.unfit(v); why != "" {
			unfit = append(unfit, datadir.NameOf(v)+" "+why)
		}
	}
	return fmt.Errorf("%w: without %s only %d of the %d voters could take writes (%s); bring back or replace the others first",
		ErrNotApplied, datadir.NameOf(id), len(voters)-len(unfit), len(voters), strings.Join(unfit, "; "))
}

// checkSuccessor refuses a node that could not lead immediately.
func (c *memberStates) checkSuccessor(id string, lag, applied uint64) error {
	a, answers := c.answers[id]
	server, _ := findServer(c.servers, id)
	switch {
	case server.Suffrage != raft.Voter:
		return fmt.Errorf("%w: %s has no vote, so it cannot lead", ErrNotApplied, datadir.NameOf(id))
	case !answers:
		return fmt.Errorf("%w: %s does not answer: choose another node, or bring it back first", ErrNotApplied, datadir.NameOf(id))
	case a.LastIndex+lag < applied:
		return fmt.Errorf("%w: %s is not caught up: it has applied entry %d of %d; wait, or choose another node", ErrNotApplied, datadir.NameOf(id), a.LastIndex, applied)
	}
	return nil
}

// successor returns the voter, other than this node, that is best suited to lead.
func (c *memberStates) successor(lag uint64) (string, error) {
	best := ""
	for _, id := range c.voters(c.self) {
		if c.checkSuccessor(id, lag, c.applied) != nil {
			continue
		}
		if a, b := c.answers[id], c.answers[best]; best == "" || b.Sorting || !a.Sorting && a.LastIndex > b.LastIndex {
			best = id
		}
	}
	if best == "" {
		return "", fmt.Errorf("%w: no other voter answers and is caught up, so nobody can take over from %s; look at the status", ErrNotApplied, datadir.NameOf(c.self))
	}
	return best, nil
}
