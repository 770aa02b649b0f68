package main

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/raftcask/raftcask/bench/internal/machine"
)

// The mode -greedy measures how much ten greedy clients slow down another client, which writes
// small values. The greedy clients run one at a time, and then all together. docs/performance.md
// has figures.

const (
	largeBytes = 7 << 20
	largeKeys  = 8
	longKeys   = 40 // keys of 65,000 bytes, which KEYS compares with patterns
	manyKeys   = 1_000_000
	calm       = 4 // connections of the client that is measured
)

// greed is one way to take more than a fair share. runGreeds calls the function act again and
// again, each time with a new connection.
type greed struct {
	name string
	act  func(c net.Conn) error
}

func greeds() []greed {
	large := make([]string, 0, largeKeys)
	for i := range largeKeys {
		large = append(large, "large"+strconv.Itoa(i))
	}
	many := make([]string, 0, manyKeys)
	for i := range manyKeys {
		many = append(many, strconv.Itoa(i))
	}
	ask := func(args ...string) func(net.Conn) error { // repeats the request as soon as it is answered
		request := append(encode(args...), encode("PING")...)
		return func(c net.Conn) error {
			for {
				if _, err := c.Write(request); err != nil {
					return err
				}
				if err := readUntil(c, "+PONG\r\n"); err != nil {
					return err
				}
			}
		}
	}
	flood := func(request []byte, times int) func(net.Conn) error { // sends requests and reads no answers
		return func(c net.Conn) error {
			if _, err := c.Write(bytes.Repeat(request, times)); err != nil {
				return err
			}
			time.Sleep(time.Second)
			return nil
		}
	}
	unfinished := encode(append([]string{"MSET"}, "a", strings.Repeat("x", largeBytes), "b", strings.Repeat("x", largeBytes))...)
	return []greed{
		{"GETs, one after another: modest, for comparison", ask("GET", "a")},
		{"MGET of 56 MB", ask(append([]string{"MGET"}, large...)...)},
		{"300 unread GETs of 7 MB", flood(encode("GET", large[0]), 300)},
		{"unread KEYS *", flood(encode("KEYS", "*"), 50)},
		{"KEYS with a hostile pattern", ask("KEYS", "*"+strings.Repeat("a", 4000)+"b")},
		{"KEYS with a long hostile pattern", ask("KEYS", "*"+strings.Repeat("a", 32_000)+"b")},
		{"APPEND of a byte to 7 MB", ask("APPEND", large[1], "x")},
		{"EXISTS of a million keys", ask(append([]string{"EXISTS"}, many...)...)},
		{"MGET of a million keys", ask(append([]string{"MGET"}, many...)...)},
		{"DEL of a million keys", ask(append([]string{"DEL"}, many...)...)},
		{"unfinished MSETs", flood(unfinished[:len(unfinished)-1], 1)},
	}
}

// readUntil reads and drops what the server sends. It returns when the data ends with the given
// string.
func readUntil(c net.Conn, end string) error {
	buf := make([]byte, 256<<10)
	for kept := 0; ; {
		n, err := c.Read(buf[kept:])
		if err != nil {
			return err
		}
		if n += kept; bytes.HasSuffix(buf[:n], []byte(end)) {
			return nil
		}
		kept = copy(buf, buf[max(0, n-len(end)):n])
	}
}

func encode(args ...string) []byte {
	b := fmt.Appendf(nil, "*%d\r\n", len(args))
	for _, arg := range args {
		b = fmt.Appendf(b, "$%d\r\n%s\r\n", len(arg), arg)
	}
	return b
}

// beGreedy runs greeds in another process, each on its own connection. The returned function stop
// ends that process. Real greedy clients run on other machines, and take no processor time from the
// servers or from the measured client. So the process has the lowest priority.
func beGreedy(ctx context.Context, addr string, all []greed) (stop func(), err error) {
	if len(all) == 0 {
		return func() {}, nil
	}
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(ctx)
	args := []string{"-n", "19", self, greedyProcess, addr}
	for _, g := range all {
		args = append(args, g.name)
	}
	cmd := exec.CommandContext(ctx, "nice", args...)
	cmd.Stderr = os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
	ready, err := cmd.StdoutPipe()
	if err == nil {
		err = cmd.Start()
	}
	if err != nil {
		cancel()
		return nil, err
	}
	stop = func() {
		cancel()
		_ = cmd.Wait() // it was killed
	}
	if _, err := ready.Read(make([]byte, 1)); err != nil {
		stop()
		return nil, fmt.Errorf("start the greedy clients: %w", err)
	}
	return stop, nil
}

// greedyProcess is the first argument of the process that beGreedy starts. An address and the names
// of greeds follow.
const greedyProcess = "be-greedy"

// runGreeds runs in the process that beGreedy starts, until that process is killed.
func runGreeds(addr string, names []string) {
	var running sync.WaitGroup
	for _, g := range greeds() {
		if !slices.Contains(names, g.name) {
			continue
		}
		running.Go(func() {
			for {
				c, err := net.DialTimeout("tcp", addr, time.Second)
				if err != nil {
					time.Sleep(10 * time.Millisecond)
					continue
				}
				_ = g.act(c) // the server may close the connection of a greedy client
				_ = c.Close()
			}
		})
	}
	fmt.Println("ready")
	running.Wait()
}

// calmRound has the results of the measured client in one round.
type calmRound struct {
	took   []time.Duration // sorted
	failed int
	memory int64 // peak memory of the leader, in bytes
}

func (r *calmRound) quantile(q float64) time.Duration {
	if len(r.took) == 0 {
		return 0
	}
	return r.took[int(q*float64(len(r.took)-1))]
}

