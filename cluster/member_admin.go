package cluster

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/raft"

	"github.com/raftcask/raftcask/cluster/datadir"
	"github.com/raftcask/raftcask/cluster/internal/gossip"
	"github.com/raftcask/raftcask/internal/data/downgrade"
)

// AdminOp is an operation on the membership.
type AdminOp string

// The operations.
const (
	AdminRemove   AdminOp = "remove"   // remove Node
	AdminTransfer AdminOp = "transfer" // make Node the leader; if Node is empty, the leader chooses one
	AdminReplace  AdminOp = "replace"  // remove Node, and let New vote in its place
	AdminPrefer   AdminOp = "prefer"   // keep the leader in Zone; if Zone is empty, anywhere
)

// AdminRequest asks for a change of the membership. Any node accepts it and forwards it to the
// leader.
type AdminRequest struct {
	Op   AdminOp `json:"op"`
	Node string  `json:"node,omitempty"`
	New  string  `json:"new,omitempty"`
	Zone string  `json:"zone,omitempty"`
	// Exact says that the field Node is an id. Otherwise it can also be a name. The leader cannot
	// tell the two apart, because ids from old directories look like names.
	Exact bool `json:"exact,omitempty"`
	// Again says that this replacement was already begun, so Node may be gone.
	Again bool `json:"again,omitempty"`
}

// AdminResult is the outcome of a request. Tools read its JSON names.
type AdminResult struct {
	// Done is false while a replacement waits for the new node. Then the request must be sent
	// again.
	Done    bool   `json:"done"`
	Message string `json:"message"` // for a person
}

const (
	// adminTimeout limits one request at the leader.
	adminTimeout = 6 * time.Second
	// freedPause protects a new node that has taken the name of a removed one: for this long, the
	// leader refuses to remove it by name. Such a request may be a repetition of the one that
	// removed the old node.
	freedPause = time.Minute
	// adminPause is the pause between two attempts.
	adminPause = 50 * time.Millisecond
)

// AdminTime returns how long the leader may take for an operator's request: a few commits, or a
// transfer of the leadership.
func (g *Group) AdminTime() time.Duration { return adminTimeout + 3*g.Slack() }

// drainTime limits host.Host.Drain. It must leave most of AdminTime for the removal itself.
func (g *Group) drainTime() time.Duration { return adminTimeout/3 + g.Slack() }

// errNotMember: the node that the operator named is not in the configuration.
var errNotMember = fmt.Errorf("%w: there is no such member", ErrNotApplied)

// Administer carries out a request at the current leader. After ErrUnknown the change may still be
// made. After any other error nothing has changed, except that the leadership may have moved.
func (n *Node) Administer(ctx context.Context, req AdminRequest) (AdminResult, error) {
	for {
		result, err := n.administerOnce(ctx, req)
		if err == nil || (!errors.Is(err, ErrNotLeader) && !errors.Is(err, ErrNoLeader)) {
			return result, err
		}
		select {
		case <-ctx.Done():
			return AdminResult{}, err
		case <-n.ctx.Done():
			return AdminResult{}, ErrClosed
		case <-time.After(adminPause):
		}
	}
}

// administerOnce asks the current leader.
func (n *Node) administerOnce(ctx context.Context, req AdminRequest) (AdminResult, error) {
	id, _, _, ok := n.group.Leader()
	if !ok {
		return AdminResult{}, ErrNoLeader
	}
	a, err := ask(ctx, n.sendWithin(n.group.AdminTime()), id, adminRequest{Admin: &req})
	switch {
	case err != nil && ctx.Err() == nil && !errors.Is(err, context.DeadlineExceeded) && req.Op == AdminTransfer:
		return AdminResult{}, fmt.Errorf("%w: %w", ErrNoLeader, err) // try again: a second transfer does no harm
	case err != nil:
		return AdminResult{}, fmt.Errorf("%w: the leader %s did not answer: %w; look at \"raftcask cluster members\" before you try again", ErrUnknown, datadir.NameOf(id), err)
	case a.Admin == nil:
		return AdminResult{}, fmt.Errorf("%w: the leader %s does not know such requests: it runs another version", ErrNotApplied, datadir.NameOf(id))
	}
	return a.Admin.open()
}

