package main

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/raftcask/raftcask/bench/internal/machine"
)

type report struct {
	options  options
	machine  machine.Machine
	versions map[string]string // by system
	rows     []row
	steady   steadyRun
}

type row struct {
	part
	gaps []gap
}

func (r *report) markdown() string {
	var b strings.Builder
	fmt.Fprintf(&b, "# For how long nobody can write\n\n")
	fmt.Fprintf(&b, "- Command: `make bench-failover FAILOVER=%q`: three nodes at default settings on loopback.\n", strings.Join(r.options.args, " "))
	fmt.Fprintf(&b, "  %d plain clients write %d-byte values without a pause, each through one of the nodes that do not lead. A gap is the longest\n", writers, valueBytes)
	fmt.Fprintf(&b, "  time between two acknowledged writes of any client. To be cut off, the nodes reach each other through a proxy.\n")
	fmt.Fprintf(&b, "- raftcask: commit %s, `%s`, with go-redis.\n", r.machine.Commit, r.versions["raftcask"])
	if slices.ContainsFunc(r.rows, func(r row) bool { return r.system == sdk }) {
		fmt.Fprintf(&b, "- sdk: the same nodes. Each writer has a Go SDK, which writes to the leader, and %d further clients hold a lock of %v each.\n", lockCount, lockTTL)
	}
	if v, ok := r.versions["etcd"]; ok {
		fmt.Fprintf(&b, "- etcd: `%s`, with its own client, which gives up a write after %v and sends the next. These are its errors.\n", v, etcdWriteTimeout)
	}
	if v, ok := r.versions["redis"]; ok {
		fmt.Fprintf(&b, "- Redis: `%s`, with two replicas, and three Sentinels that wait %v (their default is 30 s). go-redis asks the Sentinels.\n", v, downAfter)
	}
	fmt.Fprintf(&b, "- Machine: %d cores (%s), %s, %s; load average before the run: %s.\n\n", runtime.NumCPU(), r.machine.CPU, r.machine.Kernel, r.machine.Disk, r.machine.Load)
	b.WriteString("| the leader | system | runs | gap, median | 19 of 20 | longest | errors | target |\n")
	b.WriteString("|---|---|---:|---:|---:|---:|---:|---|\n")
	for _, row := range r.rows {
		b.WriteString(row.markdown(r.plainMedian(row.fault)))
	}
	b.WriteString("\nEvery gap, ms:\n\n")
	for _, row := range r.rows {
		fmt.Fprintf(&b, "- %s, %s: %s\n", row.fault.title, row.system, every(row.gaps))
	}
	if s := r.steady; s.length > 0 {
		fmt.Fprintf(&b, "\nUndisturbed for %v, with %d writes, and %.1f GB written and synced beside them in pieces of 8 MiB: **%d elections** (target 0: %s); the longest gap was %d ms, the slowest write took %d ms, and %d writes failed.\n",
			s.length.Round(time.Second), s.writes, float64(s.diskBytes)/1e9, s.elections, verdict(s.elections == 0), s.gap.longest.Milliseconds(), s.gap.slowest.Milliseconds(), s.gap.errors)
	}
	return b.String()
}

// plainMedian returns the median gap of raftcask's plain clients, or 0 if it was not measured.
func (r *report) plainMedian(f fault) time.Duration {
	for _, row := range r.rows {
		if row.system == "raftcask" && row.fault == f {
			return median(sortedGaps(row.gaps))
		}
	}
	return 0
}

func (r *row) markdown(plain time.Duration) string {
	sorted, failed, lost := sortedGaps(r.gaps), 0, 0
	for _, g := range r.gaps {
		failed, lost = failed+g.errors, lost+g.lost
	}
	middle, nineteenth := median(sorted), sorted[(19*len(sorted)+19)/20-1]
	target := ""
	switch {
	case r.system == sdk:
		target = fmt.Sprintf("%d of %d locks lost: %s", lost, lockCount*len(sorted), verdict(lost == 0))
		if factor := float64(middle) / float64(plain); plain > 0 && (r.fault == freeze || r.fault == cut) {
			target += fmt.Sprintf("; %.2f × plain, at most %v: %s", factor, sdkFactor, verdict(factor <= sdkFactor))
		}
	case r.nineteenth > 0:
		target = fmt.Sprintf("%d ms / %d ms: %s", r.median.Milliseconds(), r.nineteenth.Milliseconds(), verdict(middle <= r.median && nineteenth <= r.nineteenth))
	case r.median > 0:
		target = fmt.Sprintf("%d ms: %s", r.median.Milliseconds(), verdict(middle <= r.median))
	}
	return fmt.Sprintf("| %s | %s | %d | **%d ms** | %d ms | %d ms | %d | %s |\n", r.fault.title, r.system, len(sorted),
		middle.Milliseconds(), nineteenth.Milliseconds(), sorted[len(sorted)-1].Milliseconds(), failed, target)
}

func verdict(met bool) string {
	if met {
		return "met"
	}
	return "missed"
}

func sortedGaps(gaps []gap) []time.Duration {
	var all []time.Duration
	for _, g := range gaps {
		all = append(all, g.longest)
	}
	slices.Sort(all)
	return all
}

// median returns the median of a sorted list. If two values are in the middle, it returns their
// mean.
func median(sorted []time.Duration) time.Duration {
	n := len(sorted)
	return (sorted[(n-1)/2] + sorted[n/2]) / 2
}

func every(gaps []gap) string {
	var all []string
	for _, g := range gaps {
		all = append(all, fmt.Sprint(g.longest.Milliseconds()))
	}
	return strings.Join(all, " ")
}

func (r *report) write(stdout io.Writer) error {
	text := r.markdown()
	fmt.Fprint(stdout, "\n", text)
	if err := os.MkdirAll(filepath.Dir(r.options.out), 0o755); err != nil {
		return fmt.Errorf("write the result: %w", err)
	}
	if err := os.WriteFile(r.options.out, []byte(text), 0o644); err != nil {
		return fmt.Errorf("write the result: %w", err)
	}
	fmt.Fprintln(stdout, "\nwritten to", r.options.out)
	return nil
}
