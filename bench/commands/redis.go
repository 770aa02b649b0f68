package main

import (
	"context"
	"maps"
	"slices"

	"github.com/raftcask/raftcask/bench/internal/machine"
	"github.com/raftcask/raftcask/bench/internal/testbed"
	"github.com/raftcask/raftcask/internal/rig"
)

// fillElements is how many elements one command or pipeline adds while the data is made.
const fillElements = 1000

// rewriters store a long string again under another name, so they must log all of it.
var rewriters = []string{"RENAME", "MOVE", "COPY", "BITOP"}

// redisSetup lets Redis sync once a second, which is its default, and never rewrite its log.
func (o options) redisSetup() testbed.Options {
	setup := testbed.Options{System: testbed.Redis, Bin: o.redis, Flags: []string{"--appendfsync", "everysec", "--auto-aof-rewrite-percentage", "0"}}
	if o.redis == "" {
		setup.Bin, setup.Debian13 = "redis-server", true
	}
	return setup
}

func (o options) redisVersion(ctx context.Context) string {
	command := []string{o.redis, "--version"}
	if o.redis == "" {
		command = rig.Debian13("redis-server", "--version")
	}
	return machine.Output(ctx, command[0], command[1:]...)
}

// measureCommands measures the rows of rows.txt.
func (s *sweep) measureCommands(ctx context.Context) (all []row, err error) {
	groups, err := readTable(rowsText)
	if err != nil {
		return nil, err
	}
	groups = slices.DeleteFunc(groups, func(g *commandGroup) bool { return !s.chooses(g.emptyRows()) })
	if len(groups) == 0 {
		return nil, nil
	}
	err = s.withServers(ctx, s.redisSetup(), func(servers []server) error {
		for _, g := range groups {
			rows, err := s.measureCommandGroup(ctx, g, servers)
			if err != nil {
				return err
			}
			all = append(all, rows...)
		}
		return nil
	})
	return all, err
}

func (s *sweep) measureCommandGroup(ctx context.Context, g *commandGroup, servers []server) ([]row, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var subjects []subject
	for _, server := range servers {
		if g.alone && server.role == peer {
			continue
		}
		c, err := dial(ctx, server.Endpoint())
		if err != nil {
			return nil, err
		}
		sender := &sender{conn: c, group: g, mayLack: server.role != ours}
		subjects = append(subjects, subject{role: server.role, meter: server.meter, load: sender.load, workload: sender.workload})
	}
	return s.measureGroup(ctx, g.sizes, g.emptyRows(), subjects)
}

func (g *commandGroup) emptyRows() (rows []row) {
	for _, r := range g.rows {
		exempt := g.inBytes() && slices.Contains(rewriters, r.commandNames()[0])
		rows = append(rows, row{name: r.name, sizes: g.sizes, exempt: exempt})
	}
	return rows
}

// sender sends the commands of one group to one server.
type sender struct {
	conn    *conn
	group   *commandGroup
	mayLack bool              // the server need not know all commands
	named   map[string]string // see values.named
}

func (s *sender) load(n int) error {
	v := s.group.newValues(n)
	s.named = v.named
	if _, err := s.conn.send([]string{"FLUSHALL"}); err != nil {
		return err
	}
	for _, t := range s.group.fill {
		if err := s.fill(t, v); err != nil {
			return err
		}
	}
	return nil
}

// fill sends commands that are not measured. It splits their repetitions.
func (s *sender) fill(t template, v *values) error {
	if len(t) > 2 && t[1] == "=" {
		reply, err := s.conn.send(t[2:].expand(v, 0, v.n)...)
		v.named[t[0]] = reply.Text
		return err
	}
	for first := 0; first == 0 || t.repeats() && first < v.n; first += fillElements {
		if _, err := s.conn.send(t.expand(v, first, min(first+fillElements, v.n))...); err != nil {
			return err
		}
	}
	return nil
}

func (s *sender) workload(index, n int) (workload, bool) {
	r := s.group.rows[index]
	if s.mayLack && slices.ContainsFunc(r.commandNames(), s.lacks) {
		return workload{}, false
	}
	v := newValues(n)
	v.named = maps.Clone(s.named)
	w := workload{calls: len(r.measured.expand(v, 0, n))}
	if r.prepare != nil {
		w.prepare = func() error { return s.fill(r.prepare, v) }
	}
	w.run = func(steps int, pipelined bool) error {
		var commands [][]string
		for range steps {
			commands = append(commands, r.measured.expand(v, 0, n)...)
			v.advance()
		}
		depth := 1
		if pipelined {
			depth = len(commands)
		}
		for pipeline := range slices.Chunk(commands, depth) {
			if _, err := s.conn.send(pipeline...); err != nil {
				return err
			}
		}
		return nil
	}
	return w, true
}

// lacks is false after an error, which the row will then meet too.
func (s *sender) lacks(command string) bool {
	reply, err := s.conn.send([]string{"COMMAND", "INFO", command})
	return err == nil && reply.Elements[0].IsNil()
}
