package integration

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/raftcask/raftcask/tests/integration/harness"
)

// awaitBackupTime waits until each node reports a backup that has ended in a span of time.
func awaitBackupTime(t *testing.T, from, to time.Time, nodes ...*harness.Node) {
	t.Helper()
	for _, n := range nodes {
		harness.Eventually(t, time.Minute, n.ID+" knows of the backup", func() error {
			if at, _ := n.Metric(backupMetric); int64(at) < from.Unix() || int64(at) > to.Unix() {
				return fmt.Errorf("it reports %.0f, want %d to %d", at, from.Unix(), to.Unix())
			}
			return nil
		})
	}
}

// leaveBackupTime writes the file that release 0.12 leaves in a node's directory.
func leaveBackupTime(t *testing.T, n *harness.Node, at time.Time) (awaitRemoval func()) {
	t.Helper()
	file := filepath.Join(n.Data, "last-backup")
	if err := os.WriteFile(file, []byte(at.Format(time.RFC3339)+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	return func() {
		harness.Eventually(t, time.Minute, n.ID+" removes the file", func() error {
			if _, err := os.Stat(file); !errors.Is(err, fs.ErrNotExist) {
				return errors.New("it is there")
			}
			return nil
		})
	}
}

func TestBackupIsKnownAfterItsNodeIsLost(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 3)
	first, dir := c.Nodes[0], filepath.Join(c.Dir, "backup")
	awaitHighestLevel(t, first)
	first.Ask("ACL", "SETUSER", "reader", "on", ">pw", "%R~*", "+raftcask|backup", "+raftcask|backup-read", "+raftcask|backup-done")
	replica := addNode(c, "replica", "--non-voter")
	began := time.Now().Add(-time.Second)
	harness.MustCLI(t, time.Minute, "backup", dir, "--addr", "redis://reader:pw@"+replica.Resp)
	replica.Kill()
	first.Ask("FLUSHALL")
	awaitBackupTime(t, began, time.Now().Add(time.Second), first)
	mustSay(t, 1, "ago, from replica", "doctor", "--addr", first.Resp)
	wantReply(t, first.Ask("DBSIZE"), int64(0))

	backUp(t, dir, first.Resp) // has the record of the first backup
	restored := startRestored(t, c, dir, "r1", "")
	if at, found := restored.Metric(backupMetric); at != 0 || !found {
		t.Errorf("the restored cluster claims a backup at %.0f", at)
	}
	backUp(t, filepath.Join(c.Dir, "new"), restored.Resp)
	awaitBackupTime(t, began, time.Now().Add(time.Second), restored)
}

func TestBackupTimesInDirectoriesReachTheCluster(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 3, "--max-level=7")
	first, second, third := c.Nodes[0], c.Nodes[1], c.Nodes[2]
	began := time.Now().Add(-time.Second)
	backUp(t, filepath.Join(c.Dir, "backup"), first.Resp)
	ended := time.Now()
	awaitBackupTime(t, began, ended, first)
	if at, _ := second.Metric(backupMetric); at != 0 {
		t.Errorf("at the level of release 0.12, the cluster has stored the time %.0f", at)
	}
	awaitOlder := leaveBackupTime(t, second, began.Add(-time.Hour))
	for _, n := range c.Nodes {
		changeProgram(t, c, n, "")
	}
	harness.MustCLI(t, time.Minute, "cluster", "finalize", "--addr", first.Resp)
	awaitOlder()
	awaitBackupTime(t, began, ended, c.Nodes...)

	// A wrong clock must not silence the alert for a year.
	leaveBackupTime(t, third, began.AddDate(1, 0, 0))()
	awaitBackupTime(t, began, time.Now().Add(time.Second), c.Nodes...)
}
