package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/raftcask/raftcask/bench/internal/rounds"
	"github.com/raftcask/raftcask/bench/internal/testbed"
	"github.com/raftcask/raftcask/internal/rig"
)

// graceTime lets replies and messages from before an event arrive. They do not show a recovery.
const graceTime = 2 * time.Second

// faults hit another node in each round. So each client loses its Sentinel, endpoint or backend,
// whichever one it has chosen.
var faults = []struct {
	name   string
	inject func(*drill, context.Context, *testbed.Node) error
}{
	{"killed leader", (*drill).kill},
	{"silent machine", (*drill).silence},
	{"rolling restart", (*drill).restartFrom},
}

func (d *drill) injectFaults(ctx context.Context) error {
	for _, f := range faults {
		for round := range d.rounds {
			n := d.cluster.Nodes[round%len(d.cluster.Nodes)]
			fmt.Fprintf(d.progress, "%s %s: %s\n", time.Now().Format(time.TimeOnly), f.name, n.ID)
			err := d.takeRound(ctx, f.name, func() error { return f.inject(d, ctx, n) })
			if err != nil {
				return fmt.Errorf("%s, %s: %w", f.name, n.ID, err)
			}
		}
	}
	return nil
}

// takeRound records the longest pause of each application. A round is as long as those of the
// README's other figures, or longer.
func (d *drill) takeRound(ctx context.Context, fault string, inject func() error) error {
	end := time.Now().Add(rounds.Headline.Length)
	if err := inject(); err != nil {
		return err
	}
	err := d.awaitClients(ctx, max(graceTime, time.Until(end)))
	for _, a := range d.applications {
		err = errors.Join(err, a.recordPause(fault))
	}
	return err
}

// kill keeps the node down until all clients have recovered.
func (d *drill) kill(ctx context.Context, n *testbed.Node) error {
	if err := d.makeLeader(ctx, n); err != nil {
		return err
	}
	if err := n.Kill(); err != nil {
		return err
	}
	if err := d.awaitClients(ctx, graceTime); err != nil {
		return err
	}
	return d.cluster.Restart(ctx, n)
}

// silence lasts at least for maxPause, because a client may turn to the machine only later.
func (d *drill) silence(ctx context.Context, n *testbed.Node) error {
	if err := d.makeLeader(ctx, n); err != nil {
		return err
	}
	d.network.Isolate(n.Host)
	if err := n.Kill(); err != nil {
		return err
	}
	if err := d.awaitClients(ctx, maxPause); err != nil {
		return err
	}
	d.network.Heal()
	return d.cluster.Restart(ctx, n)
}

// restartFrom begins with the given node.
func (d *drill) restartFrom(ctx context.Context, first *testbed.Node) error {
	nodes := d.cluster.Nodes
	at := slices.Index(nodes, first)
	for _, n := range slices.Concat(nodes[at:], nodes[:at]) {
		if err := d.restart(ctx, n); err != nil {
			return err
		}
	}
	return nil
}

// restart waits only for the node, as an operator does, and not for the clients.
func (d *drill) restart(ctx context.Context, n *testbed.Node) error {
	if err := n.Stop(stepTimeout); err != nil {
		return err
	}
	return d.cluster.Restart(ctx, n)
}

// makeLeader transfers the leadership, and lets the clients follow.
func (d *drill) makeLeader(ctx context.Context, n *testbed.Node) error {
	return rig.Until(ctx, stepTimeout, func() error {
		var refusal error
		if d.cluster.Leader != n {
			refusal = d.administer(ctx, "RAFTCASK", "TRANSFER", n.ID)
		}
		if err := errors.Join(d.awaitClients(ctx, graceTime), d.cluster.AwaitReady(ctx)); err != nil {
			return err
		}
		if d.cluster.Leader != n {
			return errors.Join(fmt.Errorf("%s leads", d.cluster.Leader.ID), refusal)
		}
		return nil
	})
}
