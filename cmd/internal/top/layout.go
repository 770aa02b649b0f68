package top

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/raftcask/raftcask/cluster"
	"github.com/raftcask/raftcask/cmd/internal/cli"
)

const (
	// nodeFigures is the format of a node's row after its name, which takes figureColumns.
	nodeFigures   = " %-11s %5s %6s %6s %7s %5s %8s %8s %4s"
	figureColumns = 69
	// maxNotes limits the lines for the problems of nodes.
	maxNotes = 3
	// listRows is the least that a list takes: an empty line, its heading, and one row.
	listRows = 3
)

// layOut returns the report as lines that fit a terminal. The nodes come first, and the lists share
// the rest.
func (r *report) layOut(columns, rows int) []string {
	var ids []string
	nameColumns := len("NODE")
	for _, n := range r.Nodes {
		ids, nameColumns = append(ids, n.ID), max(nameColumns, len(n.ID))
	}
	nameColumns = min(nameColumns, max(columns-figureColumns, 8))
	names := shortNames(ids, nameColumns)

	lines := []string{r.headline(names, columns), safe(r.Summary)}
	notes := r.notes(names)
	lines = append(lines, r.nodeLines(names, nameColumns, rows-len(lines)-len(notes))...)
	lines = append(lines, notes...)
	if room := rows - len(lines); room >= listRows {
		slow := r.slowLines(names, nameColumns, columns)
		slow = slow[:min(len(slow), max(room/2, room-max(len(r.Commands), len(r.Clients), 1)-2))]
		if len(slow) < listRows {
			slow = nil
		}
		busiest := r.busiestLines(columns)
		lines = slices.Concat(lines, busiest[:min(len(busiest), room-len(slow))], slow)
	}
	lines = lines[:min(len(lines), rows)]
	for i, line := range lines {
		lines[i] = cut(strings.TrimRight(line, " "), columns)
	}
	return lines
}

func (r *report) headline(names map[string]string, columns int) string {
	clock := r.Time.Format(time.TimeOnly)
	text := fmt.Sprintf("cluster %s, leader %s, %s commands/s",
		cut(safe(cmp.Or(r.ClusterID, "-")), 8+len(cutMark)), cmp.Or(names[r.Leader], "none"), known(r.PerSecond, amount))
	return left(text+" ", min(columns, 120)-len(clock)) + clock
}

// nodeLines returns the table of the nodes. If not all fit, it keeps the leader and those with
// problems.
func (r *report) nodeLines(names map[string]string, nameColumns, rows int) []string {
	lines := []string{left("NODE", nameColumns) + fmt.Sprintf(nodeFigures, "ROLE", "LAG", "CMDS/S", "MEAN", "WRITE99", "CONNS", "MEMORY", "DISK", "FULL")}
	nodes := slices.Clone(r.Nodes)
	if len(nodes) >= rows {
		matters := func(n nodeRow) bool { return n.Problem != "" }
		slices.SortStableFunc(nodes, func(a, b nodeRow) int {
			return cmp.Or(compareBool(b.ID == r.Leader, a.ID == r.Leader), compareBool(matters(b), matters(a)))
		})
		nodes = nodes[:max(rows-2, 0)]
	}
	for _, n := range nodes {
		role := safe(string(n.Role))
		if n.Role == cluster.RoleUnreachable {
			role = "NO ANSWER"
		}
		lines = append(lines, left(names[n.ID], nameColumns)+fmt.Sprintf(nodeFigures,
			role, known(n.Behind, amount), known(n.PerSecond, amount), known(n.MeanMicros, latency), known(n.WriteP99Micros, latency),
			known(n.Connections, amount), known(n.MemoryBytes, cli.HumanSize), known(n.DiskBytes, cli.HumanSize),
			known(n.DiskPercent, func(percent int) string { return fmt.Sprint(percent, "%") })))
	}
	if more := len(r.Nodes) - len(nodes); more > 0 {
		lines = append(lines, "and "+cli.Counted(more, "more node"))
	}
	return lines
}

