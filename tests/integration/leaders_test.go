package integration

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/sys/vfs/diskfault"
	"github.com/raftcask/raftcask/tests/integration/harness"
	"github.com/raftcask/raftcask/tests/integration/netfault"
)

// TestPausedLeaderServesNoStaleRead pauses leader after leader for longer than an election takes.
// When the old leader goes on, it finds reads in its socket before it can know that another node
// leads (etcd #20418).
func TestPausedLeaderServesNoStaleRead(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 3)
	for i := range 3 {
		old := c.Leader()
		conn, value := harness.DialRedis(t, old.Resp), fmt.Sprint("round ", i)
		if got := conn.Do("SET", "k", value+" before"); got != harness.OK {
			t.Fatal(got)
		}
		old.Pause()
		c.AwaitNextLeader(old, harness.ReadyTimeout)
		wantReply(t, c.Others(old)[0].Ask("SET", "k", value), harness.OK)
		// The reads begin only now, after the write was acknowledged, so an older value would be
		// wrong.
		if _, err := conn.Write(append(harness.Encode("GET", "k"), harness.Encode("GET", "k")...)); err != nil {
			t.Fatal(err)
		}
		old.Resume()
		for range 2 {
			got, err := conn.Receive()
			if err != nil {
				t.Fatalf("%s: %v", old.ID, err)
			}
			if got != value {
				t.Fatalf("stale read: %s was paused while %q was written, and says %q", old.ID, value, got)
			}
		}
		c.WaitReady()
	}
}

// TestPausedMachineKeepsItsLeader stops all nodes for a moment, as when a laptop sleeps or a
// virtual machine moves. Before this was fixed, nodes began an election after such a pause: each
// saw that it had not heard from the others for too long, and did not give them a moment to send
// again. That moment is 100 ms, and a busy machine may not run a follower so soon. So the test
// wants two pauses in a row without an election, and gives up at the third election.
func TestPausedMachineKeepsItsLeader(t *testing.T) {
	c := harness.StartCluster(t, 3)
	term := statusTerm(t, c, c.Leader())
	for pauses, calm, elections := 1, 0, 0; calm < 2; pauses++ {
		for _, n := range c.Nodes {
			n.Pause()
		}
		for _, n := range c.Nodes {
			awaitStill(n)
		}
		time.Sleep(2500 * time.Millisecond) // longer than the nodes wait for their leader
		for _, n := range c.Nodes {
			n.Resume()
		}
		time.Sleep(time.Second) // long enough for an election
		calm++
		if now := statusTerm(t, c, c.Leader()); now != term {
			term, calm = now, 0
			elections++
		}
		if elections == 3 {
			t.Fatalf("%d pauses, and %d elections", pauses, elections)
		}
	}
}

// awaitStill waits until every thread of a paused process has stopped, which may take a moment.
func awaitStill(n *harness.Node) {
	n.T.Helper()
	harness.Eventually(n.T, harness.ReadyTimeout, n.ID+" stands still", func() error {
		threads, err := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/stat", n.PID()))
		if err != nil {
			return err
		}
		for _, name := range threads {
			text, err := os.ReadFile(name)
			if err != nil {
				return err
			}
			// The file begins with: pid (name) state
			if _, after, _ := strings.Cut(string(text), ") "); !strings.HasPrefix(after, "T") {
				return fmt.Errorf("%s: %.60s", name, text)
			}
		}
		return nil
	})
}

// TestNewLeaderServesWhatWasAcknowledgedBefore kills a leader right after it has acknowledged a
// write. The others do not know yet that the write is committed, and slow disks make the next
// leader take long to find out. Until then, it must not answer reads (I9).
func TestNewLeaderServesWhatWasAcknowledgedBefore(t *testing.T) {
	t.Parallel()
	c := harness.StartOnMachines(t, 3)
	for i := range 2 {
		old, value := c.Leader(), fmt.Sprint("round ", i)
		var readers []*harness.Redis
		for _, n := range c.Others(old) {
			n.Machine.Fault(diskfault.Rule{Name: "slow", Ops: []string{"sync"}, Path: "*.seg", Delay: 100 * time.Millisecond})
			readers = append(readers, harness.DialRedis(t, n.Resp))
		}
		if got := old.Ask("SET", "k", value); got != harness.OK {
			t.Fatal(got)
		}
		old.Kill()
		for _, r := range readers {
			if got := r.Do("GET", "k"); got != value {
				t.Fatalf("stale read: %q was acknowledged, and the next leader says %q", value, got)
			}
		}
		for _, n := range c.Others(old) {
			n.Machine.Heal()
		}
		old.Start()
		c.WaitReady()
		c.WaitCaughtUp(old, time.Minute)
	}
}

