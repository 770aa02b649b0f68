package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"gonum.org/v1/plot"
	"gonum.org/v1/plot/plotter"

	"github.com/raftcask/raftcask/bench/internal/chart"
	"github.com/raftcask/raftcask/bench/internal/machine"
	"github.com/raftcask/raftcask/bench/internal/testbed"
)

// Five nodes with this share leave more than a core to the load generator. The short period keeps a
// node that has used up its share from missing heartbeats.
var (
	shareLimit  = []string{"--cpu-period", "10000", "--cpu-quota", "1500"}
	memoryLimit = []string{"--memory", "256m", "--memory-swap", "256m"}
)

const beyondValueBytes, beyondKeys = 4 << 10, 256 << 10 // four times memoryLimit

// boxes runs programs in containers that have nothing but limits. They use the host's loopback.
type boxes struct {
	image, dir string
	limits     []string
}

func (b boxes) command(program string, args ...string) *exec.Cmd {
	program, _ = exec.LookPath(program) // if it is missing, docker says so
	docker := []string{"run", "--rm", "--network", "host", "--user", strconv.Itoa(os.Getuid()), "-v", program + ":/program:ro", "-v", b.dir + ":" + b.dir}
	return exec.Command("docker", slices.Concat(docker, b.limits, []string{b.image, "/program"}, args)...)
}

// raftcask starts a cluster of n voters.
func (b boxes) raftcask(ctx context.Context, bin string, n, port int) (running, error) {
	if err := testbed.WantFree(port, n); err != nil {
		return nil, err
	}
	c := &boxedRaftcask{raftcaskServer: raftcaskServer{bin: bin}}
	var gossip []string
	for i := range n {
		c.addrs, gossip = append(c.addrs, testbed.Loopback(port+i)), append(gossip, testbed.Loopback(port+3000+i))
	}
	for i := range n {
		dir, voters := filepath.Join(b.dir, "n"+strconv.Itoa(i+1)), strconv.Itoa(n)
		s, err := start(dir, b.command(bin, "serve", "--id", filepath.Base(dir), "--data", filepath.Join(dir, "data"),
			"--resp-addr", c.addrs[i], "--http-addr", testbed.Loopback(port+1000+i), "--peer-addr", testbed.Loopback(port+2000+i), "--gossip-addr", gossip[i],
			"--bootstrap-expect", voters, "--voters", voters, "--join", strings.Join(gossip, ",")))
		if err != nil {
			return nil, errors.Join(err, c.stop())
		}
		c.nodes = append(c.nodes, s)
	}
	for i, s := range c.nodes {
		ready := func() bool { return answers(ctx, c.addrs[i]) }
		if err := s.await(ctx, "raftcask serve", ready); err != nil {
			return nil, errors.Join(err, c.stop())
		}
	}
	return c, nil
}

func answers(ctx context.Context, addr string) bool {
	c, err := dial(ctx, addr)
	if err != nil {
		return false
	}
	defer c.close()
	_, err = c.do("DBSIZE")
	return err == nil
}

type boxedRaftcask struct {
	raftcaskServer
	nodes []*server
}

func (c *boxedRaftcask) stop() error { return stopAll(c.nodes) }

// measureContainers measures how reads grow with nodes, how writes grow with clusters, and data
// that is larger than the memory. -only selects these parts as "nodes", "clusters" and "memory".
func measureContainers(ctx context.Context, o options, w io.Writer) (err error) {
	image := fmt.Sprintf("raftcask-bench-%d", os.Getpid())
	empty := exec.CommandContext(ctx, "docker", "import", "-", image)
	empty.Stdin = strings.NewReader(strings.Repeat("\x00", 1024)) // a tar file without files
	if out, err := empty.CombinedOutput(); err != nil {
		return fmt.Errorf("docker import: %w: %s", err, out)
	}
	defer func() { err = errors.Join(err, exec.Command("docker", "rmi", "--force", image).Run()) }()
	heading(ctx, o, w, "Nodes in containers", "containers")
	for _, part := range []struct {
		name    string
		measure func(context.Context, options, string, io.Writer) error
	}{{"nodes", byNodes}, {"clusters", byClusters}, {"memory", beyondMemory}} {
		if !o.selects(part.name) {
			continue
		}
		if err := part.measure(ctx, o, image, w); err != nil {
			return fmt.Errorf("%s: %w", part.name, err)
		}
	}
	return nil
}

// inBoxes starts a cluster of raftcask or etcd, loads the keys of a workload, and calls work.
func inBoxes(ctx context.Context, o options, b boxes, name string, n int, w workload, work func(c connector, all []string, leader string) error) error {
	return inDirectory(o, func(dir string) (err error) {
		b.dir = dir
		var cluster running
		connect := connector(connectRedis)
		if name == "etcd" {
			connect = connectEtcd
			cluster, err = startEtcdNodes(ctx, dir, n, o.port+100, func(args ...string) *exec.Cmd { return b.command(o.etcd, args...) })
		} else {
			cluster, err = b.raftcask(ctx, o.raftcask, n, o.port)
		}
		if err != nil {
			return err
		}
		defer func() { err = errors.Join(err, cluster.stop()) }()
		leader, err := cluster.leader(ctx)
		if err == nil && w.keys > 0 {
			err = setAll(ctx, connect, leader, w)
		}
		if err != nil {
			return err
		}
		return work(connect, cluster.addresses(), leader)
	})
}

