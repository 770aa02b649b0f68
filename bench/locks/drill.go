package main

import (
	"context"
	_ "embed"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"github.com/raftcask/raftcask/bench/internal/netns"
	"github.com/raftcask/raftcask/bench/internal/testbed"
	"github.com/raftcask/raftcask/internal/rig"
	"github.com/raftcask/raftcask/internal/rig/checklist"
)

const (
	// outage outlasts a session of Consul and its lock delay, after which a second holder can begin.
	outage = 50 * time.Second
	// observation is for how long events count, from the start of the fault.
	observation = time.Minute
	// warmUp lets each holder renew its lock once, which may open a connection.
	warmUp = 8 * time.Second
	// restartPause lets HAProxy see that a node is back, before the next one stops.
	restartPause = 5 * time.Second
	stepTimeout  = 90 * time.Second

	// python is Debian's, for which "make deps" installs redis-py.
	python = "/usr/bin/python3"
)

//go:embed application.py
var pythonApplication string

var (
	applicationHosts = []netns.Host{netns.Servers, netns.Servers + 1}
	lockNames        = []string{"kept1", "kept2", "kept3", "kept4", busyWord + "1", busyWord + "2"}
)

type fault string

const (
	kill    fault = "kill -9"
	silence fault = "silent machine"
	cut     fault = "cut"
	restart fault = "rolling restart"
)

var faults = []fault{kill, silence, cut, restart}

// drill is a new store that meets one fault, while two machines contend for each of its locks.
type drill struct {
	system testbed.System
	fault  fault
	dir    string

	network   *netns.Network
	cluster   *testbed.Cluster
	processes map[string][]*rig.Process
	settings  settings

	// counts has a count for each of lockNames, by library. It is nil if the drill has broken.
	counts map[string][]count
}

func (d *drill) run(ctx context.Context, o *options) (err error) {
	d.network, err = netns.New(0)
	if err != nil {
		return err
	}
	defer d.network.Close()
	d.cluster, err = o.startStore(ctx, d.system, d.dir, d.network)
	if err != nil {
		return err
	}
	defer d.cluster.Close()
	d.processes = map[string][]*rig.Process{}
	defer d.killProcesses()
	for _, step := range []func(context.Context) error{d.completeStore, d.startApplications, d.awaitHolders, d.cluster.AwaitReady} {
		if err := step(ctx); err != nil {
			return err
		}
	}
	struck := time.Now()
	if err := d.strike(ctx); err != nil {
		return err
	}
	sleep(ctx, observation-time.Since(struck))
	if ctx.Err() != nil {
		return ctx.Err()
	}
	return d.count(struck, time.Now())
}

func (d *drill) killProcesses() {
	for _, list := range d.processes {
		for _, p := range list {
			_ = p.Kill() // it is a child of this process
		}
	}
}

func (d *drill) startApplications(context.Context) error {
	d.settings = d.newSettings()
	text, err := json.Marshal(d.settings)
	if err != nil {
		return err
	}
	self, err := os.Executable()
	if err != nil {
		return err
	}
	programs := [][]string{{self}}
	if d.system != testbed.Etcd {
		programs = append(programs, []string{python, "-c", pythonApplication})
	}
	for _, h := range applicationHosts {
		for _, args := range programs {
			cmd := d.network.Command(h, args...)
			// Without SSL_CERT_FILE, Python would parse the system's certificates for each connection.
			cmd.Env = []string{settingsVariable + "=" + string(text), "SSL_CERT_FILE=" + d.settings.CA}
			if err := d.start("application", cmd); err != nil {
				return err
			}
		}
	}
	return nil
}

func (d *drill) newSettings() settings {
	s := settings{Locks: map[string][]string{}, CA: d.cluster.Files().CA, User: checklist.User, Password: checklist.Password}
	// The leader comes first on each store, because redis-py asks the Sentinels in their order.
	for _, n := range append([]*testbed.Node{d.cluster.Leader}, d.cluster.Followers()...) {
		s.Resp = append(s.Resp, n.RespAddr)
		s.Sentinels = append(s.Sentinels, n.SentinelAddr)
		s.Etcd = append(s.Etcd, n.EtcdAddr)
	}
	for _, l := range libraries {
		for _, name := range lockNames {
			if l.runsOn(d.system) {
				s.Locks[l.name] = append(s.Locks[l.name], keyPrefix+l.name+"-"+name)
			}
		}
	}
	return s
}

// awaitHolders waits until each lock has both contenders, and has been taken.
func (d *drill) awaitHolders(ctx context.Context) error {
	err := rig.Until(ctx, stepTimeout, func() error {
		sleep(ctx, time.Second)
		output, err := d.output()
		if err != nil {
			return err
		}
		for _, names := range d.settings.Locks {
			for _, name := range names {
				contended := strings.Count(output, name+" "+began) == len(applicationHosts)
				if !contended || !strings.Contains(output, name+" "+got) {
					return fmt.Errorf("%s lacks a holder or a waiter", name)
				}
			}
		}
		return nil
	})
	sleep(ctx, warmUp)
	return err
}

func (d *drill) output() (all string, _ error) {
	for _, p := range d.processes["application"] {
		if !p.Running() {
			return "", fmt.Errorf("an application has ended: %s", p.Tail())
		}
		all += p.Output() + "\n"
	}
	return all, nil
}

func (d *drill) strike(ctx context.Context) error {
	leader := d.cluster.Leader
	followers := d.cluster.Followers()
	switch d.fault {
	case kill:
		return leader.Kill()
	case restart:
		return d.restart(ctx, append(followers, leader))
	case silence:
		d.network.Isolate(leader.Host)
	case cut:
		d.network.Cut([]netns.Host{leader.Host}, []netns.Host{followers[0].Host, followers[1].Host})
	}
	sleep(ctx, outage)
	d.network.Heal()
	return nil
}

func (d *drill) restart(ctx context.Context, nodes []*testbed.Node) error {
	for _, n := range nodes {
		if err := n.Stop(stepTimeout); err != nil {
			return err
		}
		if err := n.Start(); err != nil {
			return err
		}
		if err := d.cluster.AwaitReady(ctx); err != nil {
			return err
		}
		sleep(ctx, restartPause)
	}
	return nil
}

// count fills counts. It also returns an error if a lock on raftcask had two holders.
func (d *drill) count(from, to time.Time) error {
	output, err := d.output()
	if err != nil {
		return err
	}
	events := parseEvents(output)
	d.counts = map[string][]count{}
	for library, names := range d.settings.Locks {
		for _, name := range names {
			c := countBetween(events[name], from, to)
			d.counts[library] = append(d.counts[library], c)
			if d.system == testbed.Raftcask && c.twoHolders > 0 {
				err = errors.Join(err, fmt.Errorf("%s had two holders for %v", name, c.twoHolders))
			}
		}
	}
	return err
}
