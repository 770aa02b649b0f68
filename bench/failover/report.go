package main

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/raftcask/raftcask/bench/internal/machine"
	"github.com/raftcask/raftcask/bench/internal/program"
	"github.com/raftcask/raftcask/bench/internal/rounds"
)

type report struct {
	options  options
	machine  machine.Machine
	versions map[string]string // by system
	rows     []row
}

type row struct {
	part
	gaps []gap
}

func (r *report) markdown() string {
	var b strings.Builder
	fmt.Fprintf(&b, "# For how long nobody can write\n\n")
	fmt.Fprintf(&b, "%v\n- Three nodes run on loopback, with their default timeouts.\n", r.machine)
	fmt.Fprintf(&b, "  %d plain clients write %d-byte values without a pause, each through one of the nodes that do not lead. A gap is the longest\n", writers, valueBytes)
	fmt.Fprintf(&b, "  time between two acknowledged writes of any client. Each fault comes after %v of writes. To be cut off, the nodes reach each other through a proxy.\n", rounds.Headline.Length)
	fmt.Fprintf(&b, "- raftcask: `%s`, with go-redis.\n", r.versions["raftcask"])
	if slices.ContainsFunc(r.rows, func(r row) bool { return r.system == sdk }) {
		fmt.Fprintf(&b, "- sdk: the same nodes. Each writer has a Go SDK, which writes to the leader, and %d further clients hold a lock of %v each.\n", lockCount, lockTTL)
	}
	if v, ok := r.versions["etcd"]; ok {
		fmt.Fprintf(&b, "- etcd: `%s`, with its own client, which gives up a write after %v and sends the next. These are its errors.\n", v, etcdWriteTimeout)
	}
	b.WriteString("\n| the leader | system | runs | gap, median | shortest | p95 | longest | errors | target |\n")
	b.WriteString("|---|---|---:|---:|---:|---:|---:|---:|---|\n")
	for _, row := range r.rows {
		b.WriteString(row.markdown(r.plainMedian(row.fault)))
	}
	b.WriteString("\nEvery gap, ms:\n\n")
	for _, row := range r.rows {
		fmt.Fprintf(&b, "- %s, %s: %s\n", row.fault.title, row.system, every(row.gaps))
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
		target = fmt.Sprintf("%d of %d locks lost: %s", lost, lockCount*len(sorted), program.Verdict(lost == 0))
		if factor := float64(middle) / float64(plain); plain > 0 && (r.fault == freeze || r.fault == cut) {
			target += fmt.Sprintf("; %.2f × plain, at most %v: %s", factor, sdkFactor, program.Verdict(factor <= sdkFactor))
		}
	case r.nineteenth > 0:
		target = fmt.Sprintf("%d ms / %d ms: %s", r.median.Milliseconds(), r.nineteenth.Milliseconds(), program.Verdict(middle <= r.median && nineteenth <= r.nineteenth))
	case r.median > 0:
		target = fmt.Sprintf("%d ms: %s", r.median.Milliseconds(), program.Verdict(middle <= r.median))
	}
	return fmt.Sprintf("| %s | %s | %d | **%d ms** | %d ms | %d ms | %d ms | %d | %s |\n", r.fault.title, r.system, len(sorted),
		middle.Milliseconds(), sorted[0].Milliseconds(), nineteenth.Milliseconds(), sorted[len(sorted)-1].Milliseconds(), failed, target)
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
	if err := machine.Save(r.options.out, text); err != nil {
		return err
	}
	fmt.Fprintln(stdout, "\nwritten to", r.options.out)
	return nil
}
