package integration

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/raftcask/raftcask/cluster/datadir"
	"github.com/raftcask/raftcask/tests/integration/harness"
)

// These tests do not break disks, processes or links. They break what the code could take for
// granted: that an address belongs to one node, a name to one machine, and a directory to one
// process.

// TestNodeDoesNotAnswerForTheOneThatLivedThere: a node had got the address of a dead one. Before
// this was fixed, the leader counted the node's answers for both, so two of five nodes acknowledged
// writes.
func TestNodeDoesNotAnswerForTheOneThatLivedThere(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 5)
	leader := c.Leader()
	rest := c.Others(leader)
	moved, gone := rest[0], rest[1]
	moved.Kill()
	gone.Kill()
	moved.TakeAddressesOf(gone)
	c.Nodes = []*harness.Node{leader, moved, rest[2], rest[3]}
	c.Rejoin()
	moved.Start()
	c.WaitReady()
	c.WaitCaughtUp(moved, harness.ReadyTimeout)
	for _, n := range []*harness.Node{rest[2], rest[3], leader} {
		n.Kill()
	}
	leader.Start() // without a restart, it would not dial the dead node's address for a while
	awaitReply(t, leader, "PING", "PONG")
	if got := leader.Ask("SET", "k", "v"); !harness.IsElectionError(got) { // it waits for an election
		t.Fatalf("two of five nodes acknowledged a write, or have not refused it: %v", got)
	}
}

// TestEmptiedMachinesGetNoVoteUnderTheirOldNames: two of five nodes were removed and emptied. When
// the power came back, their unit files started them under their old names, before the other nodes.
// Before this was fixed, the two replayed an old configuration, took themselves for voters, and
// elected a node that had missed all later writes.
func TestEmptiedMachinesGetNoVoteUnderTheirOldNames(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 5)
	leader := c.Leader()
	rest := c.Others(leader)
	second, stale, emptied := rest[0], rest[1], rest[2:]
	stale.Kill()
	for _, n := range emptied {
		c.MustChange("remove", n.ID, "--addr", leader.Resp)
		n.Kill()
		n.RemoveData()
	}
	c.MustWrite("k", 200, leader, second)
	for _, n := range emptied {
		n.Start()
	}
	for _, n := range emptied {
		awaitCluster(n)
	}
	for _, n := range c.Others(stale) {
		n.Kill()
	}
	stale.Start()
	for _, n := range emptied {
		n.Start()
	}
	time.Sleep(4 * time.Second) // for elections
	leader.Start()
	second.Start()
	c.WaitReady()
	c.MustHave("k", 200, c.Nodes...)
}

// TestNewMachineWithATakenNameCutsNobodyOff: a unit file was copied to a new machine, and nobody
// changed the id in it.
func TestNewMachineWithATakenNameCutsNobodyOff(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 3)
	leader := c.Leader()
	member, third := c.Others(leader)[0], c.Others(leader)[1]
	member.Kill()
	impostor := harness.NewNode(t, filepath.Join(c.Dir, "new"), member.ID, "--join", leader.Gossip)
	if err := os.MkdirAll(filepath.Dir(impostor.Data), 0o755); err != nil {
		t.Fatal(err)
	}
	impostor.Start()
	t.Cleanup(impostor.Kill)
	impostor.AwaitLog("has a member "+member.ID+" already", "raftcask cluster remove "+member.ID)
	member.Start()
	member.WaitReady()
	c.MustWrite("k", 20, leader)
	leader.Kill()
	c.MustWrite("after", 1, member, third) // needs both, so the member was not cut off
	c.MustHave("k", 20, member, third)
}

// TestCopyOfANodeStops: a machine was cloned, and both machines run.
func TestCopyOfANodeStops(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 3)
	original := c.Follower()
	original.Kill()
	clone := harness.NewNode(t, filepath.Join(c.Dir, "clone"), original.ID, original.Flags...)
	if err := os.CopyFS(clone.Data, os.DirFS(original.Data)); err != nil {
		t.Fatal(err)
	}
	original.Start()
	original.WaitReady()
	clone.Start()
	code, err := clone.Wait(harness.StopTimeout)
	if err != nil || code != 1 || !strings.Contains(clone.Log(), "runs as node "+original.ID) {
		t.Errorf("the copy ends with code %d, %v:\n%s", code, err, clone.Log())
	}
	if err := original.Ready(); err != nil {
		t.Errorf("the original: %v", err)
	}
}

// TestNodesThatSwapAddressesFindTheirPlace restarts two nodes, each with all the addresses of the
// other (memberlist #157, weaviate #5871). No node may act on a message for the other one, and the
// cluster heals.
func TestNodesThatSwapAddressesFindTheirPlace(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 3)
	load := harness.StartWriters(t, c, harness.WriterCount)
	load.WaitForProgress(t, 200)
	followers := c.Others(c.Leader())
	a, b := followers[0], followers[1]
	a.Stop()
	b.Stop()
	was := *a
	a.TakeAddressesOf(b)
	b.TakeAddressesOf(&was)
	a.Start()
	b.Start()
	c.WaitReady()
	load.WaitForProgress(t, 200)
	c.WaitCaughtUp(a, time.Minute)
	c.WaitCaughtUp(b, time.Minute)
	load.StopAndCheck(t, c.Nodes...)
	s := c.MustStatus()
	for _, n := range c.Nodes {
		if st, _ := s.Node(n.ID); st.RespAddr != n.Resp {
			t.Errorf("%s is at %q by the status, and at %q indeed", n.ID, st.RespAddr, n.Resp)
		}
	}
}

