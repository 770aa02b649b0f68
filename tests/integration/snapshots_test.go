package integration

import (
	"bufio"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/sys/vfs/diskfault"
	"github.com/raftcask/raftcask/tests/integration/harness"
	"github.com/raftcask/raftcask/tests/integration/netfault"
)

// TestKillAtAnyStepOfAnInstallLeavesAWholeNode kills a node while it installs a snapshot: before
// files are moved into place, or after the change of the manifest, while old files are removed. The
// node must come back with all the new data or all the old data, and never with a part (rqlite
// #2747, #2759).
func TestKillAtAnyStepOfAnInstallLeavesAWholeNode(t *testing.T) {
	t.Parallel()
	killDuringInstalls(t,
		diskfault.Rule{Name: "before a file is moved", Ops: []string{"rename"}, Path: "*.seg", Kill: true},
		diskfault.Rule{Name: "while the old files go", Ops: []string{"remove"}, Path: "*.seg", Skip: 1, Kill: true})
}

// TestChaosKillAtFurtherStepsOfAnInstall does the same at more steps. At one of them a file
// operation fails, and the node is not killed.
func TestChaosKillAtFurtherStepsOfAnInstall(t *testing.T) {
	harness.OnlyInChaos(t)
	killDuringInstalls(t,
		diskfault.Rule{Name: "while it arrives", Ops: []string{"sync"}, Path: "*.seg", Kill: true},
		diskfault.Rule{Name: "while its hints are written", Ops: []string{"rename"}, Path: "*.hint", Kill: true},
		diskfault.Rule{Name: "after a file was moved", Ops: []string{"rename"}, Path: "*.seg", Kill: true, After: true},
		diskfault.Rule{Name: "a file cannot be moved", Ops: []string{"rename"}, Path: "*.seg", Error: "EIO", Count: 1})
}

func killDuringInstalls(t *testing.T, rules ...diskfault.Rule) {
	t.Helper()
	rng := harness.NewRand(t)
	c := harness.StartOnMachines(t, 3, harness.SmallFiles...)
	load, client := harness.NewBulkWriters(), harness.OpenSDK(t, c.Addrs())
	load.WriteBulk(t, client, 1<<20)
	for _, rule := range rules {
		away := c.Follower()
		away.Kill()
		writeBeyondTheLog(t, c, load, client)
		away.Machine.Rules = []diskfault.Rule{rule}
		away.Start()
		if rule.Kill {
			if code, err := away.Wait(time.Minute); err != nil || code != -1 {
				t.Fatalf("%s: %s was to be killed: exit code %d, %v", rule.Name, away.ID, code, err)
			}
			t.Logf("%s was killed %s", away.ID, rule.Name)
			harness.CutPower(t, rng, rng.Float64(), away)
			away.Machine.Rules = nil
			away.Start()
		} else {
			away.Machine.AwaitFault(rule.Name)
		}
		away.WaitReady()
		// After a snapshot, a node reports a lower applied index than the leader until the next
		// write, because entries without data, such as barriers, are in no snapshot.
		load.WriteBulk(t, client, 1)
		c.WaitCaughtUp(away, time.Minute)
		away.Machine.Rules = nil
	}
	for _, n := range c.Nodes {
		makeLeaderOf(t, c, n)
		load.Check(t, n)
	}
}

// writeBeyondTheLog writes until a node that is away needs a snapshot, whichever node leads: the
// logs of all other nodes must begin after the last entry that the absent node can have. It
// restarts the other nodes, because they could still send the newest entries from memory. The
// truncation of a log reaches the disk only with the next change of the manifest. If a node is
// killed before that, it restarts with the longer log. So writeBeyondTheLog writes more before it
// kills a node.
func writeBeyondTheLog(t *testing.T, c *harness.Cluster, load *harness.Writers, client harness.SDK) {
	t.Helper()
	leader := c.Leader()
	st, _ := c.MustStatus().Node(leader.ID)
	cut := func() error {
		for _, n := range c.Nodes {
			if !n.Running() {
				continue
			}
			if first, ok := n.Metric("raftcask_log_first_index"); !ok || first <= float64(st.Applied+1) {
				return fmt.Errorf("the log of %s begins at %v (%v)", n.ID, first, ok)
			}
		}
		return nil
	}
	harness.Eventually(t, time.Minute, fmt.Sprintf("started anew, the logs are cut behind entry %d", st.Applied), func() error {
		load.WriteBulk(t, client, 2<<20)
		if err := cut(); err != nil {
			return err
		}
		load.WriteBulk(t, client, 2<<20)
		for _, n := range c.Nodes {
			if n.Running() {
				n.Kill()
				n.Start()
			}
		}
		for _, n := range c.Nodes {
			if n.Running() {
				n.WaitReady()
			}
		}
		return cut()
	})
}

// TestSlowInstallBesideWritesGivesTheSameData sends a snapshot over a slow connection while writes
// go on (NuRaft #407: an old snapshot met a newer state). Keys that were deleted or had expired
// meanwhile must not come back.
func TestSlowInstallBesideWritesGivesTheSameData(t *testing.T) {
	t.Parallel()
	c, network, away := startFarBehind(t, 4<<20)
	load := harness.StartWriters(t, c, 2)
	away.WaitReady()
	load.WaitForProgress(t, 1)
	load.Stop()
	network.Heal()
	c.WaitCaughtUp(away, time.Minute)
	if installed, _ := away.Metric("raftcask_snapshots_adopted_total"); installed < 1 {
		t.Fatalf("%s caught up without a snapshot: the test did not come to its subject", away.ID)
	}
	makeLeaderOf(t, c, away)
	contents := harness.ReadAll(t, away)
	for _, n := range c.Others(away) {
		makeLeaderOf(t, c, n)
		if other := harness.ReadAll(t, n); !maps.Equal(contents, other) {
			t.Errorf("%s holds %d keys, %s holds %d, and they are not the same", away.ID, len(contents), n.ID, len(other))
		}
	}
}

