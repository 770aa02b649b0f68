package integration

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/raftcask/raftcask/tests/integration/harness"
)

// mixup confuses which node is which. Afterwards all nodes must become ready again.
type mixup struct {
	name string
	do   func(c *harness.Cluster, rng *rand.Rand, load *harness.Writers)
}

var mixups = []mixup{
	{"all come back at each other's addresses, one alone first", comeBackElsewhere},
	{"a machine comes back empty under its old name", comeBackEmpty},
	{"a new machine has a name that is taken", takeName},
	{"a machine was cloned", clone},
	{"a directory is put back as it was a moment ago", travelBack},
	{"a follower dies right after it got a snapshot", dieAfterSnapshot},
	{"a founder loses its disk", foundWithoutADisk},
}

// TestChaosMixups mixes up addresses, names and directories of a cluster, again and again, while
// writers write. Nothing that was acknowledged may be missing anywhere, and all replicas must hold
// the same data.
func TestChaosMixups(t *testing.T) {
	harness.OnlyInChaos(t)
	mixUp(t, harness.StartCluster(t, 3, mixupFlags...), harness.ChaosDuration(t, 0)/4, mixups)
}

var mixupFlags = append(slices.Clone(harness.SmallFiles), "--replace-after", "2s")

// mixUp does all mix-ups in a random order, in rounds, while writers write.
func mixUp(t *testing.T, c *harness.Cluster, length time.Duration, mixups []mixup) {
	rng, rounds := harness.NewRand(t), 0
	for end := time.Now().Add(length); time.Now().Before(end) || rounds == 0; rounds++ {
		began, load := time.Now(), harness.StartWriters(t, c, 2)
		for _, i := range rng.Perm(len(mixups)) {
			t.Logf("%6.1fs %s", time.Since(began).Seconds(), mixups[i].name)
			mixups[i].do(c, rng, load)
			c.WaitReady()
			load.WaitForProgress(t, 1+rng.Uint64N(200))
		}
		load.StopAndCheck(t, c.Nodes...)
		if t.Failed() {
			break
		}
		if got := c.Leader().Ask("FLUSHALL"); got != harness.OK {
			t.Fatalf("FLUSHALL: %v", got)
		}
	}
	t.Logf("%d rounds of %d mix-ups", rounds, len(mixups))
}

func comeBackElsewhere(c *harness.Cluster, rng *rand.Rand, _ *harness.Writers) {
	places := make([]harness.Node, len(c.Nodes))
	for i, n := range c.Nodes {
		n.Kill()
		places[i] = *n
	}
	for i, to := range rng.Perm(len(c.Nodes)) {
		c.Nodes[i].TakeAddressesOf(&places[to])
	}
	for i, at := range rng.Perm(len(c.Nodes)) {
		c.Nodes[at].Start()
		if i == 0 {
			time.Sleep(harness.RandomDuration(rng, 3*time.Second)) // the first node runs alone for a while
		}
	}
}

func comeBackEmpty(c *harness.Cluster, rng *rand.Rand, _ *harness.Writers) {
	victim := c.Nodes[rng.IntN(len(c.Nodes))]
	victim.Kill()
	victim.RemoveData()
	victim.Start()
	time.Sleep(harness.RandomDuration(rng, time.Second))
	takeIn(c, victim)
}

// takeIn removes the old member whose data was deleted, so that the emptied node can join in its
// place.
func takeIn(c *harness.Cluster, emptied *harness.Node) {
	c.T.Helper()
	others := strings.Join(harness.Addrs(c.Others(emptied)...), ",") // not the emptied node, which may not be a member
	harness.Eventually(c.T, harness.ReadyTimeout, "the old "+emptied.ID+" is removed", func() error {
		if emptied.Ready() == nil { // the cluster was founded after the node was emptied
			return nil
		}
		if o := harness.RunCLI(c.T, harness.ReadyTimeout, "cluster", "remove", emptied.ID, "--addr", others); o.Code != 0 {
			return fmt.Errorf("%v", o)
		}
		return nil
	})
	emptied.WaitReady()
	c.AwaitVoters("n1", "n2", "n3")
}

