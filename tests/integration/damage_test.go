package integration

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/raftcask/raftcask/cluster/datadir"
	"github.com/raftcask/raftcask/internal/sys/vfs/diskfault"
	"github.com/raftcask/raftcask/tests/integration/harness"
)

// TestCorruptSegmentStopsItsNodeOnly flips one byte of a synced entry. With --manual-repair the
// node refuses to start, because the byte may belong to a write that it has acknowledged. Its error
// names the file and the offset. The other nodes continue to serve all data.
func TestCorruptSegmentStopsItsNodeOnly(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 3)
	value := strings.Repeat("precious", 32)
	for i := range 200 {
		if got := c.Nodes[0].Ask("SET", fmt.Sprint("k", i), value); got != harness.OK {
			t.Fatal(got)
		}
	}
	victim := c.Follower()
	c.WaitCaughtUp(victim, time.Minute)
	victim.Kill()
	victim.Flags = append(victim.Flags, "--manual-repair")
	file, offset := findInFiles(t, victim.Data, ".seg", []byte(value))
	flipByte(t, file, offset)
	o, err := harness.StartCommand(t, victim.Command()).Finish(harness.ReadyTimeout)
	if err != nil || o.Code != 1 || !strings.Contains(o.Stderr, file) || !strings.Contains(o.Stderr, "offset") || strings.Contains(o.Stderr, "goroutine 1 ") {
		t.Fatalf("a node with a damaged segment: %v, %v", o, err)
	}
	for _, n := range c.Others(victim) {
		for i := range 200 {
			if got := n.Ask("GET", fmt.Sprint("k", i)); got != value {
				t.Fatalf("%s: GET k%d: %.40v", n.ID, i, got)
			}
		}
		if got := n.Ask("SET", "after", "fine"); got != harness.OK {
			t.Errorf("%s: SET with the corrupt node away: %v", n.ID, got)
		}
	}

	flipByte(t, file, offset) // restores the byte; the node that refused to start has changed nothing
	victim.Start()
	victim.WaitReady()
	c.WaitCaughtUp(victim, time.Minute)
}

// TestDamagedVotesHealWithoutACommand damages the real file of BoltDB, which simulations replace.
func TestDamagedVotesHealWithoutACommand(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, 3)
	c.MustWrite("k", 20, c.Nodes...)
	victim := c.Follower()
	harness.Eventually(t, harness.ReadyTimeout, "the node remembers its cluster", func() error {
		_, err := os.Stat(filepath.Join(victim.Data, datadir.WatermarksFile))
		return err
	})
	victim.Kill()
	for _, page := range []int64{0, 1} { // the two root pages
		flipByte(t, filepath.Join(datadir.Group(victim.Data), "raft.db"), page*int64(os.Getpagesize())+40)
	}
	victim.Start()
	victim.AwaitLog("healed: this node has all data again")
	c.WaitReady()
	c.AwaitVoters("n1", "n2", "n3")
	c.MustHave("k", 20, victim)
	if o := harness.RunCLI(t, time.Minute, "doctor", "--addr", victim.Resp); !strings.Contains(strings.Join(strings.Fields(o.Stdout), " "), "its data directory was damaged") {
		t.Errorf("doctor does not tell of it: %v", o)
	}
}

