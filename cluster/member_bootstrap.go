package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"
	"uuid"

	"github.com/raftcask/raftcask/cluster/datadir"
	"github.com/raftcask/raftcask/cluster/internal/gossip"
	"github.com/raftcask/raftcask/cluster/internal/placement"
	"github.com/raftcask/raftcask/internal/data/keyspace"
)

// bootstrapper founds a new cluster together with the other new nodes.
//
// New nodes create a cluster only if they know of none. When enough of them have met, the one with
// the smallest id generates a cluster id, and proposes a set of members to each of them. A node
// agrees to one set at a time, and saves its agreement before it answers. Any node that has agreed
// can continue with the proposal if the proposing node dies. When all members have agreed, each of
// them bootstraps raft with the same configuration, so they form one cluster.
//
// Two different sets that share a member can never both create a cluster, because a set needs the
// agreement of all its members. A node withdraws from a set only after another member, which has
// not agreed, has promised on disk that it never will. So no cluster was created with that set, and
// none ever will be.
//
// A member may lose its disk before the cluster is created. The others notice this when a node of
// the same name runs with another data directory. They create the cluster without the lost member's
// answer if they are a majority, and if the lost member cannot have created another cluster with
// nodes outside this set. The lost member becomes a voter of the new cluster, and is replaced like
// any other voter that has lost its disk. If a member just does not answer, the others wait for it,
// because it may agree to another set.
//
// Two sets without a common member cannot stop each other. So no node proposes a set, or agrees to
// one, while enough nodes of its --join are missing to be the majority of another cluster. A node
// can know nothing of nodes that neither --join nor gossip names.
//
// Nodes that expect no number propose nothing until an operator asks them to (member_init.go). They
// agree to a set of any size, but only while every node of their --join answers.
//
// If fewer nodes of --join are missing, new nodes wait for them for half a minute. A new node that
// has met a member of a cluster waits for that member, also after it has stopped, unless an empty
// node takes its name.
type bootstrapper struct {
	self     string // node id
	zone     string
	expect   int
	unseen   func() int             // how many addresses of --join do not answer
	met      func() []gossip.Member // the nodes that were seen in a cluster, and may still have its data
	identity *datadir.IdentityStore
	members  func() []gossip.Member // the other nodes that are alive
	send     sender
	found    func(ctx context.Context, members []datadir.BootstrapMember) error // bootstraps raft
	log      *slog.Logger

	founded bool // b.found(…) has succeeded in this process
}

// step does what can be done now, and returns true when the node is in a cluster. Until then, the
// membership loop calls it again.
func (b *bootstrapper) step(ctx context.Context) (done bool, err error) {
	id := b.identity.Get()
	switch {
	case id.ClusterID != "":
		return true, b.finish(ctx, &id)
	case id.Prepared != nil:
		return b.pursue(ctx, id.Prepared)
	case b.expect == 0 || id.Removed || b.suspectsCluster():
		return false, nil
	}
	set, err := b.propose(ctx)
	if err != nil || set == nil {
		return false, err
	}
	return b.pursue(ctx, set)
}

// suspectsCluster reports whether the nodes that this one misses could be a cluster, or whether it
// has met one. It asks in this order, because a seed may answer between the two requests. If no
// number is expected, one missing node could be a cluster.
func (b *bootstrapper) suspectsCluster() bool {
	return b.unseen() >= quorumOf(b.expect) || len(b.met()) > 0
}

// finish bootstraps raft on a founder, unless this or an earlier process has already done so.
func (b *bootstrapper) finish(ctx context.Context, id *datadir.Identity) error {
	if b.founded || id.Prepared == nil || id.Prepared.ClusterID != id.ClusterID || id.Started {
		return nil
	}
	if err := b.found(ctx, id.Prepared.Members); err != nil {
		return fmt.Errorf("found cluster %s: %w", id.ClusterID, err)
	}
	b.founded = true
	return nil
}

// propose creates a set and agrees to it, if this node has the smallest id. Otherwise it returns
// nil.
func (b *bootstrapper) propose(ctx context.Context) (*datadir.BootstrapSet, error) {
	fresh := []datadir.BootstrapMember{{ID: b.self}}
	for _, m := range b.members() {
		if m.ClusterID != "" {
			return nil, nil // a cluster exists, and its leader will welcome this node
		}
		if m.Expect == b.expect && !m.Removed {
			if err := checkNameIsFree(fresh, m.ID); err != nil {
				return nil, err
			}
			fresh = append(fresh, datadir.BootstrapMember{ID: m.ID})
		}
	}
	if len(fresh) < b.expect {
		return nil, nil
	}
	slices.SortFunc(fresh, compareFounders)
	fresh = fresh[:b.expect]
	if fresh[0].ID != b.self {
		return nil, nil
	}
	for _, m := range fresh[1:] {
		a, err := ask(ctx, b.send, m.ID, stateRequest{})
		if err != nil || a.ClusterID != "" || a.Prepared != nil {
			return nil, err // if that member has agreed to another set, it proposes that set itself
		}
		if a.MaxLevel < keyspace.FloorLevel {
			return nil, errors.New(holdsLevel(datadir.NameOf(m.ID), a.MaxLevel))
		}
	}
	return b.agreeFirst(fresh)
}

