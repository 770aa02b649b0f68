package integration

import (
	"crypto/rand"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/raftcask/raftcask/client"
	"github.com/raftcask/raftcask/tests/integration/harness"
	"github.com/raftcask/raftcask/tests/integration/netfault"
)

// overwrite writes 64 KiB that no compression shrinks to each of some keys, several times.
func overwrite(t *testing.T, db *client.Client, keys, times int) {
	t.Helper()
	value := make([]byte, 64<<10)
	for i := range keys * times {
		_, _ = rand.Read(value)
		if err := db.Set(t.Context(), fmt.Sprint("large/", i%keys), value); err != nil {
			t.Fatal(err)
		}
	}
}

// mergedBytes returns the size of a node's merged segments that have a hint, and of its other ones.
func mergedBytes(t *testing.T, n *harness.Node) (merged, other int64) {
	t.Helper()
	store := filepath.Join(n.Data, "groups", "0000", "cask")
	text, err := os.ReadFile(filepath.Join(store, "MANIFEST"))
	_, body, _ := strings.Cut(string(text), "\n")
	var manifest struct {
		Segments []struct{ ID, Kind, Size int64 }
	}
	if err != nil || json.Unmarshal([]byte(body), &manifest) != nil {
		t.Fatalf("the manifest of %s is %q: %v", n.ID, text, err)
	}
	for _, s := range manifest.Segments {
		if _, err := os.Stat(filepath.Join(store, fmt.Sprintf("%08d.hint", s.ID))); s.Kind == 2 && err == nil {
			merged += s.Size
		} else {
			other += s.Size
		}
	}
	return merged, other
}

func awaitEqualDigests(t *testing.T, nodes ...*harness.Node) {
	t.Helper()
	harness.Eventually(t, time.Minute, "the digests agree", func() error {
		first := fmt.Sprint(nodes[0].Ask("RAFTCASK", "DIGEST"))
		_, sum, _ := strings.Cut(first, `"sum":`)
		for _, n := range nodes[1:] {
			if own := fmt.Sprint(n.Ask("RAFTCASK", "DIGEST")); len(sum) < 20 || !strings.Contains(own, sum[:20]) {
				return fmt.Errorf("%s has %s, and %s has %s", nodes[0].ID, first, n.ID, own)
			}
		}
		return nil
	})
}

func TestFourthNodeGetsMergedSegmentsAndLeadsWithEveryKey(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 3)
	db, cursor := harness.OpenSDK(t, c.Addrs()).Client, awaitChanges(t, c.Leader())
	if err := db.Set(t.Context(), "early", []byte("1")); err != nil {
		t.Fatal(err)
	}
	history := filepath.Join(c.Dir, "history")
	startFollowing(t, history, c.AddrList(), 1)()
	overwrite(t, db, 16, 8)
	writers := harness.StartWriters(t, c, 2)
	writers.WaitForProgress(t, 100)

	fourth := harness.NewNode(t, c.Dir, "n4", "--join", c.Nodes[0].Gossip)
	old := c.Follower()
	c.Nodes = append(c.Nodes, fourth)
	fourth.Start()
	fourth.AwaitLog("adopted a snapshot", `reason="the node is new"`, "merged=true")
	if merged, other := mergedBytes(t, fourth); merged < 1<<20 || merged > 4<<20 || other > 0 {
		t.Errorf("of a log of 8 MiB with 1 alive, the new node has %d bytes in merged segments with hints, and %d in others", merged, other)
	}
	fourth.WaitReady()
	c.MustChange("remove", old.ID, "--addr", fourth.Resp)
	stay := c.Others(old)
	c.AwaitVoters(stay[0].ID, stay[1].ID, stay[2].ID)
	c.MustChange("transfer", fourth.ID, "--addr", fourth.Resp)
	writers.WaitForProgress(t, 100)
	writers.Stop()
	awaitEqualDigests(t, stay...)
	others := []string{"DEL", "early"}
	for i := range 16 {
		others = append(others, fmt.Sprint("large/", i))
	}
	wantReply(t, fourth.Ask(others...), int64(17))
	writers.Check(t, fourth)

	// The new leader has no history, but the others have kept theirs.
	first, next := beginWatch(t, harness.OpenSDK(t, []string{fourth.Resp}).Client, "early", client.After(client.Cursor(cursor)))
	if len(first.Events) == 0 {
		first = next()
	}
	if first.Reset || string(first.Events[0].Value) != "1" {
		t.Errorf("a watch from before the snapshot begins with %+v", first)
	}
	backup := harness.StartCLI(t, "backup", history, "--follow", "--addr", fourth.Resp)
	harness.Eventually(t, time.Minute, "the backup has the missed writes", func() error {
		if size := logBytesIn(history); size < 8<<20 {
			return fmt.Errorf("its log has %d bytes", size)
		}
		return nil
	})
	_ = syscall.Kill(backup.PID(), syscall.SIGTERM) // Finish tells if it has ended before
	if o, err := backup.Finish(time.Minute); err != nil || o.Code != 0 || strings.Contains(o.Stderr, "GAP") {
		t.Errorf("a backup that knows only the new node: %v, %v", o, err)
	}
}