// setAll writes each key of a workload, 16 at a time.
func setAll(ctx context.Context, connect connector, addr string, w workload) error {
	var next atomic.Int64
	_, err := runClients(8, w.keys/16, func(times int) (took []time.Duration, err error) {
		c, err := connect(ctx, addr, strings.Repeat("x", w.valueBytes))
		if err != nil {
			return nil, err
		}
		defer func() { err = errors.Join(err, c.Close()) }()
		return clock(times, func() (err error) {
			keys, first := make([]int, 16), int(next.Add(16))-16
			for i := range keys {
				keys[i] = first + i
			}
			return c.request("set", keys)
		})
	})
	return err
}

func rateAt(ctx context.Context, o options, connect connector, w workload, addrs ...string) func() (float64, error) {
	return func() (float64, error) {
		s, err := generate(ctx, connect, addrs, w, o.round)
		return s.opsPerSecond, err
	}
}

func byNodes(ctx context.Context, o options, image string, w io.Writer) error {
	gets := workload{command: "get", clients: 120, pipeline: 1, keys: 1024, valueBytes: valueBytes}
	sets, crowd := gets, gets
	// A client gets about one answer in each period of the quota, so few clients cannot keep five nodes busy.
	sets.command, crowd.clients = "set", 5*gets.clients
	fmt.Fprintf(w, "\n## Growth with nodes\n\n![requests per second by nodes](containers.svg)\n\n")
	fmt.Fprintf(w, "%s. One load generator drives both systems, with a connection for each client. Reads are linearizable.\n", machine.Output(ctx, o.etcd, "--version"))
	fmt.Fprintf(w, "Each node has 15 %% of a core. Requests a second of %d clients, unless a column says otherwise:\n\n", gets.clients)
	fmt.Fprintf(w, "| | nodes | GET, spread | to a cluster of one | GET, spread, %d clients | to the higher rate of one node | GET at the leader ", crowd.clients)
	fmt.Fprintf(w, "| SET, spread | SET at the leader |\n|---|---:|---:|---:|---:|---:|---:|---:|---:|\n")
	var lines []chart.Line
	for _, name := range []string{"raftcask", "etcd"} {
		few, many := chart.Line{Name: fmt.Sprintf("%s, %d clients", name, gets.clients)}, chart.Line{Name: fmt.Sprintf("%s, %d clients", name, crowd.clients)}
		for _, n := range []int{1, 3, 5} {
			err := inBoxes(ctx, o, boxes{image: image, limits: shareLimit}, name, n, gets, func(c connector, all []string, leader string) error {
				r, err := inTurn(o.rounds, rateAt(ctx, o, c, gets, all...), rateAt(ctx, o, c, crowd, all...), rateAt(ctx, o, c, gets, leader),
					rateAt(ctx, o, c, sets, all...), rateAt(ctx, o, c, sets, leader))
				if err != nil {
					return err
				}
				few.Points, many.Points = append(few.Points, plotter.XY{X: float64(n), Y: r[0]}), append(many.Points, plotter.XY{X: float64(n), Y: r[1]})
				one := few.Points[0].Y
				fmt.Fprintf(w, "| %s | %d | %.0f | **%.2f** | %.0f | **%.2f** | %.0f | %.0f | %.0f |\n",
					name, n, r[0], r[0]/one, r[1], r[1]/max(one, many.Points[0].Y), r[2], r[3], r[4])
				return nil
			})
			if err != nil {
				return fmt.Errorf("%d nodes of %s: %w", n, name, err)
			}
		}
		lines = append(lines, many, few)
	}
	p, err := chart.New("Linearizable GETs, spread over the nodes", "nodes, with 15 % of a core each", "requests per second", lines)
	if err != nil || o.out == "" {
		return err
	}
	p.X.Scale, p.Y.Scale, p.Y.Min, p.Y.Tick.Marker = plot.LinearScale{}, plot.LinearScale{}, 0, plot.DefaultTicks{}
	p.X.Tick.Marker = plot.ConstantTicks{{Value: 1, Label: "1"}, {Value: 3, Label: "3"}, {Value: 5, Label: "5"}}
	return chart.Save(filepath.Join(filepath.Dir(o.out), "containers.svg"), p)
}

func beyondMemory(ctx context.Context, o options, image string, w io.Writer) error {
	fmt.Fprintf(w, "\n## Values four times as large as the memory\n\nThree nodes may use 256 MiB each, the page cache included, and hold 1 GiB in values of 4 KiB. ")
	fmt.Fprintf(w, "Redis cannot hold them. Requests a second of 63 clients, spread over the nodes:\n\n| | GET, any key | 95 %% reads, Zipf | 50 %% reads, Zipf |\n|---|---:|---:|---:|\n")
	gets := workload{command: "get", clients: 63, pipeline: 1, keys: beyondKeys, valueBytes: beyondValueBytes}
	mostly, half := gets, gets
	mostly.command, mostly.readPercent, half.command, half.readPercent = "mix", 95, "mix", 50
	return inBoxes(ctx, o, boxes{image: image, limits: memoryLimit}, "raftcask", 3, gets, func(c connector, all []string, _ string) error {
		r, err := inTurn(o.rounds, rateAt(ctx, o, c, gets, all...), rateAt(ctx, o, c, mostly, all...), rateAt(ctx, o, c, half, all...))
		if err == nil {
			fmt.Fprintf(w, "| raftcask | %.0f | %.0f | %.0f |\n", r[0], r[1], r[2])
		}
		return err
	})
}
