package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"github.com/raftcask/raftcask/cluster/datadir"
	"github.com/raftcask/raftcask/cluster/internal/gossip"
	"github.com/raftcask/raftcask/cluster/internal/placement"
	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/sys/wait"
)

// changeTimeout is how long raft may take to accept a change of the configuration. Committing the
// change may take as long again.
const changeTimeout = 2 * time.Second

// membership is the leader's part in who is a member: it adds nodes and arranges their votes (this
// file), carries out an operator's requests (member_admin.go), and counts how many nodes the
// cluster can lose (status_health.go). While this node does not lead, it only times who is absent.
type membership struct {
	self   string // node id
	cfg    Config
	group  *Group
	levels *levels
	log    *slog.Logger

	changing   wait.Mutex           // held while the membership changes, also during network calls
	conditions map[string]condition // states of the members; guarded by changing
	looked     time.Time            // when reconcile has last brought them up to date; guarded by changing
	problems   map[string]string    // the last logged problem of each node that should be a member; guarded by changing
	promoting  atomic.Value         // id of the standby that is getting a vote, "" if there is none
	succession

	mu       sync.Mutex
	freed    map[string]time.Time // names of the nodes that this leader has removed, and when
	attempts map[string]attempt   // the hand-overs to the preferred zone, by the id of the voter
}

func newMembership(g *Group, l *levels) *membership {
	return &membership{
		self: g.nodeID, cfg: g.cfg, group: g, levels: l, log: g.cfg.Logger,
		conditions: map[string]condition{}, problems: map[string]string{}, freed: map[string]time.Time{},
		attempts:   map[string]attempt{},
		succession: succession{claims: map[string]time.Time{}},
	}
}

// reconcile adds new nodes as standbys, and arranges who votes, if this node leads.
func (m *membership) reconcile(ctx context.Context) {
	s := m.group.instance()
	if s == nil {
		return
	}
	m.changing.Lock()
	defer m.changing.Unlock()
	defer func() { m.looked = time.Now() }()
	if _, ok := s.leading(); !ok {
		m.timeAbsences(ctx, s.servers())
		return
	}
	note := func(member string, err error) {
		if err != nil && ctx.Err() == nil && m.problems[member] != err.Error() {
			m.problems[member] = err.Error()
			m.log.Info("the leader cannot yet add, remove or change the vote of this member; it keeps trying", "member", member, "error", err)
		}
	}
	alive := m.group.addrs.Alive()
	maps.DeleteFunc(m.problems, func(id string, _ string) bool {
		return id != m.self && !slices.ContainsFunc(alive, func(node gossip.Member) bool { return node.ID == id })
	})
	maps.DeleteFunc(m.claims, func(id string, _ time.Time) bool {
		return !slices.ContainsFunc(alive, func(node gossip.Member) bool { return node.ID == id })
	})
	for _, node := range alive {
		if node.Removed {
			continue
		}
		servers := s.servers() // read again for each node: the previous one may have joined under the same name
		if _, isMember := findServer(servers, node.ID); !isMember {
			note(node.ID, m.welcome(ctx, s, servers, node))
		} else if node.ClusterID == "" {
			note(node.ID, m.checkAmnesia(ctx, node))
		}
	}
	note(m.self, m.dropNamesake(ctx, s))
	note(m.self, m.arrangeVotes(ctx, s))
	note(m.self, m.followPreference(ctx, s))
}

