package integration

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/sys/vfs/vfstest"
	"github.com/raftcask/raftcask/tests/integration/harness"
)

// startOnVolumes starts a cluster in which each node has a file system of its own.
func startOnVolumes(t *testing.T, nodes int, newVolume func(*testing.T) *vfstest.Volume, flags ...string) (c *harness.Cluster, volumes []*vfstest.Volume) {
	for range nodes { // first, so that they outlast the nodes
		volumes = append(volumes, newVolume(t))
	}
	c = harness.NewCluster(t, nodes, flags...)
	for i, n := range c.Nodes {
		n.Data = filepath.Join(volumes[i].Root, "data")
	}
	c.StartAll()
	c.WaitReady()
	return c, volumes
}

func TestSmallStoreServesAndFreesItselfOnFullFileSystems(t *testing.T) {
	t.Parallel()
	for _, shortage := range vfstest.Shortages() {
		sizes := []int{1}
		if shortage.Name == "xfs" || os.Getenv("RAFTCASK_ALL_VOLUMES") != "" { // each cluster takes ten seconds
			sizes = append(sizes, 3)
		}
		for _, nodes := range sizes {
			t.Run(fmt.Sprint(shortage.Name, "-", nodes), func(t *testing.T) {
				t.Parallel()
				serveOnFullVolumes(t, shortage, nodes)
			})
		}
	}
}

func serveOnFullVolumes(t *testing.T, shortage vfstest.Shortage, nodes int) {
	c, volumes := startOnVolumes(t, nodes, shortage.New)
	n, value := c.Nodes[0], strings.Repeat("v", 200_000)
	keys := 0
	for ; ; keys++ {
		if keys == 20 {
			for _, v := range volumes {
				shortage.Begin(v)
			}
		}
		reply := fmt.Sprint(n.Ask("SET", fmt.Sprint(keys), value))
		if strings.Contains(reply, "disks are full") {
			break
		}
		if reply != "OK" {
			t.Fatalf("write %d: %s", keys, reply)
		}
	}
	serves := func(key string) {
		t.Helper()
		if got := fmt.Sprint(n.Ask("GET", key)); got != value {
			t.Fatalf("GET on full disks: %.200s", got)
		}
		wantReply(t, n.Ask("DEL", key), int64(1))
	}
	serves("0")
	for _, each := range c.Nodes {
		each.Kill()
	}
	c.StartAll()
	harness.Eventually(t, time.Minute, "the restart", func() error { return replyIs(n.Ask("EXISTS", "1"), "1") })
	serves("1")
	deletion := []string{"DEL"}
	for i := 20; i < keys; i++ {
		deletion = append(deletion, fmt.Sprint(i))
	}
	wantReply(t, n.Ask(deletion...), int64(keys-20))
	for i := range 30 { // more than a reserve that was given up could take
		harness.Eventually(t, time.Minute, "writes resume", func() error { return replyIs(n.Ask("SET", fmt.Sprint("again", i), value), "OK") })
	}
	serves("2")
	for _, each := range c.Nodes {
		if won := strings.Count(each.Log(), "election won"); won > 8 {
			t.Errorf("%s has won %d elections", each.ID, won)
		}
	}
}

func replyIs(reply any, want string) error {
	if got := fmt.Sprint(reply); got != want {
		return fmt.Errorf("the reply is %.200s", got)
	}
	return nil
}

