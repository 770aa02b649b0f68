package integration

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/raftcask/raftcask/client"
	"github.com/raftcask/raftcask/tests/integration/harness"
	"github.com/raftcask/raftcask/tests/integration/netfault"
)

// mustSay runs raftcask, and checks its exit code and output.
func mustSay(t testing.TB, code int, want string, args ...string) {
	t.Helper()
	if o := harness.RunCLI(t, time.Minute, args...); o.Code != code || !strings.Contains(o.Stdout+o.Stderr, want) {
		t.Errorf("raftcask %v: %v; want exit code %d and %q", args, o, code, want)
	}
}

// addNode starts a node that joins by gossip.
func addNode(c *harness.Cluster, id string, flags ...string) *harness.Node {
	c.T.Helper()
	n := harness.NewNode(c.T, c.Dir, id, append([]string{"--join", c.Nodes[0].Gossip + "," + c.Nodes[len(c.Nodes)-1].Gossip}, flags...)...)
	c.Nodes = append(c.Nodes, n)
	n.Start()
	n.WaitReady()
	return n
}

// TestGrowAndShrinkUnderLoad takes a cluster from 1 to 3 to 5 nodes and back to 3, while writers
// write through the SDK. The first leader is among the nodes that leave. A read replica serves, and
// never votes.
func TestGrowAndShrinkUnderLoad(t *testing.T) {
	t.Parallel()
	c := harness.NewCluster(t, 1)
	c.Rejoin()
	c.StartAll()
	harness.MustCLI(t, time.Minute, "cluster", "init", "--nodes", "1", "--addr", c.AddrList())
	c.WaitReady()
	load := harness.StartWriters(t, c, 4)
	load.WaitForProgress(t, 100)
	addNode(c, "n2")
	addNode(c, "n3")
	c.AwaitVoters("n1", "n2", "n3")
	load.WaitForProgress(t, 100)
	addNode(c, "n4")
	n5, replica := addNode(c, "n5"), addNode(c, "r1", "--non-voter")
	c.AwaitVoters("n1", "n2", "n3", "n4", "n5")
	load.WaitForProgress(t, 100)
	wantInOrder(t, c.MustChange("transfer", "n5", "--addr", c.Nodes[1].Resp), "n5")
	c.MustChange("remove", "n1", "--addr", c.Nodes[2].Resp)
	load.WaitForProgress(t, 100)
	c.MustChange("leave", "--addr", n5.Resp) // n5 is the leader
	if code, err := n5.Wait(harness.StopTimeout); err != nil || code != 0 {
		t.Errorf("n5 left, and ended with code %d, %v", code, err)
	}
	load.WaitForProgress(t, 100)
	c.AwaitVoters("n2", "n3", "n4")
	load.StopAndCheckAll(t, c.Nodes[1])
	if set, got := replica.Ask("SET", "k", "v"), replica.Ask("GET", "k"); set != harness.OK || got != "v" {
		t.Errorf("the read replica answers %v and %v", set, got)
	}
}

// TestShortLivedNodesDoNotStopTheCluster: before this was fixed, each new node immediately became a
// voter. When three new nodes died, a healthy cluster of three lost its majority.
func TestShortLivedNodesDoNotStopTheCluster(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 3)
	founders := c.Nodes
	for round := range 3 {
		c.Nodes = founders
		guests := []*harness.Node{addNode(c, fmt.Sprintf("a%d", round)), addNode(c, fmt.Sprintf("b%d", round))}
		c.Nodes = founders
		if round == 0 {
			c.AwaitVoters("n1", "n2", "n3", "a0", "b0")
		} else {
			time.Sleep(4 * time.Second) // these nodes must not become voters in this time
		}
		for _, guest := range guests {
			guest.Kill()
			guest.RemoveData()
		}
		c.MustWrite(fmt.Sprintf("k%d-", round), 5, founders...)
	}
	m, err := c.Members()
	if err != nil || m.Leader == "" || m.Voters != 5 {
		t.Errorf("%+v, %v", m, err)
	}
}

