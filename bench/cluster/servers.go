package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/raftcask/raftcask/bench/internal/testbed"
	"github.com/raftcask/raftcask/internal/rig"
)

const (
	readyTimeout = time.Minute
	stopTimeout  = 30 * time.Second
)

// server is a process that this program started and has to end.
type server struct {
	*rig.Process
	addr string
}

// start runs a program in dir, and writes its output to a file there.
func start(dir string, cmd *exec.Cmd) (*server, error) {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return nil, err
	}
	cmd.Dir = dir
	p, err := rig.StartLogged(cmd, filepath.Join(dir, "output.log"))
	return &server{Process: p}, err
}

// await waits until ready() is true. It fails if the process ends first, or if readyTimeout passes.
func (s *server) await(ctx context.Context, what string, ready func() bool) error {
	return s.Await(ctx, readyTimeout, func() error {
		if !ready() {
			return errors.New(what + " is not ready")
		}
		return nil
	})
}

func (s *server) stop() error { return s.Stop(stopTimeout) }

// leader returns the address of the server, which is the only node.
func (s *server) leader(context.Context) (string, error) { return s.addr, nil }

func (s *server) addresses() []string { return []string{s.addr} }

func (s *server) pid(string) (int, error) { return s.PID(), nil }

// stopAll stops servers at the same time, so that none waits for a successor.
func stopAll(servers []*server) error {
	errs := make([]error, len(servers))
	var stopping sync.WaitGroup
	for i, s := range servers {
		stopping.Go(func() { errs[i] = s.stop() })
	}
	stopping.Wait()
	return errors.Join(errs...)
}

// processorTime returns how long all threads of a process have run.
func processorTime(pid int) (time.Duration, error) {
	var t unix.Timespec
	err := unix.ClockGettime(int32(^pid<<3|2), &t) // the id that clock_getcpuclockid(3) makes
	return time.Duration(t.Nano()), err
}

// raftcaskServer is `raftcask dev`: one process that runs the three nodes.
type raftcaskServer struct {
	*server
	bin   string
	dir   string
	addrs []string
}

// startRaftcask runs the three nodes. env has environment variables with their settings.
func startRaftcask(ctx context.Context, bin, dir string, port int, env ...string) (*raftcaskServer, error) {
	return startDev(ctx, bin, dir, port, env)
}

// startDev is startRaftcask with further flags.
func startDev(ctx context.Context, bin, dir string, port int, env []string, flags ...string) (*raftcaskServer, error) {
	if err := testbed.WantFree(port, 3); err != nil {
		return nil, err
	}
	data := filepath.Join(dir, "data")
	cmd := exec.Command(bin, append([]string{"dev", "--dir", data, "--resp-port", strconv.Itoa(port)}, flags...)...)
	cmd.Env = append(os.Environ(), env...)
	s, err := start(dir, cmd)
	if err != nil {
		return nil, err
	}
	r := &raftcaskServer{server: s, bin: bin, dir: data}
	for i := range 3 {
		r.addrs = append(r.addrs, testbed.Loopback(port+i))
	}
	err = s.await(ctx, "raftcask dev", func() bool { return strings.Contains("\n"+s.Output(), "\nready") })
	for _, addr := range r.addrs {
		if pid, _ := r.pid(addr); err == nil && !answersAt(ctx, addr, pid) { // no process has the pid 0
			err = fmt.Errorf("the server at %s is not a node of this raftcask dev", addr)
		}
	}
	if err != nil {
		return nil, errors.Join(err, r.stop())
	}
	return r, nil
}

// stop ends `raftcask dev`, and then any node that outlived it.
func (r *raftcaskServer) stop() error {
	err := r.server.stop()
	pids, _ := filepath.Glob(filepath.Join(r.dir, "*", "pid")) // the pattern is well-formed
	for _, file := range pids {
		text, readErr := os.ReadFile(file)
		pid, parseErr := strconv.Atoi(strings.TrimSpace(string(text)))
		if readErr != nil || parseErr != nil {
			continue
		}
		cmdline, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid)) // fails if the process has ended
		if bytes.Contains(cmdline, []byte(r.dir)) {
			err = errors.Join(err, fmt.Errorf("node with pid %d outlived raftcask dev", pid), syscall.Kill(pid, syscall.SIGKILL))
		}
	}
	return err
}

// leader returns the RESP address of the node that leads.
func (r *raftcaskServer) leader(ctx context.Context) (string, error) {
	out, err := exec.CommandContext(ctx, r.bin, "cluster", "status", "--output", "json", "--addr", strings.Join(r.addrs, ",")).Output()
	if err != nil {
		return "", fmt.Errorf("raftcask cluster status: %w", err)
	}
	var status struct {
		Leader string
		Nodes  []struct {
			ID       string
			RespAddr string `json:"resp_addr"`
		}
	}
	if err := json.Unmarshal(out, &status); err != nil {
		return "", fmt.Errorf("raftcask cluster status: %w", err)
	}
	for _, node := range status.Nodes {
		if node.ID == status.Leader {
			return node.RespAddr, nil
		}
	}
	return "", fmt.Errorf("raftcask cluster status names no leader: %s", out)
}

func (r *raftcaskServer) addresses() []string { return r.addrs }

// pid returns the process id of the node that has this RESP address.
func (r *raftcaskServer) pid(addr string) (int, error) {
	i := slices.Index(r.addrs, addr)
	text, err := os.ReadFile(filepath.Join(r.dir, "n"+strconv.Itoa(i+1), "pid"))
	if err != nil {
		return 0, err
	}
	return strconv.Atoi(strings.TrimSpace(string(text)))
}

// startRedis runs a Redis that syncs every write. settings are further arguments.
func startRedis(ctx context.Context, dir string, port int, settings ...string) (*server, error) {
	return startLikeRedis(ctx, "redis-server", dir, port, settings...)
}

// startLikeRedis is startRedis for any program that takes the settings of Redis.
func startLikeRedis(ctx context.Context, bin, dir string, port int, settings ...string) (*server, error) {
	if err := testbed.WantFree(port, 1); err != nil {
		return nil, err
	}
	args := []string{"--bind", "127.0.0.1", "--port", strconv.Itoa(port), "--dir", dir, "--appendonly", "yes", "--appendfsync", "always", "--save", ""}
	s, err := start(dir, exec.Command(bin, append(args, settings...)...))
	if err != nil {
		return nil, err
	}
	s.addr = testbed.Loopback(port)
	err = s.await(ctx, bin, func() bool {
		return answersAt(ctx, s.addr, s.PID()) && reports(ctx, s.addr, "\nloading:0")
	})
	if err != nil {
		return nil, errors.Join(err, s.stop())
	}
	return s, nil
}

// answersAt reports whether the process with this id serves the Redis protocol at an address.
// Another one may have taken the port after WantFree.
func answersAt(ctx context.Context, addr string, pid int) bool {
	return reports(ctx, addr, fmt.Sprintf("\nprocess_id:%d\r", pid))
}
