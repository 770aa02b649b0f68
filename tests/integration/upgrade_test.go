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

// startOldCluster starts three nodes of release 0.2.
func startOldCluster(t *testing.T) *harness.Cluster {
	t.Helper()
	old := harness.Release(t, "0.2")
	c := harness.NewCluster(t, 3)
	for _, n := range c.Nodes {
		n.Program = old
	}
	c.StartAll()
	c.WaitReady()
	return c
}

// changeProgram restarts a node as the manual says. An empty program is the one under test.
func changeProgram(t *testing.T, c *harness.Cluster, n *harness.Node, program string, flags ...string) {
	t.Helper()
	harness.Eventually(t, time.Minute, "all nodes are ready", func() error { return allReady(c) })
	n.Stop()
	n.Program = program
	n.Flags = append(slices.DeleteFunc(n.Flags, func(f string) bool { return strings.HasPrefix(f, "--max-level") }), flags...)
	n.Start()
	harness.Eventually(t, time.Minute, "all nodes are ready", func() error { return allReady(c) })
}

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

// useOldFeatures sends each node, whatever its version, what release 0.2 offers.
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

func TestRollingUpgradeFromRelease02(t *testing.T) {
	t.Parallel()
	c := startOldCluster(t)
	load := harness.StartWriters(t, c, harness.WriterCount)
	first, last := c.Nodes[0], c.Nodes[2]
	for _, n := range c.Nodes[:2] {
		load.WaitForProgress(t, 200)
		changeProgram(t, c, n, "")
	}
	for _, leader := range []*harness.Node{last, first} {
		c.MustChange("transfer", leader.ID, "--addr", first.Resp)
		useOldFeatures(t, c)
		awaitStatus(t, first, "the next level waits: n3 supports only level 0")
		awaitStatus(t, first, "0.2 on n3")
		for _, n := range c.Nodes[:2] {
			if reply := fmt.Sprint(n.Ask("DELPREFIX", "unique")); !strings.Contains(reply, "needs feature level 1") || !strings.Contains(reply, "n3 supports only") {
				t.Errorf("%s answers a new command with %s", n.ID, reply)
			}
		}
	}
	changeProgram(t, c, last, "")
	awaitStatus(t, last, downgradeWindowIsOpen)
	if reply := last.Ask("DELPREFIX", "nothing"); reply != int64(0) {
		t.Errorf("a new command: %v", reply)
	}
	awaitHighestLevel(t, last)
	useOldFeatures(t, c)
	load.WaitForProgress(t, 200)
	load.StopAndCheckAll(t, c.Nodes...)
}

func TestMaxLevelKeepsTheDowngradeWindowOpen(t *testing.T) {
	t.Parallel()
	c := startOldCluster(t)
	load := harness.StartWriters(t, c, harness.WriterCount)
	for _, n := range c.Nodes {
		changeProgram(t, c, n, "", "--max-level=0")
	}
	awaitStatus(t, c.Nodes[0], "feature level 0")
	useOldFeatures(t, c)
	for _, n := range c.Nodes {
		load.WaitForProgress(t, 200)
		changeProgram(t, c, n, harness.Release(t, "0.2"))
	}
	useOldFeatures(t, c)
	load.StopAndCheckAll(t, c.Nodes...)
}

