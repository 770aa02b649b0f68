package integration

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/raftcask/raftcask/tests/integration/harness"
)

// snapshotVolume copies the directory of a stopped node.
func snapshotVolume(t *testing.T, n *harness.Node) (putBack func()) {
	snapshot := filepath.Join(harness.TempDir(t), "snapshot")
	if err := os.CopyFS(snapshot, os.DirFS(n.Data)); err != nil {
		t.Fatal(err)
	}
	return func() {
		n.RemoveData()
		if err := os.CopyFS(n.Data, os.DirFS(snapshot)); err != nil {
			t.Fatal(err)
		}
	}
}

// setMajorityBack returns a stopped cluster in which only the first node has the keys "old".
func setMajorityBack(t *testing.T) *harness.Cluster {
	c := harness.StartCluster(t, 3, "--segment-bytes", "4MiB")
	awaitHighestLevel(t, c.Nodes[0])
	c.MustWrite("shared", 3, c.Nodes[0])
	c.Nodes[1].Kill()
	c.Nodes[2].Kill()
	second, third := snapshotVolume(t, c.Nodes[1]), snapshotVolume(t, c.Nodes[2])
	c.Nodes[1].Start()
	c.Nodes[2].Start()
	c.WaitReady()
	c.MustWrite("old", 7, c.Nodes[0])
	c.WaitCaughtUp(c.Nodes[0], time.Minute)
	for _, n := range c.Nodes {
		n.Stop()
	}
	second()
	third()
	return c
}

func TestMarkedVolumesWaitForTheNewestOne(t *testing.T) {
	t.Parallel()
	c := setMajorityBack(t)
	for _, n := range c.Nodes {
		mustSay(t, 0, "as restored", "cask", "mark-restored", n.Data)
	}
	c.Nodes[1].Start()
	c.Nodes[2].Start()
	c.Nodes[2].AwaitLog(`for="n1, which may have newer data`)
	mustSay(t, 1, "Start n1. If you cannot", "cluster", "status", "--addr", c.Nodes[2].Resp)
	c.Nodes[0].Start()
	c.WaitReady()
	c.MustHave("old", 7, c.Nodes...)
}

func TestRecoverLetsAPersonChooseBetweenHistories(t *testing.T) {
	t.Parallel()
	c := setMajorityBack(t)
	old, second, third := c.Nodes[0], c.Nodes[1], c.Nodes[2]
	mustSay(t, 1, "which is a majority", "recover", old.Data, second.Data) // one history so far
	second.Start()
	third.Start()
	second.WaitReady()
	c.MustWrite("new", 2, second)
	c.MustHave("new", 2, second, third)
	c.WaitCaughtUp(second, time.Minute) // the leader may have answered its reads
	second.Stop()
	third.Stop()

	cluster := old.ClusterIDOnDisk()
	mustSay(t, 1, "start these nodes", "recover", "--yes", old.Data, second.Data, third.Data)
	said := harness.RunCLI(t, time.Minute, "recover", "--yes", second.Data, old.Data).String()
	for _, want := range []string{`7 keys, such as ["old`, `2 keys, such as ["new`, "raftcask recover " + old.Data + "\n", "raftcask recover " + second.Data + "\n"} {
		if !strings.Contains(said, want) {
			t.Errorf("recover does not say %q:\n%s", want, said)
		}
	}
	if old.ClusterIDOnDisk() != cluster || second.ClusterIDOnDisk() != cluster {
		t.Fatal("recover has chosen a history by itself")
	}
	harness.MustCLI(t, time.Minute, "recover", "--yes", second.Data)
	second.Start()
	second.WaitReady()
	c.MustHave("new", 2, second)
}

func TestRestoredVolumeDoesNotReplaceTheBackupOfItsLostWrites(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 1, "--segment-bytes", "4MiB")
	n, earlier, later := c.Nodes[0], filepath.Join(c.Dir, "earlier"), filepath.Join(c.Dir, "later")
	awaitHighestLevel(t, n)
	backUp(t, earlier, n.Resp)
	n.Stop()
	putBack := snapshotVolume(t, n)
	n.Start()
	n.WaitReady()
	c.MustWrite("lost", 20, n)
	backUp(t, later, n.Resp)
	n.Stop()
	putBack()
	mustSay(t, 0, "as restored", "cask", "mark-restored", n.Data)
	n.Start()
	n.WaitReady()
	mustSay(t, 1, "entries that the store no longer has", "backup", later, "--addr", n.Resp)
	backUp(t, earlier, n.Resp)
}
