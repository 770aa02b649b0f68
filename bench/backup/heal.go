package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/raftcask/raftcask/bench/internal/machine"
	"github.com/raftcask/raftcask/bench/internal/program"
	"github.com/raftcask/raftcask/client"
	"github.com/raftcask/raftcask/internal/rig"
)

const (
	copyLimit = 10 * time.Minute
	// saveTime lets the nodes save what they remember of the last write. Then quietTime begins.
	saveTime  = 10 * time.Second
	quietTime = 20 * time.Second
)

// healing compares the two ways in which a node gets all data.
type healing struct {
	*cluster
	port     int
	follower *rig.Process // nil while "raftcask dev" runs it
	command  []string     // of the follower
}

// compareHealing is like compareBackups.
func compareHealing(ctx context.Context, c *cluster, o options, conditions string) (text string, err error) {
	line, err := os.ReadFile("/proc/" + c.followerPID + "/cmdline")
	if err != nil {
		return "", err
	}
	h := &healing{cluster: c, port: o.port, command: strings.Split(strings.TrimSuffix(string(line), "\x00"), "\x00")}
	defer func() {
		if h.follower != nil {
			err = errors.Join(err, h.follower.Kill())
		}
	}()
	idle, join, heal := &run{name: "neither"}, &run{name: "a new node joins"}, &run{name: "a damaged node heals"}
	syscall.Sync()
	time.Sleep(saveTime)
	before := h.bytesWritten()
	time.Sleep(quietTime)
	written := h.bytesWritten() - before
	for i := range o.rounds {
		if err := errors.Join(c.measure(ctx, idle, filepath.Join(c.dir, "none")), h.join(ctx, join, fmt.Sprint("new", i))); err != nil {
			return "", err
		}
		if err := h.heal(ctx, heal); err != nil {
			return "", err
		}
	}

	var b strings.Builder
	fmt.Fprintf(&b, "# Self-healing\n\n%d MiB in values of %d KiB. All nodes and %d writers share one machine and one disk. Each writer sets 100 bytes through the Go SDK, and pauses for %v. "+
		"A time begins with the start of the node's process. A join ends when the new standby is ready. A healing, of a follower with a damaged manifest, ends when it votes again and has deleted its old files. Means of %d rounds.\n\n%s\n\n",
		o.mib, valueBytes>>10, writers, writerPause, o.rounds, conditions)
	b.WriteString("| | seconds | writes | p50, ms | p99, ms | longest, ms |\n|---|--:|--:|--:|--:|--:|\n")
	for _, r := range []*run{idle, join, heal} {
		fmt.Fprintf(&b, "| %s | %.2f | %d | %.1f | %.1f | %.0f |\n", r.name, r.took.Seconds()/float64(o.rounds), len(r.writes), r.quantile(0.5), r.quantile(0.99), r.writes[len(r.writes)-1].Seconds()*1000)
	}
	took, delay := heal.took.Seconds()/join.took.Seconds(), heal.quantile(0.99)/idle.quantile(0.99)
	fmt.Fprintf(&b, "\n- A healing takes **%.2f** times as long as a join (target 1.5 or less: %s).\n", took, program.Verdict(took <= 1.5))
	fmt.Fprintf(&b, "- It makes the writers' p99 **%.2f** times as long (target 2 or less: %s).\n", delay, program.Verdict(delay <= 2))
	fmt.Fprintf(&b, "- Three idle nodes wrote **%d** bytes to the disk in %v.\n", written, quietTime)
	return b.String(), nil
}

// bytesWritten adds up what the nodes of "raftcask dev" have sent to the disk.
func (h *healing) bytesWritten() (sum int) {
	for i := range 3 {
		pid, _ := os.ReadFile(filepath.Join(h.dir, "nodes", fmt.Sprint("n", i+1), "pid"))
		text, _ := machine.Field("/proc/"+strings.TrimSpace(string(pid))+"/io", "write_bytes")
		n, _ := strconv.Atoi(text)
		sum += n
	}
	return sum
}

// join adds a standby, and removes it again.
func (h *healing) join(ctx context.Context, r *run, name string) error {
	addr := func(offset int) string { return fmt.Sprint("127.0.0.1:", h.port+offset) }
	dir := filepath.Join(h.dir, name)
	syscall.Sync()
	node, err := rig.StartLogged(exec.Command(h.bin, "serve", "--id", name, "--data", dir, "--join", addr(3000),
		"--resp-addr", addr(3), "--http-addr", addr(1003), "--peer-addr", addr(2003), "--gossip-addr", addr(3003)), dir+".log")
	if err != nil {
		return err
	}
	err = h.timeBesideWriters(ctx, r, func() error { return h.await(ctx, node, name, func(s nodeStatus) bool { return s.Ready }) })
	if err == nil {
		err = exec.CommandContext(ctx, h.bin, "cluster", "remove", name, "--addr", addr(0)).Run()
	}
	return errors.Join(err, node.Kill(), os.RemoveAll(dir))
}

// heal kills the follower, damages its manifest, and starts it again.
func (h *healing) heal(ctx context.Context, r *run) (err error) {
	pid, _ := strconv.Atoi(h.followerPID)
	if err := syscall.Kill(pid, syscall.SIGKILL); err != nil {
		return err
	}
	if err := rig.Until(ctx, time.Minute, func() error {
		if syscall.Kill(pid, 0) == nil {
			return errors.New("the follower still runs")
		}
		return os.WriteFile(filepath.Join(h.followerDir, "groups/0000/cask/MANIFEST"), []byte("damaged"), 0o600)
	}); err != nil {
		return err
	}
	syscall.Sync()
	if h.follower, err = rig.StartLogged(exec.Command(h.command[0], h.command[1:]...), filepath.Join(h.dir, "follower.log")); err != nil {
		return err
	}
	h.followerPID = strconv.Itoa(h.follower.PID())
	return h.timeBesideWriters(ctx, r, func() error {
		return h.await(ctx, h.follower, filepath.Base(h.followerDir), func(s nodeStatus) bool { return s.Ready && s.Disk.Stage == "healed" })
	})
}

type nodeStatus struct {
	ID    string `json:"id"`
	Ready bool   `json:"ready"`
	Disk  struct {
		Stage string `json:"stage"`
	} `json:"disk"`
}

// await waits for a node's row in the cluster's status.
func (h *healing) await(ctx context.Context, node *rig.Process, name string, ok func(nodeStatus) bool) error {
	asker, err := client.New(client.Options{Addrs: h.addrs}) // the writers must not wait behind its requests
	if err != nil {
		return err
	}
	defer func() { _ = asker.Close() }()
	return node.Await(ctx, copyLimit, func() error {
		var status struct {
			Nodes []nodeStatus `json:"nodes"`
		}
		reply, err := asker.Do(ctx, "RAFTCASK", "STATUS")
		if err != nil {
			return err
		}
		text := fmt.Appendf(nil, "%s", reply)
		if err := json.Unmarshal(text, &status); err != nil {
			return err
		}
		for _, s := range status.Nodes {
			if s.ID == name && ok(s) {
				return nil
			}
		}
		return fmt.Errorf("%s is not done: %s", name, text)
	})
}
