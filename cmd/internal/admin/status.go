package admin

import (
	"cmp"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/raftcask/raftcask/client"
	"github.com/raftcask/raftcask/cluster"
	"github.com/raftcask/raftcask/cmd/internal/cli"
	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/data/refusal"
)

func newClusterStatus() *cobra.Command {
	var status statusResult
	return newView("status", "Show every node of a cluster",
		`Show every node of a cluster as the node that answers sees it. A node that cannot be
reached is listed as such. It works without a leader too. The exit code is 1 if the
cluster cannot accept writes.`, &status, &status.Verdict)
}

// statusResult is printed as JSON in the form of cluster.ClusterStatus. Tools depend on it.
type statusResult struct{ cluster.ClusterStatus }

func (s statusResult) WriteText(w io.Writer) error {
	if err := printHead(w, s.ClusterID, s.Leader, withZones(s.Summary, s.Zones)+"\n"+s.versions()+s.backupLag()); err != nil {
		return err
	}
	t := table(1, "NODE", "ROLE", "TERM", "APPLIED", "BEHIND", "CONTACT", "KEYS", "DISK", "RESP")
	var notes []string
	for _, n := range s.Nodes {
		notes = note(notes, n.ID, n.Problem)
		aboutMemory, _ := n.Memory.Warning(n.Role)
		notes = note(notes, n.ID, aboutMemory)
		if v := n.Vitals; v != nil && v.Clients.Percent() >= 100 {
			notes = note(notes, n.ID, fmt.Sprintf("is full, and refuses all but administrators: it has %d clients (--max-clients); see CLIENT LIST, and --idle-timeout", v.Clients.Used))
		}
		if n.Insecure {
			notes = note(notes, n.ID, "lets in whoever reaches its ports (--insecure)")
		}
		if n.Role == cluster.RoleUnreachable {
			t.row(n.ID, n.Role, "-", "-", "-", "-", "-", "-", cmp.Or(n.RespAddr, "-"))
			continue
		}
		role, term := roleOf(&n), fmt.Sprint(n.Term)
		if role == roleQuarantined {
			term = "-"
		}
		t.row(n.ID, role, term, n.Applied, n.Behind, contact(n.LastContactMS), n.Keys, cli.HumanSize(n.DiskBytes), cmp.Or(n.RespAddr, "-"))
	}
	if !slices.ContainsFunc(s.Nodes, func(n cluster.Status) bool { return n.Zone != "" || n.RoundTripMS >= farMS }) {
		return t.print(w, notes)
	}
	if err := t.print(w, nil); err != nil {
		return err
	}
	fmt.Fprintln(w)
	return s.places().print(w, notes)
}

// roleQuarantined appears only in tables. JSON keeps the roles that programs know.
const roleQuarantined cluster.Role = "quarantined"

// roleOf returns the role that a table shows. A node that cannot use its data runs no Raft, and
// reports itself as a candidate in term 0.
func roleOf(n *cluster.Status) cluster.Role {
	if n.Role == cluster.RoleCandidate && n.Term == 0 && n.Disk.Troubled() {
		return roleQuarantined
	}
	return n.Role
}

// farMS is the round trip from which the status shows where the nodes stand, even without zones.
const farMS = 2

// places lists the zone of each node, and its round trip to the leader.
func (s statusResult) places() *clusterTable {
	t := table(1, "NODE", "ROUND TRIP", "ZONE")
	for _, n := range s.Nodes {
		trip := "-"
		if n.RoundTripMS > 0 {
			trip = fmt.Sprintf("%.1fms", n.RoundTripMS)
		}
		t.row(n.ID, trip, zoneOf(&n, s.Zones))
	}
	return t
}

func zoneOf(n *cluster.Status, zones cluster.Zones) string {
	if n.Zone != "" && n.Zone == zones.PreferredZone {
		return n.Zone + " (preferred)"
	}
	return cmp.Or(n.Zone, "-")
}

// withZones adds a line to a summary if the cluster cannot lose every zone.
func withZones(summary string, zones cluster.Zones) string {
	if len(zones.CriticalZones) == 0 {
		return summary
	}
	return summary + "\n" + cluster.ZoneWarning(zones.CriticalZones)
}

// backupLag returns a line about the continuous backup, or "" if there is none.
func (s statusResult) backupLag() string {
	var lag time.Duration
	for _, n := range s.Nodes {
		if own := time.Duration(n.BackupLagMS) * time.Millisecond; own > 0 && (lag == 0 || own < lag) {
			lag = own
		}
	}
	if lag == 0 {
		return ""
	}
	return fmt.Sprintf("\nthe continuous backup is %v behind", lag.Round(time.Second))
}

// versions says which feature level the cluster has, and which versions its nodes run.
func (s statusResult) versions() string {
	nodes := map[string][]string{}
	for _, n := range s.Nodes {
		version := cmp.Or(n.Version, "unknown")
		nodes[version] = append(nodes[version], n.ID)
	}
	versions := slices.Sorted(maps.Keys(nodes))
	for i, version := range versions {
		if len(versions) > 1 {
			versions[i] += " on " + strings.Join(nodes[version], " and ")
		}
	}
	text := fmt.Sprintf("feature level %d, version %s", s.Level, strings.Join(versions, ", "))
	isThisRelease := func(n cluster.Status) bool { return n.MaxLevel > keyspace.FloorLevel }
	if s.LevelWaits != "" && s.Level < keyspace.FloorLevel && slices.ContainsFunc(s.Nodes, isThisRelease) {
		text += "\n" + refusal.BelowFloor.Text(s.LevelWaits)
	} else if s.LevelWaits != "" {
		text += "\nthe next level waits: " + s.LevelWaits
	}
	if !s.DowngradeUntil.IsZero() {
		text += "\nthe downgrade window is open until " + s.DowngradeUntil.Format("2006-01-02 15:04 MST") +
			`, unless a command needs the next level, or you run "raftcask cluster finalize"`
		if s.Level == keyspace.FloorLevel {
			text += "; it leads only to release 0.12"
		}
	}
	return text
}

// newView returns a command that prints the answer to a subcommand of RAFTCASK. The command
// fails if writes are impossible.
func newView(name, short, long string, answer cli.Result, verdict *cluster.Verdict) *cobra.Command {
	var c cli.Connection
	return c.Command(true, name, short, long, func(cmd *cobra.Command, sdk *client.Client, _ []string) error {
		if err := askJSON(cmd.Context(), sdk, answer, strings.ToUpper(name)); err != nil {
			return err
		}
		if err := c.Print(cmd.OutOrStdout(), answer); err != nil {
			return err
		}
		if !verdict.Writes {
			return cli.ErrReported // the output has already said why
		}
		return nil
	})
}

func printHead(w io.Writer, clusterID, leader, summary string) error {
	_, err := fmt.Fprintf(w, "cluster %s, leader %s\n%s\n\n", cmp.Or(clusterID, "-"), cmp.Or(leader, "none"), summary)
	return err
}

func note(notes []string, node, problem string) []string {
	if problem == "" {
		return notes
	}
	return append(notes, node+": "+problem+"\n")
}

// contact returns how long ago a node heard from the leader, in words.
func contact(ms int64) string {
	if ms < 0 {
		return "never"
	}
	return (time.Duration(ms) * time.Millisecond).String()
}
