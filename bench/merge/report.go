package main

import (
	"fmt"
	"strings"
	"time"

	"github.com/raftcask/raftcask/bench/internal/machine"
	"github.com/raftcask/raftcask/internal/sys/histogram"
)

// report is everything that the result file says.
type report struct {
	options   options
	machine   machine.Machine
	latencies []*latencies
	spaces    []*spaces
}

func (r *report) markdown() string {
	var b strings.Builder
	fmt.Fprintf(&b, "# What a merge costs\n\n")
	fmt.Fprintln(&b, r.machine)
	fmt.Fprintf(&b, "- Keys of 16 bytes, values of %d, chosen at random; the engine's defaults (merges read 8 MiB/s, and more if dead bytes come faster).\n", valueBytes)
	if len(r.latencies) > 0 {
		b.WriteString("\nOne goroutine gets and one puts, turn by turn without and with a merge. Busy: as fast as they can. Steady: at a fixed rate. The time of an operation counts from when it was due, so a stall counts for every operation that it delays. The time that the system takes to wake a sleeping goroutine counts too. The target is a ratio of at most 2.\n\n")
		b.WriteString("| load | operation | without: p50, µs | p99 | p99.9 | max | merging: p50, µs | p99 | p99.9 | max | p99 ratio |\n|---|---|---:|---:|---:|---:|---:|---:|---:|---:|---:|\n")
		for _, f := range r.latencies {
			b.WriteString(f.rows())
		}
	}
	if len(r.spaces) > 0 {
		b.WriteString("\nAll keys are overwritten at random, several times over. Space amplification is the size of all segments and hints, divided by the size of the live records. It is measured once there have been twice as many overwrites as keys. The target is at most 2. The reserve for merges on a full disk comes on top.\n\n")
		b.WriteString("| load | puts/s | space amplification, mean | highest | reserve, MiB | write amplification |\n|---|---:|---:|---:|---:|---:|\n")
		for _, f := range r.spaces {
			b.WriteString(f.row())
		}
	}
	return b.String()
}

func (f *latencies) rows() string {
	var b strings.Builder
	for _, row := range []struct {
		what string
		h    *[2]histogram.Durations
	}{{"get", &f.get}, {"put", &f.put}} {
		fmt.Fprintf(&b, "| %s | %s |", f.load.name, row.what)
		for i := range row.h {
			h := &row.h[i]
			fmt.Fprintf(&b, " %.1f | %.1f | %.1f | %.0f |", us(h.At(0.5)), us(h.At(0.99)), us(h.At(0.999)), us(h.Max))
		}
		fmt.Fprintf(&b, " **%.2f** |\n", us(row.h[1].At(0.99))/us(row.h[0].At(0.99)))
	}
	return b.String()
}

func (f *spaces) row() string {
	return fmt.Sprintf("| %s | %.0f | **%.2f** | %.2f | %.0f | %.2f |\n", f.load.name, f.putPerSecond, f.mean, f.highest, f.reserveMiB, f.writeAmplification)
}

func us(d time.Duration) float64 { return float64(d) / float64(time.Microsecond) }
