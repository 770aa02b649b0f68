package integration

import (
	"path/filepath"
	"testing"
	"time"

	"github.com/raftcask/raftcask/client"
	"github.com/raftcask/raftcask/tests/integration/harness"
)

// TestBackupBecomesAClusterAgain: a node of a running cluster is backed up, all nodes are lost, and
// the backup becomes a new cluster. The new cluster can grow and restart, and accepts no node of
// the old one.
func TestBackupBecomesAClusterAgain(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 3)
	c.MustWrite("k", 50, c.Nodes...)
	backup, salvaged := filepath.Join(c.Dir, "backup"), filepath.Join(c.Dir, "salvaged")
	harness.MustCLI(t, time.Minute, "cask", "backup", c.Follower().Data, backup)
	for _, n := range c.Nodes {
		n.Kill()
	}
	restored := harness.NewNode(t, c.Dir, "r1")
	mustSay(t, 1, "is not empty", "recover", "--backup", backup, c.Nodes[0].Data, "--id", "r1")
	mustSay(t, 0, "holds 50 keys", "recover", "--backup", backup, restored.Data, "--id", "r1")
	// If damage keeps every node from starting, an operator salvages the data of one.
	mustSay(t, 0, "saved 50 keys", "cask", "salvage", c.Nodes[0].Data, salvaged)
	mustSay(t, 0, "holds 50 keys", "recover", "--backup", salvaged, filepath.Join(c.Dir, "r3"))
	restored.Flags = []string{"--join", restored.Gossip}
	restored.Start()
	restored.WaitReady()
	fresh := harness.NewNode(t, c.Dir, "r2", "--join", restored.Gossip)
	outsider := c.Nodes[1]
	outsider.Flags = []string{"--join", restored.Gossip}
	c.Nodes = append(c.Nodes, restored, fresh)
	fresh.Start()
	fresh.WaitReady()
	outsider.Start()
	awaitMembers(t, restored, "r1", "r2")
	c.MustWrite("after", 1, restored, fresh)
	restored.Kill()
	restored.Start()
	restored.WaitReady()
	fresh.WaitReady()
	c.MustHave("k", 50, restored, fresh)
	c.MustHave("after", 1, restored, fresh)
	if err := outsider.Ready(); err == nil {
		t.Error("a node of the lost cluster says that it serves")
	}
}

// TestRevisionOfALostWriteIsNotGivenAgain: before this was fixed, the log of a restored cluster
// continued from the backup. So new writes got the revisions of lost ones, and a client that had
// read a lost value could overwrite a value that it had never seen.
func TestRevisionOfALostWriteIsNotGivenAgain(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 1)
	before := harness.OpenSDK(t, c.Addrs())
	write := func(sdk harness.SDK, value string) int64 {
		t.Helper()
		if err := sdk.Set(t.Context(), "page", []byte(value)); err != nil {
			t.Fatal(err)
		}
		_, revision, err := sdk.GetRevision(t.Context(), "page")
		if err != nil {
			t.Fatal(err)
		}
		return revision
	}
	write(before, "in the backup")
	backup := filepath.Join(c.Dir, "backup")
	harness.MustCLI(t, time.Minute, "cask", "backup", c.Nodes[0].Data, backup)
	lost := map[int64]bool{}
	for range 50 {
		lost[write(before, "lost")] = true
	}
	c.Nodes[0].Kill()
	restored := harness.NewNode(t, c.Dir, "r1")
	harness.MustCLI(t, time.Minute, "recover", "--backup", backup, restored.Data, "--id", "r1")
	restored.Start()
	c.Nodes = append(c.Nodes, restored)
	restored.WaitReady()
	after := harness.OpenSDK(t, []string{restored.Resp})
	for range 50 {
		if revision := write(after, "new"); lost[revision] {
			err := after.Set(t.Context(), "page", []byte("based on what was lost"), client.IfRevision(revision))
			t.Fatalf("revision %d was given again, and a write that depends on it ends with: %v", revision, err)
		}
	}
}
