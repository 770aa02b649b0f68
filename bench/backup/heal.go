package main

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/raftcask/raftcask/bench/internal/program"
	"github.com/raftcask/raftcask/bench/internal/testbed"
	"github.com/raftcask/raftcask/client"
)

const copyLimit = 10 * time.Minute

// compareHealing compares the two ways in which a node gets all data. It is like compareBackups.
func compareHealing(ctx context.Context, c *cluster, o options, conditions string) (string, error) {
	idle, join, heal := &run{name: "neither"}, &run{name: "a new node joins"}, &run{name: "a damaged node heals"}
	for i := range o.rounds {
		if err := errors.Join(c.measure(ctx, idle, filepath.Join(c.dir, "none")), c.join(ctx, join, fmt.Sprint("new", i))); err != nil {
			return "", err
		}
		if err := c.heal(ctx, heal); err != nil {
			return "", err
		}
	}

	var b strings.Builder
	fmt.Fprintf(&b, "# Self-healing\n\n%d MiB in values of %d KiB. All nodes and %d writers share one machine and one disk. Each writer sets 100 bytes through the Go SDK, and pauses for %v. "+
		"A time begins with the start of the node's process. A join ends when the new standby is ready, and has all earlier writes. A healing, of a follower with a damaged manifest, ends when it votes again and has deleted its old files. Rounds: %d; their mean counts.\n\n%s\n\n",
		o.mib, valueBytes>>10, writers, writerPause, o.rounds, conditions)
	b.WriteString("| | seconds | writes | p50, ms | p99, ms | longest, ms |\n|---|--:|--:|--:|--:|--:|\n")
	for _, r := range []*run{idle, join, heal} {
		fmt.Fprintf(&b, "| %s | %.2f | %d | %.1f | %.1f | %.0f |\n", r.name, r.took.Seconds()/float64(o.rounds), len(r.writes), r.quantile(0.5), r.quantile(0.99), r.writes[len(r.writes)-1].Seconds()*1000)
	}
	took, delay := heal.took.Seconds()/join.took.Seconds(), heal.quantile(0.99)/idle.quantile(0.99)
	fmt.Fprintf(&b, "\n- A healing takes **%.2f** times as long as a join (target 1.5 or less: %s).\n", took, program.Verdict(took <= 1.5))
	fmt.Fprintf(&b, "- It makes the writers' p99 **%.2f** times as long (target 2 or less: %s).\n", delay, program.Verdict(delay <= 2))
	return b.String(), nil
}

// join adds a standby, and removes it again.
func (c *cluster) join(ctx context.Context, r *run, name string) error {
	syscall.Sync()
	end := metric(c.Leader, "applied_index")
	node, err := c.Join(name)
	if err != nil {
		return err
	}
	err = c.timeBesideWriters(ctx, r, func() error { // a node is ready a little before it has all of a long log
		return c.await(ctx, node, func(s nodeStatus) bool { return s.Ready && metric(node, "applied_index") >= end })
	})
	if err == nil {
		err = exec.CommandContext(ctx, c.bin, "cluster", "remove", name, "--addr", c.Leader.RespAddr).Run()
	}
	return errors.Join(err, node.Kill(), os.RemoveAll(node.Dir))
}

// metric returns 0 if the node does not tell.
func metric(n *testbed.Node, name string) (value float64) {
	page, _ := n.Get("/metrics")
	if line := regexp.MustCompile(`(?m)^raftcask_` + name + `\S* (\S+)`).FindStringSubmatch(page); line != nil {
		value, _ = strconv.ParseFloat(line[1], 64)
	}
	return value
}

// heal kills the follower, damages its manifest, and starts it again.
func (c *cluster) heal(ctx context.Context, r *run) error {
	if err := c.source.Kill(); err != nil {
		return err
	}
	if err := os.WriteFile(filepath.Join(c.source.Dir, "groups/0000/cask/MANIFEST"), []byte("damaged"), 0o600); err != nil {
		return err
	}
	syscall.Sync()
	if err := c.source.Start(); err != nil {
		return err
	}
	return c.timeBesideWriters(ctx, r, func() error {
		return c.await(ctx, c.source, func(s nodeStatus) bool { return s.Ready && s.Disk.Stage == "healed" })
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
func (c *cluster) await(ctx context.Context, node *testbed.Node, ok func(nodeStatus) bool) error {
	asker, err := client.New(client.Options{Addrs: c.Addrs()}) // the writers must not wait behind its requests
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
			if s.ID == node.ID && ok(s) {
				return nil
			}
		}
		return fmt.Errorf("%s is not done: %s", node.ID, text)
	})
}
