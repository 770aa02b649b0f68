package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/raftcask/raftcask/bench/internal/machine"
	"github.com/raftcask/raftcask/bench/internal/testbed"
)

// One load generator drives all systems. Each of its clients sends the next request when it has the
// answer to the last one.

// sample has the results of one run of a workload.
type sample struct {
	opsPerSecond float64
	p50Ms, p99Ms float64
	leaderMicros float64 // the leader's processor time for a request
}

// median returns the sample with the median throughput. The other figures are of the same round.
func median(samples []sample) sample {
	sorted := slices.SortedFunc(slices.Values(samples), func(a, b sample) int { return cmp.Compare(a.opsPerSecond, b.opsPerSecond) })
	return sorted[len(sorted)/2]
}

// driver is one client of a system.
type driver interface {
	// request sends a command for some keys together, and checks the answers.
	request(command string, keys []int) error
	io.Closer
}

// connector connects a client that reads and writes this value.
type connector func(ctx context.Context, server testbed.Endpoint, value string) (driver, error)

// transaction is two SETs in one step.
const transaction = "transaction of 2 sets"

// generator has the clients of one workload on one system. They stay connected for all rounds.
type generator struct {
	workload workload
	keys     int      // how many the clients choose from
	leader   int      // the id of its process
	drivers  []driver // one for each client, or one that all share
}

// newGenerator deals the clients to the workload's nodes in turn.
func newGenerator(ctx context.Context, s system, c *testbed.Cluster, w workload) (*generator, error) {
	connect, count := s.connect, w.clients
	switch w.connections {
	case shared:
		connect, count = s.sharedConnector(), 1
	case perRequest:
		connect = reconnecting(connect)
	}
	g, nodes := &generator{workload: w, keys: keyCount, leader: c.Leader.PID()}, w.at.of(c)
	for i := range count {
		d, err := connect(ctx, nodes[i%len(nodes)].Endpoint(), strings.Repeat("x", valueBytes))
		if err != nil {
			g.close()
			return nil, err
		}
		g.drivers = append(g.drivers, d)
		first := "get" // the first request may have to set the connection up
		if w.connections == shared {
			first = w.command // the SDK has one connection for reads, and one for writes
		}
		if err := d.request(first, []int{0}); err != nil {
			g.close()
			return nil, err
		}
	}
	return g, nil
}

func (g *generator) close() {
	for _, d := range g.drivers {
		_ = d.Close() // all requests were answered
	}
}

// run takes one round.
func (g *generator) run(d time.Duration) (sample, error) {
	w := g.workload
	drivers := make(chan driver, w.clients)
	for i := range w.clients {
		drivers <- g.drivers[i%len(g.drivers)]
	}
	s, err := runAndCharge(g.leader, w.clients, func() ([]time.Duration, error) {
		c, next, keys := <-drivers, w.chooser(g.keys), make([]int, w.pipeline)
		return during(d, func() error {
			command := w.command
			if command == "mix" {
				if command = "set"; rand.IntN(100) < w.readPercent {
					command = "get"
				}
			}
			for i := range keys {
				keys[i] = next()
			}
			return c.request(command, keys)
		})
	})
	s.opsPerSecond *= float64(w.pipeline)
	s.leaderMicros /= float64(w.pipeline)
	return s, err
}

// chooser returns a function that picks keys: evenly, or for a mix by Zipf's law.
func (w workload) chooser(keys int) func() int {
	if w.command != "mix" {
		return func() int { return rand.IntN(keys) }
	}
	zipf := rand.NewZipf(rand.New(rand.NewPCG(rand.Uint64(), 0)), 1.01, 1, uint64(keys-1))
	return func() int { return int(zipf.Uint64() * 7919 % uint64(keys)) } // hot keys are not neighbors
}

// redisDriver drives raftcask and Redis.
type redisDriver struct {
	*conn
	value string
	wait  bool // send WAIT 1 after the writes of a request
}

func connectRedis(ctx context.Context, server testbed.Endpoint, value string) (driver, error) {
	c, err := dial(ctx, server)
	return redisDriver{conn: c, value: value}, err
}

func connectWaiting(ctx context.Context, server testbed.Endpoint, value string) (driver, error) {
	c, err := dial(ctx, server)
	return redisDriver{conn: c, value: value, wait: true}, err
}

func (c redisDriver) request(command string, keys []int) (err error) {
	want := []string{"OK"}
	for _, i := range keys {
		switch command {
		case "get":
			want, err = []string{c.value}, c.send("GET", key(i))
		case "eval":
			err = c.send("EVAL", "return redis.call('SET', KEYS[1], ARGV[1])", "1", key(i), c.value)
		case transaction:
			want = []string{"OK", "QUEUED", "QUEUED", "2", "OK", "OK"}
			err = errors.Join(c.send("MULTI"), c.send("SET", key(i), c.value), c.send("SET", key(otherKey(i)), c.value), c.send("EXEC"))
		default:
			err = c.send("SET", key(i), c.value)
		}
	}
	wait := c.wait && command != "get"
	if wait && err == nil {
		err = c.send("WAIT", "1", "10000")
	}
	for i := 0; i < len(keys)*len(want) && err == nil; i++ {
		err = expect(want[i%len(want)])(c.receive())
	}
	if wait && err == nil {
		err = c.receiveWait()
	}
	if err != nil {
		return fmt.Errorf("%s: %w", command, err)
	}
	return nil
}

// receiveWait reads the reply to WAIT 1.
func (c *conn) receiveWait() error {
	replicas, err := c.receive()
	if err == nil && replicas != "1" && replicas != "2" {
		err = fmt.Errorf("WAIT 1 counts %s replicas", replicas)
	}
	return err
}

func otherKey(i int) int { return (i + 1 + rand.IntN(keyCount-1)) % keyCount }

// runAndCharge is runClients, and also divides the processor time of a leader among the requests.
func runAndCharge(pid, clients int, client func() ([]time.Duration, error)) (sample, error) {
	var requests atomic.Int64
	before := machine.ProcessorTime(pid)
	s, err := runClients(clients, func() ([]time.Duration, error) {
		took, err := client()
		requests.Add(int64(len(took)))
		return took, err
	})
	s.leaderMicros = (machine.ProcessorTime(pid) - before).Seconds() * 1e6 / float64(requests.Load())
	return s, err
}

// runClients runs clients at the same time. It returns their throughput and latencies.
func runClients(clients int, client func() ([]time.Duration, error)) (sample, error) {
	var mu sync.Mutex
	var took []time.Duration
	var errs []error
	var running sync.WaitGroup
	begin := time.Now()
	for range clients {
		running.Go(func() {
			own, err := client()
			mu.Lock()
			defer mu.Unlock()
			took, errs = append(took, own...), append(errs, err)
		})
	}
	running.Wait()
	seconds := time.Since(begin).Seconds()
	if err := errors.Join(errs...); err != nil {
		return sample{}, err
	}
	if len(took) == 0 {
		return sample{}, errors.New("no request was answered")
	}
	slices.Sort(took)
	at := func(q float64) float64 { return millis(took[int(q*float64(len(took)-1))]) }
	return sample{opsPerSecond: float64(len(took)) / seconds, p50Ms: at(0.5), p99Ms: at(0.99)}, nil
}

// during makes requests one after another for a time, and returns how long each took.
func during(d time.Duration, request func() error) (took []time.Duration, err error) {
	for first, begin := time.Now(), time.Now(); err == nil && (len(took) == 0 || begin.Sub(first) < d); {
		err = request()
		now := time.Now()
		took, begin = append(took, now.Sub(begin)), now
	}
	return took, err
}