// welcome adds a new node as a standby, because a voter without the data would weaken the quorum.
func (m *membership) welcome(ctx context.Context, s *raftInstance, servers []raft.Server, node gossip.Member) error {
	a, err := ask(ctx, m.group.send, node.ID, stateRequest{})
	if err != nil || a.Removed {
		return err // if there is no error, the node was removed, and gossip does not say so yet
	}
	if a.ClusterID == m.group.clusterID() {
		removed := a.Joined
		if !removed {
			removed, err = s.wasMember(node.ID)
		}
		if err != nil {
			return err
		}
		if removed {
			return m.tellRemoved(ctx, s, node.ID, a.Applied)
		}
	}
	if m.cfg.Alone {
		return m.refuseNewcomer(ctx, node)
	}
	var healing *datadir.Healing
	if other, taken := serverNamed(servers, datadir.NameOf(node.ID)); taken {
		var waits *DiskState
		healing, waits = m.succeeds(ctx, node, &a, string(other.ID))
		if healing == nil {
			return m.refuseName(ctx, node, string(other.ID), waits)
		}
	}
	m.levels.adding.Store(true)
	defer m.levels.adding.Store(false)
	if reason := m.levels.refusal(a.MaxLevel); reason != "" {
		return m.refuse(ctx, node, reason)
	}
	if a.MaxLevel == keyspace.FloorLevel {
		status, err := ask(ctx, m.group.send, node.ID, statusRequest{})
		if err != nil {
			return err
		}
		if status.isBeforeLastRelease() {
			return m.refuse(ctx, node, tooOld)
		}
	}
	level := m.group.identity.Get().Format
	joins, err := ask(ctx, m.group.send, node.ID, welcomeRequest{ClusterID: m.group.clusterID(), Level: level, Healing: healing})
	if err != nil {
		return err
	}
	if !joins.OK {
		return fmt.Errorf("it does not want to join: %s", joins.Reason)
	}
	if m.granted == datadir.NameOf(node.ID) {
		m.granted = "" // from now on the node itself says that it heals
	}
	m.log.Info("adding a node: it joins as a standby, and gets the data", "member", node.ID, "peer_addr", node.PeerAddr)
	return s.change(ctx, func() raft.IndexFuture {
		return s.raft.AddNonvoter(raft.ServerID(node.ID), raft.ServerAddress(node.ID), 0, changeTimeout)
	})
}

// refuseName tells a node that a member has its name. If the node will take that member's place by
// itself, disk describes the wait.
func (m *membership) refuseName(ctx context.Context, node gossip.Member, member string, disk *DiskState) error {
	name := datadir.NameOf(node.ID)
	taken := fmt.Sprintf("cluster %s has a member %s already, with a data directory of its own", m.group.clusterID(), name)
	if disk == nil {
		return m.refuse(ctx, node, fmt.Sprintf("%s; if that one is lost for good, run \"raftcask cluster remove %s\", and this node takes its place; "+
			"otherwise start this node with another id", taken, member))
	}
	disk.Detail = taken + ", which does not answer"
	_, err := ask(ctx, m.group.send, node.ID, refuseRequest{Reason: disk.String(), Disk: disk})
	return errors.Join(errors.New(disk.String()), err)
}

// wasMember reports whether a committed configuration in the log contains a node. The node itself
// may not know: it may have been removed before it had any data.
func (s *raftInstance) wasMember(id string) (bool, error) {
	for index := s.raft.CommitIndex(); ; index-- {
		conf, at, err := s.group.logs.LastConfiguration(index)
		if _, found := findServer(conf.Servers, id); found || at == 0 || err != nil {
			return found, err
		}
		index = at
	}
}

// tellRemoved tells a node that an operator removed it. This is final for the node, so tellRemoved
// first makes sure that the removal is committed.
//
// But if this leader runs from an old copy of its directory, the node may have joined after the
// copy was made. Then this leader stops instead. The parameter applied is the last entry that the
// node has applied.
func (m *membership) tellRemoved(ctx context.Context, s *raftInstance, id string, applied uint64) error {
	ctx, cancel := context.WithTimeout(ctx, changeTimeout+m.group.Slack())
	defer cancel()
	if err := s.barrier(ctx); err != nil {
		return fmt.Errorf("cannot find out whether its removal is committed: %w", err)
	}
	if _, isMember := findServer(s.servers(), id); isMember {
		return fmt.Errorf("%s was not removed after all", id)
	}
	if m.group.divergence.outdatedBy(ctx, id, min(applied, s.raft.CommitIndex())) {
		m.group.fatal(oldCopyError(m.group.cfg.Dir, id))
		return nil
	}
	var req request[answerHead] = removedRequest{ClusterID: m.group.clusterID()}
	if m.superseded(ctx, s, id) {
		req = outdatedRequest{ClusterID: m.group.clusterID(), Reason: "another data directory has been in its place since"}
	}
	_, err := ask(ctx, m.group.send, id, req)
	return err
}

// checkAmnesia checks a member that says it is in no cluster. Either it is about to learn that
// its cluster was founded, or its directory is a copy from before it joined. Such a copy must
// heal, because it has forgotten the node's votes.
func (m *membership) checkAmnesia(ctx context.Context, node gossip.Member) error {
	a, err := ask(ctx, m.group.send, node.ID, stateRequest{})
	if err != nil || a.ClusterID != "" || (a.Prepared != nil && a.Prepared.ClusterID == m.group.clusterID()) {
		return err
	}
	if m.heals() {
		_, err := ask(ctx, m.group.send, node.ID, outdatedRequest{ClusterID: m.group.clusterID(), Reason: "it is a copy from before the node joined its cluster"})
		return err
	}
	return m.refuse(ctx, node, fmt.Sprintf("this node is a member of cluster %s, and its data directory is a copy from before it joined: "+
		"start it with --join and an empty one, and run \"raftcask cluster remove %s\"", m.group.clusterID(), node.ID))
}

