package cluster

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/raftcask/raftcask/cluster/datadir"
	"github.com/raftcask/raftcask/cluster/internal/gossip"
)

// An empty directory looks the same at a first start and after a lost volume, and after a power cut
// no other node runs that could tell them apart. So a node that founds a cluster whenever its
// directory is empty must never be one of several members (Config.Alone). It admits nobody, joins
// nobody, and does not run from a directory that has other members.

// checkAlone returns an error if this node stands alone, but its cluster has other members.
func (n *Node) checkAlone() error {
	if !n.cfg.Alone {
		return nil
	}
	var names []string
	var others []gossip.Member
	for _, server := range n.group.servers() {
		if id := string(server.ID); id != n.ID() {
			names, others = append(names, datadir.NameOf(id)), append(others, n.addrs.Get(id))
		}
	}
	if len(others) == 0 {
		return nil
	}
	return fmt.Errorf("%w: the node in %s is in a cluster with %s, and without --join it would create a second cluster if its volume were missing; start it with %s",
		ErrIdentity, n.cfg.Dir, strings.Join(names, ", "), joinFlag(others))
}

// WarnIfNotAlone is checkAlone for a node that may be running. It cannot read the members from the
// store, and the address book also has nodes that are no members, so it only warns.
func (cfg Config) WarnIfNotAlone(dir string) {
	book := gossip.NewBook("")
	if !cfg.Alone || book.Load(cfg.Host.Disk(), dir) != nil { // a start reports an unreadable book
		return
	}
	var others []gossip.Member
	for _, id := range book.IDs() {
		if m := book.Get(id); !m.Removed {
			others = append(others, m)
		}
	}
	if len(others) > 0 {
		cfg.Logger.Warn("this node has run beside others; if they are members of its cluster, it starts only with " + joinFlag(others))
	}
}

// refuseNewcomer tells a node that this leader stands alone, and logs that once.
func (m *membership) refuseNewcomer(ctx context.Context, node gossip.Member) error {
	reason := standsAlone(m.self, m.group.addrs.Alive())
	if !strings.HasPrefix(m.problems[node.ID], reason) {
		m.problems[node.ID] = reason
		m.log.Warn("a node wants to join, and is refused", "member", node.ID, "reason", reason)
	}
	return m.refuse(ctx, node, reason)
}

// standsAlone says why the node with this id forms no cluster with the others, and what to do.
func standsAlone(id string, others []gossip.Member) string {
	name := datadir.NameOf(id)
	return fmt.Sprintf("%s runs without --join, so it stands alone; restart %s with %s", name, name, joinFlag(others))
}

// joinFlag returns the --join that leads to the given nodes.
func joinFlag(nodes []gossip.Member) string {
	var addrs []string
	for _, m := range nodes {
		if m.GossipAddr != "" && !m.Removed {
			addrs = append(addrs, m.GossipAddr)
		}
	}
	if len(addrs) == 0 {
		return "the gossip addresses of the other nodes in --join"
	}
	slices.Sort(addrs)
	return "--join " + strings.Join(slices.Compact(addrs), ",")
}
