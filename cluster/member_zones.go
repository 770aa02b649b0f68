package cluster

import (
	"fmt"
	"slices"
	"strings"

	"github.com/hashicorp/raft"

	"github.com/raftcask/raftcask/cluster/datadir"
	"github.com/raftcask/raftcask/cluster/internal/placement"
)

// A zone is a name that a node is started with. Gossip spreads it, and the address book keeps it
// for members that are down. Package placement spreads the votes over the zones.

// maxZoneBytes is enough for the value of a label in Kubernetes.
const maxZoneBytes = 64

// CheckZone returns an error unless a zone is empty, or has at most 64 letters, digits, '.', '_'
// and '-'.
func CheckZone(zone string) error {
	if len(zone) > maxZoneBytes {
		return fmt.Errorf("the name of a zone may have %d characters, not %d", maxZoneBytes, len(zone))
	}
	if zone != "" && (strings.Contains(zone, "~") || datadir.CheckName(zone) != nil) {
		return fmt.Errorf("the name of a zone may have letters, digits, '.', '_' and '-', and %q has others", zone)
	}
	return nil
}

// ZoneWarning says in words that writes need each of these zones.
func ZoneWarning(critical []string) string {
	return "the loss of zone " + strings.Join(critical, " or ") + " would stop all writes"
}

// criticalZones returns the zones whose loss would stop the writes of a cluster that takes some.
func criticalZones(h *Health, zoneOf func(id string) string) []string {
	if !h.Writes {
		return nil
	}
	var members []placement.Member
	for _, n := range h.Nodes {
		member := placement.Member{ID: n.RaftID, Zone: zoneOf(n.RaftID), Voter: n.Voter, State: placement.Well}
		if n.Problem != "" {
			member.State = placement.Unwell
		}
		members = append(members, member)
	}
	return placement.Critical(members)
}

// hasStandbyBeside reports whether a voter's zone has a healthy standby, which would take its vote.
// That is so after a vote has moved out of the zone. The caller must hold m.changing.
func (m *membership) hasStandbyBeside(s *raftInstance, voter string) bool {
	return slices.ContainsFunc(m.group.membersIn(s.servers(), m.group.zoneOf(voter)), func(server raft.Server) bool {
		return !isVoter(server) && m.conditions[string(server.ID)].well && !m.group.neverVotes(string(server.ID))
	})
}

// membersIn returns the servers of a zone. The empty zone has none.
func (g *Group) membersIn(servers []raft.Server, zone string) []raft.Server {
	return slices.DeleteFunc(slices.Clone(servers), func(s raft.Server) bool { return zone == "" || g.zoneOf(string(s.ID)) != zone })
}

// zoneOf returns the zone of a node, or "" if it has none or is not known.
func (g *Group) zoneOf(id string) string {
	if id == g.nodeID {
		return g.cfg.Zone
	}
	return g.addrs.Get(id).Zone
}