// TestDirectoryOfAnotherClusterDoesNotMix starts a node that has the directory of one cluster, and
// tells it to join a node of another cluster. The node goes on with its own cluster, and its log
// says that the other node belongs to another cluster. No data or members mix.
func TestDirectoryOfAnotherClusterDoesNotMix(t *testing.T) {
	t.Parallel()
	here, there := harness.StartCluster(t, 1), harness.StartCluster(t, 1)
	here.Nodes[0].Ask("SET", "k", "here")
	there.Nodes[0].Ask("SET", "k", "there")
	ownID, otherID := here.MustStatus().ClusterID, there.MustStatus().ClusterID
	here.Nodes[0].Stop()

	stray := here.Nodes[0]
	stray.Flags = []string{"--join", there.Nodes[0].Gossip}
	stray.Start()
	harness.Eventually(t, time.Minute, "the node says that the seed belongs to another cluster", func() error {
		for line := range strings.Lines(stray.Log()) {
			if strings.Contains(line, there.Nodes[0].Gossip) && strings.Contains(line, ownID) && strings.Contains(line, otherID) {
				return nil
			}
		}
		return fmt.Errorf("no line of its log names the seed %s and the clusters %s and %s", there.Nodes[0].Gossip, ownID, otherID)
	})

	stray.WaitReady()
	for c, want := range map[*harness.Cluster]string{here: "here", there: "there"} {
		if got := c.Nodes[0].Ask("GET", "k"); got != want {
			t.Errorf("the cluster %q reads %v", want, got)
		}
		if s := c.MustStatus(); len(s.Nodes) != 1 {
			t.Errorf("the cluster %q has other members than its own: %+v", want, s)
		}
	}
}

// TestNodeThatReturnsFirstElsewhereLosesNothing: all containers were restarted. The first node to
// run lacked the last write, and had got the old address of another node. When it asked that node
// for a vote, it reached itself. Before this was fixed, it became the leader.
func TestNodeThatReturnsFirstElsewhereLosesNothing(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 3, "--log-level", "debug") // the debug log shows elections
	stale := c.Follower()
	others := c.Others(stale)
	stale.Pause()
	c.MustWrite("last", 1, others...)
	for _, n := range c.Nodes {
		n.Kill()
	}
	c.Nodes = []*harness.Node{stale, others[0], others[1]}
	stale.TakeAddressesOf(others[0])
	others[0].TakeNewAddresses()
	stale.Start()
	time.Sleep(3 * time.Second) // long enough for several elections
	if strings.Contains(stale.Log(), "election won") && !strings.Contains(others[0].Log()+others[1].Log(), "election won") {
		t.Errorf("%s elected itself alone", stale.ID)
	}
	c.Rejoin()
	others[0].Start()
	others[1].Start()
	c.WaitReady()
	c.MustHave("last", 1, c.Nodes...)
}

// TestEmptiedFounderDoesNotFoundTheClusterAgain: n2 agreed to found the cluster, and died before it
// knew that all had agreed. Later n3 lost its disk. Before this was fixed, n2 and n3 then founded
// the cluster a second time, without the writes that n1 and n3 had acknowledged.
func TestEmptiedFounderDoesNotFoundTheClusterAgain(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 3)
	n1, n2, n3 := c.Nodes[0], c.Nodes[1], c.Nodes[2]
	n2.Kill()
	forgetThatItWasFounded(n2)
	c.MustWrite("k", 20, n1, n3)
	n3.Kill()
	n3.RemoveData()
	n1.Kill()
	for _, n := range []*harness.Node{n1, n2} { // or they would notice that the test has set n2 back
		if err := os.RemoveAll(filepath.Join(n.Data, datadir.WatermarksFile)); err != nil {
			t.Fatal(err)
		}
	}
	n1.Start()
	n3.Start()
	n2.Start()
	awaitCluster(n2)
	n1.Pause()
	time.Sleep(4 * time.Second) // long enough for an election
	n1.Resume()
	n1.WaitReady()
	n2.WaitReady()
	c.MustHave("k", 20, n1, n2)
}

// awaitCluster waits until a node belongs to a cluster.
func awaitCluster(n *harness.Node) {
	n.T.Helper()
	harness.Eventually(n.T, harness.ReadyTimeout, n.ID+" is in a cluster", func() error {
		if n.ClusterIDOnDisk() == "" {
			return errors.New("it is in none")
		}
		return nil
	})
}

// forgetThatItWasFounded resets a founding node to the moment when it had agreed to found the
// cluster, but did not know yet that all others had agreed.
func forgetThatItWasFounded(n *harness.Node) {
	n.T.Helper()
	name := filepath.Join(n.Data, "identity.json")
	text, err := os.ReadFile(name)
	id := map[string]any{}
	if err == nil {
		err = json.Unmarshal(text, &id)
	}
	if err != nil {
		n.T.Fatal(err)
	}
	for _, field := range []string{"cluster_id", "log_started", "joined"} {
		delete(id, field)
	}
	text, err = json.Marshal(id)
	if err := errors.Join(err, os.WriteFile(name, text, 0o600), os.RemoveAll(filepath.Join(n.Data, "groups")), os.RemoveAll(filepath.Join(n.Data, "peers.json"))); err != nil {
		n.T.Fatal(err)
	}
}

// TestNodeThatReturnsToItsOldAddressIsFound: a node runs at other addresses for a moment, and is back
// before gossip has missed it. So gossip has no news. Before this was fixed, the others looked for
// the node at the other addresses for ever.
func TestNodeThatReturnsToItsOldAddressIsFound(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 3)
	n := c.Follower()
	home := *n
	for _, place := range []*harness.Node{harness.NewNode(t, t.TempDir(), "elsewhere"), &home} {
		n.Kill()
		n.TakeAddressesOf(place)
		n.Start()
		n.WaitReady()
	}
}
