// Package doctor checks the state of a cluster, and says in words what to do.
//
//	report := doctor.Check(doctor.Answer{Members: members, Asked: before, Answered: time.Now()})
//	err := report.WriteText(os.Stdout)
//
// Check is a pure function, which "raftcask doctor" and RAFTCASK OVERVIEW share. cluster.go has the
// checks of the cluster as a whole, and nodes.go those of each node's machine. Where
// deploy/alerts.yaml has a rule for the same thing, the limits are the same.
package doctor

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/raftcask/raftcask/cluster"
)

// Answer is one node's answer to RAFTCASK MEMBERS.
type Answer struct {
	cluster.Members
	Asked, Answered time.Time // by the clock of the machine that asked
}

// Report is the result of all checks. Tools read the JSON names.
type Report struct {
	ClusterID   string    `json:"cluster_id"`
	Leader      string    `json:"leader"`
	Nodes       []string  `json:"nodes"`
	NeedsAction bool      `json:"needs_action"`
	Findings    []Finding `json:"findings"` // at least one for each check
}

// Finding is one result of a check.
type Finding struct {
	Check  string   `json:"check"`
	Status Status   `json:"status"`
	Nodes  []string `json:"nodes,omitempty"` // those that Text is about; none: the cluster
	Text   string   `json:"text"`
	Remedy string   `json:"remedy,omitempty"`
}

// Status says how serious a finding is.
type Status string

// Only Action makes the command fail.
const (
	OK      Status = "ok"
	Unknown Status = "unknown" // the facts are missing
	Note    Status = "note"    // it may be intended
	Action  Status = "action"
)

// checks are in the order of the report. Each one adds its findings, and returns the text for the
// case that it has none.
var checks = []struct {
	name        string
	needsVitals bool
	run         func(*exam) (fine string)
}{
	{"majority", false, (*exam).majority},
	{"nodes", false, (*exam).members},
	{"zones", false, (*exam).zones},
	{"elections", true, (*exam).elections},
	{"versions", false, (*exam).versions},
	{"settings", true, (*exam).settings},
	{"clocks", true, (*exam).clocks},
	{"syncs", true, (*exam).syncs},
	{"reads", true, (*exam).reads},
	{"disk", true, (*exam).disk},
	{"memory", true, (*exam).memory},
	{"files", true, (*exam).files},
	{"clients", true, (*exam).clients},
	{"queues", true, (*exam).queues},
	{"certificates", true, (*exam).certificates},
	{"security", false, (*exam).security},
	{"backup", true, (*exam).backup},
}

// exam is the state of Check.
type exam struct {
	Answer
	nodes    []*cluster.Status
	measured []*cluster.Status // the nodes that have vitals
	check    string            // the one that runs
	findings []Finding
}

// Check runs all checks.
func Check(v Answer) Report {
	e, r := exam{Answer: v}, Report{ClusterID: v.ClusterID, Leader: v.Leader}
	for i := range v.Members.Members {
		n := &v.Members.Members[i]
		e.nodes, r.Nodes = append(e.nodes, n), append(r.Nodes, n.ID)
		if n.Vitals != nil {
			e.measured = append(e.measured, n)
		}
	}
	for _, c := range checks {
		e.check, e.findings = c.name, nil
		if c.needsVitals && len(e.measured) == 0 {
			e.add(Unknown, "", notReported, "")
		} else if fine := c.run(&e); len(e.findings) == 0 {
			if c.needsVitals && len(e.measured) < len(e.nodes) {
				fine += fmt.Sprintf("; %d of %d nodes checked", len(e.measured), len(e.nodes))
			}
			e.add(OK, "", fine, "")
		}
		r.Findings = append(r.Findings, e.findings...)
	}
	r.NeedsAction = r.count(Action) > 0
	return r
}

const notReported = "no node reports this"

// add records a finding about a node, or about the cluster if node is "". Nodes with the same
// finding share it.
func (e *exam) add(status Status, node, text, remedy string) {
	i := slices.IndexFunc(e.findings, func(f Finding) bool { return f.Text == text && f.Remedy == remedy })
	if i < 0 {
		i = len(e.findings)
		e.findings = append(e.findings, Finding{Check: e.check, Status: status, Text: text, Remedy: remedy})
	}
	if node != "" {
		e.findings[i].Nodes = append(e.findings[i].Nodes, node)
	}
}

func (r Report) count(status Status) (n int) {
	for _, f := range r.Findings {
		if f.Status == status {
			n++
		}
	}
	return n
}

// columns is the width of the text.
const columns = 80

// WriteText writes the report for people.
func (r Report) WriteText(w io.Writer) error {
	var b strings.Builder
	head := "no cluster"
	if r.ClusterID != "" {
		head = "cluster " + r.ClusterID
	}
	wrap(&b, "", head+", "+plural(len(r.Nodes), "node"))
	b.WriteString("\n")
	for _, f := range r.Findings {
		status, text := string(f.Status), f.Text
		if f.Status == Action {
			status = "ACTION"
		}
		if len(f.Nodes) > 0 {
			text = strings.Join(f.Nodes, ", ") + ": " + text
		}
		label := fmt.Sprintf("%-8s%-14s", status, f.Check)
		wrap(&b, label, text)
		if f.Remedy != "" {
			wrap(&b, strings.Repeat(" ", len(label))+"-> ", f.Remedy)
		}
	}
	switch n := r.count(Action); n {
	case 0:
		b.WriteString("\nNothing needs action.\n")
	case 1:
		b.WriteString("\n1 finding needs action.\n")
	default:
		fmt.Fprintf(&b, "\n%d findings need action.\n", n)
	}
	_, err := io.WriteString(w, b.String())
	return err
}

// wrap writes text to the right of a label. It breaks lines between words, and inside a word that
// is longer than a line.
func wrap(b *strings.Builder, label, text string) {
	width, rest := columns-len(label), []rune(strings.Join(strings.Fields(text), " "))
	for len(rest) > width {
		end := width
		for end > 0 && rest[end] != ' ' {
			end--
		}
		next := end + 1
		if end == 0 {
			end, next = width, width
		}
		b.WriteString(label + string(rest[:end]) + "\n")
		label, rest = strings.Repeat(" ", len(label)), rest[next:]
	}
	b.WriteString(label + string(rest) + "\n")
}

func plural[T int | int64 | uint64](n T, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return fmt.Sprintf("%d %ss", n, noun)
}

// span returns a length of time, cut off to whole units.
func span(d time.Duration) string {
	switch d = d.Abs(); {
	case d >= 2*day:
		return plural(int64(d/day), "day")
	case d >= 2*time.Hour:
		return plural(int64(d/time.Hour), "hour")
	case d >= 2*time.Minute:
		return plural(int64(d/time.Minute), "minute")
	}
	return plural(int64(d/time.Second), "second")
}

const day = 24 * time.Hour
