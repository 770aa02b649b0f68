package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/raftcask/raftcask/bench/internal/testbed"
	"github.com/raftcask/raftcask/internal/rig"
)

// graceTime lets replies and messages from before an event arrive. They do not show a recovery.
const graceTime = 2 * time.Second

// faults each hit all nodes in turn. So each client loses its Sentinel, endpoint or backend,
// whichever one it has chosen.
var faults = []struct {
	name   string
	inject func(*drill, context.Context, *testbed.Node) error
}{
	{"killed leader", (*drill).kill},
	{"silent machine", (*drill).silence},
	{"rolling restart", (*drill).restart},
}

func (d *drill) injectFaults(ctx context.Context) error {
	for _, f := range faults {
		for _, n := range d.cluster.Nodes {
			fmt.Fprintf(d.progress, "%s %s: %s\n", time.Now().Format(time.TimeOnly), f.name, n.ID)
			if err := f.inject(d, ctx, n); err != nil {
				return fmt.Errorf("%s, %s: %w", f.name, n.ID, err)
			}
		}
		err := d.awaitClients(ctx, graceTime)
		for _, a := range d.applications {
			err = errors.Join(err, a.recordPause(f.name))
		}
		if err != nil {
			return fmt.Errorf("%s: %w", f.name, err)
		}
	}
	return nil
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
