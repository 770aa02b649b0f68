package doctor

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"github.com/raftcask/raftcask/cluster"
	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/internal/sys/vitals"
)

var now = time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)

const gib = 1 << 30

// healthy returns a cluster of three nodes without any finding.
func healthy() Answer {
	v := Answer{Asked: now.Add(-time.Second), Answered: now, Members: cluster.Members{
		ClusterID: "c1", Leader: "n1", Voters: 3, Quorum: 2, Verdict: cluster.Verdict{Writes: true, CanLose: 1, Summary: "the cluster can lose 1 node now"},
	}}
	for _, id := range []string{"n1", "n2", "n3"} {
		v.Members.Members = append(v.Members.Members, cluster.Status{
			ID: id, Role: cluster.RoleFollower, Vote: cluster.Voter, Ready: true, Version: "v2", Level: 1, MaxLevel: 1, Keys: 5, Leader: "n1", ClusterID: "c1",
			LastBackup: now.Add(-day),
			Vitals: &vitals.Vitals{
				Time: now, Disk: vitals.Use{Used: 10 * gib, Limit: 100 * gib}, SegmentBytes: gib / 4, Memory: vitals.Use{Used: gib, Limit: 10 * gib},
				Files: vitals.Use{Used: 50, Limit: 1000}, Clients: vitals.Use{Used: 1, Limit: 100}, Recent: vitals.Events{Syncs: 1000, SyncSeconds: 2},
				Settings: map[string]string{"max-value-bytes": "5"}, OnNetwork: true, TLS: true,
				Certificates: []vitals.Certificate{{Setting: "tls-cert", From: now.Add(-day), Until: now.Add(60 * day)}},
			},
		})
	}
	return v
}

type change func(*Answer)

func n2(f func(*cluster.Status)) change { return func(v *Answer) { f(&v.Members.Members[1]) } }

func all(f func(*cluster.Status)) change {
	return func(v *Answer) {
		for i := range v.Members.Members {
			f(&v.Members.Members[i])
		}
	}
}

func and(changes ...change) change {
	return func(v *Answer) {
		for _, c := range changes {
			c(v)
		}
	}
}