func checkNameIsFree(fresh []datadir.BootstrapMember, id string) error {
	if slices.ContainsFunc(fresh, func(f datadir.BootstrapMember) bool { return datadir.NameOf(f.ID) == datadir.NameOf(id) }) {
		return fmt.Errorf("two new nodes are called %s: give one of them another id", datadir.NameOf(id))
	}
	return nil
}

func compareFounders(x, y datadir.BootstrapMember) int { return strings.Compare(x.ID, y.ID) }

// agreeFirst makes a set of the given members, and agrees to it. It returns nil if this node is no
// longer free to do so.
func (b *bootstrapper) agreeFirst(fresh []datadir.BootstrapMember) (*datadir.BootstrapSet, error) {
	set := &datadir.BootstrapSet{ClusterID: uuid.New().String(), Members: fresh, Standbys: b.standbysAmong(fresh)}
	err := b.identity.Update(func(id *datadir.Identity) error {
		if id.ClusterID != "" || id.Prepared != nil {
			set = nil // another node's proposal has arrived meanwhile
			return nil
		}
		agree(id, set)
		return nil
	})
	if err == nil && set != nil {
		b.log.Info("proposing a new cluster", "cluster_id", set.ClusterID, "members", len(set.Members))
	}
	return set, err
}

// agree also promises the floor, so that the first leader need not ask (raftInstance.beginAtFloor).
func agree(id *datadir.Identity, set *datadir.BootstrapSet) {
	id.Prepared, id.Format = set, max(id.Format, keyspace.FloorLevel)
}

// standbysAmong returns the founders whose votes would let one zone stop the cluster.
func (b *bootstrapper) standbysAmong(fresh []datadir.BootstrapMember) (ids []string) {
	zones := map[string]string{b.self: b.zone}
	for _, m := range b.members() {
		zones[m.ID] = m.Zone
	}
	var founders []placement.Member
	for _, f := range fresh {
		founders = append(founders, placement.Member{ID: f.ID, Zone: zones[f.ID], Voter: true, State: placement.Well})
	}
	for _, step := range placement.Found(founders) {
		ids = append(ids, step.ID)
	}
	return ids
}

// pursue asks the other members of a set to agree, as this node has done. When all have agreed, it
// founds the cluster.
func (b *bootstrapper) pursue(ctx context.Context, set *datadir.BootstrapSet) (done bool, err error) {
	var others []string
	for _, m := range set.Members {
		if m.ID != b.self {
			others = append(others, m.ID)
		}
	}
	agreed, founded := 0, false
	var silent []string
	var against *reply[prepareAnswer]
	for r := range askAll(ctx, b.send, others, prepareRequest{Set: set}) {
		switch {
		case r.err != nil:
			err, silent = r.err, append(silent, r.id)
		case r.answer.ClusterID == set.ClusterID:
			founded = true // that member has seen that all agreed
		case r.answer.OK:
			agreed++
		case r.answer.ClusterID == "" && r.answer.Prepared == nil && !r.answer.Never:
			err = fmt.Errorf("%s does not agree to create a cluster: %s", r.id, r.answer.Reason)
		default:
			against = &r
		}
	}
	if founded || agreed == len(others) {
		return true, b.decide(ctx, set)
	}
	if against != nil {
		return false, b.withdraw(ctx, set, against.id)
	}
	if agreed+len(silent) < len(others) || !b.succeeded(silent) {
		return false, err
	}
	if !hasMajorityWithout(set, silent) {
		return false, fmt.Errorf("too many bootstrap members of cluster %s have lost their data directories; empty this node's directory too: it holds no data yet", set.ClusterID)
	}
	if b.rivaled(set, silent) {
		return false, fmt.Errorf("%s has lost its data, and may have created another cluster than %s; empty this node's directory too: it holds no data yet",
			datadir.NameOf(silent[0]), set.ClusterID)
	}
	b.log.Info("creating a cluster without the members that have lost their data", "cluster_id", set.ClusterID, "lost", silent)
	return true, b.decide(ctx, set)
}

// hasMajorityWithout reports whether the founders that are not lost are most of the set, and most
// of its voters.
func hasMajorityWithout(set *datadir.BootstrapSet, lost []string) bool {
	lostVoters := slices.DeleteFunc(slices.Clone(lost), func(id string) bool { return slices.Contains(set.Standbys, id) })
	return 2*len(lost) < len(set.Members) && 2*len(lostVoters) < len(set.Members)-len(set.Standbys)
}

