package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/raftcask/raftcask/bench/internal/machine"
	"github.com/raftcask/raftcask/bench/internal/testbed"
)

// role says which system a figure belongs to.
type role int

const (
	ours    role = iota
	peer         // Redis or etcd
	earlier      // an earlier build
	roles
)

// sizes names a group of rows, and has the two sizes of its data.
type sizes struct {
	name         string
	small, large int
	unit         string
}

// inBytes reports whether the data is a few values. It is cheap to make those again for each row,
// so that no row depends on the form in which another one has left them.
func (s sizes) inBytes() bool { return s.unit == "bytes" }

// row has the figures of one line of the report.
type row struct {
	name         string
	sizes        sizes
	exempt       bool // from the target for the worst row
	small, large [roles]cost
}

// subject is a system that is ready for one group of rows.
type subject struct {
	role  role
	meter *meter
	// load replaces all data by that of size n.
	load func(n int) error
	// workload returns false if the system cannot run the row with that index.
	workload func(index, n int) (workload, bool)
}

// sweep is one run of the benchmark.
type sweep struct {
	options
	failures []error // of rows; the sweep goes on, so that one run shows them all
}

// measureGroup returns the chosen rows, with their figures. The systems take turns row by row.
func (s *sweep) measureGroup(ctx context.Context, group sizes, rows []row, subjects []subject) ([]row, error) {
	for _, n := range []int{group.small, group.large} {
		loaded := false
		for i := range rows {
			if !s.only.MatchString(rows[i].name) {
				continue
			}
			if !loaded || group.inBytes() {
				if err := loadAll(subjects, n); err != nil {
					return nil, fmt.Errorf("make the data of %s: %w", group.name, err)
				}
				loaded = true
			}
			s.measureRow(&rows[i], i, n, subjects)
			if err := ctx.Err(); err != nil {
				return nil, err
			}
		}
	}
	return slices.DeleteFunc(rows, func(r row) bool { return r.small[ours] == cost{} || r.large[ours] == cost{} }), nil
}

func loadAll(subjects []subject, n int) error {
	for _, subject := range subjects {
		spent, err := subject.meter.time(func() error { return subject.load(n) })
		if err != nil {
			return err
		}
		if spent > sampleTime/5 {
			subject.meter.awaitIdle()
		}
	}
	return nil
}

func (s *sweep) measureRow(r *row, index, n int, subjects []subject) {
	costs := &r.small
	if n == r.sizes.large {
		costs = &r.large
	}
	for _, subject := range subjects {
		w, ok := subject.workload(index, n)
		if !ok {
			continue
		}
		c, err := subject.meter.measure(w)
		// An earlier build may refuse what this one does.
		if err != nil && subject.role != earlier {
			name := [roles]string{ours: "raftcask", peer: "its peer"}[subject.role]
			s.failures = append(s.failures, fmt.Errorf("%s, with %d %s, on %s: %w", r.name, n, r.sizes.unit, name, err))
		}
		costs[subject.role] = c
	}
}

// server is a node that runs alone.
type server struct {
	*testbed.Node
	role  role
	bin   string
	meter *meter
}

// withServers starts raftcask, any earlier build and the peer, if it has a program. It calls use,
// and leaves no server and no data.
func (s *sweep) withServers(ctx context.Context, peerSetup testbed.Options, use func([]server) error) (err error) {
	dir, err := os.MkdirTemp(s.Dir, "tmp-commands-")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	var clusters []*testbed.Cluster
	defer func() {
		for _, c := range clusters {
			c.Close()
		}
	}()
	// A snapshot would shorten the log, and start merges.
	flags := []string{"--snapshot-bytes", "64GiB"}
	var servers []server
	for i, setup := range [roles]testbed.Options{ours: {Bin: s.Bin, Flags: flags}, peer: peerSetup, earlier: {Bin: s.before, Flags: flags}} {
		if setup.Bin == "" {
			continue
		}
		setup.Single, setup.Dir, setup.Port = true, fmt.Sprint(dir, "/", i), s.port+i*testbed.Ports
		c, err := testbed.Start(ctx, setup)
		if err != nil {
			return err
		}
		clusters = append(clusters, c)
		servers = append(servers, newServer(c.Leader, role(i), setup.Bin))
	}
	return use(servers)
}

func newServer(node *testbed.Node, r role, bin string) server {
	var logged func() float64
	if r != peer {
		logged = func() float64 { return node.Metric("raftcask_log_bytes") }
	}
	clock := func() time.Duration { return machine.ProcessorTime(node.PID()) }
	return server{Node: node, role: r, bin: bin, meter: newMeter(clock, logged)}
}

// chooses reports whether the sweep measures any of the rows.
func (s *sweep) chooses(rows []row) bool {
	return slices.ContainsFunc(rows, func(r row) bool { return s.only.MatchString(r.name) })
}