// administer carries out a request on the leader, and says how many nodes the cluster can lose
// afterwards.
func (m *membership) administer(ctx context.Context, req AdminRequest) (AdminResult, error) {
	ctx, cancel := context.WithTimeout(ctx, m.group.AdminTime())
	defer cancel()
	result, err := m.carryOut(ctx, req)
	if err == nil && result.Done && req.Op != AdminTransfer && req.Op != AdminPrefer && req.Op != downgrade.Finalize {
		if h := m.health(ctx); h != nil {
			result.Message += "; " + h.String()
			if zones := criticalZones(h, m.group.zoneOf); zones != nil {
				result.Message += "; " + ZoneWarning(zones)
			}
		}
	}
	return result, err
}

func (m *membership) carryOut(ctx context.Context, req AdminRequest) (AdminResult, error) {
	s := m.group.instance()
	if s == nil {
		return AdminResult{}, m.group.notLeader()
	}
	if _, ok := s.leading(); !ok {
		return AdminResult{}, m.group.notLeader()
	}
	if req.Op == AdminReplace {
		return m.replace(ctx, s, &req)
	}
	if req.Op == AdminPrefer {
		return m.prefer(ctx, s, req.Zone)
	}
	if req.Op == downgrade.Finalize {
		return m.levels.finalize(ctx, s)
	}
	id := ""
	if req.Node != "" || req.Op == AdminRemove {
		server, ok := req.member(s.servers())
		if !ok {
			return AdminResult{}, m.notMember(ctx, s, &req)
		}
		id = string(server.ID)
	}
	switch req.Op {
	case AdminRemove:
		m.mu.Lock()
		freed := time.Since(m.freed[req.Node]) < freedPause
		m.mu.Unlock()
		runs := slices.ContainsFunc(m.group.addrs.Alive(), func(node gossip.Member) bool { return node.ID == id })
		if freed && runs && !req.Exact {
			return AdminResult{}, fmt.Errorf("%w: %s was removed a moment ago, and a new node of that name has taken its place; to remove that one too, name it %s",
				ErrNotApplied, req.Node, id)
		}
		return m.remove(ctx, s, id)
	case AdminTransfer:
		return m.transferTo(ctx, s, id)
	}
	return AdminResult{}, fmt.Errorf("%w: the operation %q is not known", ErrNotApplied, req.Op)
}

// notMember returns errNotMember once it is certain that there is no such member. A node that
// leaves takes this error as proof that it was removed.
func (m *membership) notMember(ctx context.Context, s *raftInstance, req *AdminRequest) error {
	if err := s.barrier(ctx); err != nil {
		return changeOutcome(err)
	}
	if _, isMember := req.member(s.servers()); isMember { // the caller may have read a configuration that was not committed
		return fmt.Errorf("%w: the membership has changed meanwhile; try again", ErrNotApplied)
	}
	return fmt.Errorf("%w: %q; \"raftcask cluster members\" shows the ids", errNotMember, datadir.NameOf(req.Node))
}

// member finds the server that the field Node names.
func (r *AdminRequest) member(servers []raft.Server) (raft.Server, bool) {
	if r.Exact {
		return findServer(servers, r.Node)
	}
	return serverNamed(servers, r.Node)
}

// remove removes a member. It refuses if the remaining voters could not commit. It tells the
// removed node, which then stops its raft. If the leader is to be removed, it transfers its
// leadership and returns ErrNotLeader, and the next leader does the rest.
func (m *membership) remove(ctx context.Context, s *raftInstance, id string) (AdminResult, error) {
	m.changing.Lock()
	defer m.changing.Unlock()
	result, err := m.removeLocked(ctx, s, id)
	if err == nil {
		_ = m.arrangeVotes(ctx, s) // a standby may take its place; if this fails, reconcile tries again
	}
	return result, err
}