// notes returns a line for each problem, with the nodes that have it.
func (r *report) notes(names map[string]string) (lines []string) {
	var problems []string
	nodes := map[string][]string{}
	for _, n := range r.Nodes {
		if n.Problem == "" {
			continue
		}
		if nodes[n.Problem] == nil {
			problems = append(problems, n.Problem)
		}
		nodes[n.Problem] = append(nodes[n.Problem], names[n.ID])
	}
	for _, problem := range problems {
		who := strings.Join(nodes[problem], ", ")
		if others := len(nodes[problem]) - 1; others > 0 && len(who) > 24 {
			who = fmt.Sprintf("%s and %d more", nodes[problem][0], others)
		}
		lines = append(lines, who+": "+safe(problem))
	}
	if more := len(lines) - (maxNotes - 1); len(lines) > maxNotes {
		lines = append(lines[:maxNotes-1], fmt.Sprintf(`and %d more problems: see "raftcask doctor"`, more))
	}
	return lines
}

// busiestLines returns the commands and the clients side by side.
func (r *report) busiestLines(columns int) []string {
	const commandFormat, commandColumns, clientFormat, clientFigures = "%s %6s %6s", 34, "%s %5s %6s", 13
	const nameColumns = commandColumns - 17
	commands := r.listHead(partCommands, len(r.Commands), fmt.Sprintf(commandFormat, left("COMMAND", nameColumns), "CMDS/S", "MEAN"))
	for _, c := range r.Commands {
		commands = append(commands, fmt.Sprintf(commandFormat, left(cut(safe(c.Name), nameColumns), nameColumns), amount(c.PerSecond), latency(c.MeanMicros)))
	}
	labelColumns := max(min(columns, 120)-commandColumns-clientFigures, 8)
	clients := r.listHead(partClients, len(r.Clients), fmt.Sprintf(clientFormat, left("CLIENT", labelColumns), "CONNS", "CMDS/S"))
	for _, c := range r.Clients {
		clients = append(clients, fmt.Sprintf(clientFormat, left(c.label(labelColumns), labelColumns), amount(c.Connections), amount(c.PerSecond)))
	}
	lines := make([]string, 1+max(len(commands), len(clients)))
	for i, line := range commands {
		lines[1+i] = cut(line, commandColumns-1)
	}
	for i, line := range clients {
		lines[1+i] = left(lines[1+i], commandColumns) + line
	}
	return lines
}

// listHead returns the heading of a list, and says why it is empty or incomplete.
func (r *report) listHead(p part, rows int, heading string) []string {
	switch {
	case r.Lacks[p] != "":
		return []string{heading, "(" + safe(r.Lacks[p]) + ")"}
	case rows == 0 && r.first && p != partSlow:
		return []string{heading, "(measuring)"}
	case rows == 0:
		return []string{heading, "(none)"}
	}
	return []string{heading}
}

// label returns "name user@host", without the parts that say nothing.
func (c clientKey) label(columns int) string {
	where := safe(c.Host)
	if c.User != "" && c.User != "default" {
		where = safe(c.User) + "@" + where
	}
	if c.Name == "" {
		return cutMiddle(where, columns)
	}
	name := cutMiddle(safe(c.Name), max(columns-1-widthOf(where), columns/2))
	return name + " " + cutMiddle(where, columns-1-widthOf(name))
}

func (r *report) slowLines(names map[string]string, nameColumns, columns int) []string {
	const format = "%4s %6s %s %s %s"
	clientColumns := max(columns/5, len("CLIENT"))
	lines := append([]string{""}, r.listHead(partSlow, len(r.Slow),
		fmt.Sprintf(format, "AGO", "TOOK", left("NODE", nameColumns), left("CLIENT", clientColumns), "SLOW COMMAND"))...)
	for _, c := range r.Slow {
		var words []string
		for _, arg := range c.Args {
			words = append(words, arg.String())
		}
		who := cutMiddle(safe(cmp.Or(c.Name, hostOf(c.Addr))), clientColumns)
		lines = append(lines, fmt.Sprintf(format,
			age(r.Time.Sub(c.At)), latency(c.Micros), left(names[c.Node], nameColumns), left(who, clientColumns), strings.Join(words, " ")))
	}
	return lines
}

// String quotes an argument unless it is one plain word, or a remark of SLOWLOG.
func (w word) String() string {
	text := string(w)
	if text == "" || strings.Contains(text, " ") && !strings.HasPrefix(text, "... (") {
		return strconv.Quote(text)
	}
	return safe(text)
}