// refuse tells a node why it is not accepted, and returns the reason as an error.
func (m *membership) refuse(ctx context.Context, node gossip.Member, reason string) error {
	if _, err := ask(ctx, m.group.send, node.ID, refuseRequest{Reason: reason}); err != nil {
		return fmt.Errorf("%s; it was not told: %w", reason, err)
	}
	return errors.New(reason)
}

// change starts a change of the configuration, and waits until it is committed. If the caller of an
// earlier change gave up, change first waits for the end of that one. Otherwise a read lease could
// outlast two changes, and the voters that gave it could be outvoted.
func (s *raftInstance) change(ctx context.Context, start func() raft.IndexFuture) error {
	ctx, cancel := context.WithTimeout(ctx, 2*changeTimeout+s.group.Slack())
	defer cancel()
	if err := s.changing.Acquire(ctx, 1); err != nil {
		return fmt.Errorf("wait for the last change of the configuration: %w", err)
	}
	s.rounds.EndLease()
	future := start()
	err := errorOf(ctx, futureFunc(func() error {
		defer s.changing.Release(1)
		return future.Error()
	}))
	if err != nil {
		return fmt.Errorf("change the configuration: %w", err)
	}
	return nil
}

// futureFunc makes a function a raft.Future.
type futureFunc func() error

func (f futureFunc) Error() error { return f() }

// condition is the state of a member, and the time at which this state began.
type condition struct {
	well  bool
	since time.Time
}

// maxSilent limits the silent standbys: if there are more, the newest one is removed before
// Timing.Forget has passed. Otherwise a node that keeps restarting with an empty directory would
// add a member each time.
const maxSilent = 8

// arrangeVotes takes the next steps towards the right set of voters (package placement).
func (m *membership) arrangeVotes(ctx context.Context, s *raftInstance) error {
	c := s.examine(ctx)
	m.noteConditions(c)
	if id := m.forgettable(c); id != "" {
		m.log.Warn("removing a standby that was silent for too long; if it comes back, it needs --join and an empty directory", "member", id)
		return s.change(ctx, func() raft.IndexFuture { return s.raft.RemoveServer(raft.ServerID(id), 0, changeTimeout) })
	}
	for _, step := range m.nextSteps(ctx, s, c) {
		if !step.Votes {
			if err := m.demote(ctx, s, step.ID, c.unfit(step.ID)); err != nil {
				return err
			}
			continue
		}
		m.conditions[step.ID] = condition{true, time.Now()} // it is not a steady voter yet
		if err := m.promote(ctx, s, step.ID); err != nil {
			return err
		}
	}
	return nil
}

// nextSteps returns the steps of placement.Next. If all votes are given and all voters are fit, a
// vote moves by choice. A standby is then left out if it would be a worse voter (leader_target.go).
func (m *membership) nextSteps(ctx context.Context, s *raftInstance, c *memberStates) []placement.Step {
	members, voters := m.electorate(c), c.voters("")
	steps := placement.Next(members, m.group.maxVoters())
	repair := len(voters) < m.group.maxVoters() || slices.ContainsFunc(voters, func(id string) bool { return c.unfit(id) != "" })
	if repair || !slices.ContainsFunc(steps, func(step placement.Step) bool { return step.Votes }) {
		return steps
	}
	var standbys []string
	for _, member := range members {
		if !member.Voter {
			standbys = append(standbys, member.ID)
		}
	}
	now, reach := s.examineReach(ctx, 0, standbys...)
	for i, member := range members {
		if !member.Voter && reach.objection(now, member.ID) != "" {
			members[i].State = placement.Unwell
		}
	}
	return placement.Next(members, m.group.maxVoters())
}

func (m *membership) demote(ctx context.Context, s *raftInstance, id, problem string) error {
	if problem != "" {
		m.log.Warn("a voter is lost: it becomes a standby", "member", id, "problem", problem)
	} else {
		m.log.Info("a zone has too many votes: a voter becomes a standby", "member", id, "zone", m.group.zoneOf(id))
	}
	return s.change(ctx, func() raft.IndexFuture { return s.raft.DemoteVoter(raft.ServerID(id), 0, changeTimeout) })
}