// TestOperatorsMistakesAreRefused tries commands that cannot work or would stop all writes. It also
// starts a removed node, which must not serve.
func TestOperatorsMistakesAreRefused(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 3)
	leader := c.Leader()
	others := c.Others(leader)
	gone, addr := others[0], others[1].Resp
	refuse := func(why string, args ...string) {
		t.Helper()
		mustSay(t, 1, why, append([]string{"cluster", args[0], "--addr", addr}, args[1:]...)...)
	}
	refuse("no such member", "remove", "nobody")
	refuse("no such member", "transfer", "nobody")
	refuse(`no node "n9" is seen yet`, "replace", "n1", "n9", "--wait", "1s")
	harness.Eventually(t, time.Minute, "the node has noted that it is a member", func() error {
		text, err := os.ReadFile(gone.Data + "/identity.json")
		if err == nil && !strings.Contains(string(text), `"joined": true`) {
			err = fmt.Errorf("%s", text)
		}
		return err
	})
	gone.Kill()
	refuse("only 1 of the 2 voters could take writes", "remove", leader.ID)
	refuse("only 1 of the 2 voters could take writes", "leave")
	refuse("does not answer", "transfer", gone.ID)
	mustSay(t, 0, "does not answer, and will be told", "cluster", "remove", gone.ID, "--addr", addr)
	gone.Start() // its data still says that it is a member
	gone.AwaitLog("this node was removed from its cluster")
	if err := gone.Ready(); err == nil {
		t.Error("/readyz of the removed node says that it serves")
	}
	harness.Eventually(t, time.Minute, "the removed node closes its port for clients", func() error {
		if got := fmt.Sprint(gone.Ask("PING")); !strings.Contains(got, "connection refused") {
			return errors.New(got)
		}
		return nil
	})
	gone.Stop()
	gone.Start()
	if code, err := gone.Wait(harness.StopTimeout); err != nil || code != 1 || !strings.Contains(gone.Log(), "delete nothing yet") {
		t.Errorf("the directory of a removed node: code %d, %v", code, err)
	}
}

// TestReplaceDeadNode replaces a node whose disk is gone, with the command that an operator would
// use.
func TestReplaceDeadNode(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 3)
	load := harness.StartWriters(t, c, 2)
	load.WaitForProgress(t, 100)
	dead := c.Follower()
	survivors := c.Others(dead)
	dead.Kill()
	dead.RemoveData()
	fresh := harness.NewNode(t, c.Dir, "n4", "--join", survivors[0].Gossip)
	fresh.TakeAddressesOf(dead) // as if n4 ran on the same machine
	c.Nodes = append(survivors, fresh)
	fresh.Start()
	c.MustChange("replace", dead.ID, "n4", "--addr", survivors[0].Resp) // it waits until n4 is seen
	c.AwaitVoters(survivors[0].ID, survivors[1].ID, "n4")
	load.WaitForProgress(t, 100)
	load.StopAndCheckAll(t, c.Nodes[1])
	fresh.WaitReady()
}

// TestReplacedMachineMayKeepItsName: a node lost its disk, and started again under its old name at
// once. Before this was fixed, "cluster replace n1 n1" removed the old n1, and then the new one
// too.
func TestReplacedMachineMayKeepItsName(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 3)
	emptied := c.Follower()
	addr := c.Others(emptied)[0].Resp
	emptied.Kill()
	emptied.RemoveData()
	emptied.Start()
	emptied.AwaitLog("has a member " + emptied.ID + " already")
	c.MustChange("replace", emptied.ID, emptied.ID, "--addr", addr)
	c.AwaitVoters("n1", "n2", "n3")
	emptied.WaitReady()
	mustSay(t, 1, "nothing is left to do", "cluster", "replace", emptied.ID, emptied.ID, "--addr", addr)

	moved := harness.NewNode(t, filepath.Join(c.Dir, "new"), emptied.ID, emptied.Flags...) // while the old one runs
	if err := os.MkdirAll(filepath.Dir(moved.Data), 0o755); err != nil {
		t.Fatal(err)
	}
	moved.Start()
	t.Cleanup(moved.Kill)
	moved.AwaitLog("has a member " + moved.ID + " already")
	c.MustChange("replace", moved.ID, moved.ID, "--addr", addr)
	c.AwaitVoters("n1", "n2", "n3")
	moved.WaitReady()
}

// TestMachinesAreReplacedOneByOne gives each machine a new disk, and goes on to the next one when
// /readyz of all nodes says 200. Before this was fixed, a new node said so before it had its vote.
// So the second disk was one of only two voters, and the cluster had no leader any more.
func TestMachinesAreReplacedOneByOne(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 3)
	c.MustWrite("k", 20, c.Nodes...)
	for i, n := range c.Nodes {
		n.Kill()
		n.RemoveData()
		n.Start()
		n.AwaitLog("has a member " + n.ID + " already")
		c.MustChange("remove", n.ID, "--addr", c.Nodes[(i+1)%3].Resp)
		c.WaitReady()
	}
	c.MustHave("k", 20, c.Nodes...)
}