func TestOldVersionCannotEnterARaisedCluster(t *testing.T) {
	t.Parallel()
	old := harness.Release(t, "0.2")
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
	newcomer.AwaitLog(fmt.Sprintf("has agreed to feature level %d, and this node supports only level 0", keyspace.KnownLevel))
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

// TestKeyWithTheReservedPrefixStaysReadable: earlier releases let clients store such keys.
func TestKeyWithTheReservedPrefixStaysReadable(t *testing.T) {
	t.Parallel()
	const key = "\x00raftcask:level"
	c := startOldCluster(t)
	n := c.Nodes[0]
	expect := func(want string, commands ...[]string) {
		t.Helper()
		var got []any
		for _, args := range commands {
			got = append(got, n.Ask(args...))
		}
		if text := fmt.Sprint(got); text != want {
			t.Errorf("%q: got %q, want %q", commands, text, want)
		}
	}
	expect("[OK OK]", []string{"SET", key, "1"}, []string{"ACL", "SETUSER", "reader"})
	for _, n := range c.Nodes {
		changeProgram(t, c, n, "")
	}
	awaitStatus(t, n, `the key "\x00raftcask:level" begins with the reserved prefix`)
	all := [][]string{{"DBSIZE"}, {"KEYS", "*"}, {"RANDOMKEY"}, {"SCAN", "0", "COUNT", "100"}}
	expect(fmt.Sprintf("[1 [%s] %[1]s [0 [%[1]s]]]", key), all...)
	expect("[1 OK]", []string{"GET", key}, []string{"RENAME", key, "mine"})

	finalize(t, n)
	expect("[1 [mine] mine [0 [mine]]]", all...)
	for _, args := range [][]string{{"GET", key}, {"SET", key, "2"}, {"RENAME", "mine", key}, {"EVAL", "return redis.call('set', ARGV[1], 2)", "0", key}} {
		if reply := fmt.Sprint(n.Ask(args...)); !strings.Contains(reply, "this key is reserved") {
			t.Errorf("%q: %s", args, reply)
		}
	}
	expect("[OK 0 [] <nil> [0 []]]", append([][]string{{"FLUSHALL"}}, all...)...)
	awaitHighestLevel(t, n)
	if digest := fmt.Sprint(c.Leader().Ask("RAFTCASK", "DIGEST")); !strings.Contains(digest, `"keys":0`) {
		t.Errorf("the digest counts hidden keys: %s", digest)
	}
}

// TestRollingUpgradeFromRelease03: release 0.3 has feature level 1. Its features work through
// every node while the versions are mixed, whichever version leads.
func TestRollingUpgradeFromRelease03(t *testing.T) {
	t.Parallel()
	c := harness.NewCluster(t, 3)
	for _, n := range c.Nodes {
		n.Program = harness.Release(t, "0.3")
	}
	c.StartAll()
	c.WaitReady()
	first, last := c.Nodes[0], c.Nodes[2]
	awaitStatus(t, first, "feature level 1")
	lease := fmt.Sprint(first.Ask("LEASE", "GRANT", "600000"))
	load := harness.StartWriters(t, c, harness.WriterCount)
	rounds := 0
	useLevelOne := func() {
		t.Helper()
		useOldFeatures(t, c)
		for _, n := range c.Nodes {
			rounds++
			r := harness.DialRedis(t, n.Resp)
			got := fmt.Sprint([]any{
				r.Do("SET", "leased", "v", "LEASE", lease), r.Do("PUBLISH", "nobody", "m"), r.Do("SELECT", "2"), r.Do("RPUSH", "jobs", "a"),
				r.Do("SELECT", "3"), r.Do("ZADD", "z", "1", "m"), r.Do("BZPOPMIN", "z", "1"), r.Do("SET", "k", "v"), r.Do("FLUSHDB"), r.Do("DBSIZE"),
			})
			if want := fmt.Sprintf("[OK 0 OK %d OK 1 [z m 1] OK OK 0]", rounds); got != want {
				t.Errorf("%s answers %s, want %s", n.ID, got, want)
			}
			if info := fmt.Sprint(n.Ask("LEASE", "INFO", lease, "KEYS")); !strings.Contains(info, "leased") {
				t.Errorf("%s says of the lease: %s", n.ID, info)
			}
		}
	}
	for _, n := range c.Nodes[:2] {
		load.WaitForProgress(t, 200)
		changeProgram(t, c, n, "")
	}
	for _, leader := range []*harness.Node{last, first} {
		c.MustChange("transfer", leader.ID, "--addr", first.Resp)
		useLevelOne()
		awaitStatus(t, first, "the next level waits: n3 supports only level 1")
	}
	changeProgram(t, c, last, "")
	finalize(t, last)
	useLevelOne()
	last.Ask("LEASE", "REVOKE", lease)
	load.WaitForProgress(t, 200)
	load.StopAndCheckAll(t, c.Nodes...)
}

// TestRollingUpgradeFromRelease04: release 0.4 has feature level 2. Its features work through
// every node while the versions are mixed, and --max-level 2 lets a node go back to it.
func TestRollingUpgradeFromRelease04(t *testing.T) {
	t.Parallel()
	old, c, etcd := harness.Release(t, "0.4"), harness.NewCluster(t, 3), map[*harness.Node]string{}
	for _, n := range c.Nodes {
		etcd[n] = harness.FreeAddr(t)
		n.Program, n.Flags = old, append(slices.Clip(n.Flags), "--etcd-addr", etcd[n])
	}
	c.StartAll()
	c.WaitReady()
	first, last := c.Nodes[0], c.Nodes[2]
	awaitStatus(t, first, "feature level 2")
	load := harness.StartWriters(t, c, harness.WriterCount)
	wantOfEtcd(t, etcd[first], "lease/grant", `{"ID":7,"TTL":600}`, `"ID":"7"`)
	rounds := 0
	useLevelTwo := func() {
		t.Helper()
		useOldFeatures(t, c)
		for _, n := range c.Nodes {
			rounds++
			r := harness.DialRedis(t, n.Resp)
			lease := fmt.Sprint(r.Do("LEASE", "GRANT", "600000"))
			got := fmt.Sprint([]any{
				r.Do("SET", "leased", "v", "LEASE", lease), r.Do("LEASE", "RENEW", lease), r.Do("DEL", "leased"), r.Do("PUBLISH", "nobody", "m"),
				r.Do("SELECT", "2"), r.Do("PFADD", "seen", fmt.Sprint(rounds)), r.Do("PFCOUNT", "seen"), r.Do("GEOADD", "places", "13", "52", fmt.Sprint(rounds)),
			})
			if want := fmt.Sprintf("[OK 600000 1 0 OK 1 %d 1]", rounds); got != want {
				t.Errorf("%s answers %s, want %s", n.ID, got, want)
			}
			wantOfEtcd(t, etcd[n], "kv/put", `{"key":"aw==","value":"dg==","lease":7}`, `"revision"`)
			wantOfEtcd(t, etcd[n], "lease/keepalive", `{"ID":7}`, `"TTL":"600"`)
			wantOfEtcd(t, etcd[n], "kv/range", `{"key":"aw=="}`, fmt.Sprintf(`"version":"%d"`, rounds))
		}
	}
	for _, n := range c.Nodes[:2] {
		load.WaitForProgress(t, 200)
		changeProgram(t, c, n, "", "--max-level=2")
	}
	for _, leader := range []*harness.Node{last, first} {
		c.MustChange("transfer", leader.ID, "--addr", first.Resp)
		useLevelTwo()
	}
	changeProgram(t, c, first, old)
	useLevelTwo()
	for _, n := range c.Nodes[:2] {
		changeProgram(t, c, n, "")
	}
	awaitStatus(t, first, "the next level waits: n3 supports only level 2")
	changeProgram(t, c, last, "")
	finalize(t, last)
	useLevelTwo()
	load.WaitForProgress(t, 200)
	load.StopAndCheckAll(t, c.Nodes...)
}

// TestRollingUpgradeFromRelease05: release 0.5 has feature level 3. Its features work
// through every node while the versions are mixed, and a node that is upgraded keeps the promise of
// ONCE under an old leader too.
func TestRollingUpgradeFromRelease05(t *testing.T) {
	upgradeAndGoBack(t, "0.5", 3)
}

func TestRollingUpgradeFromRelease06(t *testing.T) {
	upgradeAndGoBack(t, "0.6", 4)
}

func TestRollingUpgradeFromRelease07(t *testing.T) {
	upgradeAndGoBack(t, "0.7", 5)
}

func TestRollingUpgradeFromRelease08(t *testing.T) {
	upgradeAndGoBack(t, "0.8", 6)
}

func TestRollingUpgradeFromRelease09(t *testing.T) {
	upgradeAndGoBack(t, "0.9", 6)
}

func TestRollingUpgradeFromRelease010(t *testing.T) {
	upgradeAndGoBack(t, "0.10", 7)
}

func TestRollingUpgradeFromRelease011(t *testing.T) {
	upgradeAndGoBack(t, "0.11", 7)
}

func TestRollingUpgradeFromRelease012(t *testing.T) {
	upgradeAndGoBack(t, "0.12", 7)
}

// TestUpgradeIsRolledBackWithoutPreparation: nobody sets a flag. Release 0.7 opens the data of
// all nodes, and a backup that the new version has made.
func TestUpgradeIsRolledBackWithoutPreparation(t *testing.T) {
	t.Parallel()
	old, c := harness.Release(t, "0.7"), harness.NewCluster(t, 3)
	for _, n := range c.Nodes {
		n.Program = old
	}
	c.StartAll()
	c.WaitReady()
	first := c.Nodes[0]
	awaitStatus(t, first, "feature level 5")
	load := harness.StartWriters(t, c, harness.WriterCount)
	const members = 3000 // so many that level 6 would keep the sorted set in another form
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
		t.Errorf("release 0.7 refuses the backup: %v", o)
	}
	roll(old)
	roll("")
	finalize(t, first)
	load.WaitForProgress(t, 100)
	wantReply(t, first.Ask("DEL", "scores", "leased1", "leased2", "leased3"), int64(4))
	load.StopAndCheckAll(t, c.Nodes...)
	restored := startRestored(t, c, filepath.Join(c.Dir, "backup"), "r1", old)
	wantReply(t, restored.Ask("ZCOUNT", "scores", "0", "1000"), int64(members))
}

