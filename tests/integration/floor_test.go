package integration

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/raftcask/raftcask/cluster/datadir"
	"github.com/raftcask/raftcask/tests/integration/harness"
)

// startOldCluster starts three nodes of a release, and writes 20 keys with the prefix k.
func startOldCluster(t *testing.T, release string, level int, flags ...string) *harness.Cluster {
	t.Helper()
	c := harness.NewCluster(t, 3)
	for _, n := range c.Nodes {
		n.Program, n.Flags = harness.Release(t, release), slices.Concat(n.Flags, flags)
	}
	c.StartAll()
	c.WaitReady()
	if level > 0 {
		for _, n := range c.Nodes {
			awaitReply(t, n, "INFO raft", fmt.Sprint("raft_feature_level:", level))
		}
	}
	c.MustWrite("k", 20, c.Nodes...)
	return c
}

func stopAll(c *harness.Cluster) {
	for _, n := range c.Nodes {
		n.Stop()
	}
}

// startNew starts stopped nodes with the program under test. They hold a write for only a moment.
func startNew(nodes ...*harness.Node) {
	for _, n := range nodes {
		n.Program = ""
		n.Flags = append(slices.DeleteFunc(n.Flags, isMaxLevel), "--leader-wait=2s")
		n.Start()
	}
}

func awaitExit(t *testing.T, n *harness.Node, says ...string) {
	t.Helper()
	if code, err := n.Wait(time.Minute); code != 2 || err != nil {
		t.Fatalf("%s does not exit with 2: %d, %v", n.ID, code, err)
	}
	n.AwaitLog(says...)
}

const stopAllFirst = "stop all its nodes, and then start this version on each"

func TestNodeDoesNotStartBesideTooOldAMember(t *testing.T) {
	t.Parallel()
	for _, old := range []struct {
		release string
		level   int
		flags   []string
		says    []string
	}{
		{"0.2", 0, nil, []string{"a release before 0.12 runs on n2, n3", stopAllFirst}},
		{"0.11", 7, nil, []string{"a release before 0.12 runs on n2, n3", stopAllFirst}},
		{"0.12", 6, []string{"--max-level=6"}, []string{"release 0.12 runs on n2, n3, at feature level 6", "raftcask cluster finalize"}},
	} {
		t.Run(old.release, func(t *testing.T) {
			t.Parallel()
			c := startOldCluster(t, old.release, old.level, old.flags...)
			n := c.Nodes[0]
			program, flags := n.Program, slices.Clone(n.Flags)
			n.Stop()
			before := filesOf(t, n.Data)
			startNew(n)
			awaitExit(t, n, old.says...)
			if after := filesOf(t, n.Data); !maps.Equal(before, after) {
				t.Errorf("the directory has changed: it had %q, and has %q", slices.Sorted(maps.Keys(before)), slices.Sorted(maps.Keys(after)))
			}
			n.Program, n.Flags = program, flags
			n.Start()
			c.WaitReady()
			c.MustHave("k", 20, n)

			newcomer := harness.NewNode(t, c.Dir, "n4", "--join", n.Gossip)
			c.Nodes = append(c.Nodes, newcomer) // so that it ends with the test
			newcomer.Start()
			awaitExit(t, newcomer, old.says[1])
			if id := newcomer.ClusterIDOnDisk(); id != "" {
				t.Errorf("a new node has joined cluster %s", id)
			}
		})
	}
}

func TestNodeStopsWhenOldMembersStartLaterAndLeadIt(t *testing.T) {
	t.Parallel()
	c := startOldCluster(t, "0.11", 6, "--max-level=6")
	stopAll(c)
	n := c.Nodes[0]
	startNew(n)
	n.AwaitLog(`msg="node is up"`)
	awaitReply(t, n, "INFO raft", "raft_feature_level:6")
	for _, old := range c.Others(n) {
		old.Start()
	}
	awaitExit(t, n, "a release before 0.12 runs on n", stopAllFirst)
	n.Program = harness.Release(t, "0.11")
	n.Start()
	c.WaitReady()
	c.MustHave("k", 20, n)
}