// TestAdviceForALastCopyBringsEveryKindOfDataBack follows the steps that a last copy prints, with a
// directory that no node can open any more.
func TestAdviceForALastCopyBringsEveryKindOfDataBack(t *testing.T) {
	t.Parallel()
	etcd := harness.FreeAddr(t)
	last, live := harness.StartCluster(t, 1, "--etcd-addr", etcd), harness.StartCluster(t, 1).Nodes[0]
	n := last.Nodes[0]
	awaitHighestLevel(t, n)
	awaitHighestLevel(t, live)
	talk(t, harness.DialRedis(t, live.Resp), "RPUSH list new", "1")
	wantOfEtcd(t, etcd, "kv/put", `{"key":"aw==","value":"dg=="}`, `"revision"`)
	talk(t, harness.DialRedis(t, n.Resp), "ACL SETUSER ada on", "OK", "SET string v", "OK", "HSET hash f v", "1", "RPUSH list job", "1",
		"ZADD sorted 1 m", "1", "XADD stream 1-1 f v", "1-1", "SELECT 2", "OK", "SADD set m", "1")
	n.Kill()
	flipByte(t, filepath.Join(datadir.Group(n.Data), "cask", "MANIFEST"), 40)

	saved := filepath.Join(t.TempDir(), "copy")
	harness.RunCLI(t, time.Minute, "cask", "salvage", n.Data, saved) // its exit code tells of the damage
	harness.MustCLI(t, time.Minute, "restore", saved, "--all", "--merge", "--addr", live.Resp)
	talk(t, harness.DialRedis(t, live.Resp), "GET string", "v", "HGET hash f", "v", "LRANGE list 0 -1", "[new job]",
		"ZRANGE sorted 0 -1", "[m]", "XLEN stream", "1", "SELECT 2", "OK", "SMEMBERS set", "[m]")

	n.RemoveData()
	harness.MustCLI(t, time.Minute, "recover", "--backup", saved, n.Data, "--id", n.ID)
	n.Start()
	n.WaitReady()
	wantOfEtcd(t, etcd, "kv/range", `{"key":"aw=="}`, `"value":"dg=="`)
	talk(t, harness.DialRedis(t, n.Resp), "ACL USERS", "[ada default]")
}

// findInFiles returns the first file below dir that has the extension and contains the text, and
// the offset of the text.
func findInFiles(t *testing.T, dir, extension string, text []byte) (file string, offset int64) {
	t.Helper()
	for _, name := range filesBelow(t, dir) {
		if !strings.HasSuffix(name, extension) {
			continue
		}
		content, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		if i := bytes.Index(content, text); i >= 0 {
			return name, int64(i)
		}
	}
	t.Fatalf("no file *%s below %s holds %.20q", extension, dir, text)
	return "", 0
}

func flipByte(t *testing.T, name string, offset int64) {
	t.Helper()
	f, err := os.OpenFile(name, os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = f.Close() }() // WriteAt reports what matters
	b := make([]byte, 1)
	if _, err := f.ReadAt(b, offset); err != nil {
		t.Fatal(err)
	}
	b[0] ^= 0xff
	if _, err := f.WriteAt(b, offset); err != nil {
		t.Fatal(err)
	}
}

// TestFlippedBitsAreNeverServed lets a running node read wrong bytes from its disk. A reader gets
// an error or the right value, never a wrong one. The data on the disk is sound, so a restart
// brings the node back.
func TestFlippedBitsAreNeverServed(t *testing.T) {
	t.Parallel()
	c := harness.StartOnMachines(t, 1)
	n := c.Nodes[0]
	conn := harness.DialRedis(t, n.Resp)
	want := strings.Repeat("right", 1000)
	if got := conn.Do("SET", "k", want); got != harness.OK {
		t.Fatal(got)
	}
	n.Machine.Fault(diskfault.Rule{Name: "flip", Ops: []string{"read"}, Path: "*.seg", Flip: true})
	refused := 0
	for range 50 {
		got, err := conn.Try("GET", "k")
		if _, isError := got.(harness.RedisError); err != nil || isError {
			refused++
		} else if got != want {
			t.Fatalf("GET returned %.80q", got)
		}
		if err != nil {
			break // the node may have ended because of the damage
		}
	}
	if refused == 0 {
		t.Fatal("no read was refused: the fault did not happen")
	}
	n.Kill()
	n.Start()
	n.WaitReady()
	if got := n.Ask("GET", "k"); got != want {
		t.Errorf("after a restart: %.80q", got)
	}
}
