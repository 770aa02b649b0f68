package main

import (
	"context"
	"fmt"
	"os/exec"
	"path/filepath"

	"github.com/raftcask/raftcask/bench/internal/machine"
	"github.com/raftcask/raftcask/bench/internal/testbed"
)

// system is one of the stores that are compared.
type system struct {
	name, about string
	setup       testbed.Options
	load        func(ctx context.Context, addr string) error
	verify      func(ctx context.Context, addr string) error
	connect     connector
}

// start runs the system on the data of its previous run, if any. Only raftcask gets the flags.
func (s system) start(ctx context.Context, flags ...string) (*testbed.Cluster, error) {
	setup := s.setup
	if setup.System == testbed.Raftcask {
		setup.Flags = flags
	}
	return testbed.Start(ctx, setup)
}

// systems returns raftcask and the systems to compare it with.
func systems(ctx context.Context, o options, dir string) ([]system, error) {
	tools := []string{o.raftcask}
	if o.before == "" {
		tools = append(tools, "redis-server", o.etcd)
	} else {
		tools = append(tools, o.before)
	}
	for _, tool := range tools {
		if _, err := exec.LookPath(tool); err != nil {
			return nil, fmt.Errorf("%w (make bench-compare builds and installs what is needed)", err)
		}
	}

	ours := raftcaskSystem(ctx, "raftcask", o.raftcask, dir, o.port)
	if o.before != "" {
		return []system{ours, raftcaskSystem(ctx, "before", o.before, dir, o.port+testbed.Ports)}, nil
	}
	return []system{ours, {
		name: "etcd", about: machine.Output(ctx, o.etcd, "--version") + "; three nodes at its own settings, with a quota of 8 GiB",
		setup: testbed.Options{System: testbed.Etcd, Bin: o.etcd, Dir: filepath.Join(dir, "etcd"), Port: o.port + testbed.Ports},
		load:  loadEtcd, verify: verifyEtcd, connect: connectEtcd,
	}, redisSystem(ctx, dir, o.port+2*testbed.Ports), {
		name: waitingRedis, about: "the same Redis with two replicas, which have the same settings; `WAIT 1` is sent with each write, transaction or pipeline. " +
			"It waits until a replica has received the write, and Redis elects no new primary by itself",
		setup: testbed.Options{System: testbed.Redis, Bin: "redis-server", Dir: filepath.Join(dir, "replicated"), Port: o.port + 3*testbed.Ports},
		load:  load, verify: verify, connect: connectWaiting,
	}}, nil
}

// waitingRedis is the name of the Redis with replicas.
const waitingRedis = "Redis with WAIT"

func raftcaskSystem(ctx context.Context, name, bin, dir string, port int) system {
	return system{
		name: name, about: machine.Output(ctx, bin, "version") + "; three nodes",
		setup: testbed.Options{Bin: bin, Dir: filepath.Join(dir, name), Port: port},
		load:  load, verify: verify, connect: connectRedis,
	}
}

func redisSystem(ctx context.Context, dir string, port int) system {
	return system{
		name: "Redis", about: machine.Output(ctx, "redis-server", "--version") + "; one node, `appendonly yes`, `appendfsync always`, no RDB saves",
		setup: testbed.Options{System: testbed.Redis, Bin: "redis-server", Dir: filepath.Join(dir, "redis"), Port: port, Single: true},
		load:  load, verify: verify, connect: connectRedis,
	}
}
