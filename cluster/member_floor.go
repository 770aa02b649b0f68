package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/raftcask/raftcask/cluster/datadir"
	"github.com/raftcask/raftcask/internal/data/keyspace"
)

// The floor is the feature level of the last release (keyspace.FloorLevel). This version runs only
// beside that release, and writes only at the floor or above it.
//
//   - Data of a lower level rises to the floor as soon as all members answer (member_level.go).
//     Until then the proposer refuses writes (propose/tx_floor.go).
//   - A new cluster begins at the floor, so it does not depend on all its members.
//   - A node asks the others for their release before it opens its data, and before it joins or
//     creates a cluster with them. If one is too old, it stops, so the old program can go on there.
//   - An old member may appear later. It does not stop the others: the status names it, and below
//     the floor's level it counts for no majority (Group.meet). But a node stops if such a member
//     leads it below the floor, because that leader would not raise the level.

// ErrOldMember is the error of a node that stops because another one runs too old a release.
var ErrOldMember = errors.New("this version cannot run in this cluster yet, and has not changed the data")

// tooOld is the problem of a node for which isBeforeLastRelease holds.
const tooOld = "it runs a release before 0.12: restart it with the version of the other nodes"

// belowFloor returns why the data has not reached the floor, or "" if it has.
func (g *Group) belowFloor() string {
	if g.atFloor.Load() {
		return ""
	}
	if g.Level() >= keyspace.FloorLevel {
		g.atFloor.Store(true)
		return ""
	}
	reason := ""
	if l := g.levels.Load(); l != nil {
		reason = l.latest().reason
	}
	return cmp.Or(reason, "the feature level is rising; try again")
}

// beginAtFloor commits the floor in a new cluster, before its first leader serves. It asks nobody,
// because the bootstrap members have promised that level. If it fails, the level rises as that of
// old data does.
func (s *raftInstance) beginAtFloor(ctx context.Context) {
	g, id := s.group, s.group.identity.Get()
	if id.Prepared != nil && id.Prepared.ClusterID == id.ClusterID && id.Format >= keyspace.FloorLevel && g.store.Len() == 0 {
		s.proposer.Propose(ctx, 1, 0, func(tx *Tx, _ int) { g.putLevel(tx, keyspace.FloorLevel) })
	}
}

// isBeforeLastRelease reports whether the node that has answered is older than release 0.12. Its
// level does not tell, because 0.10 and 0.11 have the same one.
func (a *statusAnswer) isBeforeLastRelease() bool {
	switch {
	case a.Floor != 0 || a.Status == nil:
		return false
	case a.Status.Vitals == nil: // it is starting, or waits to heal
		return a.MaxLevel < keyspace.FloorLevel
	}
	return !a.Status.Vitals.KnowsRQ
}

// checkReleases asks nodes for their release. It returns ErrOldMember if this node must not run
// beside one that answers.
func (n *Node) checkReleases(ctx context.Context, ids ...string) error {
	own := n.identity.Get()
	level := own.Format // a node that has just joined lacks the level of its cluster
	var older, last []string
	for r := range askAll(ctx, n.send, ids, statusRequest{}) {
		a := &r.answer
		if a.Status == nil || a.Removed || (own.ClusterID != "" && a.ClusterID != own.ClusterID) {
			continue
		}
		level = max(level, a.Status.Level)
		if a.isBeforeLastRelease() {
			older = append(older, datadir.NameOf(r.id))
		} else if a.Floor == 0 && a.ClusterID != "" {
			last = append(last, datadir.NameOf(r.id))
		}
	}
	slices.Sort(older)
	slices.Sort(last)
	switch {
	case len(older) > 0:
		return fmt.Errorf("%w: a release before 0.12 runs on %s; back up the cluster, stop all its nodes, and then start this version on each (docs/upgrade.md)",
			ErrOldMember, strings.Join(older, ", "))
	case len(last) > 0 && level < keyspace.FloorLevel:
		return fmt.Errorf("%w: release 0.12 runs on %s, at feature level %d; run 0.12 without --max-level on all nodes, and then \"raftcask cluster finalize\" (docs/upgrade.md)",
			ErrOldMember, strings.Join(last, ", "), level)
	}
	return nil
}

// checkMembers is checkReleases for the nodes that a starting node remembers. A level above the
// floor needs no check, because all members have supported it.
func (n *Node) checkMembers(ctx context.Context) error {
	if id := n.identity.Get(); id.ClusterID == "" || id.Format > keyspace.FloorLevel {
		return nil
	}
	return n.checkReleases(ctx, n.addrs.IDs()...)
}

// stopBeside stops this node if another one is too old, and returns the cause.
func (n *Node) stopBeside(ctx context.Context, id string) error {
	err := n.checkReleases(ctx, id)
	if err != nil {
		n.stop(err)
	}
	return err
}

// checkLeader stops this node if too old a release leads it below the floor.
func (n *Node) checkLeader(ctx context.Context) {
	if leader, _, _, ok := n.group.Leader(); ok && leader != n.ID() && n.group.belowFloor() != "" {
		_ = n.stopBeside(ctx, leader) // OnFatal has the error
	}
}
