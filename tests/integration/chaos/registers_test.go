package chaos

import (
	"math/rand/v2"
	"testing"

	"github.com/raftcask/raftcask/tests/integration/harness"
	"github.com/raftcask/raftcask/tests/integration/netfault"
	"github.com/raftcask/raftcask/tests/internal/workload"
)

// TestPartitionedLeaderServesNoStaleRead cuts the leader off, both ways and then each way alone,
// while clients of every node go on. The other nodes elect a new leader. The old leader still has
// clients, and must not give them old values.
func TestPartitionedLeaderServesNoStaleRead(t *testing.T) {
	t.Parallel()
	rng := harness.NewRand(t)
	c, network := harness.StartOnNetwork(t, 3)
	h := startRegisters(t, c, rng)
	h.WaitForProgress(100)
	cut, whole := netfault.Rule{Cut: true}, netfault.Rule{}
	for _, rules := range [][2]netfault.Rule{{cut, cut}, {cut, whole}, {whole, cut}} {
		leader := c.Leader()
		t.Logf("%s is cut off: to the others %v, from them %v", leader.ID, rules[0].Cut, rules[1].Cut)
		harness.Partition(c, network, []*harness.Node{leader}, rules[0], rules[1])
		c.AwaitNextLeader(leader, harness.ReadyTimeout)
		h.WaitForProgress(200)
		network.Heal()
		c.WaitReady()
		h.WaitForProgress(100)
	}
	check(t, h)
}

// TestHistoryWithPausedLeadersIsLinearizable pauses leader after leader while clients of every node
// read and write registers. Unlike integration.TestPausedLeaderServesNoStaleRead, this test does
// not know what a read should return. It checks the history instead.
func TestHistoryWithPausedLeadersIsLinearizable(t *testing.T) {
	t.Parallel()
	rng := harness.NewRand(t)
	c := harness.StartCluster(t, 3)
	h := startRegisters(t, c, rng)
	for range 4 {
		h.WaitForProgress(100)
		old := c.Leader()
		old.Pause()
		c.AwaitNextLeader(old, harness.ReadyTimeout)
		h.WaitForProgress(300) // so that most registers have a newer value
		old.Resume()
	}
	h.WaitForProgress(100)
	check(t, h)
}

// startRegisters starts traffic that only reads and writes registers, for tests that need no other
// commands.
func startRegisters(t testing.TB, c *harness.Cluster, rng *rand.Rand) *workload.Traffic {
	t.Helper()
	return workload.Start(t, workload.Options{Addrs: c.Addrs(), Kinds: []string{workload.Kinds()[0], workload.ShortReads}}, rng)
}

// check ends the traffic, and fails the test unless its history is linearizable.
func check(t testing.TB, traffic *workload.Traffic) {
	t.Helper()
	result := traffic.Finish()
	for _, err := range result.Violations {
		t.Error(err)
	}
	t.Logf("%d operations checked: %+v", result.Operations, result.Counts)
}