// writeCalmly is the measured client. For the time d, each of its connections sets small values,
// one after another.
func writeCalmly(ctx context.Context, addr string, pid int, d time.Duration) (*calmRound, error) {
	var mu sync.Mutex
	var all calmRound
	var errs []error
	var clients sync.WaitGroup
	end := time.Now().Add(d)
	for i := range calm {
		clients.Go(func() {
			took, failed, err := setUntil(ctx, addr, "calm"+strconv.Itoa(i), end)
			mu.Lock()
			defer mu.Unlock()
			all.took, all.failed, errs = append(all.took, took...), all.failed+failed, append(errs, err)
		})
	}
	for time.Now().Before(end) && ctx.Err() == nil {
		all.memory = max(all.memory, resident(pid))
		time.Sleep(50 * time.Millisecond)
	}
	clients.Wait()
	slices.Sort(all.took)
	return &all, errors.Join(errs...)
}

func setUntil(ctx context.Context, addr, key string, end time.Time) (took []time.Duration, failed int, err error) {
	c, err := dial(ctx, addr)
	if err != nil {
		return nil, 0, err
	}
	defer c.close()
	value := strings.Repeat("x", valueBytes)
	for time.Now().Before(end) && ctx.Err() == nil {
		begin := time.Now()
		reply, err := c.do("SET", key, value)
		took = append(took, time.Since(begin))
		if reply != "OK" {
			failed++
		}
		if errors.Is(err, io.EOF) {
			return took, failed, err
		}
	}
	return took, failed, nil
}

func resident(pid int) int64 {
	text, _ := machine.Field(fmt.Sprintf("/proc/%d/status", pid), "VmRSS") // 0 if the process is gone
	kib, _ := strconv.ParseInt(strings.TrimSuffix(strings.TrimSpace(text), " kB"), 10, 64)
	return kib << 10
}

// measureGreed is the whole benchmark.
func measureGreed(ctx context.Context, o options, stdout io.Writer) error {
	if err := measureGreeds(ctx, o, stdout); err != nil {
		return err
	}
	if err := measureLong(ctx, o, stdout); err != nil {
		return err
	}
	return measureCrowds(ctx, o, stdout)
}

func measureGreeds(ctx context.Context, o options, stdout io.Writer) error {
	about := machine.Describe(ctx, o.dir)
	return withCluster(ctx, o, func(cluster *raftcaskServer, leader string) error {
		if err := loadForGreed(ctx, leader); err != nil {
			return err
		}
		fmt.Fprintf(stdout, "# SET beside greedy clients\n\n- Command: `cluster -greedy -rounds %d -seconds %v`; %d connections set %d bytes, one write at a time.\n",
			o.rounds, o.round.Seconds(), calm, valueBytes)
		fmt.Fprintf(stdout, "- The load comes from the benchmark itself. The three nodes share %d cores with it.\n", runtime.NumCPU())
		fmt.Fprintf(stdout, "- raftcask: `%s`. Machine: %s, %s, %s; load average before: %s.\n", machine.Output(ctx, o.raftcask, "version"), about.CPU, about.Kernel, about.Disk, about.Load)
		fmt.Fprint(stdout, "- The aim: beside all of them, p99 is at most 3 times that of the round before, which runs without them.\n\n")
		fmt.Fprint(stdout, "| beside | writes/s | p50 | p99 | times | failed | leader's memory |\n|---|---:|---:|---:|---:|---:|---:|\n")
		all := greeds()
		for range o.rounds {
			var alone time.Duration
			for _, company := range companies(all) {
				r, err := roundBeside(ctx, cluster, company, o.round)
				if err != nil {
					return err
				}
				p99 := r.quantile(0.99)
				if len(company) == 0 {
					alone = p99
				}
				fmt.Fprintf(stdout, "| %s | %.0f | %s | %s | %.1f | %d | %d MB |\n", nameOf(company), float64(len(r.took))/o.round.Seconds(),
					ms(r.quantile(0.5)), ms(p99), float64(p99)/float64(alone), r.failed, r.memory>>20)
			}
		}
		return nil
	})
}

// companies returns the greeds of each round: none, each one alone, none again, and all together.
func companies(all []greed) [][]greed {
	list := [][]greed{nil}
	for i := range all {
		list = append(list, all[i:i+1])
	}
	return append(list, nil, all)
}

func nameOf(company []greed) string {
	switch len(company) {
	case 0:
		return "nobody"
	case 1:
		return company[0].name
	}
	return "all of them"
}

func roundBeside(ctx context.Context, cluster *raftcaskServer, company []greed, d time.Duration) (*calmRound, error) {
	leader, err := cluster.leader(ctx)
	if err != nil {
		return nil, err
	}
	pid, err := cluster.pid(leader)
	if err != nil {
		return nil, err
	}
	stop, err := beGreedy(ctx, leader, company)
	if err != nil {
		return nil, err
	}
	defer stop()
	r, err := writeCalmly(ctx, leader, pid, d)
	if err != nil {
		return nil, fmt.Errorf("the calm client: %w", err)
	}
	return r, nil
}

// loadForGreed writes the keys that the greedy clients ask for.
func loadForGreed(ctx context.Context, addr string) error {
	if err := load(ctx, addr); err != nil {
		return err
	}
	c, err := dial(ctx, addr)
	if err != nil {
		return err
	}
	defer c.close()
	for i := range largeKeys {
		if err := expect("OK")(c.do("SET", "large"+strconv.Itoa(i), strings.Repeat("x", largeBytes))); err != nil {
			return err
		}
	}
	for i := range longKeys {
		if err := expect("OK")(c.do("SET", strings.Repeat("a", 65_000)+strconv.Itoa(i), "x")); err != nil {
			return err
		}
	}
	return nil
}