func (m *membership) promote(ctx context.Context, s *raftInstance, id string) error {
	m.log.Info("a standby gets a vote", "member", id)
	m.promoting.Store(id)
	defer m.promoting.Store("")
	return s.change(ctx, func() raft.IndexFuture {
		return s.raft.AddVoter(raft.ServerID(id), raft.ServerAddress(id), 0, changeTimeout)
	})
}

// noteConditions records the state of each member, and when it began.
func (m *membership) noteConditions(c *memberStates) {
	for id := range m.conditions {
		if _, isMember := findServer(c.servers, id); !isMember {
			delete(m.conditions, id)
		}
	}
	for _, server := range c.servers {
		id := string(server.ID)
		well := c.unfit(id) == ""
		if server.Suffrage != raft.Voter {
			well = c.problem(id, m.cfg.Limits.CatchUpEntries) == ""
		}
		if was, known := m.conditions[id]; !known || was.well != well {
			m.conditions[id] = condition{well, time.Now()}
		}
	}
}

// timeAbsences keeps the clocks of Timing.Replace at a follower, for the members that gossip misses
// and that do not answer. If each leader began them anew, a cluster whose leaders change often would
// never replace a node. A follower forgets all if it sees no majority, because it may be the absent
// one itself, and after a pause, in which a member may have been back.
func (m *membership) timeAbsences(ctx context.Context, servers []raft.Server) {
	alive := m.group.addrs.Alive()
	absent := slices.DeleteFunc(slices.Clone(servers), func(s raft.Server) bool {
		return string(s.ID) == m.self || slices.ContainsFunc(alive, func(node gossip.Member) bool { return node.ID == string(s.ID) })
	})
	voters, _ := votersOf(servers, "")
	if silent, _ := votersOf(absent, ""); len(voters)-len(silent) < quorumOf(len(voters)) || time.Since(m.looked) > m.steadyTime() {
		absent = nil
	}
	var missed []string
	for _, s := range absent {
		missed = append(missed, string(s.ID))
	}
	for r := range askAll(ctx, m.group.send, missed, stateRequest{}) {
		absent = slices.DeleteFunc(absent, func(s raft.Server) bool { return string(s.ID) == r.id && r.err == nil })
	}
	conditions, claims := map[string]condition{}, map[string]time.Time{}
	for _, s := range absent {
		id := string(s.ID)
		if was, known := m.conditions[id]; known && !was.well {
			conditions[id] = was
		} else {
			conditions[id] = condition{false, time.Now()}
		}
	}
	for _, node := range alive {
		if _, claimed := serverNamed(absent, datadir.NameOf(node.ID)); claimed {
			claims[node.ID] = cmp.Or(m.claims[node.ID], time.Now())
		}
	}
	m.conditions, m.claims = conditions, claims
}

// forgettable returns a standby that may be removed, or "".
func (m *membership) forgettable(c *memberStates) string {
	silent, last := 0, ""
	for _, server := range c.servers {
		id := string(server.ID)
		_, answers := c.answers[id]
		quiet := time.Since(m.conditions[id].since)
		if server.Suffrage == raft.Voter || answers || quiet < m.group.replaceAfter() {
			continue
		}
		if quiet >= m.cfg.Timing.Forget {
			return id
		}
		silent, last = silent+1, id // the last in the list joined last
	}
	if silent <= maxSilent {
		return ""
	}
	return last
}

// steadyTime is how long a voter must have been well before the cluster relies on it for more than
// a repair: to move a vote, or to move the leadership.
func (m *membership) steadyTime() time.Duration { return 5 * m.cfg.Timing.Stable }

// electorate describes the members for the decision who votes.
func (m *membership) electorate(c *memberStates) (members []placement.Member) {
	timeout := m.group.replaceAfter()
	if len(c.voters(""))%2 == 0 {
		timeout = m.cfg.Timing.Stable
	}
	for _, server := range c.servers {
		id := string(server.ID)
		member := placement.Member{ID: id, Zone: m.group.zoneOf(id), Voter: server.Suffrage == raft.Voter, Leads: id == c.self}
		is := m.conditions[id]
		switch lasted := time.Since(is.since); {
		case !member.Voter && m.group.neverVotes(id), !member.Voter && m.group.memory.tooSmall(id):
			continue
		case is.well && lasted >= m.steadyTime():
			member.State = placement.Steady
		case is.well && (member.Voter || lasted >= m.cfg.Timing.Stable):
			member.State = placement.Well
		case !is.well && !member.Leads && lasted >= timeout && (!c.stores(id) || c.commits(c.voters(id))):
			member.State = placement.Lost
		default:
			member.State = placement.Unwell
		}
		member.Damaged = !is.well && c.stores(id)
		members = append(members, member)
	}
	return members
}