func TestRecoverShowsWhetherABackupIsNewerThanTheSurvivor(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 3)
	leader := c.Leader()
	outdated, backup := c.Others(leader)[0], filepath.Join(c.Dir, "backup")
	c.MustWrite("old", 3, c.Nodes...)
	outdated.Kill()
	c.MustWrite("new", 20, leader)
	backUp(t, backup, leader.Resp)
	for _, n := range c.Others(outdated) {
		n.Kill() // so the last entries are not known to be committed
	}
	moment := func(args ...string) (revision int, at string) {
		t.Helper()
		said := harness.RunCLI(t, time.Minute, args...).String()
		_, line, _ := strings.Cut(said, map[string]string{"inspect": "\nlatest ", "recover": "\nmoment "}[args[0]])
		if _, err := fmt.Sscanf(line, " revision %d at %s", &revision, &at); err != nil {
			t.Fatalf("%v: %s", err, said)
		}
		return revision, at
	}
	backedUp, backedUpAt := moment("inspect", backup)
	if revision, at := moment("recover", leader.Data); revision < backedUp || at < backedUpAt {
		t.Errorf("the leader has revision %d at %s, and its backup %d at %s", revision, at, backedUp, backedUpAt)
	}
	revision, at := moment("recover", outdated.Data)
	if revision >= backedUp || at >= backedUpAt {
		t.Errorf("the node that was down has revision %d at %s, and the backup %d at %s", revision, at, backedUp, backedUpAt)
	}
	mustSay(t, 0, fmt.Sprintf("a revision above %d, restore that backup instead", revision), "recover", outdated.Data)
}

// TestRecoverAfterTwoOfThreeAreLost makes the survivor a new cluster, as an operator would.
func TestRecoverAfterTwoOfThreeAreLost(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 3)
	c.MustWrite("k", 100, c.Nodes...)
	survivor := c.Leader()
	lost := c.Others(survivor)
	mustSay(t, 1, "in use", "recover", "--yes", survivor.Data)
	for _, n := range c.Nodes {
		n.Kill()
	}
	mustSay(t, 1, "which is a majority", "recover", survivor.Data, lost[0].Data)
	mustSay(t, 0, "Nothing was changed", "recover", survivor.Data)
	mustSay(t, 0, "Lost: every write after entry", "recover", survivor.Data)
	mustSay(t, 0, "only member of the new cluster", "recover", "--yes", survivor.Data)
	survivor.Start()
	survivor.WaitReady()
	c.MustHave("k", 100, survivor)
	lost[0].Start() // it still has its old data, and must not get into the new cluster
	fresh := harness.NewNode(t, c.Dir, "n4", "--join", survivor.Gossip)
	c.Nodes = append(c.Nodes, fresh)
	fresh.Start()
	fresh.WaitReady()
	if got := survivor.Ask("SET", "after", "v"); got != harness.OK {
		t.Errorf("a write to the new cluster: %v", got)
	}
	awaitMembers(t, survivor, survivor.ID, "n4") // asks the survivor, because lost[0] would list the old members
	if err := lost[0].Ready(); err == nil {
		t.Error("a node of the lost cluster says that it serves")
	}

	// When the other lost node is started too, the old cluster has a majority again. It lacks the
	// key, so the client must not ask it.
	both := harness.OpenSDK(t, harness.Addrs(survivor, lost[0], lost[1]))
	if v, err := both.Get(t.Context(), "after"); string(v) != "v" || err != nil {
		t.Errorf("after: %q, %v", v, err)
	}
	lost[1].Start()
	lost[0].WaitReady()
	harness.Eventually(t, time.Minute, "the old cluster knows that it was recovered", func() error {
		st, err := harness.StatusAt(t, lost[0].Resp)
		for _, n := range lost {
			if at, _ := st.Node(n.ID); at.Recovered == "" {
				return fmt.Errorf("%s: %+v, %w", n.ID, st, err)
			}
		}
		return err
	})
	survivor.Pause()
	fresh.Pause()
	mustSay(t, 1, `"raftcask recover" has made cluster`, "get", "after", "--timeout", "2s", "--addr", strings.Join(harness.Addrs(lost[0], lost[1], survivor), ","))
	harness.Eventually(t, time.Minute, "the new cluster stands still", func() error {
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
		defer cancel()
		v, err := both.Get(ctx, "after")
		switch {
		case errors.Is(err, client.ErrUnavailable):
			return nil
		case err != nil || string(v) != "v":
			t.Fatalf("while it does, its key is %q, %v", v, err)
		}
		return errors.New("it answers")
	})
}

