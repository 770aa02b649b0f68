package main

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/raftcask/raftcask/bench/internal/machine"
	"github.com/raftcask/raftcask/bench/internal/rounds"
	"github.com/raftcask/raftcask/bench/internal/testbed"
)

// workload is one line of the table.
type workload struct {
	command  string // set, get, mix, eval, or transaction
	clients  int
	pipeline int

	readPercent int   // of a mix
	at          nodes // where the clients connect
	connections connections
}

// nodes names some nodes of a cluster.
type nodes string

const (
	atLeader   nodes = ""
	atFollower nodes = ", through a follower"
	atAll      nodes = ", spread over the nodes"
)

func (n nodes) of(c *testbed.Cluster) []*testbed.Node {
	switch n {
	case atFollower:
		return c.Followers()[:1]
	case atAll:
		return c.Nodes
	}
	return []*testbed.Node{c.Leader}
}

// plain returns a workload for each number of clients.
func plain(command string, clients ...int) (list []workload) {
	for _, n := range clients {
		list = append(list, workload{command: command, clients: n, pipeline: 1})
	}
	return list
}

func (w workload) String() string {
	name := strings.ToUpper(w.command) + ", " + strconv.Itoa(w.clients)
	if w.command == "mix" {
		name = fmt.Sprintf("%d %% reads, Zipf, %d", w.readPercent, w.clients)
	}
	switch {
	case w.connections == shared:
		name += " callers"
	case w.clients == 1:
		name += " client"
	default:
		name += " clients"
	}
	if w.pipeline > 1 {
		name += " × pipeline " + strconv.Itoa(w.pipeline)
	}
	return name + string(w.connections) + string(w.at)
}

// isUnknownTo reports whether a system has no equivalent of the workload. An earlier build of
// raftcask may lack transactions or scripts.
func (w workload) isUnknownTo(ctx context.Context, s system, server testbed.Endpoint) bool {
	if s.name == "etcd" {
		return w.pipeline > 1 || w.command == "eval"
	}
	if s.name == waitingRedis {
		return w.command == "get" || w.at != atLeader
	}
	if s.name == "Redis" && w.at == atFollower || w.command == "mix" {
		return w.at == atFollower
	}
	c, err := dial(ctx, server)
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
	flags     []string      // of raftcask
	workloads []workload
}

func parts(o options) []part {
	sharedSet := workload{command: "set", clients: 64, pipeline: 1, connections: shared}
	others := []workload{
		sharedSet,
		{command: "get", clients: 64, pipeline: 1, connections: shared},
		{command: "get", clients: 1, pipeline: 1, connections: perRequest},
		{command: "set", clients: 64, pipeline: 16},
		{command: "set", clients: 64, pipeline: 1, at: atFollower},
		{command: "get", clients: 64, pipeline: 1, at: atFollower},
		{command: "mix", clients: 64, pipeline: 1, at: atAll, readPercent: 95},
		{command: "mix", clients: 64, pipeline: 1, at: atAll, readPercent: 50},
	}
	sets, gets := plain("set", 1, 16, 64, 256), plain("get", 1, 16, 64, 256)
	list := []part{
		{workloads: slices.Concat(sets, gets, others, plain(transaction, 64), plain("eval", 64))},
		{note: "raftcask with leases", flags: []string{"--read-lease"}, workloads: gets},
	}
	if o.syncDelay > 0 { // the last part, because SlowSyncs cannot be undone
		list = append(list, part{note: fmt.Sprintf("each sync %v longer", o.syncDelay), syncDelay: o.syncDelay, workloads: append(sets, sharedSet)})
	}
	for i, p := range list {
		list[i].workloads = slices.DeleteFunc(slices.Clone(p.workloads), func(w workload) bool { return !o.selects(w.String() + p.suffix()) })
	}
	return slices.DeleteFunc(list, func(p part) bool { return len(p.workloads) == 0 })
}

// inREADME reports whether the README quotes a row.
func (p part) inREADME(w workload) bool {
	single := w.pipeline == 1 && w.at == atLeader && w.connections != perRequest
	return p.note == "" && single && (w.command == "set" || w.command == "get")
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
		r := report{options: o, machine: machine.Describe(ctx, dir), systems: systems}
		for i, p := range parts(o) {
			if p.syncDelay > 0 {
				if err := testbed.SlowSyncs(testbed.Always(p.syncDelay)); err != nil {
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
	var servers []*testbed.Cluster
	defer func() {
		for _, s := range servers {
			s.Close()
		}
	}()
	for _, s := range systems {
		server, err := s.start(ctx, p.flags...)
		if err != nil {
			return nil, err
		}
		servers = append(servers, server)
		prepare := s.verify
		if first {
			prepare = s.load
		}
		if err := prepare(ctx, server.Leader.Endpoint(), keyCount); err != nil {
			return nil, fmt.Errorf("before the run, %s: %w", s.name, err)
		}
	}
	for _, w := range p.workloads {
		r, err := measure(ctx, o.plan(p.inREADME(w)), w, systems, servers)
		if err != nil {
			return nil, err
		}
		fmt.Fprintln(stdout, r.line(systems), p.note)
		results = append(results, r)
	}
	for i, s := range systems {
		before := servers[i].Leader
		if err := servers[i].AwaitReady(ctx); err != nil {
			return nil, err
		}
		after := servers[i].Leader
		if after != before {
			return nil, fmt.Errorf("the leader of %s moved from %s to %s: part of the run measured forwarding; run it again", s.name, before.ID, after.ID)
		}
		if err := s.verify(ctx, after.Endpoint(), keyCount); err != nil {
			return nil, fmt.Errorf("after the run, %s: %w", s.name, err)
		}
	}
	return results, nil
}

// measure runs a workload. The systems take turns in each round.
func measure(ctx context.Context, plan rounds.Plan, w workload, systems []system, servers []*testbed.Cluster) (result, error) {
	generators := make([]*generator, len(systems))
	for i, s := range systems {
		if w.isUnknownTo(ctx, s, servers[i].Leader.Endpoint()) {
			continue
		}
		g, err := newGenerator(ctx, s, servers[i], w)
		if err != nil {
			return result{}, fmt.Errorf("%s, %s: %w", s.name, w, err)
		}
		defer g.close() //nolint:revive // all are needed until the end
		generators[i] = g
	}
	samples, err := rounds.Take(plan, len(systems), func(i int, length time.Duration) (sample, error) {
		if generators[i] == nil || ctx.Err() != nil {
			return sample{}, ctx.Err()
		}
		s, err := generators[i].run(length)
		if err != nil {
			return s, fmt.Errorf("%s, %s: %w", systems[i].name, w, err)
		}
		return s, nil
	})
	for i := range samples {
		if generators[i] == nil {
			samples[i] = nil
		}
	}
	return result{w, samples}, err
}

// line returns the line that the terminal shows for a result.
func (r result) line(systems []system) string {
	text := fmt.Sprintf("%-52s", r.workload)
	for i, s := range systems {
		if len(r.rounds[i]) > 0 {
			text += fmt.Sprintf("  %s %.0f/s", s.name, median(r.rounds[i]).opsPerSecond)
		}
	}
	return text
}

// write prints the report, and saves it with its plots.
func (r *report) write(stdout io.Writer) error {
	text := r.markdown()
	fmt.Fprint(stdout, "\n", text)
	plots, err := r.plots()
	if err != nil {
		return fmt.Errorf("draw the result: %w", err)
	}
	return r.options.save(text, plots)
}