func TestOldDataTakesWritesOnceAMissingMemberIsRemoved(t *testing.T) {
	t.Parallel()
	c := startOldCluster(t, "0.2", 0)
	c.Nodes[0].Ask("ACL", "SETUSER", "reader", "on", ">pw", "~*", "+get")
	c.Nodes[0].Ask("SET", "mine", "v")
	stopAll(c)
	left := c.Nodes[:2]
	startNew(left...)
	for _, n := range left {
		awaitReply(t, n, "SET new v", `n3 does not answer: start each such member with this version, or remove it with "raftcask cluster remove NAME"`)
		c.MustHave("k", 20, n)
		r := harness.DialRedis(t, n.Resp)
		wantReply(t, fmt.Sprint(r.Do("AUTH", "reader", "pw"), " ", r.Do("GET", "mine")), "OK v")
		for _, hidden := range [][]string{{"RPUSH", "list", "a"}, {"ONCE", "slot", "1", "DEL", "mine"}, {"LEASE", "GRANT", "60000"}} {
			if reply := fmt.Sprint(n.Ask(hidden...)); !strings.Contains(reply, "n3 does not answer") {
				t.Errorf("%q: %s", hidden, reply)
			}
		}
	}
	awaitStatus(t, left[0], "takes no writes until it has upgraded its data: n3 does not answer")
	c.MustChange("remove", "n3", "--addr", left[0].Resp)
	for _, n := range left {
		awaitReply(t, n, "SET new v", "OK")
		c.MustHave("k", 20, n)
	}
}

func TestDamagedMemberOfOldDataHealsAndLetsTheLevelRise(t *testing.T) {
	t.Parallel()
	c := startOldCluster(t, "0.2", 0)
	stopAll(c)
	damaged := c.Nodes[2]
	if err := os.WriteFile(filepath.Join(datadir.Group(damaged.Data), "cask", "MANIFEST"), []byte("rotten"), 0o600); err != nil {
		t.Fatal(err)
	}
	startNew(c.Nodes...)
	damaged.AwaitLog("healed: this node has all data again")
	awaitReply(t, damaged, "SET new v", "OK")
	c.MustHave("k", 20, c.Nodes...)
}

// Releases without levels let clients store such keys.
func TestKeyWithTheReservedPrefixStaysReadableUntilItIsDeleted(t *testing.T) {
	t.Parallel()
	keys := []string{"\x00raftcask:a", "\x00raftcask:b", "\x00raftcask:c"}
	c := startOldCluster(t, "0.2", 0)
	for _, key := range keys {
		wantReply(t, fmt.Sprint(c.Nodes[0].Ask("SET", key, "1")), "OK")
	}
	stopAll(c)
	startNew(c.Nodes...)
	awaitStatus(t, c.Nodes[0], "begins with the reserved prefix")
	for i, n := range c.Nodes { // through the leader and the followers
		awaitReply(t, n, "SET new v", "save its value, and delete it with DEL")
		wantReply(t, fmt.Sprint(n.Ask("DBSIZE"), " ", n.Ask("GET", keys[i]), " ", n.Ask("DEL", keys[i])), fmt.Sprint(23-i, " 1 1"))
	}
	n := c.Nodes[0]
	awaitReply(t, n, "SET new v", "OK")
	if reply := fmt.Sprint(n.Ask("SET", keys[0], "2")); !strings.Contains(reply, "this key is reserved") {
		t.Errorf("SET: %s", reply)
	}
	wantReply(t, n.Ask("DBSIZE"), int64(21))
}

func TestOldDataRisesAndCanStillRunUnderRelease012(t *testing.T) {
	t.Parallel()
	c := startOldCluster(t, "0.11", 6, "--max-level=6")
	stopAll(c)
	startNew(c.Nodes...)
	awaitStatus(t, c.Nodes[0], downgradeWindowIsOpen)
	old := harness.Release(t, "0.12")
	changeProgram(t, c, c.Nodes[0], old)

	newcomer := harness.NewNode(t, c.Dir, "n4", "--join", c.Nodes[1].Gossip)
	newcomer.Program = old
	c.Nodes = append(c.Nodes, newcomer)
	newcomer.Start()
	newcomer.WaitReady()
	changeProgram(t, c, c.Nodes[1], "")
	c.MustWrite("more", 20, c.Nodes...)
	c.MustHave("k", 20, c.Nodes...)
}

func TestMemberOfRelease011ThatReturnsIsNamed(t *testing.T) {
	t.Parallel()
	c := startOldCluster(t, "0.11", 7)
	stopAll(c)
	first, late := c.Nodes[0], c.Nodes[2]
	startNew(c.Nodes[:2]...)
	awaitReply(t, first, "SET new v", "OK")
	late.Start()
	awaitStatus(t, first, "it runs a release before 0.12")
	c.MustWrite("more", 20, c.Nodes[:2]...)

	newcomer := harness.NewNode(t, c.Dir, "n4", "--join", first.Gossip)
	newcomer.Program = late.Program
	c.Nodes = append(c.Nodes, newcomer)
	newcomer.Start()
	newcomer.AwaitLog("it runs a release before 0.12")

	late.Stop()
	startNew(late)
	finalize(t, first)
	c.MustHave("more", 20, late)
}

func TestMaxLevelBelowTheFloorIsRefusedWithTheStep(t *testing.T) {
	t.Parallel()
	mustSay(t, 2, "must be 7 or 8: this version raises older data to level 7; remove the setting", "serve", "--check", "--data", t.TempDir(), "--max-level", "6")
}