// awaitMembers waits until a node lists exactly these members.
func awaitMembers(t *testing.T, n *harness.Node, ids ...string) {
	t.Helper()
	harness.Eventually(t, harness.ReadyTimeout, fmt.Sprint("the members are ", ids), func() error {
		s, err := harness.StatusAt(t, n.Resp)
		for _, id := range ids {
			if _, in := s.Node(id); !in || len(s.Nodes) != len(ids) {
				return fmt.Errorf("%+v, %w", s, err)
			}
		}
		return nil
	})
}

// TestClusterGrowsWithTheFlagsOfItsFirstNodes: somebody copied the services in a compose file, and
// started three old and three new nodes together. Before this was fixed, the new ones founded a
// second cluster while the old ones were starting, and clients found none of their keys there.
func TestClusterGrowsWithTheFlagsOfItsFirstNodes(t *testing.T) {
	t.Parallel()
	c := harness.NewCluster(t, 6)
	old, added := c.Nodes[:3], c.Nodes[3:]
	for _, n := range old {
		n.Flags = []string{"--bootstrap-expect", "3", "--join", old[0].Gossip}
		n.Start()
	}
	for _, n := range old {
		n.WaitReady()
	}
	for _, n := range old {
		n.Kill()
	}
	for _, n := range added {
		n.Flags = append(n.Flags, "--bootstrap-expect", "3")
		n.Start()
	}
	added[0].AwaitLog("the other nodes in --join, which may be in a cluster")
	for _, n := range old {
		n.Start()
	}
	c.WaitReady()
	for _, n := range added {
		if id := n.ClusterIDOnDisk(); id != old[0].ClusterIDOnDisk() {
			t.Errorf("%s is in cluster %s, and the keys are in %s", n.ID, id, old[0].ClusterIDOnDisk())
		}
	}
}

// TestHalvesFormOneCluster starts four nodes, in two halves that cannot reach each other. The
// cluster needs three, so neither half founds one. When the halves can reach each other, there is
// one cluster, and the fourth node joins it as a standby.
func TestHalvesFormOneCluster(t *testing.T) {
	t.Parallel()
	c, network := harness.NewOnNetwork(t, 4)
	for _, n := range c.Nodes {
		n.Flags = append(n.Flags, "--bootstrap-expect", "3")
	}
	n1, n2, n3, n4 := c.Nodes[0], c.Nodes[1], c.Nodes[2], c.Nodes[3]
	cut := netfault.Rule{Cut: true}
	harness.Partition(c, network, []*harness.Node{n1, n3}, cut, cut)
	n4.Start()
	n3.Start()
	n1.Start()
	harness.Eventually(t, harness.ReadyTimeout, "n1 and n3 have found each other", func() error {
		if s, err := harness.StatusAt(t, n1.Resp); err != nil || len(s.Nodes) != 2 {
			return fmt.Errorf("%+v: %w", s, err)
		}
		return nil
	})
	n1.Kill() // perhaps in the middle of founding a cluster
	n2.Start()
	n1.Start()
	for end := time.Now().Add(3 * time.Second); time.Now().Before(end); time.Sleep(100 * time.Millisecond) {
		for _, n := range c.Nodes {
			if id := n.ClusterIDOnDisk(); id != "" {
				t.Fatalf("%s, in a half of two, is in cluster %s", n.ID, id)
			}
		}
	}
	network.Heal()
	c.WaitReady()
	harness.Eventually(t, harness.ReadyTimeout, "three voters and a standby", func() error {
		m, err := c.Members()
		if err == nil && (m.Voters != 3 || !slices.ContainsFunc(m.Members, func(m harness.Member) bool { return m.Vote == "standby" })) {
			err = fmt.Errorf("%+v", m)
		}
		return err
	})
	for _, n := range c.Nodes {
		if id := n.ClusterIDOnDisk(); id == "" || id != n1.ClusterIDOnDisk() {
			t.Errorf("%s is in cluster %q, n1 in %q", n.ID, id, n1.ClusterIDOnDisk())
		}
	}
}
