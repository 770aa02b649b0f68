package main

import (
	"context"
	"fmt"
	"os/exec"
	"path/filepath"

	"github.com/raftcask/raftcask/bench/internal/machine"
)

// system is one of the stores that are compared.
type system struct {
	name, about string
	// start runs the system on the data of its previous run, if any. settings are environment
	// variables, which only raftcask uses.
	start   func(ctx context.Context, settings []string) (running, error)
	load    func(ctx context.Context, addr string) error
	verify  func(ctx context.Context, addr string) error
	connect connector
}

// running is a system that has been started.
type running interface {
	leader(ctx context.Context) (addr string, err error)
	addresses() []string
	pid(addr string) (int, error)
	stop() error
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
		return []system{ours, raftcaskSystem(ctx, "before", o.before, dir, o.port+10)}, nil
	}
	return []system{ours, {
		name: "etcd", about: machine.Output(ctx, o.etcd, "--version") + "; three nodes at its own settings",
		start: func(ctx context.Context, _ []string) (running, error) {
			return startEtcd(ctx, o.etcd, filepath.Join(dir, "etcd"), o.port+20)
		},
		load: loadEtcd, verify: verifyEtcd, connect: connectEtcd,
	}, redisSystem(ctx, dir, o.port+40), {
		name: waitingRedis, about: "the same Redis with two replicas, which have the same settings; `WAIT 1` is sent with each write, transaction or pipeline. " +
			"It waits until a replica has received the write, and Redis elects no new primary by itself",
		start: func(ctx context.Context, _ []string) (running, error) {
			return startReplicatedRedis(ctx, "redis-server", filepath.Join(dir, "replicated"), o.port+50)
		},
		load: load, verify: verify, connect: connectWaiting,
	}}, nil
}

// waitingRedis is the name of the Redis with replicas.
const waitingRedis = "Redis with WAIT"

func raftcaskSystem(ctx context.Context, name, bin, dir string, port int) system {
	return system{
		name: name, about: machine.Output(ctx, bin, "version") + "; three nodes",
		start: func(ctx context.Context, settings []string) (running, error) {
			return startRaftcask(ctx, bin, filepath.Join(dir, name), port, settings...)
		},
		load: load, verify: verify, connect: connectRedis,
	}
}

func redisSystem(ctx context.Context, dir string, port int) system {
	return system{
		name: "Redis", about: machine.Output(ctx, "redis-server", "--version") + "; one node, `appendonly yes`, `appendfsync always`, no RDB saves",
		start: func(ctx context.Context, _ []string) (running, error) {
			return startRedis(ctx, filepath.Join(dir, "redis"), port)
		},
		load: load, verify: verify, connect: connectRedis,
	}
}
