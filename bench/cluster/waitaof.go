package main

// This file measures beside the peer that promises most nearly what raftcask does: a Valkey whose
// clients wait until the primary and a replica have each write on disk.

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"github.com/raftcask/raftcask/bench/internal/machine"
	"github.com/raftcask/raftcask/bench/internal/testbed"
)

const waitingValkey = "Valkey with WAITAOF"

// besideValkey writes a table of its own, unless the options name no Valkey. All systems are
// secured, or none.
func besideValkey(ctx context.Context, o options, secure bool, trials []trial, w io.Writer) error {
	if o.valkey == "" {
		return nil
	}
	return inDirectory(o, func(dir string) error {
		list := []system{raftcaskSystem(ctx, "raftcask", o.raftcask, dir, o.port), valkeySystem(ctx, o.valkey, dir, o.port+2*testbed.Ports)}
		if o.before != "" {
			list = append(list, raftcaskSystem(ctx, "before", o.before, dir, o.port+testbed.Ports))
		}
		if secure {
			list = secured(list...)
		}
		describeSystems(w, list)
		fmt.Fprint(w, "- No row has a single client: alone, it waits up to a second for the replicas' answer to each `WAITAOF`.\n\n")
		beginTable(w, list)
		defer fmt.Fprintln(w)
		return runTrials(ctx, o, list, trials, "", w)
	})
}

func valkeySystem(ctx context.Context, bin, dir string, port int) system {
	return system{
		name: waitingValkey,
		about: machine.Output(ctx, bin, "--version") + "; a primary and two replicas, all with `appendfsync always`; " +
			"`WAITAOF 1 1` is sent together with each write",
		setup: testbed.Options{System: testbed.Redis, Bin: bin, Dir: filepath.Join(dir, "valkey"), Port: port},
	}
}

// withWaitAOF sends WAITAOF after a command that is still buffered. The function receive reads the
// reply to that command.
func withWaitAOF[T any](c *conn, receive func() (T, error)) (reply T, err error) {
	if err := c.send("WAITAOF", "1", "1", "0"); err != nil {
		return reply, err
	}
	reply, err = receive()
	if err != nil {
		return reply, err
	}
	disks, err := c.leaves()
	if err == nil && (len(disks) != 2 || slices.Contains(disks, "0")) {
		err = fmt.Errorf("WAITAOF 1 1 answers %v", disks)
	}
	return reply, err
}

func collectionTrials(ctx context.Context, o options) []trial {
	const bitmapBits = 20_000_000
	members := o.large / 10
	set := func() []string { return []string{"SET", key(rand.IntN(members)), job[:valueBytes]} }
	trials := []trial{commandTrial(ctx, "SET", 64, set)}
	for _, c := range collections {
		t := commandTrial(ctx, fmt.Sprintf("%s, %d members", c.about, members), 64, func() []string { return c.next(members) })
		t.prepare = onEach(func(server testbed.Endpoint) error { return c.grow(ctx, server, 0, members) })
		trials = append(trials, t)
	}
	setBit := commandTrial(ctx, "SETBIT in 2.5 MB", 16, func() []string {
		return []string{"SETBIT", "bitmap", strconv.Itoa(rand.IntN(bitmapBits)), "1"}
	})
	setBit.prepare = onEach(func(server testbed.Endpoint) error { // no piece is missing
		return fillBy(ctx, server, 0, bitmapBits/1000, 100, []string{"BITFIELD", "bitmap"}, func(i int) []string {
			return []string{"SET", "u1", strconv.Itoa(1000 * i), "1"}
		})
	})
	return append(trials, commandTrial(ctx, "SET", 16, set), setBit)
}

func onEach(prepare func(server testbed.Endpoint) error) func(all []contender) error {
	return func(all []contender) (err error) {
		for _, c := range all {
			err = errors.Join(err, prepare(c.server))
		}
		return err
	}
}

// commandTrial measures the commands that next returns.
func commandTrial(ctx context.Context, name string, clients int, next func() []string) trial {
	request := func(c *conn) error {
		_, err := c.ask(next()...)
		return err
	}
	run := func(c contender, length time.Duration) ([]float64, error) {
		return c.rateAndCost(ctx, clients, length, request)
	}
	return trial{name: fmt.Sprintf("%s, %d clients", name, clients), units: []string{"requests/s", "leader's µs a request"}, run: run}
}