// startFarBehind starts a cluster in which one node needs a snapshot of 12 MiB over a slow
// connection.
func startFarBehind(t *testing.T, bytesPerSecond int) (*harness.Cluster, *netfault.Network, *harness.Node) {
	t.Helper()
	c, network := harness.StartOnNetwork(t, 3, harness.SmallFiles...)
	away := c.Follower()
	c.MustWrite("gone", 2, c.Nodes...)
	c.WaitCaughtUp(away, time.Minute)
	away.Kill()
	load, client := harness.NewBulkWriters(), harness.OpenSDK(t, c.Addrs())
	_, err := client.Delete(t.Context(), "gone0")
	if err := errors.Join(err, client.Expire(t.Context(), "gone1", time.Millisecond)); err != nil {
		t.Fatal(err)
	}
	load.WriteBulk(t, client, 12<<20)
	writeBeyondTheLog(t, c, load, client)
	for _, n := range c.Others(away) {
		network.Set(n.ID, away.ID, netfault.Rule{BytesPerSecond: bytesPerSecond})
	}
	away.Start()
	return c, network, away
}

// TestChaosLeaderFrozenInTheMiddleOfASnapshot freezes the leader while it sends a snapshot to a
// follower. The follower reads the snapshot in the goroutine that also votes. Nevertheless, the
// follower and the third node must elect a leader.
func TestChaosLeaderFrozenInTheMiddleOfASnapshot(t *testing.T) {
	harness.OnlyInChaos(t)
	c, network, away := startFarBehind(t, 1<<20)
	harness.Eventually(t, harness.ReadyTimeout, "the snapshot is on its way", func() error {
		if parts, _ := filepath.Glob(filepath.Join(away.Data, "groups", "0000", "cask", "incoming-*", "*.seg")); len(parts) == 0 {
			return fmt.Errorf("no part of it is in %s", away.Data)
		}
		return nil
	})
	leader := c.Leader()
	leader.Pause()
	c.AwaitNextLeader(leader, 30*time.Second)
	leader.Resume()
	network.Heal()
	c.WaitReady()
	for _, n := range c.Nodes {
		c.WaitCaughtUp(n, time.Minute)
	}
}

// TestChaosSlowFollowersCostTheLeaderNothing freezes one follower and slows down another, while the
// other three accept large values. The leader must still take snapshots and shorten its log, and
// its memory must not grow with the entries that these two followers lack.
func TestChaosSlowFollowersCostTheLeaderNothing(t *testing.T) {
	harness.OnlyInChaos(t)
	c, network := harness.StartOnNetwork(t, 5, "--snapshot-bytes", "32MiB", "--trailing-bytes", "8MiB", "--segment-bytes", "16MiB")
	leader := c.Leader()
	frozen, crawling := c.Others(leader)[0], c.Others(leader)[1]
	write := func(mib int) {
		t.Helper()
		value := string(make([]byte, 2<<20))
		for i := range mib / 2 {
			if got := leader.Ask("SET", fmt.Sprint("large-", i%16), value); got != harness.OK {
				t.Fatal(got)
			}
		}
	}
	write(128) // from now on, the leader's memory has its usual size
	before := anonymousBytes(leader)
	snapshots, _ := leader.Metric("raftcask_snapshots_total")
	frozen.Pause()
	network.Set(leader.ID, crawling.ID, netfault.Rule{BytesPerSecond: 64 << 10})
	write(384)
	after := anonymousBytes(leader)
	t.Logf("%d MiB before, %d MiB after", before>>20, after>>20)
	if grown := after - before; grown > 160<<20 {
		t.Errorf("the leader's memory grew by %d MiB", grown>>20)
	}
	write(1024 - 384) // the leader keeps up to 1 GiB of log for the receiver of a snapshot
	harness.Eventually(t, 5*time.Minute, "the leader takes snapshots and drops its log", func() error {
		write(16) // a snapshot needs new writes, and a transfer that has begun again gets another GiB
		taken, _ := leader.Metric("raftcask_snapshots_total")
		kept, _ := leader.Metric("raftcask_log_bytes")
		if taken < snapshots+3 || kept > 80<<20 {
			return fmt.Errorf("%v snapshots, before there were %v; %v bytes of log", taken, snapshots, kept)
		}
		return nil
	})
	if now := c.Leader(); now != leader {
		t.Errorf("%s lost its leadership to %s", leader.ID, now.ID)
	}
	network.Heal()
	frozen.Resume()
	for _, n := range []*harness.Node{frozen, crawling} {
		c.WaitCaughtUp(n, time.Minute)
	}
}

// anonymousBytes returns the memory of a process without the files that it maps.
func anonymousBytes(n *harness.Node) int64 {
	n.T.Helper()
	file, err := os.Open(fmt.Sprintf("/proc/%d/status", n.PID()))
	if err != nil {
		n.T.Fatal(err)
	}
	defer func() { _ = file.Close() }() // nothing was written, so an error does not matter
	for scan := bufio.NewScanner(file); scan.Scan(); {
		var kib int64
		if _, err := fmt.Sscanf(scan.Text(), "RssAnon: %d kB", &kib); err == nil {
			return kib << 10
		}
	}
	n.T.Fatal("no RssAnon in /proc/<pid>/status")
	return 0
}