func TestFindings(t *testing.T) {
	type node = cluster.Status
	down := n2(func(n *node) { *n = node{ID: n.ID, Role: cluster.RoleUnreachable, Vote: cluster.Voter} })
	old := func(n *node) { n.Version, n.MaxLevel, n.Vitals = "v1", 0, nil }
	needsA := func(v *Answer) { v.CriticalZones = []string{"a"} }
	noBackup := all(func(n *node) { n.LastBackup = time.Time{} })
	for _, c := range []struct {
		name   string
		change change
		want   []string // the beginnings of all findings that are not OK
	}{
		{"healthy", and(), nil},
		{"just within all limits", n2(func(n *node) {
			v := n.Vitals
			v.ClockOffsetMS, v.Time, v.Disk.Used, v.Memory.Used, v.Files.Used, v.Clients.Used = 1000, now.Add(5*time.Second), 90*gib-1, 8*gib-1, 799, 79
			v.Recent.SlowSyncs, v.Recent.ElectionsWon, v.Certificates[0].Until = 10, 3, now.Add(14*day)
		}), nil},
		{"a node with an empty disk waits for its place", and(func(v *Answer) {
			next := v.Members.Members[1]
			next.Vote, next.Problem, next.Disk = cluster.NotMember, "its data directory was empty", &cluster.DiskState{Stage: cluster.StageWaiting}
			v.Members.Members = append(v.Members.Members, next)
		}, down), []string{"action nodes [n2] its data directory was empty"}},
		{"no cluster", func(v *Answer) { v.Voters, v.Writes = 0, false }, []string{"action majority [] the node that answered is in no cluster"}},
		{"no leader", func(v *Answer) { v.Verdict = cluster.Verdict{Summary: "no leader"} }, []string{"action majority [] no leader"}},
		{"one voter", func(v *Answer) { v.Voters, v.CanLose = 1, 0 }, []string{"note majority [] with 1 voter,"}},
		{"a node is down", and(down, func(v *Answer) { v.CanLose = 0 }), []string{"action majority [] n1 leads, but the next failure", "action nodes [n2] does not answer"}},
		{"three zones", all(func(n *node) { n.Zone = n.ID }), nil},
		{"one zone", and(all(func(n *node) { n.Zone = "a" }), needsA), []string{"note zones [] the loss of zone a would stop all writes"}},
		{"two zones", and(all(func(n *node) { n.Zone = "a" }), n2(func(n *node) { n.Zone = "b" }), needsA), []string{
			"action zones [] the loss of zone a would stop all writes -> Start a node in a third zone",
		}},
		{"some zones", and(n2(func(n *node) { n.Zone = "b" }), func(v *Answer) { v.PreferredZone = "b" }), []string{
			"note zones [n1 n3] has no zone", "note zones [] n1 leads outside the preferred zone b",
		}},
		{"data in memory", n2(func(n *node) { n.Vitals.Volatile = "tmpfs" }), []string{"action syncs [n2] the data directory is on tmpfs"}},
		{"a full disk", n2(func(n *node) { n.Problem = "its disk is full" }), []string{"action nodes [n2] its disk is full -> Enlarge"}},
		{"an obstacle", n2(func(n *node) { n.Problem, n.Advice = "it has no room. Make some", "Make some" }), []string{"action nodes [n2] it has no room -> Make some."}},
		{"a snapshot", n2(func(n *node) { n.Problem = "it is receiving a snapshot" }), []string{"action nodes [n2] it is receiving a snapshot -> A node that was away"}},
		{"damage", n2(func(n *node) { n.Problem = "it has damaged data" }), []string{"action nodes [n2] it has damaged data -> Check the disk"}},
		{"behind", n2(func(n *node) { n.Problem = "9999 entries behind" }), []string{"action nodes [n2] 9999 entries behind -> A node that was away"}},
		{"recovered", n2(func(n *node) { n.Recovered = "c2" }), []string{`action nodes [n2] "raftcask recover" has made cluster c2`}},
		{"joining", n2(func(n *node) { n.Vote, n.Vitals.NoPassword = cluster.NotMember, true }), []string{"note nodes [n2] not a member"}},
		{"elections", all(func(n *node) { n.Vitals.Recent.ElectionsWon = 2 }), []string{"action elections [] 6 new leaders"}},
		{"old data waits for a member", and(all(func(n *node) { n.MaxLevel = keyspace.KnownLevel }), n2(func(n *node) { n.LevelWaits = "n4 does not answer" })), []string{
			"action versions [] the cluster takes no writes until it has upgraded its data: n4 does not answer",
		}},
		{"an old member", and(n2(old), all(func(n *node) { n.Level = 0 })), []string{
			"unknown nodes [n2] reports nothing", "action versions [] the nodes run different versions: v1 on n2; v2 on n1, n3",
			"note versions [] the feature level is 0 of 1, so newer commands are refused: it is held back by n2",
		}},
		{"only old members", all(old), []string{
			"unknown nodes [n1 n2 n3]", "unknown elections", "unknown settings", "unknown clocks", "unknown syncs", "unknown reads", "unknown disk", "unknown memory",
			"unknown files", "unknown clients", "unknown queues", "unknown certificates", "unknown security", "unknown backup",
		}},
		{"settings", n2(func(n *node) { n.Vitals.Settings["max-value-bytes"] = "3" }), []string{"action settings [] --max-value-bytes is 3 on n2; 5 on n1, n3"}},
		{"bootstrap-expect", all(func(n *node) { n.Vitals.Founds = true }), []string{"note settings [n1 n2 n3] could create"}},
		{"one clock", n2(func(n *node) { n.Vitals.ClockOffsetMS = -90_000 }), []string{"action clocks [n2] the clock is 90 seconds behind the cluster's"}},
		{"all clocks", all(func(n *node) { n.Vitals.Time = now.Add(3 * time.Hour) }), []string{"action clocks [n1 n2 n3] the clock is 3 hours ahead of this machine's"}},
		{"a slow answer", func(v *Answer) { v.Answered = now.Add(time.Minute) }, nil},
		{"slow syncs", n2(func(n *node) { n.Vitals.Recent.SlowSyncs = 11 }), []string{"action syncs [n2] 11 of the last 1000 syncs took more than 100ms"}},
		{"one slow sync", n2(func(n *node) { n.Vitals.Recent = vitals.Events{Syncs: 5, SlowSyncs: 1} }), nil},
		{"slow reads", n2(func(n *node) { n.Vitals.Recent = vitals.Events{DiskWaits: 20, DiskWaitSeconds: 2} }), []string{"action reads [n2] 20 reads waited for the disk in the last minutes, 100.0 ms on average"}},
		{"many quick reads", n2(func(n *node) { n.Vitals.Recent = vitals.Events{DiskWaits: 1e6, DiskWaitSeconds: 2000} }), nil},
		{"little room", n2(func(n *node) { n.Vitals.Disk.Used = 95 * gib }), []string{"action disk [n2] 5.0 GiB of 100 GiB free"}},
		{"a small disk", n2(func(n *node) { n.Vitals.Disk = vitals.Use{Limit: gib / 4} }), []string{"action disk [n2] 256 MiB of 256 MiB free, less than two segments"}},
		{"memory", n2(func(n *node) { n.Vitals.Memory.Used = 9 * gib }), []string{"action memory [n2] 9.0 GiB of 10.0 GiB"}},
		{"a system that hides its memory", all(func(n *node) { n.Vitals.Memory = vitals.Use{} }), []string{"unknown memory"}},
		{"files", n2(func(n *node) { n.Vitals.Files.Used = 800 }), []string{"action files [n2] 800 of 1000"}},
		{"a low limit of files", n2(func(n *node) { n.Vitals.ClientsWanted = 10000 }), []string{"action files [n2] 1000 descriptors are too few for --max-clients 10000"}},
		{"clients", n2(func(n *node) {
			n.Vitals.Clients.Used, n.Vitals.Recent.RejectedClients, n.Vitals.Recent.EvictedClients = 100, 2, 1
		}), []string{
			"action clients [n2] 2 connections refused", "action clients [n2] 1 client closed", "action clients [n2] 100 of 100",
		}},
		{"protected queues", all(func(n *node) {
			n.Vitals.Queues = []vitals.Queue{{Key: []byte("a"), Returned: 1}}
		}), nil},
		{"a library that hangs", n2(func(n *node) {
			n.Vitals.Hanging = []vitals.Library{{Name: "redis-py", Version: "6.1.0", Connections: 2, Example: "10.0.0.9:5"}}
		}), []string{"note clients [n2] redis-py 6.1.0 can hang for ever"}},
		{"expires", n2(func(n *node) { n.Vitals.Certificates[0].Until = now.Add(3 * day) }), []string{"action certificates [n2] --tls-cert expires in 3 days"}},
		{"expired", n2(func(n *node) { n.Vitals.Certificates[0].Until = now.Add(-3 * day) }), []string{"action certificates [n2] --tls-cert expired 3 days ago"}},
		{"too early", n2(func(n *node) { n.Vitals.Certificates[0].From = now.Add(day) }), []string{"action certificates [n2] --tls-cert is not valid for another 24 hours"}},
		{"a flaw with a long word", n2(func(n *node) { n.Vitals.CertificateFlaws = []string{strings.Repeat("ü", 200)} }), []string{"action certificates [n2] üü"}},
		{"insecure", n2(func(n *node) { n.Insecure = true }), []string{"action security [n2] whoever reaches"}},
		{"no password", all(func(n *node) { n.Vitals.NoPassword = true }), []string{"action security [] the user default has no password"}},
		{"no password on loopback", all(func(n *node) { n.Vitals.NoPassword, n.Vitals.OnNetwork = true, false }), []string{"note security [] the user default has no password"}},
		{"no TLS", all(func(n *node) { n.Vitals.TLS = false }), []string{"note security [n1 n2 n3] clients send passwords"}},
		{"one node has a backup", and(noBackup, n2(func(n *node) { n.LastBackup = now })), nil},
		{"an old backup", all(func(n *node) { n.LastBackup = now.Add(-3 * day) }), []string{"action backup [] the last one was made 3 days ago"}},
		{"a continuous backup has stopped", n2(func(n *node) { n.BackupLagMS = 3_600_000 }), []string{"action backup [] the continuous backup is "}},
		{"a continuous backup has changed its node", and(all(func(n *node) { n.BackupLagMS = 3_600_000 }), n2(func(n *node) { n.BackupLagMS = 900 })), nil},
		{"no backup", noBackup, []string{"action backup [] no backup is known"}},
		{"raftcask dev", and(noBackup, all(func(n *node) { n.Vitals.Dev, n.Vitals.Founds = true, true })), nil},
		{"no backup and no keys", and(noBackup, all(func(n *node) { n.Keys = 0 })), []string{"note backup [] no backup is known"}},
		{"no backup in a cluster that stores the time", and(noBackup, all(func(n *node) { n.Level, n.MaxLevel = 8, 8 }), down), []string{"action nodes [n2]", "action backup [] no backup is known"}},
		{"an old backup through a node that has left", all(func(n *node) { n.LastBackup, n.LastBackupNode = now.Add(-3*day), "n9" }), []string{"action backup [] the last one was made 3 days ago, from n9"}},
		{"no backup on the nodes that run", and(noBackup, down), []string{"action nodes [n2]", "unknown backup [] no backup is known"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			v := healthy()
			c.change(&v)
			report := Check(v)
			var got []string
			for _, f := range report.Findings {
				if f.Status != OK {
					got = append(got, fmt.Sprintf("%s %s %v %s -> %s", f.Status, f.Check, f.Nodes, f.Text, f.Remedy))
				}
				if f.Text == "" || (f.Status == Action || f.Status == Note) && f.Remedy == "" {
					t.Errorf("%+v does not say what to do", f)
				}
			}
			if !slices.EqualFunc(got, c.want, strings.HasPrefix) {
				t.Errorf("got %q, want %q", got, c.want)
			}
			if want := slices.ContainsFunc(c.want, func(s string) bool { return strings.HasPrefix(s, "action") }); report.NeedsAction != want {
				t.Errorf("NeedsAction is %t", !want)
			}
			checkText(t, report)
		})
	}
}

// checkText checks that the text fits a terminal, and that wrapping has lost nothing.
func checkText(t *testing.T, report Report) {
	t.Helper()
	var text strings.Builder
	if err := report.WriteText(&text); err != nil {
		t.Fatal(err)
	}
	for line := range strings.SplitSeq(text.String(), "\n") {
		if utf8.RuneCountInString(line) > 80 {
			t.Errorf("too wide: %s", line)
		}
	}
	dense := func(s string) string { return strings.Join(strings.Fields(s), "") }
	for _, f := range report.Findings {
		if all := dense(text.String()); !strings.Contains(all, dense(f.Text)) || !strings.Contains(all, dense(f.Remedy)) {
			t.Errorf("the text lacks %+v", f)
		}
	}
}
