package integration

import (
	"fmt"
	"io"
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/raftcask/raftcask/internal/data/keyspace"
	"github.com/raftcask/raftcask/tests/integration/harness"
)

// changeProgram restarts a node as the manual says. An empty program is the one under test.
func changeProgram(t *testing.T, c *harness.Cluster, n *harness.Node, program string, flags ...string) {
	t.Helper()
	harness.Eventually(t, time.Minute, "all nodes are ready", func() error { return allReady(c) })
	n.Stop()
	n.Program = program
	n.Flags = append(slices.DeleteFunc(n.Flags, isMaxLevel), flags...)
	n.Start()
	harness.Eventually(t, time.Minute, "all nodes are ready", func() error { return allReady(c) })
}

func isMaxLevel(flag string) bool { return strings.HasPrefix(flag, "--max-level") }

// awaitStatus waits until "cluster status" at a node says something.
func awaitStatus(t *testing.T, n *harness.Node, want string) {
	t.Helper()
	harness.Eventually(t, time.Minute, "the status says "+want, func() error {
		if out := harness.RunCLI(t, time.Minute, "cluster", "status", "--addr", n.Resp); !strings.Contains(out.Stdout, want) {
			return fmt.Errorf("%s", out)
		}
		return nil
	})
}

// awaitHighestLevel waits until a node's data has the feature level of this version.
func awaitHighestLevel(t *testing.T, n *harness.Node) {
	t.Helper()
	awaitReply(t, n, "INFO raft", fmt.Sprint("raft_feature_level:", keyspace.KnownLevel))
}

const downgradeWindowIsOpen = "the downgrade window is open until"

// finalize ends an upgrade.
func finalize(t *testing.T, n *harness.Node) {
	t.Helper()
	awaitStatus(t, n, downgradeWindowIsOpen)
	mustSay(t, 0, fmt.Sprint("the feature level is ", keyspace.KnownLevel), "cluster", "finalize", "--addr", n.Resp)
}

// useOldFeatures sends each node, whatever its version, scripts, transactions and users.
func useOldFeatures(t *testing.T, c *harness.Cluster) {
	t.Helper()
	for _, n := range c.Nodes {
		r := harness.DialRedis(t, n.Resp)
		loaded := r.Do("SCRIPT", "LOAD", "return redis.call('incrby', KEYS[1], 2) -- "+n.ID)
		sha, ok := loaded.(string)
		if !ok {
			t.Errorf("%s answers SCRIPT LOAD with %v", n.ID, loaded)
		}
		got := fmt.Sprint([]any{
			r.Do("SET", "old", "1", "EX", "100"), r.Do("EVALSHA", sha, "1", "old"),
			r.Do("WATCH", "old"), r.Do("MULTI"), r.Do("INCR", "old"), r.Do("EXEC"), r.Do("GET", "old"),
			r.Do("KEYS", "old*"), r.Do("ACL", "SETUSER", "u"+n.ID, "on", ">pw", "+get"), r.Do("DEL", "old"), r.Do("WAIT", "1", "0").(int64) > 0,
		})
		if want := "[OK 3 OK OK QUEUED [4] 4 [old] OK 1 true]"; got != want {
			t.Errorf("%s answers %s, want %s", n.ID, got, want)
		}
	}
}

func TestOldVersionCannotEnterARaisedCluster(t *testing.T) {
	t.Parallel()
	old := harness.Release(t, "0.12")
	c := harness.StartCluster(t, 3)
	c.MustWrite("k", 20, c.Nodes...)
	n := c.Follower()
	awaitHighestLevel(t, n)
	n.Stop()
	before := filesOf(t, n.Data)
	n.Program = old
	n.Start()
	if code, err := n.Wait(time.Minute); code == 0 || err != nil {
		t.Errorf("the old version ended with %d, %v", code, err)
	}
	n.AwaitLog("written by a newer version of raftcask")
	after := filesOf(t, n.Data)
	for path, data := range before {
		if after[path] != data || len(after) != len(before) {
			t.Errorf("the old version has changed %s, or made a file beside it", path)
		}
	}
	n.Program = ""
	n.Start()
	n.WaitReady()
	c.MustHave("k", 20, n)

	newcomer := harness.NewNode(t, c.Dir, "n4", "--join", n.Gossip)
	newcomer.Program = old
	c.Nodes = append(c.Nodes, newcomer) // so that it ends with the test
	newcomer.Start()
	newcomer.AwaitLog(fmt.Sprintf("has agreed to feature level %d, and this node supports only level %d", keyspace.KnownLevel, keyspace.FloorLevel))
	if id := newcomer.ClusterIDOnDisk(); id != "" {
		t.Errorf("the old version has joined cluster %s", id)
	}
}

