package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/raftcask/raftcask/bench/internal/machine"
)

// workload is one line of the table.
type workload struct {
	command  string // set, get, eval, or transaction
	clients  int
	pipeline int
}

func (w workload) String() string {
	name := strings.ToUpper(w.command) + ", " + strconv.Itoa(w.clients)
	if w.clients == 1 {
		name += " client"
	} else {
		name += " clients"
	}
	if w.pipeline > 1 {
		name += " × pipeline " + strconv.Itoa(w.pipeline)
	}
	return name
}

// isUnknownTo reports whether a system has no equivalent of the workload. An earlier build of
// raftcask may lack transactions or scripts.
func (w workload) isUnknownTo(ctx context.Context, s system, addr string) bool {
	if s.name == "etcd" {
		return w.pipeline > 1 || w.command == "eval"
	}
	c, err := dial(ctx, addr)
	if err != nil {
		return false // the run reports the error
	}
	defer c.close()
	name := w.command
	if name == transaction {
		name = "multi"
	}
	_, err = c.do(name)
	return err != nil && strings.Contains(err.Error(), "unknown command")
}

// part is a part of the run. Every system is started anew for it.
type part struct {
	note      string        // what is special about this part
	syncDelay time.Duration // added to each sync
	settings  []string      // environment variables for raftcask
	workloads []workload
}

func parts(o options) []part {
	list := []part{{workloads: []workload{
		{"set", 1, 1}, {"set", 16, 1}, {"set", 64, 1}, {"set", 256, 1}, {"set", 64, 16}, {transaction, 64, 1}, {"eval", 64, 1},
		{"get", 1, 1}, {"get", 16, 1}, {"get", 64, 1}, {"get", 256, 1},
	}}, {
		note: "raftcask with leases", settings: []string{"RAFTCASK_READ_LEASE=true"},
		workloads: []workload{{"get", 1, 1}, {"get", 16, 1}, {"get", 64, 1}, {"get", 256, 1}},
	}}
	if o.syncDelay > 0 { // the last part, because slowSyncs cannot be undone
		list = append(list, part{
			note: fmt.Sprintf("each sync %v longer", o.syncDelay), syncDelay: o.syncDelay,
			workloads: []workload{{"set", 1, 1}, {"set", 16, 1}, {"set", 64, 1}, {"set", 256, 1}},
		})
	}
	return list
}

// result holds the results of one workload. rounds[i] has a sample of each round of the i-th
// system. If that system has no equivalent of the workload, rounds[i] is empty.
type result struct {
	workload
	rounds [][]sample
}

// compare is the whole benchmark.
func compare(ctx context.Context, o options, stdout io.Writer) error {
	return inDirectory(o, func(dir string) error {
		systems, err := systems(ctx, o, dir)
		if err != nil {
			return err
		}
		// Read the load average now, before this benchmark loads the machine.
		r := report{options: o, machine: machine.Describe(ctx, dir), systems: systems}
		fmt.Fprintln(stdout, "load average before:", r.machine.Load)
		for i, p := range parts(o) {
			if p.syncDelay > 0 {
				if err := slowSyncs(p.syncDelay); err != nil {
					return err
				}
			}
			disk, err := probeDisk(dir)
			if err != nil {
				return fmt.Errorf("measure the disk: %w", err)
			}
			results, err := runPart(ctx, o, p, systems, i == 0, stdout)
			if err != nil {
				return err
			}
			r.parts = append(r.parts, measured{p, disk, results})
		}
		return r.write(stdout)
	})
}

// runPart starts all systems, measures them in turn, and stops them.
func runPart(ctx context.Context, o options, p part, systems []system, first bool, stdout io.Writer) (results []result, err error) {
	var servers []running
	var leaders []string
	defer func() {
		for _, s := range servers {
			err = errors.Join(err, s.stop())
		}
	}()
	for _, s := range systems {
		server, err := s.start(ctx, p.settings)
		if err != nil {
			return nil, err
		}
		servers = append(servers, server)
		leader, err := server.leader(ctx)
		if err != nil {
			return nil, err
		}
		leaders = append(leaders, leader)
		prepare := s.verify
		if first {
			prepare = s.load
		}
		if err := prepare(ctx, leader); err != nil {
			return nil, fmt.Errorf("before the run, %s: %w", s.name, err)
		}
	}
	for _, w := range p.workloads {
		r, err := measure(ctx, o, w, systems, leaders)
		if err != nil {
			return nil, err
		}
		fmt.Fprintln(stdout, r.line(systems), p.note)
		results = append(results, r)
	}
	for i, s := range systems {
		after, err := servers[i].leader(ctx)
		if err != nil {
			return nil, err
		}
		if after != leaders[i] {
			return nil, fmt.Errorf("the leader of %s moved from %s to %s: part of the run measured forwarding; run it again", s.name, leaders[i], after)
		}
		if err := s.verify(ctx, after); err != nil {
			return nil, fmt.Errorf("after the run, %s: %w", s.name, err)
		}
	}
	return results, nil
}

// measure runs a workload. First, a short run of each system shows how many requests fill a round.
// Then the rounds begin, in which the systems take turns.
func measure(ctx context.Context, o options, w workload, systems []system, leaders []string) (result, error) {
	r := result{w, make([][]sample, len(systems))}
	requests := make([]int, len(systems))
	for round := range o.rounds + 1 {
		for i, s := range systems {
			if w.isUnknownTo(ctx, s, leaders[i]) {
				continue
			}
			n := requests[i]
			if round == 0 {
				n = max(200, w.clients*w.pipeline*10)
			}
			sample, err := s.run(ctx, leaders[i], w, n)
			if err != nil {
				return r, fmt.Errorf("%s, %s: %w", s.name, w, err)
			}
			if round == 0 {
				requests[i] = max(int(sample.opsPerSecond*o.round.Seconds()), w.clients*w.pipeline*20)
				continue
			}
			r.rounds[i] = append(r.rounds[i], sample)
		}
	}
	return r, nil
}

// line returns the line that the terminal shows for a result.
func (r result) line(systems []system) string {
	text := fmt.Sprintf("%-32s", r.workload)
	for i, s := range systems {
		if len(r.rounds[i]) > 0 {
			text += fmt.Sprintf("  %s %.0f/s", s.name, median(r.rounds[i]).opsPerSecond)
		}
	}
	return text
}

// write prints the report. If the options name a result file, write also creates that file and
// draws the plot beside it.
func (r *report) write(stdout io.Writer) error {
	text := r.markdown()
	fmt.Fprint(stdout, "\n", text)
	if r.options.out == "" {
		return nil
	}
	if err := os.MkdirAll(filepath.Dir(r.options.out), 0o755); err != nil {
		return fmt.Errorf("write the result: %w", err)
	}
	if err := os.WriteFile(r.options.out, []byte(text), 0o644); err != nil {
		return fmt.Errorf("write the result: %w", err)
	}
	if err := r.plot(); err != nil {
		return fmt.Errorf("draw the result: %w", err)
	}
	fmt.Fprintln(stdout, "\nwritten to", r.options.out)
	return nil
}