// removeLocked removes a member. The caller must hold m.changing.
func (m *membership) removeLocked(ctx context.Context, s *raftInstance, id string) (AdminResult, error) {
	c := s.examine(ctx)
	if err := c.checkRemoval(id); err != nil {
		return AdminResult{}, err
	}
	if id == m.self {
		handed, err := m.transferTo(ctx, s, "")
		if err == nil {
			err = fmt.Errorf("%w: %s, to be removed", ErrNotLeader, handed.Message)
		}
		return AdminResult{}, err
	}
	if err := m.drain(ctx, s, c, id); err != nil {
		return AdminResult{}, err
	}
	err := s.change(ctx, func() raft.IndexFuture { return s.raft.RemoveServer(raft.ServerID(id), 0, changeTimeout) })
	if err != nil {
		return AdminResult{}, changeOutcome(err)
	}
	m.log.Info("removed a node", "member", id)
	m.mu.Lock()
	m.freed[datadir.NameOf(id)] = time.Now()
	m.mu.Unlock()
	message := datadir.NameOf(id) + " was removed"
	if _, err := ask(ctx, m.group.send, id, removedRequest{ClusterID: m.group.clusterID()}); err != nil {
		m.log.Warn("the removed node does not answer; it will be told when it comes back", "member", id, "error", err)
		emptied := func(node gossip.Member) bool {
			return node.ID != id && datadir.NameOf(node.ID) == datadir.NameOf(id) && !node.Removed
		}
		if slices.ContainsFunc(m.group.addrs.Alive(), emptied) {
			message += "; the new " + datadir.NameOf(id) + ", which has another data directory, takes its place"
		} else {
			message += "; " + datadir.NameOf(id) + " does not answer, and will be told when it comes back"
		}
	}
	return AdminResult{Done: true, Message: message}, nil
}

// drain lets a living member confirm its popped jobs, which it cannot do after its removal. It
// returns an error if the removal has become unsafe meanwhile.
func (m *membership) drain(ctx context.Context, s *raftInstance, c *memberStates, id string) error {
	state, answers := c.answers[id]
	if !answers || state.Impaired != "" {
		return nil
	}
	limit, cancel := context.WithTimeout(ctx, m.group.drainTime())
	defer cancel()
	a, err := ask(limit, m.group.sendWithin(m.group.drainTime()), id, drainRequest{})
	if err == nil && !a.OK {
		return nil
	}
	return s.examine(ctx).checkRemoval(id)
}

// transferTo makes another node the leader.
func (m *membership) transferTo(ctx context.Context, s *raftInstance, id string) (AdminResult, error) {
	if id == m.self {
		return AdminResult{Done: true, Message: datadir.NameOf(id) + " leads already"}, nil
	}
	if id == "" {
		others, _ := s.voters()
		s.awaitSorted(ctx, others)
		id = s.preferredTarget(ctx)
	} else {
		s.awaitSorted(ctx, []string{id})
	}
	c := s.examine(ctx)
	var err error
	if id == "" {
		id, err = c.successor(m.cfg.Limits.CatchUpEntries)
	} else {
		err = c.checkSuccessor(id, m.cfg.Limits.CatchUpEntries, c.applied)
	}
	if err != nil {
		return AdminResult{}, err
	}
	if c.answers[id].Sorting {
		return AdminResult{}, fmt.Errorf("%w: %s is still sorting its keys; wait until it is ready, or choose another node", ErrNotApplied, datadir.NameOf(id))
	}
	if err := m.handTo(ctx, s, id); err != nil {
		return AdminResult{}, err
	}
	return AdminResult{Done: true, Message: fmt.Sprintf("%s handed leadership to %s", datadir.NameOf(m.self), datadir.NameOf(id)) + m.group.returnNotice(id)}, nil
}