func TestPowerCutsOfRealFileSystemsLoseNothing(t *testing.T) {
	t.Parallel()
	for _, kind := range []string{"ext4", "xfs"} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			newVolume := func(t *testing.T) *vfstest.Volume { return vfstest.NewVolume(t, kind, vfstest.LeastBytes) }
			c, volumes := startOnVolumes(t, 3, newVolume, "--segment-bytes=1MiB", "--snapshot-bytes=2MiB", "--trailing-bytes=1MiB")
			first, load := c.Nodes[0], harness.StartWriters(t, c, 4)
			cut := func() {
				for _, v := range volumes {
					v.CutPower()
				}
				for i, n := range c.Nodes {
					n.Kill()
					volumes[i].Remount()
				}
				c.StartAll()
				c.WaitReady()
			}
			load.WaitForProgress(t, 200)
			cut()

			t.Log("while garbage is merged, and snapshots are taken")
			stop := makeGarbage(t, c)
			awaitCounter(t, first, "raftcask_merges_total")
			awaitFile(t, filepath.Join(storeOf(first), "*.hint.tmp"), nil)
			cut()

			t.Log("while a node receives a snapshot")
			first.Kill()
			load.WaitForProgress(t, 50)
			var lacking float64 // an entry that the killed node does not have
			for _, n := range c.Others(first) {
				applied, _ := n.Metric("raftcask_applied_index")
				lacking = max(lacking, applied)
			}
			sdk := harness.OpenSDK(t, c.Addrs()[1:])
			for range 100 { // a leader also sends entries from a cache of 16 MiB
				sdk.Write(t.Context(), "garbage", strings.Repeat("g", 200_000))
			}
			for _, n := range c.Others(first) {
				awaitAbove(t, n, "raftcask_log_first_index", lacking)
			}
			stop()
			first.Start()
			awaitFile(t, filepath.Join(storeOf(first), "*", "*"), func() bool {
				if first.Ready() != nil {
					return false
				}
				adopted, _ := first.Metric("raftcask_snapshots_adopted_total")
				return adopted > 0
			})
			cut()
			wantReply(t, first.Ask("DEL", "garbage"), int64(1))
			load.StopAndCheckAll(t, c.Nodes...)

			load.Check(t, restoreThroughPowerCuts(t, c, volumes[0]))
		})
	}
}

func storeOf(n *harness.Node) string { return filepath.Join(n.Data, "groups", "0000", "cask") }

// makeGarbage overwrites a key until stop is called.
func makeGarbage(t *testing.T, c *harness.Cluster) (stop func()) {
	sdk, value := harness.OpenSDK(t, c.Addrs()), strings.Repeat("g", 200_000)
	ctx, cancel := context.WithCancel(t.Context())
	var writer sync.WaitGroup
	writer.Go(func() {
		for ctx.Err() == nil {
			sdk.Write(t.Context(), "garbage", value)
			harness.Sleep(ctx, 20*time.Millisecond)
		}
	})
	t.Cleanup(writer.Wait)
	return func() {
		cancel()
		writer.Wait()
	}
}

func awaitCounter(t *testing.T, n *harness.Node, metric string) {
	t.Helper()
	before, _ := n.Metric(metric)
	awaitAbove(t, n, metric, before)
}

func awaitAbove(t *testing.T, n *harness.Node, metric string, before float64) {
	t.Helper()
	harness.Eventually(t, time.Minute, metric+" grows", func() error {
		if now, _ := n.Metric(metric); now <= before {
			return fmt.Errorf("it is %v", now)
		}
		return nil
	})
}

// restoreThroughPowerCuts ends the cluster, and restores its backup on one of its volumes. The power
// fails during the first try, and right after the second.
func restoreThroughPowerCuts(t *testing.T, c *harness.Cluster, v *vfstest.Volume) *harness.Node {
	backup, n := filepath.Join(c.Dir, "backup"), harness.NewNode(t, c.Dir, "r1")
	backUp(t, backup, c.AddrList())
	for _, old := range c.Nodes {
		old.Kill()
	}
	n.Data = filepath.Join(v.Root, "restored")
	restore := []string{"restore", backup, n.Data, "--id", n.ID}
	try := harness.StartCLI(t, restore...)
	awaitFile(t, filepath.Join(storeOf(n), "*.seg"), nil)
	v.CutPower()
	result, err := try.Finish(time.Minute)
	if err != nil {
		t.Fatal(err)
	}
	v.Remount()
	if result.Code != 0 {
		// It is refused if the first try lacked only its last sync. The node's data decides.
		t.Logf("the second try: %v", harness.RunCLI(t, time.Minute, restore...))
		v.CutPower()
		v.Remount()
	}
	c.Nodes = append(c.Nodes, n)
	n.Start()
	n.WaitReady()
	return n
}
