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
	"sync"
	"sync/atomic"
	"time"

	"github.com/raftcask/raftcask/bench/internal/machine"
)

const waitingValkey = "Valkey with WAITAOF"

// measureWaitAOF measures the rows that -collections and -jobs have beside that peer, and no others.
func measureWaitAOF(ctx context.Context, o options, w io.Writer) error {
	if o.valkey == "" {
		return errors.New("-waitaof needs -valkey")
	}
	heading(ctx, o, w, "Writes beside a Valkey that waits for two disks", "waitaof")
	return besideValkey(ctx, o, slices.Concat(scriptTrials(ctx, o, 64), collectionTrials(ctx, o)), w)
}

// besideValkey writes a table of its own, unless the options name no Valkey.
func besideValkey(ctx context.Context, o options, trials []trial, w io.Writer) error {
	if o.valkey == "" {
		return nil
	}
	return inDirectory(o, func(dir string) error {
		list := []system{raftcaskSystem(ctx, "raftcask", o.raftcask, dir, o.port), valkeySystem(ctx, o.valkey, dir, o.port+60)}
		if o.before != "" {
			list = append(list, raftcaskSystem(ctx, "before", o.before, dir, o.port+10))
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
		start: func(ctx context.Context, _ []string) (running, error) {
			return startReplicatedRedis(ctx, bin, filepath.Join(dir, "valkey"), port)
		},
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

// rate returns how many requests a second some clients make together. It counts only those that end
// in time, because the last client of a round is alone, and its WAITAOF may take a second.
func (c contender) rate(ctx context.Context, clients int, d time.Duration, request func(*conn) error) (float64, error) {
	var done atomic.Int64
	end := sync.OnceValue(func() time.Time { return time.Now().Add(d) })
	_, err := rateOf(ctx, c.addr, clients, d, func(client *conn) error {
		deadline := end()
		client.waitsForDisks = c.waits
		err := request(client)
		if time.Now().Before(deadline) {
			done.Add(1)
		}
		return err
	})
	return float64(done.Load()) / d.Seconds(), err
}

func collectionTrials(ctx context.Context, o options) []trial {
	const bitmapBits = 20_000_000
	members := o.large / 100
	set := func() []string { return []string{"SET", key(rand.IntN(members)), job[:valueBytes]} }
	trials := []trial{commandTrial(ctx, o, "SET", 64, set)}
	for _, c := range collections {
		t := commandTrial(ctx, o, fmt.Sprintf("%s, %d members", c.about, members), 64, func() []string { return c.next(members) })
		t.prepare = onEach(func(addr string) error { return c.grow(ctx, addr, 0, members) })
		trials = append(trials, t)
	}
	setBit := commandTrial(ctx, o, "SETBIT in 2.5 MB", 16, func() []string {
		return []string{"SETBIT", "bitmap", strconv.Itoa(rand.IntN(bitmapBits)), "1"}
	})
	setBit.prepare = onEach(func(addr string) error { // no piece is missing
		return fillBy(ctx, addr, 0, bitmapBits/1000, 100, []string{"BITFIELD", "bitmap"}, func(i int) []string {
			return []string{"SET", "u1", strconv.Itoa(1000 * i), "1"}
		})
	})
	return append(trials, commandTrial(ctx, o, "SET", 16, set), setBit, trimTrial(ctx, o.large/10))
}

func onEach(prepare func(addr string) error) func(all []contender) error {
	return func(all []contender) (err error) {
		for _, c := range all {
			err = errors.Join(err, prepare(c.addr))
		}
		return err
	}
}

// commandTrial measures the commands that next returns.
func commandTrial(ctx context.Context, o options, name string, clients int, next func() []string) trial {
	request := func(c *conn) error {
		_, err := c.ask(next()...)
		return err
	}
	run := func(c contender) ([]float64, error) { return c.rateAndCost(ctx, clients, o.round, request) }
	return trial{name: fmt.Sprintf("%s, %d clients", name, clients), units: []string{"requests/s", "leader's µs a request"}, run: run}
}

// rateAndCost returns rate, and the processor time of the leader for each request, in µs.
func (c contender) rateAndCost(ctx context.Context, clients int, d time.Duration, request func(*conn) error) ([]float64, error) {
	var perSecond float64
	spent, err := c.spends(func() (err error) {
		perSecond, err = c.rate(ctx, clients, d, request)
		return err
	})
	return []float64{perSecond, spent.Seconds() * 1e6 / (perSecond * d.Seconds())}, err
}

// spends returns the processor time that the leader takes during work.
func (c contender) spends(work func() error) (time.Duration, error) {
	before, err := processorTime(c.pid)
	if err != nil {
		return 0, err
	}
	if err := work(); err != nil {
		return 0, err
	}
	after, err := processorTime(c.pid)
	return after - before, err
}

// trimTrial removes all but a thousand members of a sorted set. It measures for some time after the
// reply, while raftcask frees the old nodes.
func trimTrial(ctx context.Context, members int) trial {
	const kept, afterwards = 1000, 3 * time.Second
	grow := growBy("ZADD", "untrimmed", func(i int) []string { return []string{strconv.Itoa(i), member(i)} })
	run := func(c contender) ([]float64, error) {
		client, err := dial(ctx, c.addr)
		if err != nil {
			return nil, err
		}
		defer client.close()
		if _, err := client.ask("COPY", "untrimmed", "trimmed", "REPLACE"); err != nil {
			return nil, err
		}
		time.Sleep(afterwards) // the work that follows the copy must not count
		untilReply, err := c.spends(func() error {
			return expect(strconv.Itoa(members - kept))(client.do("ZREMRANGEBYRANK", "trimmed", "0", strconv.Itoa(-kept-1)))
		})
		if err != nil {
			return nil, err
		}
		later, err := c.spends(func() error { time.Sleep(afterwards); return nil })
		return []float64{millis(untilReply), millis(untilReply + later)}, err
	}
	return trial{
		name:    fmt.Sprintf("trim of %d members to %d", members, kept),
		units:   []string{"leader's ms until the reply", fmt.Sprintf("leader's ms until %v later", afterwards)},
		prepare: onEach(func(addr string) error { return grow(ctx, addr, 0, members) }),
		run:     run,
	}
}
