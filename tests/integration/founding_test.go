package integration

import (
	"os"
	"strings"
	"testing"
	"time"

	"github.com/raftcask/raftcask/tests/integration/harness"
)

// TestFirstNodeWithoutItsVolumeGivesNoLockAway: a node begins alone, and its cluster grows by the
// steps that the refusals print. After a power cut, it boots first, and its volume is not mounted.
func TestFirstNodeWithoutItsVolumeGivesNoLockAway(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 1)
	first := c.Nodes[0]
	wantReply(t, first.Ask("SET", "lock", "ada"), harness.OK)
	second := harness.NewNode(t, c.Dir, "n2", "--join", first.Gossip)
	c.Nodes = append(c.Nodes, second)
	second.Start()
	for _, n := range c.Nodes {
		n.AwaitLog("restart n1 with --join " + second.Gossip)
	}
	first.Stop()
	first.Flags = []string{"--join", second.Gossip, "--leader-wait", "1s"}
	first.Start()
	c.WaitReady()
	c.WaitCaughtUp(second, harness.ReadyTimeout)

	first.Kill()
	second.Kill()
	if err := os.Rename(first.Data, first.Data+".volume"); err != nil {
		t.Fatal(err)
	}
	first.Start()
	first.AwaitLog("this node is in no cluster yet")
	if got := first.Ask("SET", "lock", "bob", "NX"); !harness.IsElectionError(got) {
		t.Errorf("the node without its volume answers %v", got)
	}
}

// TestFirstNodeOfRelease012GetsJoinAtItsUpgrade: release 0.12 has let others join a node without
// --join.
func TestFirstNodeOfRelease012GetsJoinAtItsUpgrade(t *testing.T) {
	t.Parallel()
	old, c := harness.Release(t, "0.12"), harness.NewCluster(t, 1)
	first := c.Nodes[0]
	second := harness.NewNode(t, c.Dir, "n2", "--join", first.Gossip)
	c.Nodes = append(c.Nodes, second)
	first.Program, second.Program = old, old
	c.StartAll()
	c.WaitReady()
	c.MustWrite("k", 10, c.Nodes...)

	first.Program = ""
	check := harness.RunCLI(t, time.Minute, "serve", "--data", first.Data, "--check")
	if !strings.Contains(check.Stderr, "it starts only with --join "+second.Gossip) {
		t.Errorf("before the node is stopped, the check must name the --join that it needs: %v", check)
	}
	first.Stop()
	first.Start()
	if code, err := first.Wait(time.Minute); code != 1 || err != nil {
		t.Fatalf("without --join, the node has ended with %d, %v", code, err)
	}
	first.AwaitLog("start it with --join " + second.Gossip)
	first.Flags = []string{"--join", second.Gossip}
	for _, program := range []string{"", old} {
		first.Program = program
		first.Start()
		c.WaitReady()
		c.MustHave("k", 10, c.Nodes...)
		first.Stop()
	}
}