// decide makes this node a member of the cluster to which all have agreed.
func (b *bootstrapper) decide(ctx context.Context, set *datadir.BootstrapSet) error {
	err := b.identity.Update(func(id *datadir.Identity) error {
		if id.ClusterID == "" && (id.Prepared == nil || id.Prepared.ClusterID != set.ClusterID) {
			return fmt.Errorf("%w: all other bootstrap members have agreed to cluster %s, but this node has not", ErrIdentity, set.ClusterID)
		}
		if id.ClusterID == "" {
			id.ClusterID = set.ClusterID
		}
		return nil
	})
	if err != nil {
		return err
	}
	id := b.identity.Get()
	b.log.Info("creating a cluster", "cluster_id", id.ClusterID, "members", len(set.Members))
	return b.finish(ctx, &id)
}

// withdraw cancels this node's agreement to a set, once another member has promised never to agree
// to that set.
func (b *bootstrapper) withdraw(ctx context.Context, set *datadir.BootstrapSet, from string) error {
	a, err := ask(ctx, b.send, from, rejectRequest{ClusterID: set.ClusterID})
	if err != nil {
		return err
	}
	if !a.OK {
		return nil // that member has agreed meanwhile
	}
	b.log.Info("withdrawing from a cluster that cannot be created", "cluster_id", set.ClusterID, "because_of", from)
	return b.identity.Update(func(id *datadir.Identity) error {
		id.Prepared = nil
		never(id, set.ClusterID)
		return nil
	})
}

// succeeded reports whether each of these members has a successor: the member does not run, but a
// node with the same name and another data directory runs.
func (b *bootstrapper) succeeded(ids []string) bool {
	alive := b.members()
	return !slices.ContainsFunc(ids, func(id string) bool {
		return slices.ContainsFunc(alive, func(m gossip.Member) bool { return m.ID == id }) ||
			!slices.ContainsFunc(alive, func(m gossip.Member) bool { return datadir.NameOf(m.ID) == datadir.NameOf(id) })
	})
}

// rivaled reports whether there is another cluster, or whether other nodes could found one together
// with the lost members. These may have agreed to that before they lost their disks, or their
// successors may do so now. Nodes of --join that are missing count too.
func (b *bootstrapper) rivaled(set *datadir.BootstrapSet, lost []string) bool {
	others := len(lost) + b.unseen()
	for _, m := range b.members() {
		if m.ClusterID != "" && m.ClusterID != set.ClusterID {
			return true
		}
		succeeds := slices.ContainsFunc(lost, func(id string) bool { return datadir.NameOf(id) == datadir.NameOf(m.ID) })
		if (m.Expect == len(set.Members) || (m.Expect == b.expect && !m.NonVoter)) && !set.Has(m.ID) && !succeeds {
			others++
		}
	}
	if b.expect == 0 {
		return others > len(lost) // the set of an init may have any size
	}
	return others >= len(set.Members)
}

// prepare answers a proposal.
func (b *bootstrapper) prepare(set *datadir.BootstrapSet, a *prepareAnswer) error {
	if set == nil || set.ClusterID == "" || !set.Has(b.self) {
		a.refuse("the proposed set does not contain %s", b.self)
		return nil
	}
	id := b.identity.Get()
	switch {
	case id.ClusterID == "" && id.Prepared != nil && id.Prepared.ClusterID == set.ClusterID:
		return nil // this node has agreed already, so there is nothing to write
	case id.ClusterID != "":
		a.refuse("it belongs to cluster %s", id.ClusterID)
		return nil
	}
	return b.identity.Update(func(id *datadir.Identity) error {
		switch {
		case id.ClusterID != "":
			a.refuse("it belongs to cluster %s", id.ClusterID)
		case id.Prepared != nil && id.Prepared.ClusterID != set.ClusterID:
			a.refuse("it has agreed to cluster %s", id.Prepared.ClusterID)
		case slices.Contains(id.Never, set.ClusterID):
			a.refuse("it has promised not to agree to cluster %s", set.ClusterID)
			a.Never = true
		case id.Removed:
			a.refuse("it was removed from a cluster")
		case b.expect != 0 && b.expect != len(set.Members):
			a.refuse("it expects %d nodes (--bootstrap-expect), not %d", b.expect, len(set.Members))
		case b.suspectsCluster(): // the proposing node may have another --join
			a.refuse("it waits for nodes that may be in a cluster")
		default:
			agree(id, set)
		}
		return nil
	})
}