// TestLeadersStopWithoutLosingAWrite sends SIGTERM to leader after leader while writers write. Each
// ends well, the writers go on, and no acknowledged write is lost.
func TestLeadersStopWithoutLosingAWrite(t *testing.T) {
	t.Parallel()
	c := harness.StartChecklistCluster(t, 3)
	load := harness.StartWriters(t, c, harness.WriterCount)
	load.WaitForProgress(t, 200)
	for range 3 {
		leader := c.Leader()
		leader.Stop()
		load.WaitForProgress(t, 200)
		leader.Start()
		leader.WaitReady()
		c.WaitCaughtUp(leader, time.Minute)
	}
	load.StopAndCheck(t, c.Nodes...)
}

// makeLeaderOf transfers leadership to a node, so that readers get that node's own data. It tries
// again if the node loses the leadership immediately.
func makeLeaderOf(t *testing.T, c *harness.Cluster, n *harness.Node) {
	t.Helper()
	others := strings.Join(harness.Addrs(c.Others(n)...), ",")
	harness.Eventually(t, harness.ReadyTimeout, n.ID+" leads", func() error {
		if runningLeader(c) == n {
			return nil
		}
		return fmt.Errorf("transfer: %v", harness.RunCLI(t, time.Minute, "cluster", "transfer", n.ID, "--addr", others))
	})
}

func statusTerm(t *testing.T, c *harness.Cluster, n *harness.Node) uint64 {
	t.Helper()
	st, ok := c.MustStatus().Node(n.ID)
	if !ok {
		t.Fatalf("no status of %s", n.ID)
	}
	return st.Term
}

// TestRollingRestartByReadyzNeverStopsWrites restarts a cluster like a script that knows only
// /readyz. One node had a full disk and is far behind. Until it has caught up, /readyz must keep
// the script from stopping another node.
func TestRollingRestartByReadyzNeverStopsWrites(t *testing.T) {
	t.Parallel()
	c := harness.StartOnMachines(t, 3)
	load := harness.StartWriters(t, c, harness.WriterCount)
	load.WaitForProgress(t, 200)
	leader := c.Leader()
	full, other := c.Others(leader)[0], c.Others(leader)[1]

	full.Machine.Fault(harness.FullDisk)
	harness.Eventually(t, time.Minute, full.ID+" with a full disk is not ready", func() error { return mustNotBeReady(full) })
	load.WaitForProgress(t, 2000) // now the node is far behind, too
	for _, n := range []*harness.Node{leader, other} {
		if err := n.Ready(); err != nil {
			t.Errorf("a load balancer would take away a healthy node: %v", err)
		}
	}

	other.Machine.Fault(harness.FullDisk)
	harness.Eventually(t, time.Minute, "a leader whose writes are not committed is not ready", func() error { return mustNotBeReady(leader) })
	other.Machine.Heal()

	full.Machine.Heal()
	restartByReadyz(t, c, load)
}

// TestRollingRestartWaitsForANodeThatIsCutOff: the node hears nothing from its leader.
func TestRollingRestartWaitsForANodeThatIsCutOff(t *testing.T) {
	t.Parallel()
	c, network := harness.StartOnNetwork(t, 3)
	load := harness.StartWriters(t, c, harness.WriterCount)
	away, cut := c.Others(c.Leader())[:1], netfault.Rule{Cut: true}
	harness.Partition(c, network, away, cut, cut)
	harness.Eventually(t, time.Minute, "the node that is cut off is not ready", func() error { return mustNotBeReady(away[0]) })
	load.WaitForProgress(t, 200)
	if allReady(c) == nil {
		t.Error("the script would stop a node that writes need")
	}
	network.Heal()
	restartByReadyz(t, c, load)
}

// restartByReadyz restarts each node as soon as all are ready.
func restartByReadyz(t *testing.T, c *harness.Cluster, load *harness.Writers) {
	t.Helper()
	for _, n := range c.Nodes {
		harness.Eventually(t, time.Minute, "all nodes are ready", func() error { return allReady(c) })
		n.Stop()
		load.WaitForProgress(t, 200) // writes must go on without this node
		n.Start()
	}
	harness.Eventually(t, time.Minute, "all nodes are ready", func() error { return allReady(c) })
	load.StopAndCheck(t, c.Nodes...)
}

// allReady is the only check of the documented rolling restart: the next node may be stopped when
// every node says "ok".
func allReady(c *harness.Cluster) error {
	for _, n := range c.Nodes {
		if err := n.Ready(); err != nil {
			return err
		}
	}
	return nil
}

func mustNotBeReady(n *harness.Node) error {
	if n.Ready() == nil {
		return errors.New("it is")
	}
	return nil
}

// runningLeader returns the leader if there is one at the moment.
func runningLeader(c *harness.Cluster) *harness.Node {
	s, err := c.Status()
	if err != nil {
		return nil // in the middle of an election
	}
	for _, n := range c.Nodes {
		if n.ID == s.Leader {
			return n
		}
	}
	return nil
}
