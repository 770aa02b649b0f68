package main

import (
	"context"
	"fmt"
	"io"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"time"

	etcd "go.etcd.io/etcd/client/v3"
	"golang.org/x/sync/errgroup"

	"github.com/raftcask/raftcask/bench/internal/machine"
	"github.com/raftcask/raftcask/bench/internal/rounds"
	"github.com/raftcask/raftcask/bench/internal/testbed"
)

const (
	independentRate = 300 // requests a second
	distanceKeys    = 1000
	// targetTrip is the round trip for which the rows have targets. At nearTrip, the target of each
	// row is etcd's figure.
	targetTrip, nearTrip = 40 * time.Millisecond, 2 * time.Millisecond
)

// distanceRow is one kind of request.
type distanceRow struct {
	name       string
	callers    int // each sends one request after another; 0: requests arrive independently
	bytes      int // of a value; 0 for reads
	atFollower bool
	target     float64 // round trips; 0 if there is none
}

var distanceRows = []distanceRow{
	{"one writer", 1, valueBytes, false, 0},
	{"independent writes at the leader", 0, valueBytes, false, 1.15},
	{"64 writers", 64, valueBytes, false, 1.2},
	{"independent writes through a follower", 0, valueBytes, true, 2.2},
	{"independent reads at the leader", 0, 0, false, 1.15},
	{"independent reads at a follower", 0, 0, true, 1.15},
	{"64 writers of 64 KiB", 64, 64 << 10, false, 1.6}, // last, because it leaves both systems work to do
}

// measureDistance measures latencies with a delay between the nodes, beside etcd.
func measureDistance(ctx context.Context, o options, w io.Writer) error {
	heading(ctx, o, w, "Nodes that are far apart")
	fmt.Fprintf(w, "- %s. Both systems have three nodes, and get their requests from etcd's client, beside a node.\n", machine.Output(ctx, o.etcd, "--version"))
	fmt.Fprintf(w, "- A relay delays what the nodes send each other, and its timers add up to a millisecond each way. Independent requests arrive at %d a second.\n", independentRate)
	fmt.Fprintln(w, "- Reads are linearizable. The floor is one round trip, and two for a write through a follower.")
	fmt.Fprintf(w, "- At %v, the independent requests at the leader have %v. The lowest and the highest round follow each median.\n", targetTrip, o.plan(true))
	for _, trip := range []time.Duration{targetTrip, nearTrip} {
		if err := inDirectory(o, func(dir string) error { return measureAtTrip(ctx, o, dir, trip, w) }); err != nil {
			return err
		}
	}
	return nil
}

func measureAtTrip(ctx context.Context, o options, dir string, trip time.Duration, w io.Writer) (err error) {
	link := testbed.Link{Trip: trip}
	ours, err := testbed.Start(ctx, testbed.Options{Bin: o.raftcask, Dir: filepath.Join(dir, "raftcask"), Port: o.port, Link: link})
	if err != nil {
		return err
	}
	defer ours.Close()
	theirs, err := testbed.Start(ctx, testbed.Options{System: testbed.Etcd, Bin: o.etcd, Dir: filepath.Join(dir, "etcd"), Port: o.port + testbed.Ports, Link: link})
	if err != nil {
		return err
	}
	defer theirs.Close()
	var systems [2]farCluster
	defer func() { systems[0].close(); systems[1].close() }()
	for i, nodes := range []*testbed.Cluster{ours, theirs} {
		if systems[i], err = dialFar(ctx, nodes); err != nil {
			return err
		}
	}
	fmt.Fprintf(w, "\n| median, in round trips of %v | raftcask | etcd | target | met |\n|---|---:|---:|---:|---|\n", trip)
	for _, row := range distanceRows {
		if !o.selects(fmt.Sprintf("%s, %v", row.name, trip)) {
			continue
		}
		inREADME := trip == targetTrip && row.callers == 0 && !row.atFollower
		trips, err := rounds.Take(o.plan(inREADME), len(systems), func(i int, length time.Duration) (float64, error) {
			took, err := row.median(ctx, systems[i], length)
			return float64(took) / float64(trip), err
		})
		if err != nil {
			return fmt.Errorf("%s: %w", row.name, err)
		}
		fmt.Fprintln(w, row.line(trip, trips[0], trips[1]))
	}
	return nil
}

func (r distanceRow) line(trip time.Duration, ours, theirs rounds.Figures) string {
	target, met := r.target, "yes"
	if trip != targetTrip {
		target = theirs.Median()
	}
	if target == 0 {
		return fmt.Sprintf("| %s | %v | %v | | |", r.name, ours, theirs)
	}
	if ours.Median() > target {
		met = "**no**"
	}
	return fmt.Sprintf("| %s | %v | %v | %.2f | %s |", r.name, ours, theirs, target, met)
}

// median sends the row's requests for a while, and returns the median of their times.
func (r distanceRow) median(ctx context.Context, c farCluster, length time.Duration) (time.Duration, error) {
	client, value := c.leader, strings.Repeat("x", r.bytes)
	if r.atFollower {
		client = c.follower
	}
	ctx, cancel := context.WithTimeout(ctx, length+time.Minute)
	defer cancel()
	var mu sync.Mutex
	var times []time.Duration
	request := func() (err error) {
		began := time.Now()
		if r.bytes == 0 {
			_, err = client.Get(ctx, key(distanceKeys))
		} else {
			_, err = client.Put(ctx, key(rand.IntN(distanceKeys)), value)
		}
		mu.Lock()
		defer mu.Unlock()
		times = append(times, time.Since(began))
		return err
	}
	var running errgroup.Group
	for range r.callers {
		running.Go(func() error { _, err := during(length, request); return err })
	}
	for due, end := time.Now(), time.Now().Add(length); r.callers == 0 && due.Before(end); running.Go(request) {
		due = due.Add(time.Duration(rand.ExpFloat64() / independentRate * float64(time.Second)))
		time.Sleep(time.Until(due))
	}
	err := running.Wait()
	slices.Sort(times)
	return times[len(times)/2], err
}

// farCluster has a client at the leader, and one at a follower.
type farCluster struct{ leader, follower *etcd.Client }

// dialFar writes the key that the reads ask for, through both clients. The caller must close the
// result, also after an error.
func dialFar(ctx context.Context, nodes *testbed.Cluster) (c farCluster, err error) {
	ctx, cancel := context.WithTimeout(ctx, time.Minute)
	defer cancel()
	c.leader, err = testbed.DialEtcd(nodes.Leader.EtcdAddr)
	if err != nil {
		return c, err
	}
	c.follower, err = testbed.DialEtcd(nodes.Followers()[0].EtcdAddr)
	if err != nil {
		return c, err
	}
	for _, client := range []*etcd.Client{c.leader, c.follower} {
		if _, err := client.Put(ctx, key(distanceKeys), strings.Repeat("x", valueBytes)); err != nil {
			return c, err
		}
	}
	time.Sleep(2 * time.Second) // raftcask's nodes measure their round trips once a second
	return c, nil
}

func (c farCluster) close() {
	for _, client := range []*etcd.Client{c.leader, c.follower} {
		if client != nil {
			_ = client.Close() // all requests were answered
		}
	}
}