func TestMoveThatLeavesKeysOutAsksAnOldClusterToUpgrade(t *testing.T) {
	t.Parallel()
	etcd, c := harness.FreeAddr(t), harness.NewCluster(t, 1)
	startWithAPI(t, 1, "--etcd-addr", etcd)
	to := c.Nodes[0]
	to.Program = harness.Release(t, "0.6")
	c.StartAll()
	c.WaitReady()
	awaitStatus(t, to, "feature level 4")
	harness.StartMove(t, "import", "etcd://"+etcd, "--exclude", "events/*", "--addr", to.Resp).End(1, "finish the upgrade")
}

func upgradeAndGoBack(t *testing.T, release string, level int) {
	t.Parallel()
	old, c := harness.Release(t, release), harness.NewCluster(t, 3)
	for _, n := range c.Nodes {
		n.Program = old
	}
	c.StartAll()
	c.WaitReady()
	first, second, last := c.Nodes[0], c.Nodes[1], c.Nodes[2]
	awaitStatus(t, first, fmt.Sprint("feature level ", level))
	load := harness.StartWriters(t, c, harness.WriterCount)
	first.Ask("FUNCTION", "LOAD", "#!lua name=kept\nredis.register_function('count', function(keys) return redis.call('incr', keys[1]) end)")
	rounds := 0
	useLevelThree := func() {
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
		useLevelThree()
		loseNoJobToALateCopy(t, second, first, "jobs-under-"+leader.ID)
	}
	changeProgram(t, c, first, old)
	useLevelThree()
	for _, n := range c.Nodes {
		changeProgram(t, c, n, "")
	}
	finalize(t, last)
	useLevelThree()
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