func logBytesIn(history string) (size int64) {
	logs, _ := filepath.Glob(filepath.Join(history, "log-*"))
	for _, name := range logs {
		if info, err := os.Stat(name); err == nil {
			size += info.Size()
		}
	}
	return size
}

func TestSnapshotOverASlowLinkSurvivesTheDeathOfItsSender(t *testing.T) {
	t.Parallel()
	c, network := harness.StartOnNetwork(t, 5, shortLog...)
	sender, away := c.Leader(), c.Follower()
	away.Stop()
	overwrite(t, harness.OpenSDK(t, c.Addrs()).Client, 48, 8)
	harness.Partition(c, network, []*harness.Node{away}, netfault.Rule{}, netfault.Rule{BytesPerSecond: 512 << 10})
	away.Start()
	harness.Eventually(t, time.Minute, "a part of the snapshot has arrived", func() error {
		if files, _ := filepath.Glob(filepath.Join(away.Data, "groups/0000/cask/incoming-*/*.seg")); len(files) == 0 {
			return fmt.Errorf("no file")
		}
		return nil
	})
	sender.Kill()
	away.AwaitLog("adopted a snapshot", `reason="the node needs entries that the log no longer has"`, "merged=true")
	awaitEqualDigests(t, c.Others(sender)...)
	if left, _ := filepath.Glob(filepath.Join(away.Data, "groups/0000/cask/incoming-*")); len(left) > 0 {
		t.Errorf("the first snapshot has left %v", left)
	}
}

func TestRelease012SendsAndReceivesSnapshots(t *testing.T) {
	t.Parallel()
	c := harness.NewCluster(t, 3, shortLog...)
	old, now := c.Nodes[0], c.Nodes[1]
	old.Program = harness.Release(t, "0.12")
	c.StartAll()
	c.WaitReady()
	db := harness.OpenSDK(t, c.Addrs()).Client
	for _, pair := range [][2]*harness.Node{{now, old}, {old, now}} {
		sender, receiver := pair[0], pair[1]
		if c.Leader() != sender {
			c.MustChange("transfer", sender.ID, "--addr", sender.Resp)
		}
		receiver.Stop()
		overwrite(t, db, 16, 24) // more than a leader has in its memory
		outrun(t, sender, awaitChanges(t, sender))
		receiver.Start()
		receiver.AwaitLog("adopted a snapshot")
		awaitEqualDigests(t, c.Nodes...)
		receiver.Kill()
		receiver.Start()
		c.WaitReady()
		awaitEqualDigests(t, c.Nodes...)
	}
	now.AwaitLog("sent a snapshot", "merged=true")
}
