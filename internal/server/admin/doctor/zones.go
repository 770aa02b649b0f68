package doctor

import (
	"slices"

	"github.com/raftcask/raftcask/cluster"
)

func (e *exam) zones() string {
	zones := groups{} // of the members that may vote
	var without []string
	for _, n := range e.nodes {
		switch {
		case n.Vote != cluster.Voter && n.Vote != cluster.Standby:
		case n.Zone == "":
			without = append(without, n.ID)
		default:
			zones[n.Zone] = append(zones[n.Zone], n.ID)
		}
	}
	if len(zones) == 0 && e.PreferredZone == "" {
		return "no voter or standby has one (--zone)"
	}
	for _, id := range without {
		e.add(Note, id, "has no zone, so it counts as a zone of its own", "Restart the node with --zone.")
	}
	switch warning := cluster.ZoneWarning(e.CriticalZones); {
	case !e.Writes:
		e.add(Unknown, "", "the cluster takes no writes, so it has no zone to spare", "")
	case len(e.CriticalZones) == 0:
	case len(zones) == 1:
		e.add(Note, "", warning, "To survive that, run voters in three zones (docs/zones.md).")
	case len(zones) == 2:
		e.add(Action, "", warning, "Start a node in a third zone with --join. It gets a vote by itself.")
	default:
		e.add(Action, "", warning, "Bring back the nodes that are down. If none is, and no vote moves within a minute, add a node to the zone with the fewest voters.")
	}
	leads := func(n *cluster.Status) bool { return n.ID == e.Leader && n.Zone == e.PreferredZone }
	if e.PreferredZone != "" && e.Writes && !slices.ContainsFunc(e.nodes, leads) {
		e.add(Note, "", e.Leader+" leads outside the preferred zone "+e.PreferredZone,
			`It hands over when a voter there has been healthy for a while. If there will be none, run "raftcask cluster prefer --none".`)
	}
	return "writes go on after the loss of any one of " + plural(len(zones), "zone")
}