// handTo transfers the leadership, and returns when this node follows another one.
func (m *membership) handTo(ctx context.Context, s *raftInstance, id string) error {
	limit, cancel := context.WithTimeout(ctx, m.group.pace.transferTime(m.group.speeds()))
	defer cancel()
	if err := s.transfer(limit, id); errors.Is(err, ErrUnknown) {
		return fmt.Errorf("%w; look at \"raftcask cluster status\" before you try again", err)
	} else if err != nil {
		return fmt.Errorf("%w: leadership was not handed to %s: %w; %s is still the leader", ErrNotApplied, datadir.NameOf(id), err, datadir.NameOf(m.self))
	}
	m.group.LeaderChanges.Await(limit, func() bool {
		leader, _, _, known := m.group.Leader()
		return known && leader != m.self
	})
	return nil
}

// replace does the next step of a replacement. While the new node lacks the log, the result is not
// Done, and the caller must repeat the request. Once the new node has the log, replace makes it a
// voter in place of the old node.
func (m *membership) replace(ctx context.Context, s *raftInstance, req *AdminRequest) (AdminResult, error) {
	old, next := req.Node, req.New
	servers := s.servers()
	oldServer, isMember := serverNamed(servers, old)
	node, alive := m.newcomer(servers, next)
	newServer, hasJoined := findServer(servers, node.ID)
	if isMember && hasJoined && oldServer.ID == newServer.ID {
		if !req.Again {
			return AdminResult{}, fmt.Errorf("%w: %s cannot replace itself; if this member is the new node, nothing is left to do; otherwise start a new node first", ErrNotApplied, old)
		}
		isMember = false // the old node is gone, and the new one has its name
	}
	waiting := func(format string, a ...any) (AdminResult, error) {
		return AdminResult{Message: fmt.Sprintf(format, a...)}, nil
	}
	switch {
	case !isMember && !req.Again:
		return AdminResult{}, m.notMember(ctx, s, req)
	case !alive:
		return waiting("no node %q is seen yet: start it with --join", next)
	case node.Removed:
		return AdminResult{}, fmt.Errorf("%w: %q was removed from the cluster: start it with --join and an empty directory", ErrNotApplied, next)
	case node.NonVoter:
		return AdminResult{}, fmt.Errorf("%w: %q never votes (--non-voter): restart it without that, then replace %s", ErrNotApplied, next, old)
	case !hasJoined && isMember && old == next && !m.isNew(ctx, node.ID):
		return waiting("no new node %q answers yet: start it with --join", next)
	case !hasJoined && isMember && old == next:
		result, err := m.remove(ctx, s, string(oldServer.ID))
		result.Done = false // the new node is not a member yet
		return result, err
	case !hasJoined:
		return waiting("%s is about to join", next)
	}
	c := s.examine(ctx)
	if why := c.problem(node.ID, m.cfg.Limits.CatchUpEntries); why != "" {
		return waiting("%s is not ready yet: it %s", next, why)
	}
	votes, odd := newServer.Suffrage == raft.Voter, len(c.voters(""))%2 == 1
	var result AdminResult
	var err error
	switch {
	case !isMember && !votes && !odd:
		result, err = m.swap(ctx, s, c, "", node.ID)
	case !isMember:
		result.Done = true
	case oldServer.Suffrage == raft.Voter && !votes:
		result, err = m.swap(ctx, s, c, string(oldServer.ID), node.ID)
	default:
		result, err = m.removeReplaced(ctx, s, string(oldServer.ID), req)
	}
	if err != nil || !result.Done {
		return result, err
	}
	result.Message = strings.TrimSuffix(fmt.Sprintf("%s has replaced %s; %s", next, old, result.Message), "; ")
	return result, nil
}

// removeReplaced removes the old node of a replacement whose new node needs no promotion. It counts
// the voters under the lock, because another change may have removed one meanwhile.
func (m *membership) removeReplaced(ctx context.Context, s *raftInstance, old string, req *AdminRequest) (AdminResult, error) {
	m.changing.Lock()
	defer m.changing.Unlock()
	voters := (&memberStates{servers: s.servers()}).voters("")
	if slices.Contains(voters, old) && len(voters)%2 == 1 && !m.hasStandbyBeside(s, old) {
		// The operator has probably named an old voter by mistake. If the new node had got its vote
		// for this replacement, the number of voters would be even.
		return AdminResult{}, fmt.Errorf("%w: %s has a vote already, so it cannot replace %s: start a new node with --join and name that one; "+
			"or, if the cluster may survive fewer failures than now, use \"raftcask cluster remove %s\"", ErrNotApplied, req.New, req.Node, req.Node)
	}
	result, err := m.removeLocked(ctx, s, old)
	if err == nil {
		_ = m.arrangeVotes(ctx, s) // if this fails, reconcile tries again
	}
	return result, err
}