func takeName(c *harness.Cluster, rng *rand.Rand, load *harness.Writers) {
	member := c.Nodes[rng.IntN(len(c.Nodes))]
	member.Kill()
	impostor := harness.NewNode(c.T, c.T.TempDir(), member.ID, member.Flags...)
	impostor.Start()
	time.Sleep(harness.RandomDuration(rng, 2*time.Second))
	member.Start()
	load.WaitForProgress(c.T, 1+rng.Uint64N(100))
	impostor.Kill()
}

func clone(c *harness.Cluster, rng *rand.Rand, _ *harness.Writers) {
	original := c.Nodes[rng.IntN(len(c.Nodes))]
	original.Kill()
	copied := harness.NewNode(c.T, c.T.TempDir(), original.ID, original.Flags...)
	if err := os.CopyFS(copied.Data, os.DirFS(original.Data)); err != nil {
		c.T.Fatal(err)
	}
	c.T.Cleanup(copied.Kill)
	pair := []*harness.Node{original, copied}
	rng.Shuffle(2, func(i, j int) { pair[i], pair[j] = pair[j], pair[i] })
	pair[0].Start()
	time.Sleep(harness.RandomDuration(rng, 2*time.Second))
	pair[1].Start()
	harness.Eventually(c.T, harness.ReadyTimeout, "one of two copies stops", func() error {
		if pair[0].Running() == pair[1].Running() {
			return errors.New("both run, or none")
		}
		return nil
	})
	if !original.Running() { // the copy runs, and has writes that the original lacks
		// Move it to the original's addresses, or in the end --join would name no living node.
		copied.Kill()
		original.RemoveData()
		if err := os.Rename(copied.Data, original.Data); err != nil {
			c.T.Fatal(err)
		}
		original.Start()
	}
}

func travelBack(c *harness.Cluster, rng *rand.Rand, load *harness.Writers) {
	victim := c.Nodes[rng.IntN(len(c.Nodes))]
	victim.Kill()
	before := filepath.Join(c.T.TempDir(), "before")
	if err := os.CopyFS(before, os.DirFS(victim.Data)); err != nil {
		c.T.Fatal(err)
	}
	victim.Start()
	victim.WaitReady()
	load.WaitForProgress(c.T, 1+rng.Uint64N(2000))
	c.WaitReady()
	victim.Kill()
	victim.RemoveData()
	if err := os.Rename(before, victim.Data); err != nil {
		c.T.Fatal(err)
	}
	victim.Start()
}

func dieAfterSnapshot(c *harness.Cluster, rng *rand.Rand, load *harness.Writers) {
	victim := c.Follower()
	victim.Kill()
	load.WaitForProgress(c.T, 6000) // writes of about 1 KiB each: together more than the log keeps
	for range 1 + rng.IntN(4) {
		seen := strings.Count(victim.Log(), "adopted a snapshot")
		victim.Start()
		for end := time.Now().Add(5 * time.Second); time.Now().Before(end) && strings.Count(victim.Log(), "adopted a snapshot") == seen; {
			time.Sleep(time.Millisecond)
		}
		time.Sleep(harness.RandomDuration(rng, 20*time.Millisecond))
		victim.Kill()
	}
	victim.Start()
}

// foundWithoutADisk founds another cluster. One of its nodes loses its disk at a random moment.
func foundWithoutADisk(running *harness.Cluster, rng *rand.Rand, _ *harness.Writers) {
	t := running.T
	c := harness.NewCluster(t, 3)
	defer func() {
		for _, n := range c.Nodes {
			n.Kill()
		}
	}()
	for _, n := range c.Nodes {
		n.Start()
		time.Sleep(harness.RandomDuration(rng, 100*time.Millisecond))
	}
	time.Sleep(harness.RandomDuration(rng, time.Second))
	unlucky := c.Nodes[rng.IntN(len(c.Nodes))]
	unlucky.Kill()
	unlucky.RemoveData()
	time.Sleep(harness.RandomDuration(rng, time.Second))
	unlucky.Start()
	others := c.Others(unlucky)
	for _, n := range others {
		n.WaitReady()
	}
	c.MustWrite("k", 20, others...)
	takeIn(c, unlucky)
	c.MustHave("k", 20, c.Nodes...)
}
