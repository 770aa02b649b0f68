package main

import (
	"context"
	"fmt"
	"io"
	"os/exec"
	"path/filepath"
	"slices"

	"github.com/raftcask/raftcask/bench/internal/machine"
	"github.com/raftcask/raftcask/bench/internal/testbed"
	"github.com/raftcask/raftcask/internal/rig"
)

// The user of a secured system has only the keys with these prefixes.
const (
	keyPrefix    = "key:"
	scriptPrefix = "q:"
	queuePrefix  = "queue:"
)

// The names of the systems that are treated specially.
const (
	waitingRedis = "Redis with WAIT"
	bare         = "bare raftcask"
	bareBefore   = "bare before"
)

// system is one of the stores that are compared.
type system struct {
	name, about string
	setup       testbed.Options
	load        func(ctx context.Context, server testbed.Endpoint, keys int) error
	verify      func(ctx context.Context, server testbed.Endpoint, keys int) error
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
	if o.before != "" {
		return lineUp(ctx, o, dir)
	}
	return lineUp(ctx, o, dir, etcdSystem(ctx, o.etcd, dir), redisSystem(ctx, dir, 0), system{
		name: waitingRedis, about: "the same Redis with two replicas, which have the same settings; `WAIT 1` is sent with each write, transaction or pipeline. " +
			"It waits until a replica has received the write, and Redis elects no new primary by itself",
		setup: testbed.Options{System: testbed.Redis, Bin: "redis-server", Debian13: true, Dir: filepath.Join(dir, "replicated")},
		load:  load, verify: verify, connect: connectWaiting,
	})
}

// lineUp returns the secured systems, which are raftcask, any earlier build and the peers, and then
// the bare builds. It assigns the ports of all.
func lineUp(ctx context.Context, o options, dir string, peers ...system) ([]system, error) {
	build := func(name, bin string) system { return raftcaskSystem(ctx, name, bin, dir, 0) }
	builds, bareBuilds := []system{build("raftcask", o.raftcask)}, []system{build(bare, o.raftcask)}
	if o.before != "" {
		builds, bareBuilds = append(builds, build("before", o.before)), append(bareBuilds, build(bareBefore, o.before))
	}
	list := slices.Concat(secured(builds...), secured(peers...), bareBuilds)
	for i := range list {
		if _, err := exec.LookPath(list[i].setup.Bin); err != nil && !list[i].setup.Debian13 {
			return nil, fmt.Errorf("%w (make builds and installs what a benchmark needs)", err)
		}
		list[i].setup.Port = o.port + i*testbed.Ports
	}
	return list, nil
}

// secured returns copies of the systems with TLS and a restricted user.
func secured(systems ...system) (list []system) {
	for _, s := range systems {
		s.setup.Secured, s.setup.Prefixes = true, []string{keyPrefix, scriptPrefix, queuePrefix}
		list = append(list, s)
	}
	return list
}

func describeSystems(w io.Writer, list []system) {
	for _, s := range list {
		fmt.Fprintf(w, "- %s: %s. %s.\n", s.name, s.about, s.aboutSecurity())
	}
}

func (s system) aboutSecurity() string {
	switch {
	case !s.setup.Secured:
		return "No TLS and no login"
	case s.setup.System == testbed.Raftcask:
		return "It follows the production checklist: a secret, TLS, a restricted user and Sentinel ports"
	case s.setup.System == testbed.Etcd:
		return "TLS for clients and peers, a port for gRPC alone, and a restricted user. All clients share one token, so no figure includes bcrypt"
	}
	return "TLS on all connections, and the same restricted user as raftcask"
}

func raftcaskSystem(ctx context.Context, name, bin, dir string, port int) system {
	return system{
		name: name, about: machine.Output(ctx, bin, "version") + "; three nodes",
		setup: testbed.Options{Bin: bin, Dir: filepath.Join(dir, name), Port: port},
		load:  load, verify: verify, connect: connectRedis,
	}
}

func etcdSystem(ctx context.Context, bin, dir string) system {
	return system{
		name: "etcd", about: machine.Output(ctx, bin, "--version") + "; three nodes at its own settings, with a quota of 8 GiB",
		setup: testbed.Options{System: testbed.Etcd, Bin: bin, Dir: filepath.Join(dir, "etcd")},
		load:  loadEtcd, verify: verifyEtcd, connect: connectEtcd,
	}
}

func redisVersion(ctx context.Context) string {
	command := rig.Debian13("redis-server", "--version")
	return machine.Output(ctx, command[0], command[1:]...)
}

func redisSystem(ctx context.Context, dir string, port int) system {
	return system{
		name: "Redis", about: redisVersion(ctx) + "; one node, `appendonly yes`, `appendfsync always`, no RDB saves",
		setup: testbed.Options{System: testbed.Redis, Bin: "redis-server", Debian13: true, Dir: filepath.Join(dir, "redis"), Port: port, Single: true},
		load:  load, verify: verify, connect: connectRedis,
	}
}
