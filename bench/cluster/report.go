package main

import (
	"fmt"
	"path/filepath"
	"runtime"
	"strings"
	"time"

	"gonum.org/v1/plot"
	"gonum.org/v1/plot/plotter"

	"github.com/raftcask/raftcask/bench/internal/chart"
	"github.com/raftcask/raftcask/bench/internal/machine"
	"github.com/raftcask/raftcask/bench/internal/rounds"
)

// report is everything that the result file says.
type report struct {
	options options
	machine machine.Machine
	systems []system
	parts   []measured
}

// measured is a part of the run with its results.
type measured struct {
	part
	disk    diskLatency
	results []result
}

// markdown renders the report as the result file.
func (r *report) markdown() string {
	var b strings.Builder
	names := namesOf(r.systems)
	fmt.Fprintf(&b, "# raftcask beside %s\n\n", strings.Join(names[1:], ", "))
	if r.options.out != "" {
		fmt.Fprintf(&b, "![requests per second](%s)\n\n", filepath.Base(r.options.plotFile()))
	}
	fmt.Fprintf(&b, "One load generator drives all systems, with a connection for each client unless a row says otherwise; for etcd it uses etcd's own library. "+
		"All servers and the load generator share %d cores and one file system: %s.\n\n", runtime.NumCPU(), r.machine.Disk)
	r.table(&b, " requests/s", columnsOf(r.systems), r.throughput)

	fmt.Fprintf(&b, "\nHow it was measured:\n\n")
	fmt.Fprintf(&b, "%v\n- All systems run at the same time and are measured in turn. The median round counts, with its latencies. %s\n"+
		"- Rows with only plain SETs or GETs at the leader, on lasting connections, have %v. The others have %v.\n",
		r.machine, aboutRatios, r.options.plan(true), r.options.plan(false))
	fmt.Fprintf(&b, "- %d keys of 16 bytes, values of %d bytes. Requests go to the leader unless a row says otherwise, reads are linearizable, and writes are synced before the answer.\n", keyCount, valueBytes)
	describeSystems(&b, r.systems)
	b.WriteString(aboutConnections)
	fmt.Fprintf(&b, "- Disk: %s.", r.machine.Disk)
	for i, p := range r.parts {
		if i > 0 && p.syncDelay == 0 {
			continue
		}
		fmt.Fprintf(&b, " Append of 4 KiB + fdatasync%s: p50 %s, p99 %s; into a preallocated file p50 %s, p99 %s.", p.suffix(),
			ms(p.disk.appendP50), ms(p.disk.appendP99), ms(p.disk.preallocatedP50), ms(p.disk.preallocatedP99))
	}

	fmt.Fprintf(&b, "\n\nLatencies, p50 / p99 in ms:\n\n")
	r.table(&b, "", names, each(func(samples []sample) string {
		m := median(samples)
		return fmt.Sprintf("%.2f / %.2f", m.p50Ms, m.p99Ms)
	}))
	fmt.Fprintf(&b, "\nThe leader's processor time for a request, in µs:\n\n")
	r.table(&b, "", names, each(func(samples []sample) string { return fmt.Sprintf("%.1f", median(samples).leaderMicros) }))
	fmt.Fprintf(&b, "\nEvery round, requests/s:\n\n")
	r.table(&b, "", names, each(func(samples []sample) string {
		var all []string
		for _, s := range samples {
			all = append(all, fmt.Sprintf("%.0f", s.opsPerSecond))
		}
		return strings.Join(all, " ")
	}))
	return b.String()
}

// table writes a row for each workload. cells(rounds) makes the cells of a row from the rounds of
// all systems.
func (r *report) table(b *strings.Builder, corner string, columns []string, cells func([][]sample) []string) {
	fmt.Fprintf(b, "|%s | %s |\n|---%s|\n", corner, strings.Join(columns, " | "), strings.Repeat("|---:", len(columns)))
	for _, p := range r.parts {
		for _, res := range p.results {
			fmt.Fprintf(b, "| %s%s | %s |\n", res.workload, p.suffix(), strings.Join(cells(res.rounds), " | "))
		}
	}
}

// each returns a function that makes the cells of one table row: for each system the result of
// cell(rounds), or a dash if the system has no rounds.
func each(cell func([]sample) string) func([][]sample) []string {
	return func(systems [][]sample) []string {
		var cells []string
		for _, samples := range systems {
			text := "–"
			if len(samples) > 0 {
				text = cell(samples)
			}
			cells = append(cells, text)
		}
		return cells
	}
}

// throughput returns the throughput of each system, and then the ratios.
func (r *report) throughput(systems [][]sample) []string {
	rate := func(s sample) float64 { return s.opsPerSecond }
	cells := each(func(all []sample) string { return fmt.Sprintf("%.0f", rate(median(all))) })(systems)
	for _, column := range ratiosOf(r.systems) {
		text, of, to := "–", systems[column.of], systems[column.to]
		if len(of) > 0 && len(to) > 0 {
			text = rounds.Of(of, rate).Over(rounds.Of(to, rate)).String()
		}
		cells = append(cells, text)
	}
	return cells
}

// suffix returns the text that follows the names of this part's workloads in the report. Several
// parts can have the same workloads, and the suffix tells them apart.
func (p part) suffix() string {
	if p.note == "" {
		return ""
	}
	return ", " + p.note
}

// plots draws the throughput of SET and GET by the number of clients, one plot for each command and
// part.
func (r *report) plots() (plots []*plot.Plot, err error) {
	for _, p := range r.parts {
		for _, command := range []string{"set", "get"} {
			var lines []chart.Line
			for i, s := range r.systems {
				line := chart.Line{Name: s.name}
				for _, res := range p.results {
					if res.workload == plain(command, res.clients)[0] && len(res.rounds[i]) > 0 {
						line.Points = append(line.Points, plotter.XY{X: float64(res.clients), Y: median(res.rounds[i]).opsPerSecond})
					}
				}
				if len(line.Points) >= 2 {
					lines = append(lines, line)
				}
			}
			if len(lines) == 0 {
				continue
			}
			one, err := chart.New(strings.ToUpper(command)+p.suffix(), "clients", "requests per second", lines)
			if err != nil {
				return nil, err
			}
			plots = append(plots, one)
		}
	}
	return plots, nil
}

func ms(d time.Duration) string { return fmt.Sprintf("%.2f ms", float64(d)/float64(time.Millisecond)) }
