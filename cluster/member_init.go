package cluster

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/raftcask/raftcask/cluster/datadir"
	"github.com/raftcask/raftcask/internal/sys/wait"
)

// initTimeout is how long Init waits for the founding and the first election.
const initTimeout = 3 * time.Second

// Init founds a cluster of all new nodes that this one has met, unless there is a cluster already.
// It needs at least the given number of nodes; 0 means two or more. While the result is not Done,
// its message says what is missing, and the caller may ask again. A founding that has begun goes on
// without the caller.
//
// A node that has met nobody needs the number 1: it may be the only address in everybody's --join,
// and have lost its disk.
func (n *Node) Init(ctx context.Context, nodes int) (AdminResult, error) {
	if n.cfg.NonVoter && n.knownCluster() == "" {
		return AdminResult{}, fmt.Errorf("%w: a read replica (--non-voter) creates no cluster; ask another node", ErrNotApplied)
	}
	var missing error
	if n.knownCluster() == "" && n.identity.Get().Prepared == nil {
		missing = n.proposeOnRequest(ctx, nodes)
	}
	if id := n.identity.Get(); id.ClusterID == "" && id.Prepared != nil {
		return n.awaitFounding(ctx, id.Prepared), nil
	}
	if known := n.knownCluster(); known != "" {
		return AdminResult{Done: true, Message: fmt.Sprintf("cluster %s exists; nothing was changed", known)}, nil
	}
	if missing == nil {
		missing = errOtherFounding
	}
	return AdminResult{Message: missing.Error()}, nil
}

var errOtherFounding = errors.New("another bootstrap has begun at the same time")

// knownCluster returns the id of this node's cluster, or of that of a node that is alive, or "".
func (n *Node) knownCluster() string {
	if id := n.ClusterID(); id != "" {
		return id
	}
	for _, m := range n.addrs.Alive() {
		if m.ClusterID != "" && !m.Removed {
			return m.ClusterID
		}
	}
	return ""
}

// proposeOnRequest proposes a set of founders, or returns why it does not.
func (n *Node) proposeOnRequest(ctx context.Context, nodes int) error {
	if why := n.whyNotFresh(); why != "" {
		return fmt.Errorf("%s %s", datadir.NameOf(n.ID()), why)
	}
	if nodes == 0 { // the operator relies on --join to list all nodes
		silent, err := n.gossip.SilentInLists(ctx, n.cfg.Join)
		if err != nil {
			return err
		}
		if len(silent) > 0 {
			return fmt.Errorf("%s knows no node at %s, where a cluster may exist; start all nodes of the names in --join, or, if those addresses are not those of nodes, give the number of all nodes with --nodes",
				datadir.NameOf(n.ID()), strings.Join(silent, ", "))
		}
	}
	n.serving.RLock()
	defer n.serving.RUnlock()
	if n.closed.Load() {
		return ErrClosed
	}
	return n.boot.proposeAll(ctx, nodes)
}

// whyNotFresh returns why this node would not agree to the set of an Init, or "".
func (n *Node) whyNotFresh() string {
	id, silent, met := n.identity.Get(), n.gossip.Silent(n.cfg.Join), n.addrs.InCluster()
	switch seeker, failure := n.gossip.Seeker(), n.gossip.Failure(); {
	case id.ClusterID != "":
		return "belongs to cluster " + id.ClusterID
	case id.Prepared != nil:
		return "is bootstrapping cluster " + id.Prepared.ClusterID
	case n.cfg.BootstrapExpect > 0:
		return fmt.Sprintf("creates a cluster by itself when %d nodes run (--bootstrap-expect)", n.cfg.BootstrapExpect)
	case n.cfg.Alone:
		return "runs without --join, so it stands alone; restart it with --join"
	case len(met) > 0:
		return fmt.Sprintf("has met %s of cluster %s; start that node, or, if the cluster is gone for good, start %s with an empty directory",
			datadir.NameOf(met[0].ID), met[0].ClusterID, id.Name)
	case seeker != "":
		return fmt.Sprintf("is probed by %s, whose cluster has a member at this address", datadir.NameOf(seeker))
	case len(silent) > 0 && failure.Lasts():
		return "is refused: " + seedObstacle(failure).Error()
	case len(silent) > 0:
		return fmt.Sprintf("gets no answer from %s, where a cluster may exist; start all nodes of --join, and check their --gossip-addr", strings.Join(silent, ", "))
	}
	return ""
}

// awaitFounding waits a short time until the cluster exists and has a leader.
func (n *Node) awaitFounding(ctx context.Context, set *datadir.BootstrapSet) AdminResult {
	n.wake.Notify()
	ctx, cancel := context.WithTimeout(ctx, initTimeout)
	defer cancel()
	for n.identity.Get().Prepared == set && n.Ready() != nil && ctx.Err() == nil {
		wait.For(ctx, adminPause)
	}
	switch id := n.identity.Get(); {
	case id.ClusterID == set.ClusterID:
		var names []string
		for _, m := range set.Members {
			names = append(names, datadir.NameOf(m.ID))
		}
		return AdminResult{Done: true, Message: fmt.Sprintf("created cluster %s of %s", id.ClusterID, strings.Join(names, ", "))}
	case id.Prepared != set:
		wait.For(ctx, rand.N(initTimeout/2)) // otherwise the callers would ask again together, for ever
		return AdminResult{Message: errOtherFounding.Error()}
	}
	return AdminResult{Message: "the bootstrap has begun, and waits for " + n.waitingFor()}
}

// proposeAll creates a set of all new nodes that this one has met, and agrees to it. From then on,
// step pursues the set like any other. Two such sets have at least the nodes of --join in common,
// so at most one of them becomes a cluster.
func (b *bootstrapper) proposeAll(ctx context.Context, nodes int) error {
	if b.suspectsCluster() {
		return errors.New("nodes that do not answer may be in a cluster")
	}
	fresh := []datadir.BootstrapMember{{ID: b.self}}
	var others []string
	for _, m := range b.members() {
		if m.NonVoter || m.Removed {
			continue
		}
		if err := checkNameIsFree(fresh, m.ID); err != nil {
			return err
		}
		fresh, others = append(fresh, datadir.BootstrapMember{ID: m.ID}), append(others, m.ID)
	}
	switch {
	case len(fresh) < nodes:
		return fmt.Errorf("%d of %d nodes have met", len(fresh), nodes)
	case len(fresh) == 1 && nodes == 0: // it may be the only seed of a cluster, and have lost its disk
		return fmt.Errorf("%s has met no other node; for a cluster of one node, add --nodes 1", datadir.NameOf(b.self))
	}
	// A node that has agreed cannot join a cluster until it has withdrawn. So nobody agrees to a
	// set that is known to fail.
	for _, id := range others {
		a, err := ask(ctx, b.send, id, freshRequest{})
		if err != nil {
			return fmt.Errorf("ask %s: %w; if it runs, check its --peer-addr and --peer-advertise", datadir.NameOf(id), err)
		}
		if !a.OK {
			return fmt.Errorf("%s %s", datadir.NameOf(id), a.Reason)
		}
	}
	slices.SortFunc(fresh, compareFounders)
	_, err := b.agreeFirst(fresh)
	return err
}