// reject promises never to agree to a set. If this node has already agreed, it refuses.
func (b *bootstrapper) reject(clusterID string, a *answerHead) error {
	return b.identity.Update(func(id *datadir.Identity) error {
		if clusterID == "" || id.ClusterID == clusterID || (id.Prepared != nil && id.Prepared.ClusterID == clusterID) {
			a.refuse("it has agreed to cluster %s", clusterID)
			return nil
		}
		never(id, clusterID)
		return nil
	})
}

func never(id *datadir.Identity, clusterID string) {
	if !slices.Contains(id.Never, clusterID) {
		id.Never = append(slices.Clone(id.Never), clusterID)
	}
}

const (
	// waitingFirst is how long a node waits before it first logs that it is in no cluster. Most
	// nodes are in one by then.
	waitingFirst = 5 * time.Second
	waitingPause = time.Minute
)

// sayWaiting logs from time to time what a node without a cluster is waiting for.
func (n *Node) sayWaiting() {
	now := time.Now()
	switch {
	case n.waitingSaid.IsZero():
		n.waitingSaid = now.Add(waitingFirst - waitingPause)
	case now.Sub(n.waitingSaid) >= waitingPause:
		n.waitingSaid = now
		level, attrs := slog.LevelInfo, []any{"waiting_for", n.waitingFor()}
		if o, hindered := errors.AsType[*obstacle](n.whyNoCluster()); hindered {
			level, attrs = slog.LevelWarn, append(attrs, "problem", o.Error())
		}
		n.log.Log(n.ctx, level, "this node is in no cluster yet", attrs...)
	}
}

// sayOutgrown logs, once, that the cluster has more nodes than this node expected when it was
// founded. With the same settings and empty directories, some of them could found a second cluster.
func (n *Node) sayOutgrown() {
	s := n.group.instance()
	if n.outgrownSaid || n.cfg.BootstrapExpect == 0 || s == nil || len(s.servers()) <= n.cfg.BootstrapExpect {
		return
	}
	n.outgrownSaid = true
	n.log.Warn("the cluster has grown: from now on, start this node with --join and without --bootstrap-expect; " +
		"otherwise, if it loses its data, it may create a second cluster")
}

// waitingFor says what a node that is in no cluster waits for.
func (n *Node) waitingFor() string {
	id, members := n.identity.Get(), n.addrs.Alive()
	n.mu.Lock()
	refusal, foundingFailure := n.refusal, n.foundingFailure
	n.mu.Unlock()
	if refusal != "" {
		return "the cluster to accept this node: " + refusal
	}
	seen, fresh := 1, []datadir.BootstrapMember{{ID: n.ID()}}
	var twice error
	for _, m := range members {
		if m.ClusterID != "" {
			return fmt.Sprintf("the leader of cluster %s to accept this node; if that cluster has a leader, its log says what is missing", m.ClusterID)
		}
		if m.Expect == n.cfg.BootstrapExpect {
			seen++
		}
		twice = cmp.Or(twice, checkNameIsFree(fresh, m.ID))
		fresh = append(fresh, datadir.BootstrapMember{ID: m.ID})
	}
	switch met := n.addrs.InCluster(); {
	case id.Prepared == nil && len(met) > 0:
		return fmt.Sprintf("%s, which was in cluster %s; if that cluster is gone for good, start this node with an empty directory", datadir.NameOf(met[0].ID), met[0].ClusterID)
	case id.Prepared != nil:
		for _, m := range id.Prepared.Members {
			if m.ID != n.ID() && !slices.ContainsFunc(members, func(other gossip.Member) bool { return other.ID == m.ID }) {
				return fmt.Sprintf("%s, a bootstrap member of the new cluster; if its data is lost, start it again under that name", datadir.NameOf(m.ID))
			}
		}
		return strings.TrimSuffix(fmt.Sprintf("all %d nodes of the new cluster to agree: %s", len(id.Prepared.Members), foundingFailure), ": ")
	case foundingFailure != "":
		return "the other new nodes: " + foundingFailure
	case twice != nil:
		return "the other new nodes: " + twice.Error()
	case n.gossip.Failure().Lasts():
		return "the nodes of --join to accept this node"
	case n.cfg.BootstrapExpect > 0 && seen >= n.cfg.BootstrapExpect:
		return fmt.Sprintf("the other nodes in --join, which may be in a cluster: %v; start them, or leave them out of --join if they have never run", n.gossip.Silent(n.cfg.Join))
	case n.cfg.BootstrapExpect > 0:
		return fmt.Sprintf("%d nodes with the same --bootstrap-expect, seen %d", n.cfg.BootstrapExpect, seen)
	}
	return fmt.Sprintf("a node that is in a cluster (--join %s); seen %d other nodes, none in a cluster; for a new cluster, run \"raftcask cluster init\", or call Init of an embedded node",
		strings.Join(n.cfg.Join, ","), len(members))
}