func filesOf(t *testing.T, dir string) map[string]string {
	t.Helper()
	files := map[string]string{}
	err := filepath.WalkDir(dir, func(path string, e fs.DirEntry, err error) error {
		if err != nil || e.IsDir() || e.Name() == "LOCK" { // the lock names the process that took it last
			return err
		}
		data, err := os.ReadFile(path)
		files[path] = string(data)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return files
}

// TestUpgradeIsRolledBackWithoutPreparation: nobody sets a flag for it. Release 0.12 opens the data
// of all nodes, and a backup that the new version has made.
func TestUpgradeIsRolledBackWithoutPreparation(t *testing.T) {
	t.Parallel()
	old, c := harness.Release(t, "0.12"), harness.NewCluster(t, 3)
	for _, n := range c.Nodes {
		n.Program, n.Flags = old, append([]string{"--redis-mode=sentinel"}, n.Flags...)
	}
	c.StartAll()
	c.WaitReady()
	first := c.Nodes[0]
	awaitStatus(t, first, "feature level 7")
	load := harness.StartWriters(t, c, harness.WriterCount)
	const members = 3000 // so many that the sorted set has a write buffer
	rounds := 0
	roll := func(program string) {
		t.Helper()
		for _, n := range c.Nodes {
			load.WaitForProgress(t, 100)
			changeProgram(t, c, n, program)
		}
		useOldFeatures(t, c)
		rounds++
		script := fmt.Sprintf("for i = 1, %d do redis.call('zadd', KEYS[1], i * 7 %% 1000, ARGV[1] .. '-' .. i) end return redis.call('zcount', KEYS[1], 0, 1000)", members)
		wantReply(t, first.Ask("EVAL", script, "1", "scores", fmt.Sprint(rounds)), int64(rounds*members))
		lease := fmt.Sprint(first.Ask("LEASE", "GRANT", "3600000"))
		wantReply(t, fmt.Sprint(first.Ask("SET", fmt.Sprint("leased", rounds), "v", "LEASE", lease)), "OK")
	}
	roll("")
	awaitStatus(t, first, downgradeWindowIsOpen)
	backUp(t, filepath.Join(c.Dir, "backup"), c.AddrList())
	if o := bash(t, c, old+" restore backup by-old --id r1"); o.Code != 0 {
		t.Errorf("release 0.12 refuses the backup: %v", o)
	}
	roll(old)
	roll("")
	finalize(t, first)
	load.WaitForProgress(t, 100)
	wantReply(t, first.Ask("DEL", "scores", "leased1", "leased2", "leased3"), int64(4))
	load.StopAndCheckAll(t, c.Nodes...)
	restored := startRestored(t, c, filepath.Join(c.Dir, "backup"), "r1", old)
	wantReply(t, restored.Ask("ZCOUNT", "scores", "0", "1000"), int64(members))
	backUp(t, filepath.Join(c.Dir, "later"), c.AddrList())
	awaitReply(t, startRestored(t, c, filepath.Join(c.Dir, "later"), "r2", ""), "INFO cluster", "cluster_enabled:0") // without the flag
}

func TestRollingUpgradeFromRelease012(t *testing.T) {
	t.Parallel()
	old, c := harness.Release(t, "0.12"), harness.NewCluster(t, 3)
	for _, n := range c.Nodes {
		n.Program = old
	}
	c.StartAll()
	c.WaitReady()
	first, second, last := c.Nodes[0], c.Nodes[1], c.Nodes[2]
	awaitStatus(t, first, "feature level 7")
	load := harness.StartWriters(t, c, harness.WriterCount)
	first.Ask("FUNCTION", "LOAD", "#!lua name=kept\nredis.register_function('count', function(keys) return redis.call('incr', keys[1]) end)")
	rounds := 0
	useFeatures := func() {
		t.Helper()
		useOldFeatures(t, c)
		for _, n := range c.Nodes {
			rounds++
			r, field := harness.DialRedis(t, n.Resp), fmt.Sprint(rounds)
			got := fmt.Sprint([]any{
				r.Do("SELECT", "2"), r.Do("FCALL", "count", "1", "calls"), r.Do("HSET", "fields", field, "v"),
				r.Do("HEXPIRE", "fields", "600", "FIELDS", "1", field), r.Do("ONCE", "worker", field, "BLPOP", "nothing", "0.01"),
			})
			if want := fmt.Sprintf("[OK %d 1 [1] <nil>]", rounds); got != want {
				t.Errorf("%s answers %s, want %s", n.ID, got, want)
			}
		}
	}
	load.WaitForProgress(t, 200)
	changeProgram(t, c, first, "")
	for _, leader := range []*harness.Node{last, first} {
		c.MustChange("transfer", leader.ID, "--addr", first.Resp)
		useFeatures()
		loseNoJobToALateCopy(t, second, first, "jobs-under-"+leader.ID)
	}
	changeProgram(t, c, first, old)
	useFeatures()
	for _, n := range c.Nodes {
		changeProgram(t, c, n, "")
	}
	finalize(t, last)
	useFeatures()
	wantReply(t, fmt.Sprint(last.Ask("CONFIG", "SET", "leader-wait", "20s")), "OK")
	backUp(t, filepath.Join(c.Dir, "backup"), c.AddrList())
	restored := harness.NewCluster(t, 0)
	for _, n := range []*harness.Node{first, startRestored(t, restored, filepath.Join(c.Dir, "backup"), "r1", "")} {
		awaitReply(t, n, "INFO cluster", "cluster_enabled:1") // a new cluster has 0
	}
	load.WaitForProgress(t, 200)
	load.StopAndCheckAll(t, c.Nodes...)
}

// wantOfEtcd sends a call of etcd's API as JSON, and looks for a text in the answer.
func wantOfEtcd(t *testing.T, addr, path, body, want string) {
	t.Helper()
	request, err := http.NewRequestWithContext(t.Context(), http.MethodPost, "http://"+addr+"/v3/"+path, strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	request.Close = true // the node may restart before the next call
	response, err := http.DefaultClient.Do(request)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	if answer, err := io.ReadAll(response.Body); err != nil || !strings.Contains(string(answer), want) {
		t.Errorf("%s answers %s with %s, %v; want %s", addr, path, answer, err, want)
	}
}
