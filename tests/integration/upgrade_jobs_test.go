package integration

import (
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/rig/seedtest"
	"github.com/raftcask/raftcask/tests/integration/harness"
	"github.com/raftcask/raftcask/tests/internal/workload"
)

// Release 0.12 needs --redeliver, and the present version runs without it. Both versions lead in
// each mixed state.
func TestBusyClusterRollsFromRelease012AndBack(t *testing.T) {
	t.Parallel()
	const protect = "--redeliver=" + workload.NamedQueues
	old, c := harness.Release(t, "0.12"), harness.NewCluster(t, 3, protect)
	for _, n := range c.Nodes {
		n.Program = old
	}
	c.StartAll()
	c.WaitReady()
	first, last := c.Nodes[0], c.Nodes[2]
	awaitStatus(t, first, "feature level 7")
	writers := harness.StartWriters(t, c, harness.WriterCount)
	options := workload.Options{Addrs: c.Addrs(), Dial: new(net.Dialer).DialContext, Pace: 15 * time.Millisecond}
	workers := workload.StartWorkers("rolling", workload.NamedLists, options, rand.New(rand.NewPCG(seedtest.New(t), 0)))
	t.Cleanup(workers.Stop)
	workUnderBothLeaders := func() {
		t.Helper()
		for _, leader := range []*harness.Node{first, last} {
			makeLeaderOf(t, c, leader)
			writers.WaitForProgress(t, 200)
			awaitMoreJobs(t, workers, 50)
		}
	}

	for _, n := range c.Nodes {
		n.Flags = slices.DeleteFunc(slices.Clone(n.Flags), func(flag string) bool { return flag == protect })
		changeProgram(t, c, n, "")
		workUnderBothLeaders()
		if n == first {
			dieDuringAPop(t, n)
		}
	}
	awaitStatus(t, first, downgradeWindowIsOpen)
	for _, n := range c.Nodes {
		changeProgram(t, c, n, old, protect)
		workUnderBothLeaders()
	}

	workers.StopProducers()
	harness.Eventually(t, 2*time.Minute, "the workers get all jobs", workers.Drained)
	workers.Stop()
	writers.StopAndCheckAll(t, c.Nodes...)
	for _, n := range c.Nodes {
		awaitReply(t, n, "INFO raft", "raft_feature_level:7")
	}
	jobs, repeats := workers.Arrivals(), 0
	for _, arrivals := range jobs {
		repeats += len(arrivals) - 1
	}
	t.Logf("%d jobs, %d repeats", len(jobs), repeats)
	if repeats > len(jobs)/20 { // the kill explains a few
		t.Error("so many jobs return that one version must have ignored the other's confirmations")
	}
}

// awaitMoreJobs waits until the workers have got a number of further jobs.
func awaitMoreJobs(t *testing.T, workers *workload.Workers, more int) {
	t.Helper()
	want := len(workers.Arrivals()) + more
	harness.Eventually(t, time.Minute, "the workers get jobs", func() error {
		if got := len(workers.Arrivals()); got < want {
			return fmt.Errorf("they have %d, want %d", got, want)
		}
		return nil
	})
}

// dieDuringAPop kills a node in the middle of its reply to a pop, and waits until the leader has
// returned the jobs.
func dieDuringAPop(t *testing.T, n *harness.Node) {
	t.Helper()
	job := strings.Repeat("j", 2<<20) // more than the client's kernel acknowledges
	wantReply(t, n.Ask("RPUSH", "unnamed", job, job, job), int64(3))
	worker := harness.DialRedis(t, n.Resp)
	if _, err := worker.Write(harness.Encode("LPOP", "unnamed", "3")); err != nil {
		t.Fatal(err)
	}
	if _, err := io.ReadFull(worker, make([]byte, 1)); err != nil {
		t.Fatal(err)
	}
	n.Kill()
	n.Start()
	n.WaitReady()
	awaitLength(t, n, "unnamed", 3)
	wantReply(t, n.Ask("DEL", "unnamed"), int64(1))
}
