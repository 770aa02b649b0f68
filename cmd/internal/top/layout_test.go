package top

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/raftcask/raftcask/cluster"
)

// crowded returns a report with full lists and large figures. Every text of a user is the given
// one.
func crowded(nodes int, nameFormat, text string) *report {
	r := &report{Time: time.Unix(1e9, 0), ClusterID: "0123456789abcdef", Summary: "can lose 1 node", PerSecond: new(1234567.0)}
	for i := range nodes {
		r.Nodes = append(r.Nodes, nodeRow{
			ID: fmt.Sprintf(nameFormat, i), Role: cluster.RoleFollower, Behind: new(uint64(99_999_999)), PerSecond: new(999_499.0),
			MeanMicros: new(99_940.0), WriteP99Micros: new(int64(999_400)), Connections: new(int64(10_000)),
			MemoryBytes: new(int64(1023 << 20)), DiskBytes: new(int64(99 << 30)), DiskPercent: new(100),
		})
	}
	r.Leader = r.Nodes[nodes-1].ID
	r.Nodes[nodes-1].Role = cluster.RoleLeader
	for range listed {
		r.Commands = append(r.Commands, commandRow{"georadiusbymember_ro", 54321, 12})
		r.Clients = append(r.Clients, clientRow{clientKey{text, "2001:db8:1234:5678:9abc:def0:1234:5678", text}, 300, 4321})
		r.Slow = append(r.Slow, slowCommand{Node: r.Leader, At: r.Time, Micros: 250_000, Name: text, Args: []word{"HGETALL", word(text)}})
	}
	return r
}

func TestNineNodesWithLongNamesFit80By24(t *testing.T) {
	for _, format := range []string{"n%d", "raftcask-production-europe-%d", "ip-10-0-1-2%d.eu-west-1.compute.internal", "%d-of-the-production-cluster"} {
		for _, nodes := range []int{1, 3, 5, 9} {
			r := crowded(nodes, format, strings.Repeat("long", 40))
			for i := range nodes - 1 {
				r.Nodes[i].Problem = fmt.Sprint("problem ", i)
			}
			lines := r.layOut(80, 24)
			screen := strings.Join(lines, "\n")
			names := map[string]bool{}
			for _, line := range lines[3 : 3+nodes] {
				if fields := strings.Fields(line); fields[len(fields)-1] == "100%" {
					names[fields[0]] = true
				}
			}
			if len(lines) != 24 || len(names) != nodes {
				t.Errorf("%d lines, and %d whole rows with different names:\n%s", len(lines), len(names), screen)
			}
			for _, want := range []string{"georadius", "54.3k", " 4321\n", "250ms", "HGETALL long"} {
				if !strings.Contains(screen, want) {
					t.Errorf("want %q in:\n%s", want, screen)
				}
			}
		}
	}
}

func TestUsersTextStaysTextInATerminalOfAnySize(t *testing.T) {
	for _, text := range []string{"\x1b[2J\x1b]0;x\a", "a\r\nb\tc", "\u009b2J\xff", "\u202eabc", strings.Repeat("漢", 99), ""} {
		r := crowded(4, "node-with-a-long-name-%d", text)
		r.Nodes[0].Problem, r.Summary, r.Lacks = text, text, map[part]string{partCommands: text}
		for _, columns := range []int{1, 3, 20, 80, 81, 200} {
			for _, rows := range []int{1, 4, 7, 11, 12, 24, 60} {
				lines := r.layOut(columns, rows)
				bad := func(line string) bool {
					cells := len([]rune(line)) + strings.Count(line, "漢")
					return cells > columns || strings.ContainsFunc(line, func(r rune) bool { return !strconv.IsPrint(r) || r == '\ufffd' })
				}
				if len(lines) > rows || slices.ContainsFunc(lines, bad) {
					t.Fatalf("%d × %d: %q", columns, rows, lines)
				}
			}
		}
	}
}

func TestLeaderAndSilentNodeShowIfNotAllNodesFit(t *testing.T) {
	r := crowded(40, "n%02d", "app")
	r.Nodes[30] = nodeRow{ID: "n30", Role: cluster.RoleUnreachable, Problem: "no answer for 3s"}
	screen := strings.Join(r.layOut(80, 24), "\n")
	for _, want := range []string{"n39  leader", "n30  NO ANSWER", "and 21 more nodes", "n30: no answer for 3s"} {
		if !strings.Contains(screen, want) {
			t.Errorf("want %q in:\n%s", want, screen)
		}
	}
}
