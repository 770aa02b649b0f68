package admin

import (
	"cmp"
	"fmt"
	"io"
	"slices"

	"github.com/spf13/cobra"

	"github.com/raftcask/raftcask/cluster"
)

func newClusterMembers() *cobra.Command {
	var members membersResult
	return newView("members", "Show the members of a cluster, and which of them vote",
		`Show the members of a cluster, as the node that answers knows them, and the nodes that
wait to become members. It works without a leader too. The exit code is 1 if the
cluster cannot accept writes.`, &members, &members.Verdict)
}

// membersResult is printed as JSON in the form of cluster.Members.
type membersResult struct{ cluster.Members }

func (m membersResult) WriteText(w io.Writer) error {
	summary := withZones(m.Summary, m.Zones)
	if m.Voters == 0 {
		summary = "the node that answered is in no cluster: ask another one with --addr"
	}
	if err := printHead(w, m.ClusterID, m.Leader, summary); err != nil {
		return err
	}
	t := table(3, "NODE", "VOTE", "ROLE", "APPLIED", "MAY STOP", "PEER", "RESP", "ZONE")
	var notes []string
	for _, n := range m.Members.Members {
		notes = note(notes, n.ID, n.Problem)
		applied, mayStop := fmt.Sprint(n.Applied), "no"
		switch {
		case n.Role == cluster.RoleUnreachable:
			applied, mayStop = "-", "-"
		case n.MayStop:
			mayStop = "yes"
		}
		t.row(n.ID, n.Vote, roleOf(&n), applied, mayStop, cmp.Or(n.PeerAddr, "-"), cmp.Or(n.RespAddr, "-"), zoneOf(&n, m.Zones))
	}
	if !slices.ContainsFunc(m.Members.Members, func(n cluster.Status) bool { return n.Zone != "" }) {
		t.dropLastAddress()
	}
	return t.print(w, notes)
}