// isNew reports whether a node runs and was never a member. Gossip may still list the node that was
// removed before, and the member of that name is the new one then.
func (m *membership) isNew(ctx context.Context, id string) bool {
	a, err := ask(ctx, m.group.send, id, stateRequest{})
	return err == nil && !a.Joined && !a.Removed
}

// swap makes a standby (next) a voter, and removes the node that it replaces (old). If that node is
// gone already, old is empty. If it stores entries, the standby gets its vote first, so that the
// cluster never has fewer such voters. If it is lost, it is removed first: otherwise writes
// could depend on the new voter immediately (package placement).
func (m *membership) swap(ctx context.Context, s *raftInstance, c *memberStates, old, next string) (AdminResult, error) {
	m.changing.Lock()
	defer m.changing.Unlock()
	switch server, isMember := findServer(s.servers(), next); {
	case !isMember: // a removed node can never vote, because it has stopped its raft
		return AdminResult{}, fmt.Errorf("%w: %s was removed meanwhile", errNotMember, datadir.NameOf(next))
	case server.Suffrage == raft.Voter: // it may have replaced another node
		return AdminResult{Message: datadir.NameOf(next) + " has just got its vote"}, nil
	}
	if old == "" || c.stores(old) {
		if err := m.promote(ctx, s, next); err != nil || old == "" {
			return AdminResult{Done: err == nil}, changeOutcome(err)
		}
		return m.removeLocked(ctx, s, old)
	}
	result, err := m.removeLocked(ctx, s, old)
	if err != nil {
		return AdminResult{}, err
	}
	if err := m.promote(ctx, s, next); err != nil {
		// Return no error: then the caller repeats the request with Again, which accepts that the
		// old node is gone.
		m.log.Warn("the new node has no vote yet", "member", next, "error", err)
		return AdminResult{Message: fmt.Sprintf("%s; %s gets its vote next", result.Message, datadir.NameOf(next))}, nil
	}
	return result, nil
}

// Leave transfers the leadership if this node has it, and removes this node from its cluster. Then
// Left is closed, and the process should stop. Until Leave returns nil, the node may still be a
// member.
func (n *Node) Leave(ctx context.Context) (AdminResult, error) {
	result, err := n.Administer(ctx, AdminRequest{Op: AdminRemove, Node: n.ID(), Exact: true})
	if errors.Is(err, errNotMember) && n.identity.Get().Joined {
		err = nil // an earlier attempt succeeded, but its answer was lost
		result = AdminResult{Done: true, Message: datadir.NameOf(n.ID()) + " was removed"}
	}
	if err != nil {
		return AdminResult{}, err
	}
	if err := n.noteRemoved("its operator"); err != nil {
		return AdminResult{}, err
	}
	n.leave.Do(func() { close(n.left) })
	result.Message += "; " + datadir.NameOf(n.ID()) + " stops now"
	return result, nil
}

// Left is closed when the node has left its cluster on its operator's request.
func (n *Node) Left() <-chan struct{} { return n.left }

// Removed reports whether the node was removed from its cluster. Such a node serves nothing.
func (n *Node) Removed() bool { return n.gone.Load() }

// noteRemoved saves that this node is no longer a member.
func (n *Node) noteRemoved(by string) error {
	err := n.identity.Update(func(id *datadir.Identity) error { id.Removed = true; return nil })
	if err == nil && !n.gone.Swap(true) {
		n.log.Warn("this node was removed from its cluster; it serves nothing any more; stop it; to come back, start it with --join and another, empty directory", "by", by)
	}
	n.wake.Notify()
	return err
}

