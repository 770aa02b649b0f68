package integration

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/raftcask/raftcask/tests/integration/harness"
)

// TestDisasterRecoveryAtASecondSite is the drill of docs/zones.md. On the way, it looks at what
// people and clients see of zones.
func TestDisasterRecoveryAtASecondSite(t *testing.T) {
	t.Parallel()
	c := harness.NewCluster(t, 3)
	first := slices.Clone(c.Nodes)
	for i, zone := range []string{"east-1", "east-1", "east-2"} {
		first[i].Flags = append(first[i].Flags, "--zone", zone)
	}
	replica := harness.NewNode(t, c.Dir, "r1", "--zone", "west", "--non-voter", "--join", first[0].Gossip)
	c.Nodes = append(c.Nodes, replica)
	c.StartAll()
	c.WaitReady()

	mustSay(t, 1, "no member that may vote", "cluster", "prefer", "west", "--addr", replica.Resp)
	mustSay(t, 2, "name a zone", "cluster", "prefer", "--addr", replica.Resp)
	mustSay(t, 0, "zone east-2 is preferred", "cluster", "prefer", "east-2", "--addr", replica.Resp)
	if got := replica.Ask("FLUSHALL"); got != harness.OK {
		t.Fatalf("FLUSHALL: %v", got)
	}
	awaitFindings(t, []string{"doctor", "--addr", replica.Resp}, "action zones [] the loss of zone east-1 would stop all writes")
	wantInOrder(t, harness.MustCLI(t, time.Minute, "cluster", "status", "--addr", replica.Resp).Stdout,
		"the loss of zone east-1", "ROUND TRIP", "east-2 (preferred)", "west")
	for command, want := range map[string]string{"INFO": "availability_zone:west", "HELLO": "availability_zone west"} {
		if got := fmt.Sprint(replica.Ask(command)); !strings.Contains(got, want) {
			t.Errorf("%s lacks %q: %s", command, want, got)
		}
	}
	harness.Eventually(t, time.Minute, "the metric of the alert", func() error {
		if got, _ := replica.Metric("raftcask_critical_zones"); got != 1 {
			return fmt.Errorf("it is %v, want 1", got)
		}
		return nil
	})

	c.MustWrite("arrived", 50, first...)
	c.WaitCaughtUp(replica, time.Minute)
	replica.Stop()
	c.MustWrite("late", 1, first...)
	for _, n := range first {
		n.Kill()
	}

	mustSay(t, 0, "only member of the new cluster", "recover", replica.Data, "--yes")
	second := []*harness.Node{replica, harness.NewNode(t, c.Dir, "r2"), harness.NewNode(t, c.Dir, "r3")}
	c.Nodes = slices.Concat(second, first)
	for _, n := range second {
		n.Flags = []string{"--zone", "west", "--join", second[0].Gossip + "," + second[1].Gossip + "," + second[2].Gossip}
		n.Start()
	}
	c.AwaitVoters("r1", "r2", "r3")
	mustSay(t, 0, "no zone is preferred", "cluster", "prefer", "--none", "--addr", replica.Resp)
	c.MustHave("arrived", 50, second...)
	if got := fmt.Sprint(replica.Ask("DBSIZE")); got != "50" {
		t.Errorf("the new cluster has %s keys, want the 50 that had reached the replica", got)
	}
	c.MustWrite("after", 3, second...)
}