// noteJoined saves that a committed configuration contained this node. If a leader later finds this
// node outside the configuration, it knows that the node was removed, and is not new.
func (n *Node) noteJoined() {
	s := n.group.instance()
	if s == nil || n.identity.Get().Joined {
		return
	}
	if _, ok := findServer(s.servers(), n.ID()); !ok {
		return
	}
	committed, _, err := n.group.logs.LastConfiguration(s.raft.CommitIndex())
	if _, ok := findServer(committed.Servers, n.ID()); err != nil || !ok {
		return
	}
	if err := n.identity.Update(func(id *datadir.Identity) error { id.Joined = true; return nil }); err != nil {
		n.log.Warn("cannot save that this node is a member", "error", err)
	}
}

// changeOutcome says whether a configuration change that reported an error may still have been
// made.
func changeOutcome(err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, raft.ErrNotLeader):
		return fmt.Errorf("%w: %w", ErrNotLeader, err)
	case errors.Is(err, raft.ErrEnqueueTimeout):
		return fmt.Errorf("%w: %w; try again", ErrNotApplied, err)
	}
	return fmt.Errorf("%w: %w; look at \"raftcask cluster members\" before you try again", ErrUnknown, err)
}

func findServer(servers []raft.Server, id string) (raft.Server, bool) {
	i := slices.IndexFunc(servers, func(s raft.Server) bool { return string(s.ID) == id })
	if i < 0 {
		return raft.Server{}, false
	}
	return servers[i], true
}

// serverNamed finds a member by name or by id. The leader never accepts a second node with the same
// name.
func serverNamed(servers []raft.Server, name string) (raft.Server, bool) {
	if s, ok := findServer(servers, name); ok {
		return s, true
	}
	i := slices.IndexFunc(servers, func(s raft.Server) bool { return datadir.NameOf(string(s.ID)) == name })
	if i < 0 {
		return raft.Server{}, false
	}
	return servers[i], true
}

// newcomer finds a running node by name. If several nodes have that name, it prefers one that is
// not a member, and was not removed.
func (m *membership) newcomer(servers []raft.Server, name string) (found gossip.Member, ok bool) {
	if datadir.NameOf(m.self) == name {
		found, ok = gossip.Member{ID: m.self}, true
	}
	for _, node := range m.group.addrs.Alive() {
		if datadir.NameOf(node.ID) != name {
			continue
		}
		if _, isMember := findServer(servers, node.ID); !ok || found.Removed || (!isMember && !node.Removed) {
			found, ok = node, true
		}
	}
	return found, ok
}

// packedResult carries a result, or an error and its kind, between nodes.
type packedResult struct {
	AdminResult
	Kind string `json:"kind,omitempty"`
	Text string `json:"text,omitempty"`
}

// adminErrors are the kinds of errors that can be sent between nodes. The first that matches
// counts.
var adminErrors = []struct {
	kind string
	err  error
}{
	{"not-member", errNotMember}, {"not-leader", ErrNotLeader}, {"no-leader", ErrNoLeader}, {"unknown", ErrUnknown}, {"not-applied", ErrNotApplied},
}

func packAdmin(result AdminResult, err error) *packedResult {
	a := &packedResult{AdminResult: result}
	if err == nil {
		return a
	}
	a.Kind, a.Text = "unknown", err.Error()
	for _, k := range adminErrors {
		if errors.Is(err, k.err) {
			a.Kind, a.Text = k.kind, strings.TrimPrefix(err.Error(), k.err.Error()+": ")
			break
		}
	}
	return a
}

func (a *packedResult) open() (AdminResult, error) {
	if a.Kind == "" {
		return a.AdminResult, nil
	}
	for _, k := range adminErrors {
		if k.kind == a.Kind {
			return AdminResult{}, fmt.Errorf("%w: %s", k.err, a.Text)
		}
	}
	return AdminResult{}, fmt.Errorf("%w: %s", ErrUnknown, a.Text)
}
